use std::iter::successors;

use jiff::Timestamp;

use crate::schedule::Schedule;

fn seconds(time: &str) -> u64 {
    time.parse::<Timestamp>().expect("a time").as_second().cast_unsigned()
}

fn due_times(schedule: &Schedule, from: u64) -> impl Iterator<Item = u64> {
    successors(Some(from), |time| Some(schedule.after(*time))).skip(1)
}

#[test]
fn expressions_mean_what_they_mean_in_a_crontab() {
    for (expression, zone, from, expected) in [
        ("30 2 * * *", "Europe/Berlin", "03-27T12:00", ["03-28T03:00+02", "03-29T02:30+02"]),
        ("30 2 * * *", "Europe/Berlin", "10-30T12:00", ["10-31T02:30+02", "11-01T02:30+01"]),
        ("30 2,14 * * *", "Europe/Berlin", "03-27T20:00", ["03-28T03:00+02", "03-28T14:30+02"]),
        ("30 2,14 * * *", "europe/berlin", "10-30T20:00", ["10-31T02:30+02", "10-31T14:30+01"]),
        ("0 * * * *", "Europe/Berlin", "10-30T23:30", ["10-31T02:00+02", "10-31T02:00+01"]),
        ("0 0 * * *", "America/Santiago", "09-04T12:00", ["09-05T01:00-03", "09-06T00:00-03"]),
        ("45 23 * * 6", "America/Nuuk", "03-27T12:00", ["03-28T00:00-01", "04-03T23:45-01"]),
        ("0 23 27 * *", "America/Nuuk", "03-01T12:00", ["03-28T00:00-01", "04-27T23:00-01"]),
        ("45 23 * * 0", "America/Nuuk", "03-27T12:00", ["03-28T23:45-01", "04-04T23:45-01"]),
        ("*/30 23 * * 6", "America/Nuuk", "03-27T12:00", ["04-03T23:00-01", "04-03T23:30-01"]),
        ("0 9 * * 1", "UTC", "01-01T00:00", ["01-04T09:00Z", "01-11T09:00Z"]),
        ("0 9 * * 0", "UTC", "01-01T00:00", ["01-03T09:00Z", "01-10T09:00Z"]),
        (" 00\t09  * * 7\r\n", "utc", "01-01T00:00", ["01-03T09:00Z", "01-10T09:00Z"]),
        ("0 9 13 * FRI", "UTC", "01-02T00:00", ["01-08T09:00Z", "01-13T09:00Z"]),
        ("0 9 */2 * fri", "UTC", "01-02T00:00", ["01-15T09:00Z", "01-29T09:00Z"]),
        ("0 9 * Feb-mar Sat-Sun", "UTC", "01-01T00:00", ["02-06T09:00Z", "02-07T09:00Z"]),
        ("5-55/10 * * * 5-7", "UTC", "01-03T23:50", ["01-03T23:55Z", "01-08T00:05Z"]),
        ("0 0 L * *", "UTC", "11-15T00:00", ["11-30T00:00Z", "12-31T00:00Z"]),
        ("@Daily", "Asia/Kolkata", "01-01T00:00", ["01-01T18:30Z", "01-02T18:30Z"]),
        ("@weekly", "UTC", "01-01T00:00", ["01-03T00:00Z", "01-10T00:00Z"]),
    ] {
        let schedule = Schedule::cron("job", expression, zone).expect("valid");
        let times: Vec<_> = due_times(&schedule, seconds(&format!("2027-{from}Z"))).take(2).collect();
        assert_eq!(times, expected.map(|time| seconds(&format!("2027-{time}"))), "{expression}");
    }
}

/// A new holder starts its search at any instant.
#[test]
fn due_times_do_not_depend_on_the_start_of_the_search() {
    for (zone, from) in [
        ("Europe/Berlin", "2027-03-27T21:00Z"),
        ("Europe/Berlin", "2027-10-30T21:00Z"),
        ("America/Nuuk", "2027-03-27T21:00Z"),
        ("Australia/Lord_Howe", "2027-04-03T12:00Z"),
        ("Australia/Lord_Howe", "2027-10-02T12:00Z"),
    ] {
        for expression in
            ["30 2 * * *", "45 1 * * *", "*/20 * * * *", "0,30 2 * * *", "30 1-3 * * *", "45 23 * * 6"]
        {
            let schedule = Schedule::cron("job", expression, zone).expect("valid");
            let times: Vec<_> = due_times(&schedule, seconds(from)).take(30).collect();

            for now in (seconds(from)..).step_by(421).take(60) {
                let next = times.iter().find(|due| **due > now);
                assert_eq!(Some(&schedule.after(now)), next, "{expression} in {zone} at {now}");
            }
            assert_eq!(schedule.latest(times[0], times[9] - 1), times[8]);
        }
    }
}

#[test]
fn an_error_names_its_cause() {
    for (expression, zone, cause) in [
        ("0 0 3 * * *", "UTC", "but found 6"),
        ("", "UTC", "but found 0"),
        ("@reboot", "UTC", "not a time"),
        ("CRON_TZ=UTC 0 3 * * *", "UTC", "time zone separately"),
        ("@every 5m", "UTC", "--every"),
        ("@nightly", "UTC", "@daily"),
        ("0 0 30 2 *", "UTC", "never comes"),
        ("61 * * * *", "UTC", "invalid cron expression"),
        ("*/0 * * * *", "UTC", "invalid cron expression"),
        ("\u{1b} * * * é", "UTC", "invalid cron expression"),
        ("@daily", "Berlin", "unknown time zone \"Berlin\""),
        ("@daily", "Etc/Unknown", "unknown time zone"),
    ] {
        let error = Schedule::cron("job", expression, zone).expect_err(expression).to_string();
        assert!(error.contains(cause) && !error.contains('\u{1b}'), "{error}");
    }
}

#[test]
fn an_error_or_an_oversized_step_names_its_field() {
    for (expression, text) in
        [("0 24 * * *", "hour field is \"24\"; use 0 to 23"), ("0 0 * * fri-mon", "weekday")]
    {
        let error = Schedule::cron("job", expression, "UTC").expect_err("invalid").to_string();
        assert!(error.contains(text), "{error}");
    }

    let warnings = |expression| Schedule::cron("job", expression, "UTC").expect("valid").warnings().concat();
    assert!(warnings("5,*/90 * * * *").contains("90 exceeds the minute field"));
    assert_eq!(warnings("*/60 */24 * * *"), "");
}
