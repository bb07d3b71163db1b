//! Registers with a full table, on slow networks and on slow disks (rules I4, I5 and I10).

mod config;
#[cfg(any(clippy, not(debug_assertions)))]
mod counter;
mod updates;

use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::registers::{RegisterRequest, RegisterResponse};
use bruit_core::wire::{Kind, describe};
use bruit_core::{Command, ElectionMode, Notice, Time};
use bruit_sim::{Delay, Index, Link, Loss, Memory, NetworkConfig, Op, Partition, RegisterAction, Violation};

use crate::support::{Capture, Checked, Lan, lan, link, millis, secs};

/// The first three members are voters, and the third leads.
const FOLLOWER: Index = Index(1);
const LEADER: Index = Index(2);
const CLIENT: Index = Index(3);

/// The number of registers of 984 bytes, including their overhead, that leave room for just one more.
const FULL_ROWS: usize = (4 << 20) / 984 - 1;

fn cluster_with_leader(members: u32) -> Result<Lan, Violation> {
    let mut config = lan();
    config.election.mode = ElectionMode::Lease;
    let mut lan = Lan::configured(1, members, &config)?;
    lan.sim.apply(Op::Roster { node: Index(0), voters: 3, others: 1, domains: 0 })?;
    lan.until(secs(30), |cluster| cluster.leads(LEADER))?;
    Ok(lan)
}

fn serving_cluster() -> Result<Lan, Violation> {
    let mut lan = cluster_with_leader(4)?;
    lan.sim.command(CLIENT, Command::Register(RegisterRequest::put("w0", "")))?;
    await_results(&mut lan, CLIENT)?;
    lan.notices.clear();
    Ok(lan)
}

// Rule I13.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn equally_slow_disks_do_not_rotate_the_leader() -> Checked {
    for delay in [millis(500), secs(2), secs(4)] {
        let mut lan = serving_cluster()?;
        for voter in (0..3).map(Index) {
            lan.sim.set_disk_delay_of(voter, delay)?;
        }
        lan.sim.command(LEADER, Command::Resign)?;
        lan.until(secs(30), |cluster| cluster.leads(FOLLOWER))?;

        for _ in 0..60 {
            lan.sim.run_for(secs(1))?;
            assert!(lan.sim.cluster().leads(FOLLOWER), "writes take {delay:?}");
        }
    }
    Ok(())
}

fn await_results(lan: &mut Lan, node: Index) -> Result<Duration, Violation> {
    lan.until(secs(120), |cluster| cluster.node(node).is_some_and(|node| node.registers().pending() == 0))
}

/// Makes the client write 900 bytes in each period, to `keys` keys in turn. Its writes to one key do not
/// overlap.
fn start_writes(lan: &mut Lan, keys: u32, period: Duration, lasts: Duration) -> Checked {
    let action = RegisterAction::Put;
    let put = |key| Op::Register {
        node: CLIENT,
        action,
        key: format!("w{key}"),
        bytes: 900,
        if_unchanged: false,
        fence: None,
    };
    let until = lan.sim.now().since(Time::ZERO) + lasts;
    lan.sim.apply(Op::Every { period, until, ops: (0..keys).map(put).collect() })
}

/// Returns the number of the client's results. Panics if a request has failed or the leader has changed.
fn successful_writes(lan: &Lan) -> u64 {
    let mut writes = 0;
    for (at, node, notice) in lan.notices.all() {
        assert!(
            !matches!(notice, Notice::Leadership(Leadership::Leading { .. })),
            "{node} is elected at {at}"
        );
        if let Notice::Register { result, .. } = notice {
            assert!(result.is_ok(), "{node} at {at}: {result:?}");
            writes += u64::from(node == CLIENT);
        }
    }
    writes
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn full_table_is_listed_and_copied_under_writes_and_packet_loss() -> Checked {
    let mut lan = serving_cluster()?;
    for row in 0..FULL_ROWS {
        lan.sim
            .command(LEADER, Command::Register(RegisterRequest::put(format!("r{row:04}"), vec![7; 955])))?;
        if row % 64 == 63 {
            await_results(&mut lan, LEADER)?;
        }
    }
    await_results(&mut lan, LEADER)?;

    lan.sim
        .set_network(NetworkConfig::uniform(Link { loss: Loss::Independent { ppm: 100_000 }, ..link() }))?;
    start_writes(&mut lan, 1, millis(100), secs(240))?;

    lan.sim.command(Index(0), Command::Register(RegisterRequest::list("r")))?;
    let listed_in = await_results(&mut lan, Index(0))?;
    assert!(lan.notices.has(0, |notice| {
        matches!(notice, Notice::Register { result: Ok(RegisterResponse::List(rows)), .. } if rows.len() == FULL_ROWS)
    }));

    lan.sim.crash(FOLLOWER)?;
    lan.sim.restart(FOLLOWER, Memory::Amnesia)?;
    let admitted_in = lan.until(secs(120), |cluster| {
        cluster
            .node(FOLLOWER)
            .is_some_and(|node| node.registers().replicas().iter().any(|own| own.is_admitted))
    })?;
    assert_eq!(lan.node(FOLLOWER.0).registers().keys(), FULL_ROWS + 1);

    println!("listed in {listed_in:?}, admitted in {admitted_in:?}");
    assert!(
        successful_writes(&lan) >= (listed_in + admitted_in).as_secs() * 5,
        "the transfers hold up the writes"
    );
    lan.sim.conclude()
}

/// Writes for 30 s after `slow_down`, and returns the bytes that the whole cluster has sent meanwhile.
fn traffic_of_writes(per_second: u32, slow_down: &[Op]) -> Result<u64, Violation> {
    let mut lan = serving_cluster()?;
    for op in slow_down {
        lan.sim.apply(op.clone())?;
    }

    let before = lan.sim.cluster().counters().sent_bytes;
    start_writes(&mut lan, 20, secs(1) / per_second, secs(30))?;
    lan.sim.run_for(secs(40))?;

    assert_eq!(successful_writes(&lan), u64::from(per_second) * 30);
    lan.sim.conclude()?;
    Ok(lan.sim.cluster().counters().sent_bytes - before)
}

/// Asserts that all writes succeed under one leader, with at most 1.5 times the traffic of a fast cluster.
fn assert_tolerated(writes_per_second: u32, slow_down: &[Op]) -> Checked {
    let usual = traffic_of_writes(writes_per_second, &[])?;
    let slow = traffic_of_writes(writes_per_second, slow_down)?;
    println!("{slow} bytes instead of {usual}");
    assert!(slow <= usual * 3 / 2);
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn registers_tolerate_a_round_trip_of_400_ms() -> Checked {
    let link = Link::with_delay(Delay::Uniform { min: millis(195), max: millis(205) });
    assert_tolerated(5, &[Op::Network { network: NetworkConfig::uniform(link) }])
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn registers_tolerate_disk_writes_of_one_second() -> Checked {
    assert_tolerated(5, &[0, 1, 2].map(|voter| Op::DiskDelay { node: Index(voter), delay: secs(1) }))
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn registers_tolerate_a_voter_whose_link_is_slower_than_the_writes() -> Checked {
    assert_tolerated(20, &[Op::LinkRate { node: FOLLOWER, kbit: 100, queue_bytes: 65_536 }])
}

/// No probe has found the broken link yet, so requests for parts take the return path of forwarded responses.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn list_is_downloaded_around_a_link_that_has_just_broken() -> Checked {
    let mut lan = cluster_with_leader(24)?;
    for row in 0..40 {
        lan.sim.command(LEADER, Command::Register(RegisterRequest::put(format!("r{row}"), vec![7; 900])))?;
    }
    await_results(&mut lan, LEADER)?;

    for client in [10, 15, 20].map(Index) {
        lan.sim.partition(&Partition::OneWay { from: vec![client], to: vec![LEADER] })?;
        lan.sim.command(client, Command::Register(RegisterRequest::list("r")))?;
        let took = await_results(&mut lan, client)?;

        assert!(took <= secs(6), "{client} waits for {took:?}");
        assert!(lan.notices.has(client.0, |notice| matches!(notice, Notice::Register { result: Ok(_), .. })));
    }
    Ok(())
}

#[test]
fn polls_are_not_forwarded_while_the_leader_responds() -> Checked {
    // The creation of the registers needs all voters, so the request waits.
    let mut lan = cluster_with_leader(4)?;
    lan.sim.crash(FOLLOWER)?;
    lan.sim.run_for(secs(10))?;

    let capture = Capture::default();
    lan.sim.check(capture.clone());
    lan.sim.command(CLIENT, Command::Register(RegisterRequest::get("w")))?;
    lan.sim.run_for(secs(5))?;

    let sent = |wanted| {
        let has_kind =
            |bytes: &[u8]| describe(bytes).is_ok_and(|sent| sent.kinds().any(|kind| kind == wanted));
        capture.datagrams().iter().filter(|sent| sent.from == CLIENT && has_kind(&sent.bytes)).count()
    };
    assert!(sent(Kind::RegisterBatch) >= 3);
    assert_eq!(sent(Kind::Forward), 0);
    Ok(())
}
