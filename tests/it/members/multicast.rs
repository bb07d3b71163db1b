//! Discovery through a multicast group, without any other seed.

use bruit_core::wire::{Kind, describe};
use bruit_sim::checks::Checks;
use bruit_sim::{Index, Join, NetworkConfig, Partition, Spawn, Violation};

use crate::support::{Capture, Captured, Checked, Lan, ROUND_TRIP, indices, lan, link, secs};

/// Starts members whose only seed is the multicast group.
fn start(lan: &mut Lan, members: u32) -> Checked {
    let group = "239.255.66.117:7947".parse().expect("an address");
    for _ in 0..members {
        lan.sim.spawn(Spawn::new().join(Join::Seeds(vec![group])))?;
    }
    Ok(())
}

/// Counts the captured messages of one kind.
fn count(capture: &Capture, kind: Kind) -> usize {
    let kinds = |bytes: &[u8]| {
        describe(bytes).expect("the datagram is valid").kinds().filter(|sent| *sent == kind).count()
    };
    capture.datagrams().iter().map(|datagram| kinds(&datagram.bytes)).sum()
}

/// Counts the JoinAnswers that result from the multicast Join of `joiner`.
///
/// The joiner's first probe can overtake the gossip about it. It then introduces itself with its record
/// (rule A4), and that member's answer has nothing to do with the group.
fn count_multicast_answers(capture: &Capture, joiner: Index) -> usize {
    let mut introduced_to = Vec::new();
    let mut answers = 0;
    for Captured { from, bytes } in capture.datagrams() {
        let datagram = describe(&bytes).expect("the datagram is valid");
        match datagram.kinds().next() {
            Some(Kind::Alive) if from == joiner => introduced_to.push(datagram.header.receiver),
            Some(Kind::JoinAnswer) if !introduced_to.contains(&datagram.header.sender) => answers += 1,
            _ => {}
        }
    }
    answers
}

// Rule B15: only a sample of the members responds to a multicast join.
#[test]
#[ignore = "deep"]
fn five_members_discover_each_other_within_2_s() -> Checked {
    for seed in 900..920 {
        let mut lan = Lan::new(seed, &lan())?;
        start(&mut lan, 5)?;
        lan.until_converged(secs(2))?;
        lan.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn late_member_joins_at_25_percent_loss() -> Checked {
    for (seed, loss_ppm) in [(920, 0), (921, 250_000), (922, 250_000), (923, 250_000)] {
        let mut lan = Lan::new(seed, &lan())?;
        lan.sim.set_network(NetworkConfig::uniform(link().with_loss(loss_ppm)))?;
        start(&mut lan, 5)?;
        lan.until_converged(secs(10))?;

        lan.sim.run_for(secs(60))?;
        start(&mut lan, 1)?;
        lan.until_converged(if loss_ppm == 0 { secs(2) } else { secs(10) })?;
    }
    Ok(())
}

// Rule B15: only a sample of the members responds to a multicast join.
#[test]
#[ignore = "deep"]
fn partition_heals_after_sides_have_forgotten_each_other() -> Checked {
    // Rule B8: partition healing never stops.
    for (seed, left, members) in [(930, 1, 2), (931, 2, 4), (932, 3, 20)] {
        let mut lan = Lan::new(seed, &lan())?;
        start(&mut lan, members)?;
        lan.until_converged(secs(5))?;

        lan.sim.partition(&Partition::Split { groups: vec![indices(0..left)] })?;
        lan.sim.run_for(secs(25 * 3_600))?;
        assert_eq!(lan.state(0, left), None, "forgotten");
        assert_eq!(lan.state(left, 0), None, "forgotten");

        lan.sim.heal_all()?;
        lan.until_converged(secs(60))?;
        lan.finish()?;
    }
    Ok(())
}

/// Creates a cluster without the checks whose cost is quadratic in the number of members.
fn large_cluster(seed: u64) -> Result<Lan, Violation> {
    let config = lan();
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CM2", "CM9", "CM11"]);
    Lan::with_checks(seed, &config.clone(), move |_| config.clone(), checks)
}

// Rule B15: only a sample of the members responds to a multicast join.
#[test]
#[ignore = "deep"]
fn a_multicast_join_gets_few_responses_even_in_a_large_cluster() -> Checked {
    for (seed, members) in (940..948).map(|seed| (seed, 200)).chain([(942, 1_000)]) {
        let mut lan = large_cluster(seed)?;
        // These members use the first member as their seed.
        lan.sim.spawn_many(members)?;
        lan.until_converged(secs(10))?;
        lan.sim.run_for(secs(5))?;

        let capture = Capture::default();
        lan.sim.check(capture.clone());
        start(&mut lan, 1)?;
        lan.until_converged(secs(5))?;

        // The joiner sends one request to check that its id is free, and another to join.
        let echoes = count(&capture, Kind::JoinEcho);
        let answers = count_multicast_answers(&capture, Index(members));
        println!("{members} members: {echoes} echoes, {answers} answers");
        assert!((2..=40).contains(&echoes), "{members} members: {echoes} echoes");
        assert!((1..=3).contains(&answers), "{members} members: {answers} answers");
    }
    Ok(())
}

// Rule B15: only a sample of the members responds to a multicast join.
#[test]
#[ignore = "deep"]
fn simultaneous_start_of_200_members_needs_few_join_responses() -> Checked {
    let mut lan = large_cluster(950)?;
    let capture = Capture::default();
    lan.sim.check(capture.clone());
    start(&mut lan, 200)?;
    lan.until_converged(secs(5))?;

    // If every member responded to every join, each round would have 40,000 responses.
    let echoes = count(&capture, Kind::JoinEcho);
    assert!(echoes < 15_000, "{echoes} echoes");
    Ok(())
}
