//! Members that compete for one key (rule I15).

use core::time::Duration;

use super::Cluster;
use crate::api::action::Notice;
use crate::api::command::{Command, Expect};
use crate::base::sorted::SortedMap;
use crate::coordination::registers::{RegisterRequest, RegisterResponse};

// Rule I15.
#[test]
fn distant_members_win_compare_and_sets_beside_the_leader() {
    let mut cluster = Cluster::new();
    cluster.lan.delay = Duration::from_millis(20);
    cluster.lan.run(10_000);
    cluster.lan.notices.clear();

    // Each member repeats a read and a compare-and-set without a pause. Member 3 leads.
    let mut wins = SortedMap::from([(1, 0), (3, 0), (4, 0)]);
    for member in wins.keys() {
        cluster.submit(*member, Command::Register(RegisterRequest::get("key")));
    }
    for _ in 0..1_000 {
        cluster.lan.run(5);
        for (member, notice) in core::mem::take(&mut cluster.lan.notices) {
            let Notice::Register { result, .. } = notice else { continue };
            *wins.entry(member).or_default() += u32::from(matches!(result, Ok(RegisterResponse::Written(_))));

            let next = match result {
                Ok(RegisterResponse::Value(Some(register))) => {
                    RegisterRequest::put("key", "next").expect(Expect::Version(register.version))
                }
                _ => RegisterRequest::get("key"),
            };
            cluster.submit(member, Command::Register(next));
        }
    }
    assert!(wins.values().all(|wins| *wins >= 4), "{wins:?}");
}
