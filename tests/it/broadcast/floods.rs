//! Floods: memory and queues stay within their limits (check CB7), a flood harms only its own messages, and the traffic ends
//! afterwards.

use core::time::Duration;

use bruit_core::{Answer, Broadcast, BroadcastConfig, MessageId, Rejected};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Index, Link, NetworkConfig, Release, Violation};

use super::group::{Group, presets, with};
use crate::support::{Checked, ROUND_TRIP, millis, secs};

fn small(broadcast: BroadcastConfig) -> BroadcastConfig {
    BroadcastConfig {
        cache_bytes_max: 256 << 10,
        pending_bytes_max: 64 << 10,
        rate_bytes_max: 1 << 20,
        lost_after: secs(3),
        ..broadcast
    }
}

/// Lets these members broadcast as much as is accepted, for a while. Returns the accepted messages, and how often the answer
/// was `Busy`.
fn flood(group: &mut Group, by: &[u32], lasts: Duration) -> Result<(Vec<MessageId>, usize), Violation> {
    let (mut taken, mut busy) = (Vec::new(), 0);
    let end = group.lan.sim.now() + lasts;
    while group.lan.sim.now() < end {
        for index in by {
            for _ in 0..30 {
                match group.submit(*index, Broadcast::new("flood", vec![7; 1_000]))? {
                    Ok(Answer::Sent(id)) => taken.push(id),
                    Err(Rejected::Busy { pending, max }) => {
                        assert_eq!(max, 64 << 10);
                        assert!(pending > 0);
                        busy += 1;
                        break;
                    }
                    other => panic!("taken or busy: {other:?}"),
                }
            }
        }
        group.lan.sim.run_for(millis(10))?;
    }
    Ok((taken, busy))
}

#[test]
#[ignore = "deep"]
fn a_flood_from_one_costs_only_itself() -> Checked {
    presets().into_iter().try_for_each(one_floods)
}

fn one_floods((name, broadcast): (&str, BroadcastConfig)) -> Checked {
    let mut group = Group::of(360, 8, small(broadcast))?;
    let quiet: Vec<MessageId> =
        (1..8).map(|index| group.broadcasts(index, "quiet")).collect::<Result<_, _>>()?;
    group.until_all_have(&quiet, secs(20))?;
    let (taken, _) = flood(&mut group, &[0], secs(2))?;
    assert!(taken.len() > 256, "{name}: more than any cache holds, {}", taken.len());
    let after = group.broadcasts(3, "after the flood")?;
    group.until_all_have(&[after], secs(60))?;
    for index in 0..8 {
        let node = group.lan.node(index);
        assert!(quiet.iter().all(|id| node.cached(*id).is_some()), "{name}: n{} gave up others'", index + 1);
    }
    let settled =
        |id: &MessageId| (0..8).all(|at| group.deliveries.has(at, *id) || group.deliveries.is_lost(at, *id));
    group.lan.sim.run_for(secs(60))?;
    let missing = taken.iter().filter(|id| !settled(id)).count();
    assert_eq!(missing, 0, "{name}: each of {} is delivered or reported as lost", taken.len());
    group.rest()
}

// Rule C13.
#[test]
#[ignore = "deep"]
fn a_flood_from_all_is_slowed_down_and_bounded() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = Group::of(361, 8, small(broadcast))?;
        let all: Vec<u32> = (0..8).collect();
        let (taken, busy) = flood(&mut group, &all, secs(2))?;
        assert!(!taken.is_empty(), "{name}");
        // A push waits for the rate; a pull sends only what is requested and never waits.
        assert!(busy > 0 || name == "pull", "{name}: some member is told to wait");
        group.lan.sim.run_for(secs(60))?;
        let last = group.broadcasts(0, "the last")?;
        group.until_all_have(&[last], secs(60))?;
        group.lan.sim.run_for(secs(1))?;
        assert!((0..8).all(|index| group.lan.node(index).pending().messages == 0), "{name}");
        let downs = group.lan.notices.downs();
        assert_eq!(downs, [], "{name}: no busy member is called Down");
        group.rest()?;
    }
    Ok(())
}

/// Members on the links of one switch, under the checks of deliveries and limits.
fn switched(members: u32, broadcast: BroadcastConfig) -> Result<Group, Violation> {
    let config = with(broadcast);
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CB1", "CB2", "CB3", "CB7"]);
    let mut group = Group::judged(364, members, &config, checks)?;
    let link = Link::with_delay(Delay::Constant(Duration::from_micros(100)));
    group.lan.sim.set_network(NetworkConfig::uniform(link))?;
    Ok(group)
}

/// Lets n1 broadcast payloads of this length for so many milliseconds, up to a hundred in each. Returns the accepted ones.
fn flood_of(group: &mut Group, bytes: usize, lasts: u32) -> Result<Vec<MessageId>, Violation> {
    let mut taken = Vec::new();
    for _ in 0..lasts {
        for _ in 0..100 {
            let Ok(Answer::Sent(id)) = group.submit(0, Broadcast::new("", vec![7; bytes]))? else { break };
            taken.push(id);
        }
        group.lan.sim.run_for(millis(1))?;
    }
    Ok(taken)
}

// Rule C13.
#[test]
#[ignore = "deep"]
fn a_member_that_sleeps_through_most_of_a_flood_loses_nothing() -> Checked {
    // With 16 KiB, the redundancy is between 0.5 and 0.8, depending on the seed.
    let cases = [(64, 8, 0.5), (1_000, 30, 0.5), (16 << 10, 30, 0.9), (65_000, 30, 0.5)];
    for (bytes, sleeps, redundancy_max) in cases {
        let mut group = switched(3, BroadcastConfig::relay())?;
        let mut taken = Vec::new();
        for _ in 0..sleeps {
            group.lan.sim.pause(Index(2))?;
            taken.extend(flood_of(&mut group, bytes, 90)?);
            group.lan.sim.resume(Index(2), Release::InboxFirst)?;
            taken.extend(flood_of(&mut group, bytes, 10)?);
        }
        group.lan.sim.run_for(secs(10))?;
        assert!(taken.iter().any(|id| group.lan.node(0).cached(*id).is_none()), "more than the cache holds");
        let lacking = taken.iter().filter(|id| !group.deliveries.has(2, **id)).count();
        assert_eq!(lacking, 0, "of {} messages of {bytes} bytes", taken.len());
        let twice = group.costs.report().redundancy;
        assert!(twice < redundancy_max, "{twice} of the messages of {bytes} bytes come again");
    }
    Ok(())
}

// Rule C13.
#[test]
#[ignore = "deep"]
fn a_crash_in_a_flood_of_short_messages_leaves_the_others_within_their_limits() -> Checked {
    let mut group = switched(3, BroadcastConfig::relay())?;
    let mut taken = flood_of(&mut group, 8, 10)?;
    group.lan.sim.crash(Index(2))?;
    taken.extend(flood_of(&mut group, 8, 300)?);
    group.lan.sim.run_for(secs(5))?;
    assert!(taken.len() > 20_000, "the flood goes on: {}", taken.len());
    assert_eq!(taken.iter().filter(|id| !group.deliveries.has(1, **id)).count(), 0);
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_burst_of_small_ones_shares_datagrams() -> Checked {
    let mut group = Group::of(350, 6, BroadcastConfig { batch: millis(2), ..BroadcastConfig::relay() })?;
    group.costs.clear();
    let ids: Vec<MessageId> =
        (0..100).map(|_| group.broadcasts(0, "a small one")).collect::<Result<_, _>>()?;
    group.until_all_have(&ids, secs(5))?;
    let report = group.costs.report();
    assert_eq!((report.broadcasts, report.deliveries), (100, 500));
    assert!(report.redundancy <= 0.02 && report.datagrams_per_broadcast < 1.0, "{report:?}");
    group.rest()
}

#[test]
#[ignore = "deep"]
fn after_a_storm_there_is_silence() -> Checked {
    for (name, broadcast) in presets() {
        let mut group = Group::of(363, 8, broadcast)?;
        for round in 0..10 {
            for index in 0..8 {
                group.broadcasts(index, &format!("{round}"))?;
            }
            group.lan.sim.run_for(millis(100))?;
        }
        let members = 8;
        let bounds = group.lan.bounds().broadcast;
        group.lan.sim.run_for(bounds.quiet + bounds.transfer(10_000, members))?;
        group.costs.clear();
        group.lan.sim.run_for(secs(30))?;
        let report = group.costs.report();
        // The digests of a pull never end, and bring nothing.
        assert!(report.datagrams_per_broadcast == 0.0 || name == "pull", "{name}: {report:?}");
        assert_eq!(report.deliveries, 0);
    }
    Ok(())
}
