//! Processes that share an id: waiting joiners, duplicates, and snapshot copies (rules A2a, A2b and A2c).

use core::net::SocketAddr;

use bruit_core::{Command, Incarnation, MemberState, Node, NodeId, Notice, Phase};
use bruit_sim::{Cluster, Epochs, Index, Memory, NetworkConfig, Op, Partition, Release, WallClock};

use crate::support::{Checked, Lan, all_views_match, lan, link, millis, secs, state};

/// The process that originally owns [`ID`].
const ORIGINAL: Index = Index(3);
const ID: NodeId = NodeId(4);
/// The process that is started, or resumed, under the same id.
const DUPLICATE: Index = Index(4);

/// Starts four members with wall-clock epochs. The tests duplicate the id of the last member.
fn four_members(seed: u64) -> Result<Lan, bruit_sim::Violation> {
    let mut lan = Lan::new(seed, &lan())?;
    lan.sim.set_epochs(Epochs::Clock);

    // Odd seeds use encryption, because copies of a process must also detect each other in an encrypted
    // cluster.
    if seed % 2 == 1 {
        lan.sim.set_key_file(None, &[0], false)?;
    }

    lan.sim.spawn_many(4)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    Ok(lan)
}

fn phase(cluster: &Cluster<Node>, index: Index) -> Option<Phase> {
    cluster.node(index).map(Node::phase)
}

fn is_running(cluster: &Cluster<Node>, index: Index) -> bool {
    phase(cluster, index) == Some(Phase::Running)
}

/// Returns the address and incarnation of [`ID`] in the view of `observer`.
fn observed_record(cluster: &Cluster<Node>, observer: u32) -> Option<(SocketAddr, Incarnation)> {
    let member = cluster.node(Index(observer))?.member(ID)?;
    Some((member.addr, member.incarnation))
}

/// Returns whether the three other members consider [`ID`] alive at the address of `process`.
fn all_see_id_at(cluster: &Cluster<Node>, process: Index) -> bool {
    let addr = Some(cluster.addr(process));
    let has_addr = |observer| observed_record(cluster, observer).map(|(addr, _)| addr) == addr;
    (0..3).all(|observer| {
        has_addr(observer) && state(cluster, observer, ORIGINAL.0) == Some(MemberState::Alive)
    })
}

fn is_conflict(notice: &Notice<'_>) -> bool {
    matches!(notice, Notice::IdentityConflict { stopped: true, .. })
}

/// Starts a duplicate with the given wall clock. Checks that the duplicate stops without affecting the
/// original process.
fn check_duplicate_stops(seed: u64, clock: WallClock, loss_ppm: u32) -> Checked {
    let mut lan = four_members(seed)?;
    lan.sim.set_network(NetworkConfig::uniform(link().with_loss(loss_ppm)))?;
    lan.sim.run_for(secs(2))?;
    let epoch = lan.node(ORIGINAL.0).incarnation().epoch;
    let original = observed_record(lan.sim.cluster(), 0).expect("the views have converged");

    lan.sim.apply(Op::Clone { node: ORIGINAL, clock })?;
    let case = format!("seed {seed}, clock {clock:?}, {loss_ppm} ppm of loss");
    let wait = lan.config.membership.name_wait + lan.config.membership.probe_interval * 10;
    lan.until(wait, |cluster| {
        for observer in 0..4 {
            let (addr, incarnation) = observed_record(cluster, observer).expect("the id stays known");
            assert_eq!((addr, incarnation.epoch), (original.0, epoch), "{case}: n{}", observer + 1);
            // Under packet loss, the original process may increase its incarnation to refute a suspicion.
            assert!(incarnation == original.1 || loss_ppm > 0, "{case}: n{}", observer + 1);
        }
        assert!(!is_running(cluster, DUPLICATE), "{case}");
        phase(cluster, DUPLICATE) == Some(Phase::Ended)
    })?;

    let boot = lan.node(ORIGINAL.0).boot();
    let is_name_held = |notice: &Notice<'_>| matches!(notice, Notice::NameHeld { addr, boot: by, .. } if (*addr, *by) == (original.0, boot));
    assert!(lan.notices.has(DUPLICATE.0, is_name_held), "{case}");
    let is_name_taken = |notice: &Notice<'_>| matches!(notice, Notice::NameTaken { addr, boot: by, .. } if (*addr, *by) == (original.0, boot));
    assert!(lan.notices.has(DUPLICATE.0, is_name_taken), "{case}");
    assert!(is_running(lan.sim.cluster(), ORIGINAL) && !lan.notices.has(ORIGINAL.0, is_conflict), "{case}");
    assert_eq!(lan.node(ORIGINAL.0).incarnation().epoch, epoch, "{case}");
    Ok(())
}

// Rule A2a: a new process waits until its id is free.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn duplicate_cannot_take_id_of_running_process() -> Checked {
    let hour = secs(3_600);
    for clock in [WallClock::Right, WallClock::Ahead(hour), WallClock::Behind(hour), WallClock::Year1970] {
        for loss_ppm in [0, 250_000] {
            for seed in 500..510 {
                check_duplicate_stops(seed, clock, loss_ppm)?;
            }
        }
    }
    Ok(())
}

// Rule A2a: a new process waits until its id is free.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn waiting_duplicate_takes_over_when_original_leaves() -> Checked {
    for seed in 510..520 {
        let mut lan = four_members(seed)?;
        lan.sim.clone_process(ORIGINAL)?;
        lan.sim.run_for(secs(5))?;
        assert_eq!(lan.node(DUPLICATE.0).phase(), Phase::Waiting, "seed {seed}");

        lan.command(ORIGINAL.0, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
        lan.until(secs(1), |cluster| is_running(cluster, DUPLICATE))?;
        lan.until(secs(1), |cluster| all_see_id_at(cluster, DUPLICATE))?;

        assert_eq!(lan.notices.downs(), [], "seed {seed}");
        assert!(!lan.notices.has(DUPLICATE.0, is_conflict), "seed {seed}");
        lan.finish()?;
    }
    Ok(())
}

// Rule A2a: a new process waits until its id is free.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn waiting_duplicate_takes_over_when_original_is_down() -> Checked {
    for seed in 520..530 {
        let mut lan = four_members(seed)?;
        lan.sim.clone_process(ORIGINAL)?;
        lan.sim.run_for(secs(5))?;

        lan.sim.crash(ORIGINAL)?;
        let is_down = |cluster: &Cluster<Node>, observer| {
            state(cluster, observer, ORIGINAL.0) == Some(MemberState::Down)
        };
        lan.until(secs(20), |cluster| {
            assert!(!is_running(cluster, DUPLICATE), "seed {seed}: the original is not Down yet");
            (0..3).any(|observer| is_down(cluster, observer))
        })?;

        // Allow time for the duplicate to ask the members about the id again, and to check twice that the
        // original no longer responds.
        let within = lan.config.membership.probe_interval + lan.config.membership.probe_timeout + millis(100);
        lan.until(within, |cluster| is_running(cluster, DUPLICATE))?;
        lan.until(secs(1), |cluster| all_see_id_at(cluster, DUPLICATE))?;
        lan.finish()?;
    }
    Ok(())
}

/// Checks that exactly one of two duplicates survives, that all members consider the survivor alive, and that
/// the stopped process has reported the conflict.
fn check_single_survivor(mut lan: Lan, first: Index, second: Index, case: &str) -> Checked {
    // Wait for the copies to find each other. After `heal_interval`, a copy sends an id challenge to itself.
    // Two seconds later, it sends one to the other copy.
    let within = lan.config.membership.heal_interval * 2 + secs(5);
    lan.sim.run_for(within)?;

    let survivors: Vec<Index> =
        [first, second].into_iter().filter(|index| is_running(lan.sim.cluster(), *index)).collect();
    assert_eq!(survivors.len(), 1, "{case}: {survivors:?}\n{}", lan.views());
    assert!(all_see_id_at(lan.sim.cluster(), survivors[0]), "{case}\n{}", lan.views());

    for index in [first, second].into_iter().filter(|index| *index != survivors[0]) {
        assert_eq!(lan.node(index.0).phase(), Phase::Ended, "{case}");
        assert!(lan.notices.has(index.0, is_conflict), "{case}");
    }
    assert!(!lan.notices.has(survivors[0].0, is_conflict), "{case}");

    lan.sim.run_for(secs(60))?;
    assert!(all_see_id_at(lan.sim.cluster(), survivors[0]), "{case}: {}", lan.views());
    lan.finish()
}

// Rule A2c: cloned processes reseed.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn exactly_one_copy_of_a_cloned_process_survives() -> Checked {
    for seed in 530..540 {
        // The original keeps running, and the copy is notified of its new address.
        let mut lan = four_members(seed)?;
        lan.sim.save(ORIGINAL)?;
        lan.sim.run_for(secs(3))?;
        lan.sim.copy(ORIGINAL)?;
        check_single_survivor(lan, ORIGINAL, DUPLICATE, &format!("seed {seed}, beside the original"))?;

        // The original has changed its record since the snapshot.
        let mut lan = four_members(seed)?;
        lan.sim.save(ORIGINAL)?;
        lan.command(ORIGINAL.0, Command::SetMeta(b"later".to_vec()))?.expect("the metadata fits");
        lan.sim.run_for(secs(3))?;
        lan.sim.copy(ORIGINAL)?;
        check_single_survivor(lan, ORIGINAL, DUPLICATE, &format!("seed {seed}, beside a changed original"))?;

        // The original crashes. Its snapshot is resumed at both the same address and a new address.
        let mut lan = four_members(seed)?;
        lan.sim.save(ORIGINAL)?;
        lan.sim.run_for(secs(3))?;
        lan.sim.crash(ORIGINAL)?;
        lan.sim.restart(ORIGINAL, Memory::Snapshot)?;
        lan.sim.copy(ORIGINAL)?;
        check_single_survivor(lan, ORIGINAL, DUPLICATE, &format!("seed {seed}, resumed twice"))?;

        // Both copies resume at new addresses. They publish the same incarnation until one copy updates its
        // record.
        let mut lan = four_members(seed)?;
        lan.sim.save(ORIGINAL)?;
        lan.sim.run_for(secs(3))?;
        lan.sim.crash(ORIGINAL)?;
        lan.sim.move_to_new_address(ORIGINAL)?;
        lan.sim.copy(ORIGINAL)?;
        lan.sim.run_for(millis(700))?;
        lan.sim.restart(ORIGINAL, Memory::Snapshot)?;
        lan.sim.run_for(secs(1))?;
        let updater = if seed % 2 == 0 { ORIGINAL } else { DUPLICATE };
        lan.command(updater.0, Command::SetMeta(b"later".to_vec()))?.expect("the metadata fits");
        check_single_survivor(lan, ORIGINAL, DUPLICATE, &format!("seed {seed}, both elsewhere"))?;
    }
    Ok(())
}

// Rule A2b: rank decides between duplicate processes.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn only_one_process_survives_when_an_id_is_duplicated_during_a_partition() -> Checked {
    for seed in 540..550 {
        let mut lan = four_members(seed)?;
        let split = Partition::Split { groups: vec![vec![ORIGINAL]] };
        lan.sim.partition(&split)?;
        lan.until(secs(30), |cluster| {
            (0..3).all(|observer| state(cluster, observer, ORIGINAL.0) == Some(MemberState::Down))
        })?;

        lan.sim.clone_process(ORIGINAL)?;
        lan.until(secs(5), |cluster| is_running(cluster, DUPLICATE))?;
        lan.sim.run_for(secs(60))?;
        assert!(is_running(lan.sim.cluster(), ORIGINAL), "seed {seed}: it is alone");

        lan.sim.heal_all()?;
        lan.notices.clear();
        let case = format!("seed {seed}, after a cut");
        lan.until(secs(30), |cluster| phase(cluster, ORIGINAL) == Some(Phase::Ended))?;

        let is_new_epoch = |notice: &Notice<'_>| matches!(notice, Notice::Reincarnated { incarnation } if incarnation.counter == 0);
        let epochs = lan.notices.all().iter().filter(|(_, _, notice)| is_new_epoch(notice)).count();
        assert!(epochs <= 3, "{case}: {epochs} epochs until the conflict was settled");
        check_single_survivor(lan, ORIGINAL, DUPLICATE, &case)?;
    }
    Ok(())
}

// Rule A2c: cloned processes reseed.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn crashed_process_rejoins_when_resumed_from_a_snapshot() -> Checked {
    for seed in 550..560 {
        for elsewhere in [false, true] {
            for down in [false, true] {
                let case = format!("seed {seed}, elsewhere {elsewhere}, down {down}");
                let mut lan = four_members(seed)?;
                lan.sim.save(ORIGINAL)?;

                // After the snapshot, the process refutes a suspicion, changes its record, and crashes.
                lan.sim.pause(ORIGINAL)?;
                lan.until(secs(10), |cluster| {
                    (0..3).any(|observer| state(cluster, observer, ORIGINAL.0) == Some(MemberState::Suspect))
                })?;
                lan.sim.resume(ORIGINAL, Release::InboxFirst)?;
                lan.command(ORIGINAL.0, Command::SetMeta(b"later".to_vec()))?.expect("the metadata fits");
                lan.sim.run_for(secs(5))?;
                lan.sim.crash(ORIGINAL)?;
                if down {
                    lan.until(secs(30), |cluster| {
                        all_views_match(cluster, ORIGINAL.0, |state| state == Some(MemberState::Down))
                    })?;
                }

                let resumed = if elsewhere { lan.sim.copy(ORIGINAL)? } else { ORIGINAL };
                if !elsewhere {
                    lan.sim.restart(ORIGINAL, Memory::Snapshot)?;
                }
                lan.until(secs(30), |cluster| {
                    assert!(is_running(cluster, resumed), "{case}");
                    all_see_id_at(cluster, resumed)
                })?;

                lan.sim.run_for(secs(60))?;
                assert!(is_running(lan.sim.cluster(), resumed), "{case}");
                assert!(all_see_id_at(lan.sim.cluster(), resumed), "{case}\n{}", lan.views());
                assert!(!lan.notices.has(resumed.0, is_conflict), "{case}");
                lan.finish()?;
            }
        }
    }
    Ok(())
}

// Rule B14: a member that restarts repeatedly is temporarily hidden (flap damping).
#[test]
fn flap_damping_hides_a_member_after_its_third_quick_restart() -> Checked {
    for (probation_returns, expected) in [(3, [false, false, true]), (0, [false; 3])] {
        let mut config = bruit_core::Config::local("test");
        config.membership.probation_returns = probation_returns;
        let mut lan = Lan::configured(1, 4, &config)?;

        let mut process = ORIGINAL;
        for (restart, is_damped) in (0..).zip(expected) {
            lan.sim.apply(Op::Clone { node: process, clock: WallClock::default() })?;
            lan.sim.apply(Op::Crash { node: process })?;
            process = Index(DUPLICATE.0 + restart);
            lan.until(secs(30), |cluster| is_running(cluster, process))?;
            lan.sim.run_for(secs(1))?;

            let probation = lan.node(0).probation(ID);
            assert_eq!(
                (probation.is_some(), all_see_id_at(lan.sim.cluster(), process)),
                (is_damped, !is_damped)
            );
        }
    }
    Ok(())
}
