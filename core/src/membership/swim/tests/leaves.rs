//! A leave is never reported as a failure, even if most members leave together (rule B12).

use core::time::Duration;

use crate::api::boot::Phase;
use crate::api::command::Command;
use crate::api::config::Config;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::tests::lan::{Lan, addr};

/// Makes all but the first `staying` members leave at intervals of `interval` milliseconds, and then runs for
/// 30 seconds.
fn leave_all_except(staying: u64, members: u64, interval: u64, seed: u64) -> Lan {
    let mut lan = Lan::with_hosts();
    for _ in 0..seed {
        lan.rng.next_u64();
    }
    for key in 1..=members {
        lan.spawn(key + seed % 3, addr(key + seed % 3), vec![addr(1 + seed % 3)], &Config::lan("test"));
    }
    lan.run(5_000);

    for key in 1 + staying..=members {
        lan.event(key + seed % 3, Event::Command(Command::Leave { within: Duration::from_secs(20) }));
        lan.run(interval);
    }
    lan.run(30_000);
    lan
}

// Rule B12.
#[test]
#[ignore = "long"]
fn mass_leave_is_not_reported_as_failure() {
    for (staying, members, interval) in
        [(1, 12, 0), (1, 12, 3), (1, 12, 10), (1, 30, 0), (1, 30, 4), (2, 20, 5), (3, 8, 20)]
    {
        for seed in 0..6 {
            let lan = leave_all_except(staying, members, interval, seed);

            let down = |(_, notice): &&(u64, Notice<'_>)| {
                matches!(notice, Notice::Member { change: MemberChange::Down, .. })
            };
            let downs = lan.notices.iter().filter(down).count();
            assert_eq!(
                downs, 0,
                "{staying} of {members} stay, the others leave {interval} ms apart, seed {seed}"
            );
        }
    }
}

// Rule B12.
#[test]
fn leaving_during_a_join_is_not_reported_as_a_failure() {
    let mut known = 0;
    for delay in 0..12 {
        let mut lan = Lan::with_hosts();
        for key in 1..=4 {
            lan.spawn(key, addr(key), vec![addr(1)], &Config::lan("test"));
        }
        lan.run(5_000);

        lan.spawn(5, addr(5), vec![addr(1)], &Config::lan("test"));
        lan.run(delay);
        lan.event(5, Event::Command(Command::Leave { within: Duration::from_secs(5) }));
        lan.run(30_000);

        let count = |change| {
            let is_match = |(_, notice): &&(u64, Notice<'_>)| {
                let Notice::Member { member, change: reported } = notice else { return false };
                member.id.0 == 5 && *reported == change
            };
            lan.notices.iter().filter(is_match).count()
        };
        assert_eq!(count(MemberChange::Down), 0, "it leaves after {delay} ms");
        assert_eq!(count(MemberChange::Up), count(MemberChange::Left), "it leaves after {delay} ms");
        known += usize::from(count(MemberChange::Up) > 0);
    }

    assert!(known > 3, "only {known} were known");
}

// Rule B12.
#[test]
fn whole_cluster_leaves_without_waiting_for_timeout() {
    for (members, interval) in [(2, 0), (2, 3), (5, 0), (5, 7), (12, 0), (12, 2)] {
        let lan = leave_all_except(0, members, interval, 0);
        assert!(lan.nodes.values().all(|node| node.phase() == Phase::Left));

        let first = lan.departures[0];
        let last = lan.departures[lan.departures.len() - 1];
        assert!(last.since(first) < Duration::from_secs(3), "{members} leave in {:?}", last.since(first));
    }
}

#[test]
#[ignore = "long"]
fn survivors_of_a_mass_failure_learn_of_a_later_leave() {
    for members in [16, 20, 25, 30] {
        let mut lan = Lan::with_hosts();
        for key in 1..=members {
            lan.spawn(key, addr(key), vec![addr(1)], &Config::lan("test"));
        }
        lan.run(10_000);

        for key in 5..members {
            lan.nodes.remove(&key);
        }
        lan.run(4_000);
        lan.event(members, Event::Command(Command::Leave { within: Duration::from_millis(50) }));
        lan.run(30_000);

        for observer in 1..=4 {
            let changes = lan.changes(observer, members);
            assert!(!changes.contains(&MemberChange::Down), "{observer} of {members}: {changes:?}");
        }
    }
}
