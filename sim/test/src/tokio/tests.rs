//! Services under faults that the generated plans do not contain.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use bruit::Schedule;
use bruit::tokio::Builder;

use super::{Host, check};
use crate::base::Index;
use crate::faults::{Act, Plan, app};
use crate::kernel::Op;
use crate::network::{Gray, InFlight, Partition};
use crate::testing::run::Runner;

const SECOND: Duration = Duration::from_secs(1);

/// What the tasks have done, in order, each with the name of its host.
type Log = Arc<Mutex<Vec<(String, &'static str)>>>;

/// Runs a singleton and a schedule on n5 from the start, and on n4 after 100 s.
async fn member(host: Host, log: Log) {
    let bruit = Builder::from_env().expect("the settings are valid").connect().await.expect("it joins");
    let name = host.name();
    match name.as_str() {
        "n4" => tokio::time::sleep(SECOND * 100).await,
        "n5" => {}
        _ => core::future::pending().await,
    }
    let record = move |event| log.lock().expect("no task panics").push((name.clone(), event));

    let on_event = record.clone();
    let singleton = bruit.spawn_singleton("singleton", move |lock| {
        let record = on_event.clone();
        async move {
            record("singleton starts");
            lock.ended().await;
            record("singleton ends");
            Ok(())
        }
    });
    let schedule =
        bruit.spawn_schedule(Schedule::every("job", SECOND * 10).expect("it is valid"), move |run| {
            let record = record.clone();
            async move {
                tokio::time::sleep(SECOND * 7).await;
                record(if run.token().is_some() { "job completes" } else { "job is interrupted" });
                Ok(())
            }
        });

    singleton.and(schedule).expect("the tasks start");
    core::future::pending().await
}

// Rule E36.
#[test]
#[ignore = "long"]
fn hidden_member_yields_its_singleton_and_its_idle_schedule_without_a_failure() {
    // The link is bad for long enough to set the flag, and good again while the flag lasts. No lock is lost then.
    let gray = Some(Gray { loss_ppm: 800_000, delay: Duration::ZERO });
    let cut = Partition::Egress { nodes: vec![Index(4)] };
    let op = Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: Some(SECOND * 50), gray };
    let acts = vec![Act { at: Duration::ZERO, op }];
    let plan = Plan { acts, safety: SECOND * 110, ..app::generate(1, &(5..=5), &[], false) };

    let test = check(Log::default, member).inner;
    let (sim, result) = Runner { options: &test.options, target: &test }.run(&plan, Vec::new());
    result.expect("no service fails");
    let hidden = sim.cluster().node(Index(4)).expect("it runs");
    assert!(hidden.has_bad_link(hidden.id()));

    let log = sim.cluster().shared::<Log>().lock().expect("no task panics").clone();
    let last = |count: usize, prefix: &str| -> Vec<String> {
        let events = log.iter().rev().filter(|(_, event)| event.starts_with(prefix)).take(count);
        events.map(|(host, event)| format!("{host}: {event}")).collect()
    };
    assert_eq!(last(3, "singleton"), ["n4: singleton starts", "n5: singleton ends", "n5: singleton starts"]);
    assert_eq!(last(2, "job"), ["n4: job completes"; 2]);
    assert!(log.iter().all(|(_, event)| *event != "job is interrupted"), "{log:?}");
}
