//! Members that are given no address but that of a multicast group.

use bruit_core::wire::{Kind, describe};
use bruit_sim::checks::Checks;
use bruit_sim::{Join, NetworkConfig, Partition, Spawn, Violation};

use crate::support::{Capture, Checked, Lan, ROUND_TRIP, indices, lan, link, secs};

/// Starts members that know only the group.
fn start(lan: &mut Lan, members: u32) -> Checked {
    let group = "239.255.66.117:7947".parse().expect("an address");
    (0..members).try_for_each(|_| lan.sim.spawn(Spawn::new().join(Join::Seeds(vec![group]))).map(drop))
}

/// How many messages of this kind were sent.
fn count(capture: &Capture, kind: Kind) -> usize {
    let kinds = |bytes: &[u8]| describe(bytes).expect("ours").kinds().filter(|sent| *sent == kind).count();
    capture.datagrams().iter().map(|datagram| kinds(&datagram.bytes)).sum()
}

// Rule B15.
#[test]
#[ignore = "deep"]
fn five_that_start_together_know_each_other_within_2_s() -> Checked {
    for seed in 900..920 {
        let mut lan = Lan::new(seed, &lan())?;
        start(&mut lan, 5)?;
        lan.until_all_know_all(secs(2))?;
        lan.rest()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn a_late_one_joins_also_where_a_quarter_is_lost() -> Checked {
    for (seed, loss_ppm) in [(920, 0), (921, 250_000), (922, 250_000), (923, 250_000)] {
        let mut lan = Lan::new(seed, &lan())?;
        lan.sim.set_network(NetworkConfig::uniform(link().with_loss(loss_ppm)))?;
        start(&mut lan, 5)?;
        lan.until_all_know_all(secs(10))?;
        lan.sim.run_for(secs(60))?;
        start(&mut lan, 1)?;
        lan.until_all_know_all(if loss_ppm == 0 { secs(2) } else { secs(10) })?;
    }
    Ok(())
}

// Rule B15.
#[test]
#[ignore = "deep"]
fn the_sides_of_a_cut_that_have_forgotten_each_other_merge() -> Checked {
    // Rule B8.
    for (seed, left, members) in [(930, 1, 2), (931, 2, 4), (932, 3, 20)] {
        let mut lan = Lan::new(seed, &lan())?;
        start(&mut lan, members)?;
        lan.until_all_know_all(secs(5))?;
        lan.sim.partition(&Partition::Split { groups: vec![indices(0..left)] })?;
        lan.sim.run_for(secs(25 * 3_600))?;
        assert_eq!(lan.state(0, left), None, "forgotten");
        assert_eq!(lan.state(left, 0), None, "forgotten");
        lan.sim.heal_all()?;
        lan.until_all_know_all(secs(60))?;
        lan.rest()?;
    }
    Ok(())
}

/// A large cluster that is judged only by the checks whose work does not grow with its square.
fn large(seed: u64) -> Result<Lan, Violation> {
    let config = lan();
    let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CM2", "CM9", "CM11"]);
    Lan::judged(seed, &config.clone(), move |_| config.clone(), checks)
}

// Rule B15.
#[test]
#[ignore = "deep"]
fn however_many_members_there_are_a_few_answer_a_newcomer() -> Checked {
    for (seed, members) in (940..948).map(|seed| (seed, 200)).chain([(942, 1_000)]) {
        let mut lan = large(seed)?;
        // The members join through the first one.
        lan.sim.spawn_many(members)?;
        lan.until_all_know_all(secs(10))?;
        lan.sim.run_for(secs(5))?;
        let capture = Capture::default();
        lan.sim.check(capture.clone());
        start(&mut lan, 1)?;
        lan.until_all_know_all(secs(5))?;
        // It asks once for its id, and once more to join.
        let (echoes, answers) = (count(&capture, Kind::JoinEcho), count(&capture, Kind::JoinAnswer));
        println!("{members} members: {echoes} echoes, {answers} answers");
        assert!((2..=40).contains(&echoes), "{members} members: {echoes} echoes");
        assert!((1..=3).contains(&answers), "{members} members: {answers} answers");
    }
    Ok(())
}

// Rule B15.
#[test]
#[ignore = "deep"]
fn a_network_that_starts_as_a_whole_finds_itself() -> Checked {
    let mut lan = large(950)?;
    let capture = Capture::default();
    lan.sim.check(capture.clone());
    start(&mut lan, 200)?;
    lan.until_all_know_all(secs(5))?;
    // If all answered all, there would be 40 000 echoes in each round.
    let echoes = count(&capture, Kind::JoinEcho);
    assert!(echoes < 15_000, "{echoes} echoes");
    Ok(())
}
