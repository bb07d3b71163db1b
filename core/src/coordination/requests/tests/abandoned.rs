//! Callers that give up by themselves, and the order of an overloaded queue.

use std::collections::VecDeque;

use super::*;

/// The milliseconds that the task needs for a request, and those for which a caller waits.
const WORK: u64 = 40;
const PATIENCE: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Departure {
    Cancels,
    Silent,
}

/// Sends a request every `interval` ms for 8 s. Returns the timely responses of the last 4 s, which can be 100.
fn goodput(interval: u64, departure: Departure) -> usize {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let mut callers = VecDeque::new();
    let mut working: Option<TakenRequest> = None;
    let mut timely = 0;

    for millis in 0..8_000 {
        if millis % interval == 0 {
            callers.push_back((millis + PATIENCE, cluster.send(SENDER, "work")));
        }
        if millis % WORK == 0 {
            if let Some(request) = working {
                cluster.reply(OWNER, request.id, RequestReply::Response(Vec::new()));
            }
            working = cluster.take(OWNER);
        }

        if let Some(&(_, id)) = callers.front().filter(|(until, _)| *until == millis) {
            callers.pop_front();
            timely += usize::from(millis >= 4_000 && matches!(cluster.results.get(&id), Some(Ok(_))));
            if departure == Departure::Cancels {
                cluster.lan.command(SENDER, Command::CancelRequest(id));
            }
        }
        cluster.run(1);
    }
    timely
}

// Rule J11.
#[test]
#[ignore = "long"]
fn slightly_overloaded_task_serves_the_callers_that_still_wait() {
    for departure in [Departure::Cancels, Departure::Silent] {
        let timely = goodput(WORK * 4 / 5, departure);
        assert!(timely >= 95, "{departure:?}: {timely}");
    }
}

// Rule J11.
#[test]
#[ignore = "long"]
fn heavily_overloaded_task_serves_the_callers_that_still_wait() {
    for departure in [Departure::Cancels, Departure::Silent] {
        let timely = goodput(WORK / 10, departure);
        assert!(timely >= 95, "{departure:?}: {timely}");
    }
}

// Rule J11.
#[test]
fn long_queue_of_callers_that_take_turns_keeps_its_order() {
    let mut cluster = Cluster { echoes: false, ..Cluster::new() };
    let mut callers: VecDeque<_> = (0..30).map(|_| cluster.send(SENDER, "work")).collect();
    cluster.run(5);

    for _ in 0..100 {
        let request = cluster.take(OWNER).expect("a request waits");
        assert_eq!(Some(request.id), callers.pop_front());

        // A caller that gives up at the back of the queue has cost the others nothing.
        let impatient = cluster.send(SENDER, "work");
        cluster.run(WORK / 2);
        cluster.lan.command(SENDER, Command::CancelRequest(impatient));

        cluster.run(WORK / 2);
        cluster.reply(OWNER, request.id, RequestReply::Response(Vec::new()));
        callers.push_back(cluster.send(SENDER, "work"));
    }
}

#[test]
fn application_learns_once_of_each_taken_request_that_needs_no_reply() {
    for sender in [SENDER, OWNER] {
        let mut cluster = Cluster { echoes: false, ..Cluster::new() };
        let [answered, timed_out, dropped, untaken] =
            [(); 4].map(|()| cluster.send_within(sender, "work", Duration::from_secs(1)));
        cluster.run(100);
        for _ in 0..3 {
            let remaining = cluster.take(OWNER).expect("a request waits").remaining(cluster.lan.now);
            assert!((890..=902).contains(&remaining.as_millis()), "{remaining:?}");
        }

        cluster.reply(OWNER, answered, RequestReply::Dropped);
        cluster.lan.command(sender, Command::CancelRequest(dropped));
        cluster.lan.command(sender, Command::CancelRequest(untaken));
        cluster.lan.run(10);
        let requests = cluster.lan.nodes[&OWNER].requests();
        assert!(requests.awaits_reply(timed_out) && !requests.awaits_reply(dropped));

        cluster.lan.run(1_000);
        cluster.lan.notices.retain(|(_, notice)| matches!(notice, Notice::RequestCancelled { .. }));
        let notice = |id| (OWNER, Notice::RequestCancelled { id, set: SET.into(), shard: 0 });
        assert_eq!(cluster.lan.notices, [dropped, timed_out].map(notice));
    }
}
