//! Tests of the decisions about duplicate ids.

#[cfg(any(clippy, not(debug_assertions)))]
mod model;

use super::*;
use MemberState::{Alive, Down, Suspect};

const NOW: Time = Time::from_secs(100);

fn addr(number: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], 7))
}

fn identity(epoch: u64, boot: u64) -> Identity {
    let mut identity = Identity::new(epoch, boot);
    identity.init_seniority(None);
    identity
}

/// Returns an update with another process's record at address 2.
fn record(rank: Rank, incarnation: Incarnation) -> UpdateWithBoot {
    let route = Route { addr: Some(addr(2)), via: None };
    UpdateWithBoot { boot: rank.boot, incarnation, rank: Some(rank), state: Alive, differs: true, route }
}

fn junior(epoch: u64) -> UpdateWithBoot {
    record(Rank { seniority: 90, draws: 0, boot: 8 }, Incarnation::first(epoch))
}

fn senior(epoch: u64) -> UpdateWithBoot {
    record(Rank { seniority: 1, draws: 0, boot: 8 }, Incarnation::first(epoch))
}

/// Sends the pending challenge and returns its nonce.
fn ask(identity: &mut Identity, now: Time, nonce: u64) -> u64 {
    let step = identity.step(now, nonce);
    let Step::Ask { nonce, .. } = step else { panic!("{step:?}") };
    nonce
}

/// Lets the pending challenge time out, and moves above its process. Returns the wait in seconds.
fn time_out(identity: &mut Identity, now: &mut Time) -> u64 {
    let start = *now;
    loop {
        match identity.step(*now, 77) {
            Step::Sleep(until) => *now = until,
            Step::Ask { .. } => {}
            Step::Jump(reported) => {
                assert!(identity.jump_epoch(reported, 0));
                return now.since(start).as_secs();
            }
            Step::Done => panic!("the duplicate has the higher epoch, so a jump must follow"),
        }
    }
}

/// Reports a live process with a smaller rank, one epoch above the local one.
fn report_duplicate(identity: &mut Identity, is_signed: bool, now: Time) {
    let update = senior(identity.incarnation().epoch + 1);
    let reaction = if is_signed {
        identity.on_update_with_boot(update, addr(1), now)
    } else {
        identity.on_update_without_boot(update.incarnation, Alive, true, now)
    };
    assert_eq!(reaction, Reaction::Nothing);
}

#[test]
fn process_refutes_only_accusations_about_its_current_incarnation() {
    let check = |epoch, counter, state, has_joined, expected| {
        let reported = Incarnation { epoch, counter };
        let reaction = identity(5, 1).on_update_without_boot(reported, state, has_joined, NOW);
        assert_eq!(reaction, expected, "{reported} {state:?} {has_joined}");
    };

    check(5, 0, Suspect, true, Reaction::Refute);
    check(5, 0, Alive, true, Reaction::Nothing);
    check(4, 9, Suspect, true, Reaction::Nothing);
    check(5, 1, Suspect, true, Reaction::Jump(Incarnation { epoch: 5, counter: 1 }));
    check(6, 0, Suspect, true, Reaction::Jump(Incarnation::first(6)));
    check(6, 0, Alive, false, Reaction::Jump(Incarnation::first(6)));

    // Before the first contact, an accusation cannot be about this process (rule A1).
    check(5, 0, Suspect, false, Reaction::Jump(Incarnation::first(5)));
}

// Rule A1.
#[test]
fn live_duplicate_is_challenged_before_the_local_epoch_is_raised() {
    let mut identity = identity(5, 1);
    let reported = Incarnation::first(6);
    assert_eq!(identity.on_update_without_boot(reported, Alive, true, NOW), Reaction::Nothing);

    let nonce = ask(&mut identity, NOW, 41);
    let smaller = Rank { seniority: 1, draws: 0, boot: 8 };
    let route = Route { addr: Some(addr(2)), via: None };
    let stop = identity.clone().on_claim(nonce, smaller, route, addr(1), NOW);
    assert_eq!(stop, Reaction::Stop { duplicate: 8 });

    let mut now = NOW;
    let jump_epoch = loop {
        match identity.step(now, 41) {
            Step::Sleep(until) => now = until,
            Step::Ask { .. } => {}
            last @ (Step::Jump(_) | Step::Done) => break last,
        }
    };
    assert_eq!((jump_epoch, now.since(NOW)), (Step::Jump(reported), CHALLENGE_TIMEOUT));
}

// Rule A2b.
#[test]
fn suspicions_of_a_duplicate_do_not_bypass_the_backoff() {
    let mut identity = identity(5, 1);
    let mut now = NOW;
    report_duplicate(&mut identity, true, now);
    time_out(&mut identity, &mut now);

    for wait_secs in [4, 16] {
        let above = Incarnation::first(identity.incarnation().epoch + 1);
        assert_eq!(identity.on_update_without_boot(above, Down, true, now), Reaction::Jump(above));
        assert_eq!(identity.on_update_without_boot(above, Suspect, true, now), Reaction::Nothing);
        assert_eq!(time_out(&mut identity, &mut now), wait_secs);
    }
}

#[test]
fn epoch_is_raised_immediately_if_the_duplicate_has_lower_priority() {
    let mut identity = identity(5, 1);
    assert_eq!(identity.on_update_with_boot(junior(6), addr(1), NOW), Reaction::Jump(Incarnation::first(6)));

    let rank = identity.rank();
    assert!(identity.jump_epoch(Incarnation::first(6), 0));
    assert_eq!(identity.rank(), rank, "a rank is fixed");
    assert_eq!(identity.on_update_with_boot(junior(6), addr(1), NOW), Reaction::Nothing);
    assert_eq!(identity.step(NOW, 1), Step::Done, "the duplicate is not challenged");
}

// Rule A2b.
#[test]
fn process_stops_only_when_a_higher_priority_duplicate_responds() {
    let smaller = Rank { seniority: 1, draws: 0, boot: 8 };
    let greater = Rank { seniority: 90, ..smaller };
    let claim = |identity: &mut Identity, nonce, rank, now| {
        identity.on_claim(nonce, rank, Route { addr: Some(addr(2)), via: None }, addr(1), now)
    };

    let mut identity = identity(5, 1);
    assert_eq!(claim(&mut identity, 0, smaller, NOW), Reaction::Nothing, "no challenge is pending");

    assert_eq!(identity.on_update_with_boot(senior(7), addr(1), NOW), Reaction::Nothing);
    let nonce = ask(&mut identity, NOW, 41);
    assert_eq!(claim(&mut identity, nonce + 1, smaller, NOW), Reaction::Nothing, "wrong nonce");

    let stop = claim(&mut identity.clone(), nonce, smaller, NOW);
    assert_eq!(stop, Reaction::Stop { duplicate: 8 });
    let outranked = Reaction::Outrank { duplicate: 8, above: Some(Incarnation::first(7)) };
    assert_eq!(claim(&mut identity.clone(), nonce, greater, NOW), outranked);

    let mut late = identity.clone();
    late.restart_challenges();
    assert_eq!(claim(&mut late, nonce, smaller, NOW), Reaction::Nothing, "the claim may be stale");

    let mut unanswered = identity;
    for _ in 0..2 {
        let due = unanswered.challenge.expect("the challenge is pending").due;
        assert_eq!(ask(&mut unanswered, due, 99), nonce);
    }
    let end = unanswered.challenge.expect("the challenge is pending").due;
    assert_eq!(end, NOW + CHALLENGE_TIMEOUT);
    assert_eq!(unanswered.step(end, 99), Step::Jump(Incarnation::first(7)), "nobody has answered");
    assert_eq!(claim(&mut unanswered, nonce, smaller, end), Reaction::Nothing, "the time is over");
}

// Rule A2b.
#[test]
fn process_is_not_stopped_by_reports_of_its_dead_predecessors() {
    // Members report three different predecessors in arbitrary order. The reports carry no rank, and no
    // predecessor responds.
    let mut identity = identity(1, 4);
    let mut now = NOW;
    for (boot, epoch) in [(9, 3), (8, 5), (9, 7), (2, 9)] {
        let update = UpdateWithBoot { boot, rank: None, state: Suspect, ..senior(epoch) };
        assert_eq!(identity.on_update_with_boot(update, addr(1), now), Reaction::Nothing);

        loop {
            match identity.step(now, 77) {
                Step::Sleep(until) => now = until,
                Step::Ask { .. } => {}
                Step::Jump(reported) => {
                    assert_eq!(reported.epoch, epoch);
                    assert!(identity.jump_epoch(reported, 0));
                }
                Step::Done => break,
            }
        }
    }

    assert_eq!(identity.incarnation(), Incarnation::first(10));
}

// Rule A2b.
#[test]
fn epoch_is_raised_with_exponential_backoff_while_a_duplicate_is_unreachable() {
    // Each bit selects whether one report identifies the duplicate.
    for signed in 0..32 {
        let mut identity = identity(2, 4);
        let mut now = NOW;
        let waits = [0, 1, 2, 3, 4].map(|report| {
            report_duplicate(&mut identity, signed >> report & 1 == 1, now);
            time_out(&mut identity, &mut now)
        });

        assert_eq!(waits, [1, 4, 16, 60, 60], "{signed:05b}");
    }
}

// Rule A2b.
#[test]
fn backoff_for_one_duplicate_does_not_delay_the_move_above_another_process() {
    let mut identity = identity(2, 4);
    let mut now = NOW;
    for is_signed in [false, true] {
        report_duplicate(&mut identity, is_signed, now);
        time_out(&mut identity, &mut now);
    }

    let other = UpdateWithBoot { boot: 9, rank: None, ..senior(identity.incarnation().epoch + 1) };
    assert_eq!(identity.on_update_with_boot(other, addr(1), now), Reaction::Nothing);
    assert_eq!(time_out(&mut identity, &mut now), 1);
}

// Rule A2b.
#[test]
fn challenge_that_an_outdated_member_relays_back_does_not_end_the_backoff() {
    let mut identity = identity(2, 4);
    let mut now = NOW;
    report_duplicate(&mut identity, false, now);
    time_out(&mut identity, &mut now);

    report_duplicate(&mut identity, false, now);
    let nonce = ask(&mut identity, now, 41);
    assert_eq!(identity.on_id_challenge(nonce, addr(1), now), Answer::Own(Reaction::Nothing));
    assert_eq!(time_out(&mut identity.clone(), &mut now), 4);

    // After a move for another reason, the challenge has nothing left to wait for.
    assert!(identity.jump_epoch(identity.incarnation(), 1));
    assert_eq!(identity.on_id_challenge(nonce, addr(1), now), Answer::Own(Reaction::Nothing));
    assert_eq!(identity.step(now, 42), Step::Done);
}

// Rule A2c.
#[test]
fn reseeded_clone_waits_for_the_longest_timeout_before_challenging_the_original() {
    let mut identity = identity(5, 1);
    let rank = identity.rank();
    let above = Incarnation { epoch: 5, counter: 1 };
    let update = record(rank, above);
    let Reaction::Reseed { reported, below: None, route } =
        identity.on_update_with_boot(update, addr(1), NOW)
    else {
        panic!("the record reveals a clone");
    };
    assert_eq!(reported, above);

    identity.reseed(30, None, route, NOW);
    assert!(
        identity.rank() > rank && identity.rank() < Rank { seniority: 6, ..rank },
        "below all copies, above others"
    );

    // While its earlier claims may count, the process neither challenges nor yields.
    let quiet_until = NOW + CHALLENGE_TIMEOUT_MAX;
    assert_eq!(identity.step(NOW, 41), Step::Sleep(quiet_until));
    assert_eq!(identity.on_claim(41, rank, route, addr(1), NOW), Reaction::Nothing);
    assert_eq!(identity.challenge_self(NOW, 42), None);

    let nonce = ask(&mut identity, quiet_until, 43);
    let claim = identity.on_claim(nonce, rank, route, addr(1), quiet_until);
    assert_eq!(claim, Reaction::Stop { duplicate: 1 });
}

#[test]
fn accusation_that_names_the_process_is_refuted_only_once() {
    let mut identity = identity(5, 1);
    let own = record(identity.rank(), identity.incarnation());
    let accusation = UpdateWithBoot { state: Suspect, differs: false, ..own };
    assert_eq!(identity.on_update_with_boot(accusation, addr(1), NOW), Reaction::Refute);

    identity.advance();
    assert_eq!(identity.on_update_with_boot(accusation, addr(1), NOW), Reaction::Nothing);
}

#[test]
fn clone_is_recognised_by_a_different_record_with_the_same_incarnation() {
    let mut identity = identity(5, 1);
    let other = record(identity.rank(), identity.incarnation());
    core::assert_matches!(identity.on_update_with_boot(other, addr(1), NOW), Reaction::Reseed { .. });
    let same = UpdateWithBoot { differs: false, ..other };
    assert_eq!(identity.on_update_with_boot(same, addr(1), NOW), Reaction::Nothing);
    identity.advance();
    assert_eq!(
        identity.on_update_with_boot(other, addr(1), NOW),
        Reaction::Nothing,
        "its own earlier record"
    );
}

// Rule A2b.
#[test]
fn challenge_to_a_remote_duplicate_stays_pending_after_looping_back() {
    let mut identity = identity(5, 1);
    let other = Rank { seniority: 1, draws: 0, boot: 8 };
    let remote_route = Route { addr: Some(addr(2)), via: None };
    let update = UpdateWithBoot { route: remote_route, ..record(other, Incarnation::first(6)) };
    assert_eq!(identity.on_update_with_boot(update, addr(1), NOW), Reaction::Nothing);

    let nonce = ask(&mut identity, NOW, 41);
    assert_eq!(identity.on_id_challenge(nonce, addr(1), NOW), Answer::Own(Reaction::Nothing));
    assert_eq!(identity.on_claim(nonce, other, remote_route, addr(1), NOW), Reaction::Stop { duplicate: 8 });
}

// Rule A2c.
#[test]
fn process_loses_priority_when_a_duplicate_occupies_its_address() {
    let mut identity = identity(5, 1);
    let other = Rank { seniority: 9, draws: 3, boot: 8 };
    let local_route = Route { addr: Some(addr(1)), via: None };

    // The record has this node's address. The node challenges that address before it assumes that the
    // record's process has exited.
    let update = UpdateWithBoot { route: local_route, ..record(other, Incarnation::first(6)) };
    assert_eq!(identity.on_update_with_boot(update, addr(1), NOW), Reaction::Nothing);

    let nonce = ask(&mut identity, NOW, 41);
    let mut alone = identity.clone();
    assert_eq!(
        alone.on_id_challenge(nonce, addr(1), NOW),
        Answer::Own(Reaction::Jump(Incarnation::first(6)))
    );

    let Reaction::Reseed { below, route, .. } = identity.on_claim(nonce, other, local_route, addr(1), NOW)
    else {
        panic!("another process is at this node's address");
    };
    identity.reseed(30, below, route, NOW);
    assert!(identity.rank() > other);
}

// Rule A3.
#[test]
fn raising_the_local_epoch_does_not_raise_the_highest_plausible_epoch() {
    let clock = 1 << 62;
    let mut identity = identity(clock, 1);
    assert!(identity.is_plausible(clock + TEN_YEARS, 0) && !identity.is_plausible(clock + TEN_YEARS + 1, 0));
    assert!(identity.is_plausible(clock + TEN_YEARS + 1, clock + TEN_YEARS), "one step further");

    assert!(identity.jump_epoch(Incarnation::first(clock + TEN_YEARS), 0));
    assert!(!identity.is_plausible(clock + TEN_YEARS + EPOCH_STEP_MAX, 0));

    // A member without a wall clock accepts any time in the coming decades.
    let reset = Identity::new(1, 1);
    assert!(reset.is_plausible(1 << 61, 0) && !reset.is_plausible(1 << 62, 0));
    assert!(!identity.jump_epoch(Incarnation::first(Incarnation::EPOCH_END - 1), 0));
}
