//! Check CB9: paused, lossy, distant or slow members reduce the timely deliveries at healthy members by at most
//! 10%. This is the main claim of pbcast.

use core::time::Duration;

use bruit_core::{Answer, Broadcast, BroadcastConfig, MessageId, Time};
use bruit_sim::checks::Checks;
use bruit_sim::{Delay, Index, Link, Loss, NetworkConfig, PairLink, Violation};

use super::group::{BroadcastCluster, config_with, presets};
use crate::support::{Checked, ROUND_TRIP, link, millis, secs};

const MEMBERS: u32 = 20;
const HEALTHY_MEMBERS: u32 = 15;

/// The fault that affects the last quarter of the members.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    Paused,
    Lossy,
    Distant,
}

/// A delivery is timely if it takes at most this long.
const DEADLINE: Duration = secs(1);

/// The number of timely deliveries at the healthy members.
fn deliveries(broadcast: BroadcastConfig, fault: Fault) -> Result<usize, Violation> {
    // Run only the broadcast checks, because the faulty members are slow enough to be marked Down.
    let config = config_with(broadcast);
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CB1", "CB2", "CB3", "CB7"]);
    let mut group = BroadcastCluster::with_checks(370, MEMBERS, &config, checks)?;

    // Warm up with one broadcast from each healthy member.
    for index in 0..HEALTHY_MEMBERS {
        group.broadcast_text(index, "warm")?;
        group.lan.sim.run_for(millis(200))?;
    }

    for index in HEALTHY_MEMBERS..MEMBERS {
        if fault == Fault::Paused {
            group.lan.sim.pause(Index(index))?;
        }
    }
    if matches!(fault, Fault::Lossy | Fault::Distant) {
        group.lan.sim.set_network(faulty_network(fault))?;
    }

    let mut sent: Vec<(Time, MessageId)> = Vec::new();
    for number in 0..250 {
        let id = group.broadcast_text(number % HEALTHY_MEMBERS, "a word")?;
        sent.push((group.lan.sim.now(), id));
        group.lan.sim.run_for(millis(20))?;
    }
    group.lan.sim.run_for(secs(5))?;

    let in_time = |index: u32, at: Time, id: MessageId| {
        group
            .deliveries
            .times(index, id)
            .first()
            .is_some_and(|delivered_at| delivered_at.since(at) <= DEADLINE)
    };
    Ok(sent
        .iter()
        .map(|(at, id)| (0..HEALTHY_MEMBERS).filter(|index| in_time(*index, *at, *id)).count())
        .sum())
}

fn faulty_network(fault: Fault) -> NetworkConfig {
    let bad = match fault {
        Fault::Distant => Link { pair_offset: secs(2), ..link() },
        _ => Link { loss: Loss::Independent { ppm: 800_000 }, ..link() },
    };

    let pairs =
        (0..MEMBERS).flat_map(|a| (HEALTHY_MEMBERS..MEMBERS).map(move |b| (a, b))).filter(|(a, b)| a != b);
    let both = pairs.flat_map(|(a, b)| [(a, b), (b, a)]);
    let links = both.map(|(a, b)| PairLink { from: Index(a), to: Index(b), link: bad.clone() }).collect();
    NetworkConfig { links, ..NetworkConfig::uniform(link()) }
}

#[test]
#[ignore = "deep"]
fn faulty_members_do_not_delay_healthy_members() -> Checked {
    for (name, broadcast) in presets() {
        let baseline = deliveries(broadcast.clone(), Fault::None)?;
        assert!(baseline >= 250 * HEALTHY_MEMBERS as usize * 9 / 10, "{name}: {baseline} without trouble");
        for fault in [Fault::Paused, Fault::Lossy, Fault::Distant] {
            let timely = deliveries(broadcast.clone(), fault)?;
            assert!(timely * 10 >= baseline * 9, "{name}: {timely} of {baseline} with a quarter {fault:?}");
        }
    }
    Ok(())
}

/// Returns the share of 100 messages of 7 kB a second that the worst healthy member receives in time, in percent.
/// The last quarter of the members takes 2 ms for each input, and cannot keep up.
fn timely_percent_beside_slow_members(
    seed: u64,
    members: u32,
    broadcast: BroadcastConfig,
) -> Result<usize, Violation> {
    // The backlog for slow members takes about ten seconds to reach its limits.
    const MESSAGES: usize = 2_000;
    let healthy = members - members / 4;

    let config = config_with(broadcast);
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CB1", "CB2", "CB3", "CB7"]);
    let mut group = BroadcastCluster::with_checks(seed, members, &config, checks)?;
    group.lan.sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(millis(1) / 2))))?;
    for slow in healthy..members {
        group.lan.sim.set_event_cost(Index(slow), millis(2))?;
    }

    // A rejected message counts as offered.
    let mut sent = Vec::new();
    for _ in 0..MESSAGES {
        if let Ok(Answer::Sent(id)) = group.submit(0, Broadcast::new("t", vec![0; 7_000]))? {
            sent.push((group.lan.sim.now(), id));
        }
        group.lan.sim.run_for(millis(10))?;
    }
    group.lan.sim.run_for(DEADLINE)?;

    let timely = |index| {
        let is_timely = |(at, id): &&(Time, MessageId)| {
            group
                .deliveries
                .times(index, *id)
                .first()
                .is_some_and(|delivered| delivered.since(*at) <= DEADLINE)
        };
        sent.iter().filter(is_timely).count()
    };
    Ok((1..healthy).map(timely).min().unwrap_or(0) * 100 / MESSAGES)
}

// Rule C13.
#[test]
#[ignore = "deep"]
fn members_that_are_slow_to_process_do_not_delay_healthy_members() -> Checked {
    for broadcast in [BroadcastConfig::relay(), BroadcastConfig::bimodal()] {
        for seed in 1..=3 {
            let percent = timely_percent_beside_slow_members(seed, 16, broadcast.clone())?;
            assert!(percent >= 90, "seed {seed}: {percent} % with {:?}", broadcast.first);
        }
    }
    Ok(())
}

// Rule C13. At this size, almost every delegate forwards to a slow member.
#[test]
#[ignore = "deep"]
fn slow_members_behind_every_delegate_do_not_throttle_the_origin() -> Checked {
    let percent = timely_percent_beside_slow_members(1, 128, BroadcastConfig::relay())?;
    assert!(percent >= 95, "{percent} %");
    Ok(())
}
