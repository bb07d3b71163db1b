//! `bruit schedules`: lists the records of all schedules.

use std::path::PathBuf;

use bruit_driver::schedule::{KEY_PREFIX, RunState, ScheduleStatus};
use jiff::Timestamp;
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::label::harmless;
use crate::base::output::{print, print_raw};
use crate::base::table::table;
use crate::client::registers::{self, Session};

pub(super) fn list(control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let registers = registers::list(&Session::open(control)?, KEY_PREFIX, None)?;
    let schedules: Vec<ScheduleStatus> = registers
        .iter()
        .filter_map(|register| ScheduleStatus::read(&register.key, &register.value.to_vec()?))
        .collect();

    if json {
        print(json!({ "schedules": schedules }));
    } else {
        let rows: Vec<_> = schedules.iter().map(row).collect();
        print_raw(&table(["NAME", "RULE", "LAST", "RESULT", "MEMBER", "NEXT", "ERROR"], &rows));
    }
    Ok(())
}

fn row(status: &ScheduleStatus) -> [String; 7] {
    let mut result = format!("{:?}", status.state).to_lowercase();
    if status.attempt > 1 {
        result += &format!(" (attempt {})", status.attempt);
    }

    let zone = status.rule.rsplit(' ').next().unwrap_or_default();
    let format = |time: Option<u64>| time.and_then(|time| local_time(time, zone)).unwrap_or_default();
    let last = format(status.due);
    let next = format((status.state != RunState::Unreadable).then_some(status.next));
    [&status.name, &status.rule, &last, &result, &status.member, &next, &status.error]
        .map(|text| harmless(text))
}

/// Formats seconds since 1970 in a time zone, or in UTC if the zone is unknown.
pub(super) fn local_time(seconds: u64, zone: &str) -> Option<String> {
    let time = Timestamp::from_second(seconds.try_into().ok()?).ok()?;
    let local = time.in_tz(zone.trim()).or_else(|_| time.in_tz("UTC")).ok()?;
    Some(local.strftime("%a %Y-%m-%d %H:%M:%S %Z").to_string())
}
