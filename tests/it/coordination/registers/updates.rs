//! Many tasks on three members increment one counter through their handles.

use core::error::Error;
use core::future::pending;
use core::time::Duration;

use bruit::tokio::Builder;
use bruit_sim::tokio::check;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::applications::aimed::bugs::Fake;
use crate::support::{millis, secs};

const MEMBERS: u32 = 3;
const TASKS: u32 = 333;

#[derive(Debug, Default)]
struct Numbers {
    ready_members: u32,
    issued: Vec<u32>,
}

async fn issue(numbers: Fake<Numbers>, per_task: u32) -> Result<(), Box<dyn Error>> {
    let bruit = Builder::from_env()?.connect().await?;
    while bruit.registers().put("ready", "").await.is_err() {
        sleep(millis(100)).await;
    }
    numbers.get().ready_members += 1;
    while numbers.get().ready_members < MEMBERS {
        sleep(millis(20)).await;
    }

    let mut tasks = JoinSet::new();
    for _ in 0..TASKS {
        let (registers, numbers) = (bruit.registers(), numbers.clone());
        tasks.spawn(async move {
            for _ in 0..per_task {
                let number = registers.update_json("last", |last: Option<u32>| last.unwrap_or(0) + 1).await;
                numbers.get().issued.push(number.expect("no update fails"));
            }
        });
    }
    pending().await
}

fn assert_each_number_is_issued_once(round_trip: Duration, per_task: u32) {
    check(Fake::<Numbers>::default, move |_, numbers| issue(numbers, per_task))
        .nodes(MEMBERS..=MEMBERS)
        .seeds(0..1)
        .faults([])
        .without_aimed_runs()
        .link_delay(round_trip / 2)
        .warm_up(secs(90))
        .shrink_for(Duration::ZERO)
        .finally("each number is issued once", move |run| {
            let mut issued = run.state().get().issued.clone();
            issued.sort_unstable();
            issued.into_iter().eq(1..=MEMBERS * TASKS * per_task)
        })
        .run();
}

#[test]
fn concurrent_updates_of_one_key_all_succeed() {
    assert_each_number_is_issued_once(millis(2), 3);
}

// Rule I15. The load lasts longer than the timeout, so the distant members need turns while the leader is busy.
#[test]
fn distant_members_update_one_key_under_a_continuing_load() {
    assert_each_number_is_issued_once(millis(80), 30);
}
