//! Suspicions: confirmation, postponement, refutation, final pings and flap damping.

use core::net::SocketAddr;
use core::time::Duration;

use super::support::{converged, datagram, deliver, membership_mut, table, verdict};
use crate::api::action::Action;
use crate::api::command::{Admission, Command};
use crate::api::config::Hearsay;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::Incarnation;
use crate::membership::quorum::{Roster, RosterChange, Seat};
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, boot, with_ctx};
use crate::wire::{self, Kind, Verdict};

/// Returns the milliseconds until node `id`'s timer for a suspect fires.
fn due_in(lan: &Lan, id: u64, suspect: u64) -> u64 {
    let node = &lan.nodes[&id];
    let at = node.subsystems().membership.members.deadlines.at(Timer::Suspicion(NodeId(suspect)));
    let at = at.expect("the member is suspected");
    at.since(lan.now).as_millis().try_into().expect("the timeout is short")
}

#[test]
fn confirmations_do_not_cancel_the_grace_period_after_a_pause() {
    // Rule B7: member 1 receives a suspicion, pauses for a minute, and then reads a queued confirmation.
    for config in [Config::lan("test"), Config::memberlist_lan("test")] {
        let mut lan = Lan::with(8, &config);
        lan.run(5_000);

        let incarnation = lan.nodes[&3].incarnation();
        let suspicion = |author| {
            let author = NodeId(author);
            Message::from(Verdict { author, incarnation, ..verdict(3, MemberState::Suspect) })
        };
        let first = datagram(&lan, 2, 1, &[suspicion(50)]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &first });
        let before = due_in(&lan, 1, 3);

        lan.now = lan.now + Duration::from_secs(60);
        let second = datagram(&lan, 2, 1, &[suspicion(51)]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &second });
        let confirmed = due_in(&lan, 1, 3);
        assert!(confirmed > before / 3, "due in {before} ms, and after the pause in {confirmed} ms");

        lan.now = lan.now + Duration::from_millis(1);
        lan.event(1, Event::Tick);
        let state = lan.nodes[&1].member(NodeId(3)).map(|member| member.state);
        assert_eq!(state, Some(MemberState::Suspect));
    }
}

/// Isolates member 1 for seven seconds. Returns the network, an unsuspected member, a suspect and the
/// suspect's incarnation.
fn after_isolation(config: &Config) -> (Lan, u64, NodeId, Incarnation) {
    let mut lan = Lan::with(8, config);
    lan.run(5_000);
    lan.inbound_blocked = vec![1];
    lan.run(7_000);

    let suspicions = &lan.nodes[&1].subsystems().membership.members.suspicions;
    let sender = (2..=8).find(|id| !suspicions.contains_key(&NodeId(*id))).expect("not all are suspected");
    let (suspect, suspicion) = suspicions.first_key_value().expect("at least one member is suspected");
    let suspect = *suspect;
    let incarnation = suspicion.incarnation;

    lan.inbound_blocked.clear();
    lan.in_flight.clear();
    (lan, sender, suspect, incarnation)
}

#[test]
fn confirmations_do_not_cancel_the_grace_period_after_isolation() {
    // Rule B6: after seven seconds of isolation, member 1 receives several confirmations.
    let (mut lan, sender, suspect, incarnation) = after_isolation(&Config::lan("test"));
    let min_timeout = crate::api::estimate::suspicion_min(&Config::lan("test"), 8);

    for author in [70, 71, 72, 73] {
        let author = NodeId(author);
        let received = Verdict { incarnation, author, ..verdict(suspect.0, MemberState::Suspect) };
        let bytes = datagram(&lan, sender, 1, &[received.into()]);
        lan.event(1, Event::Datagram { from: addr(sender), bytes: &bytes });
        let lead = Config::lan("test").membership.probe_timeout;
        let remaining = u128::from(due_in(&lan, 1, suspect.0)) + lead.as_millis();
        assert!(remaining >= min_timeout.as_millis(), "{remaining} ms at {author}");
    }
}

#[test]
fn recently_isolated_node_does_not_believe_a_down_report() {
    // Rules B1 and B6: after its isolation, member 1 receives a Down about one of its suspects. Final pings
    // are disabled, so nothing else protects the suspect.
    let mut config = Config::lan("test");
    config.membership.last_word = false;
    let (mut lan, sender, suspect, incarnation) = after_isolation(&config);

    let received = Verdict { incarnation, author: NodeId(sender), ..verdict(suspect.0, MemberState::Down) };
    let bytes = datagram(&lan, sender, 1, &[received.into()]);
    lan.event(1, Event::Datagram { from: addr(sender), bytes: &bytes });
    let state = lan.nodes[&1].member(suspect).map(|member| member.state);
    assert_eq!(state, Some(MemberState::Suspect), "{suspect} could not refute it to 1");
}

#[test]
fn down_report_is_not_believed_while_the_suspect_keeps_sending() {
    // Rule B1: member 1 receives from member 3, but its accusations to member 3 are lost.
    for heard_during_probe in [true, false] {
        let mut lan = Lan::new(8);
        lan.run(5_000);
        let incarnation = lan.nodes[&3].incarnation();
        let received = |state| Verdict { incarnation, author: NodeId(50), ..verdict(3, state) };
        let [suspect, down] = [MemberState::Suspect, MemberState::Down].map(received);
        let deliver = |lan: &mut Lan, verdict: Verdict| {
            let bytes = datagram(lan, 2, 1, &[verdict.into()]);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        };

        lan.inbound_blocked = vec![1, 3];
        deliver(&mut lan, suspect);
        let min_timeout = crate::api::estimate::suspicion_min(&Config::lan("test"), 8);
        lan.run(u64::try_from(min_timeout.as_millis()).expect("the duration fits") * 3 / 4);

        if heard_during_probe {
            let bytes = datagram(&lan, 3, 1, &[]);
            lan.event(1, Event::Datagram { from: addr(3), bytes: &bytes });
        }
        deliver(&mut lan, down);

        let state = lan.nodes[&1].member(NodeId(3)).map(|member| member.state);
        let expected = if heard_during_probe { MemberState::Suspect } else { MemberState::Down };
        assert_eq!(state, Some(expected));
    }
}

#[test]
fn old_suspicion_is_rechecked_before_a_down_report_is_believed() {
    // Rule B1: the link between members 1 and 3 has long been broken, and no member has confirmed the
    // suspicion.
    let mut lan = Lan::new(8);
    lan.run(5_000);

    let received =
        |state| Verdict { incarnation: lan.nodes[&3].incarnation(), author: NodeId(50), ..verdict(3, state) };
    let [suspect, down] = [MemberState::Suspect, MemberState::Down].map(received);
    let bytes = datagram(&lan, 2, 1, &[suspect.into()]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });

    lan.inbound_blocked = vec![1];
    let min_timeout = crate::api::estimate::suspicion_min(&Config::lan("test"), 8);
    for _ in 0..11 {
        lan.run(u64::try_from(min_timeout.as_millis()).expect("the duration fits") / 4);
        let bytes = datagram(&lan, 2, 1, &[]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    }

    let state = |lan: &Lan| lan.nodes[&1].member(NodeId(3)).map(|member| member.state);
    let bytes = datagram(&lan, 2, 1, &[down.into()]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    assert_eq!(state(&lan), Some(MemberState::Suspect), "the suspect is pinged first");

    let mut silent = lan.nodes.clone();
    lan.inbound_blocked.clear();
    lan.run(1_000);
    assert_eq!(state(&lan), Some(MemberState::Alive));

    core::mem::swap(&mut lan.nodes, &mut silent);
    lan.inbound_blocked = vec![1];
    lan.run(1_000);
    assert_eq!(state(&lan), Some(MemberState::Down));
}

#[test]
#[ignore = "long"]
fn isolated_node_still_postpones_down_verdicts_after_being_suspended() {
    // Rules B6 and B7: member 1 is suspended for an hour, and its network returns eight seconds after the
    // resume.
    let downs = |suspend: bool| {
        let mut lan = Lan::new(3);
        lan.run(20_000);
        if suspend {
            let one = lan.nodes.remove(&1).expect("the node exists");
            lan.run(3_600_000);
            lan.in_flight.clear();
            lan.nodes.insert(1, one);
        }

        lan.inbound_blocked = vec![1];
        let before = lan.notices.len();
        lan.event(1, Event::Tick);
        lan.run(8_000);

        let is_down = |(id, notice): &&(u64, Notice<'_>)| {
            *id == 1 && matches!(notice, Notice::Member { change: MemberChange::Down, .. })
        };
        lan.notices[before..].iter().filter(is_down).count()
    };

    assert!(downs(true) <= downs(false), "{} Downs after a suspend, {} without", downs(true), downs(false));
}

// Rule B12.
#[test]
#[ignore = "long"]
fn rejoin_restarts_suspicions() {
    for config in [Config::lan("test"), Config::memberlist_lan("test")] {
        let mut lan = Lan::with(6, &config);
        lan.run(5_000);

        let incarnation = lan.nodes[&3].incarnation();
        let suspicion = Verdict { author: NodeId(50), incarnation, ..verdict(3, MemberState::Suspect) };
        let bytes = datagram(&lan, 2, 1, &[suspicion.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });

        lan.command(1, Command::Leave { within: Duration::ZERO });
        lan.in_flight.clear();
        lan.run(600_000);
        lan.command(1, Command::Join { seeds: vec![addr(2)] });
        lan.run(60_000);

        assert!(!lan.changes(1, 3).contains(&MemberChange::Down), "{:?}", lan.changes(1, 3));
        assert_eq!(lan.nodes[&1].member(NodeId(3)).map(|member| member.state), Some(MemberState::Alive));
    }
}

// Rule B2.
#[test]
fn refutation_changes_neither_record_nor_root_hash() {
    let mut lan = Lan::new(4);
    lan.run(3_000);

    let before = lan.nodes[&2].incarnation();
    let roots = lan.nodes[&1].roots();
    let received = Verdict { incarnation: before, author: NodeId(3), ..verdict(2, MemberState::Suspect) };
    let bytes = datagram(&lan, 3, 2, &[received.into()]);
    let records = lan.kinds.get(&Kind::Alive).copied();
    lan.event(2, Event::Datagram { from: addr(3), bytes: &bytes });
    lan.run(3_000);

    let now = lan.nodes[&2].incarnation();
    assert_eq!((now, now.published()), (before.refuted(), before.published()));
    for id in [1, 3, 4] {
        assert_eq!(table(&lan, id).get(NodeId(2)).map(|entry| entry.incarnation()), Some(now), "at {id}");
        assert!(!table(&lan, id).get(NodeId(2)).expect("the member is known").needs_record());
    }
    assert_eq!((lan.nodes[&1].roots(), lan.kinds.get(&Kind::Alive).copied()), (roots, records));

    // The next record change supersedes the refutation.
    lan.command(2, Command::SetMeta(vec![1]));
    lan.run(1_000);
    assert!(lan.nodes[&2].incarnation() > now && lan.has_converged() && lan.nodes[&1].roots() != roots);
}

// Rule B1.
#[test]
fn member_that_missed_a_refutation_is_corrected() {
    let swim = Config { membership: Config::memberlist_lan("test").membership, ..Config::lan("test") };
    for (config, responds) in [(Config::lan("test"), true), (swim, false)] {
        for state in [MemberState::Suspect, MemberState::Down] {
            let mut lan = Lan::with(4, &config);
            lan.run(3_000);
            let deliver = |lan: &mut Lan, from: u64, to: u64, incarnation, state| {
                let received = Verdict { incarnation, author: NodeId(4), ..verdict(3, state) };
                let bytes = datagram(lan, from, to, &[received.into()]);
                lan.event(to, Event::Datagram { from: addr(from), bytes: &bytes });
            };

            let before = lan.nodes[&3].incarnation();
            deliver(&mut lan, 4, 1, before.refuted(), MemberState::Alive);
            deliver(&mut lan, 4, 2, before, MemberState::Suspect);

            lan.in_flight.clear();
            let sent = lan.sent;
            deliver(&mut lan, 2, 1, before, state);
            assert_eq!(lan.sent - sent, u64::from(responds), "after {state:?}");

            lan.run(2);
            let stored = table(&lan, 2).get(NodeId(3)).expect("the member is known").state();
            assert!(!responds || stored == MemberState::Alive, "{stored:?} after {state:?}");
        }
    }
}

// Rule B22.
#[test]
fn received_suspicion_is_confirmed_if_suspect_does_not_respond() {
    let mut lan = Lan::new(8);
    lan.run(5_000);
    lan.nodes.remove(&3);

    // Member 2 is the ring predecessor of member 3. No other member happens to probe member 3 within the next
    // second.
    let suspected = |lan: &Lan, id: u64| {
        lan.nodes[&id].subsystems().membership.members.suspicions.get(&NodeId(3)).cloned()
    };
    while suspected(&lan, 2).is_none() {
        lan.run(1);
    }

    // Which member receives all confirmations depends on the gossip, which ends as soon as they are complete.
    lan.run(800);
    let confirmations = usize::from(Config::lan("test").membership.suspicion_confirmations);
    let is_confirmed = |id: &&u64| suspected(&lan, **id).is_some_and(|it| it.authors.len() > confirmations);
    assert!(lan.nodes.keys().filter(is_confirmed).count() > lan.nodes.len() / 2);
}

#[test]
fn ping_tells_a_suspect_that_it_is_suspected() {
    // Lifeguard's buddy system: gossip about the suspicion has ended by the time of the last pings.
    let mut lan = Lan::new(3);
    lan.run(5_000);
    lan.inbound_blocked = vec![3];

    while !lan.nodes[&1].subsystems().membership.members.suspicions.contains_key(&NodeId(3)) {
        lan.run(1);
    }
    while lan.nodes[&1].subsystems().membership.members.has_updates() {
        lan.run(1);
    }

    let mut pings = 0;
    while lan.nodes[&1].subsystems().membership.members.suspicions.contains_key(&NodeId(3)) {
        let gossips = lan.nodes[&1].subsystems().membership.members.has_updates();
        lan.run(1);
        if gossips {
            continue;
        }
        for (_, _, bytes) in lan.in_flight.values().filter(|(from, to, _)| (*from, *to) == (addr(1), addr(3)))
        {
            let described = wire::describe(bytes).expect("the bytes were just encoded");
            let kinds: Vec<Kind> = described.kinds().collect();
            pings += usize::from(kinds.contains(&Kind::Ping));
            assert!(!kinds.contains(&Kind::Ping) || kinds.contains(&Kind::Accused), "{kinds:?}");
        }
    }

    assert!(pings >= 2, "{pings} pings");
}

#[test]
fn isolated_node_postpones_verdicts() {
    // Rule B6: all suspicions time out during the eight seconds of isolation, but an isolated node postpones
    // its verdicts for longer than that.
    let mut config = Config::lan("test");
    config.membership.isolation_periods = 2;
    let mut lan = Lan::with(3, &config);
    lan.run(20_000);

    lan.inbound_blocked = vec![1];
    lan.run(8_000);
    assert!(lan.nodes[&1].stats().verdicts_postponed > 0);

    lan.inbound_blocked.clear();
    lan.run(10_000);
    for id in [2, 3] {
        let changes = lan.changes(1, id);
        assert!(changes.contains(&MemberChange::Suspected) && !changes.contains(&MemberChange::Down));
    }
}

#[test]
fn fully_confirmed_suspect_still_has_time_to_refute() {
    for config in [Config::lan("test"), Config::memberlist_lan("test")] {
        let mut lan = Lan::with(8, &config);
        lan.run(5_000);

        let incarnation = lan.nodes[&3].incarnation();
        for author in 4..=8 {
            let received =
                Verdict { author: NodeId(author), incarnation, ..verdict(3, MemberState::Suspect) };
            let bytes = datagram(&lan, 2, 1, &[received.into()]);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        }

        // Member 1 does not gossip a suspicion that has all its confirmations, so an author tells the suspect.
        lan.run(500);
        let told = Verdict { author: NodeId(4), incarnation, ..verdict(3, MemberState::Suspect) };
        let bytes = datagram(&lan, 4, 3, &[told.into()]);
        lan.event(3, Event::Datagram { from: addr(4), bytes: &bytes });

        lan.run(2_500);
        let expected = [MemberChange::Up, MemberChange::Suspected, MemberChange::Refuted];
        assert_eq!(lan.changes(1, 3), expected);
    }
}

#[test]
fn config_decides_whether_an_uncorroborated_down_report_is_believed() {
    for config in [Config::lan("test"), Config::memberlist_lan("test")] {
        for hearsay in [Hearsay::Doubt, Hearsay::Believe] {
            let mut config = config.clone();
            config.membership.hearsay = hearsay;
            let mut lan = Lan::with(8, &config);
            lan.run(5_000);

            let incarnation = lan.nodes[&3].incarnation();
            let down = Verdict { incarnation, ..verdict(3, MemberState::Down) };
            let bytes = datagram(&lan, 2, 1, &[down.into()]);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
            lan.run(30_000);

            let expected: &[MemberChange] = match hearsay {
                Hearsay::Doubt => &[MemberChange::Up, MemberChange::Suspected, MemberChange::Refuted],
                Hearsay::Believe => &[MemberChange::Up, MemberChange::Down, MemberChange::Up],
            };
            assert_eq!(lan.changes(1, 3), expected);
        }
    }
}

#[test]
fn failure_report_contains_time_of_last_datagram() {
    let mut lan = Lan::new(4);
    lan.run(20_000);
    let crashed = lan.now;
    lan.nodes.remove(&3);
    lan.run(20_000);

    for id in [1, 2, 4] {
        let received = lan.nodes[&id].why_down(NodeId(3)).and_then(|report| report.last_heard);
        let received = received.expect("the failure report has a last-heard time");
        let silence = crashed.since(received);
        assert!(
            received <= crashed + Duration::from_millis(1) && silence < Duration::from_secs(5),
            "{silence:?}"
        );
    }
}

#[test]
fn suspicion_lasts_longer_if_the_suspect_keeps_sending() {
    // Rule B1: member 1 receives only one ping per second from member 2, and optionally one from the suspect.
    let suspected_for = |pings: bool| {
        let mut lan = Lan::new(4);
        lan.run(5_000);
        let ping = datagram(&lan, 3, 1, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        let other_ping = datagram(&lan, 2, 1, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        let incarnation = lan.nodes[&3].incarnation();
        let suspicion = Verdict { author: NodeId(2), incarnation, ..verdict(3, MemberState::Suspect) };
        let bytes = datagram(&lan, 2, 1, &[suspicion.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });

        lan.inbound_blocked = vec![1, 3];
        let start = lan.now;
        while !lan.changes(1, 3).contains(&MemberChange::Down) {
            lan.run(1_000);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &other_ping });
            if pings {
                lan.event(1, Event::Datagram { from: addr(3), bytes: &ping });
            }
        }
        lan.now.since(start)
    };

    let silent = suspected_for(false);
    let received = suspected_for(true);
    assert!(received > silent, "{received:?} if it is heard, and {silent:?} if not");
}

#[test]
fn suspect_is_pinged_repeatedly_just_before_it_is_marked_down() {
    // Rule B1: during the last probe timeout, member 1's pings are less than 90 ms apart.
    let mut lan = Lan::new(4);
    lan.run(5_000);
    lan.nodes.remove(&3);

    let mut ping_times = Vec::new();
    while !lan.changes(1, 3).contains(&MemberChange::Down) {
        lan.run(1);
        let is_to_suspect =
            |(from, to, _): &(SocketAddr, SocketAddr, Vec<u8>)| (*from, *to) == (addr(1), addr(3));
        if lan.in_flight.values().any(is_to_suspect) {
            ping_times.push(lan.now);
        }
    }

    let final_pings_start = lan.now - Config::lan("test").membership.probe_timeout;
    let times: Vec<Time> =
        ping_times.into_iter().filter(|at| *at >= final_pings_start).chain([lan.now]).collect();
    let gaps: Vec<Duration> = times.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    let longest = gaps.iter().max().expect("final pings were sent");
    assert!(gaps.len() >= 6 && *longest < Duration::from_millis(90), "{gaps:?}");
}

// Rule B7.
#[test]
fn late_node_repeats_its_last_final_ping_when_a_down_member_returns() {
    let mut lan = converged(4);
    let incarnation = lan.nodes[&3].incarnation();
    deliver(&mut lan, 2, addr(2), Verdict { incarnation, ..verdict(3, MemberState::Suspect) }.into());

    let returning = lan.nodes[&4].incarnation();
    let suspect = NodeId(3);
    let now = lan.now;
    let Membership { members, detector, .. } = membership_mut(&mut lan, 1);

    with_ctx(now, |cx| {
        members.set_verdict(NodeId(4), Claim::new(returning, MemberState::Down), now.as_nanos(), cx);

        // The node is late after its first final ping, and therefore sends all six again.
        detector.on_suspicion_due(members, suspect, cx);
        members.postpone_suspicions(Duration::from_secs(1), cx.config);
        for _ in 0..6 {
            detector.on_suspicion_due(members, suspect, cx);
        }

        members.set_verdict(NodeId(4), Claim::new(returning, MemberState::Alive), now.as_nanos(), cx);
        detector.on_suspicion_due(members, suspect, cx);
        assert_eq!(cx.stats.downs_declared, 0, "a partition may have healed since the last ping");
        detector.on_suspicion_due(members, suspect, cx);
        assert_eq!(cx.stats.downs_declared, 1, "only one ping is repeated");
    });
}

#[test]
#[ignore = "long"]
fn flap_damping_reduces_down_notices() {
    // Rule B14: member 3 receives nothing for eight of every sixteen seconds.
    let downs = |half_life: Duration, phase: u64| {
        let mut config = Config::lan("test");
        config.membership.flap_half_life = half_life;
        let mut lan = cluster_without_link_flag(&config);
        lan.run(5_000 + phase);

        for _ in 0..12 {
            lan.inbound_blocked = vec![3];
            lan.run(8_000);
            lan.inbound_blocked.clear();
            lan.run(8_000);
        }

        let downs = (1..=6)
            .filter(|id| *id != 3)
            .map(|id| lan.changes(id, 3).into_iter().filter(|change| *change == MemberChange::Down).count());
        downs.sum::<usize>()
    };

    // The result depends on how the outages align with the probes, so sum over many phases.
    let all = |half_life| (0..24).map(|phase| downs(half_life, phase * 73)).sum::<usize>();
    let damped = all(Duration::from_secs(120));
    let undamped = all(Duration::ZERO);
    assert!(damped * 3 <= undamped, "{damped} Downs with damping, {undamped} without");
}

/// Drops all datagrams to member 3 until node 1 marks it Down, and then runs without loss for `millis`.
pub(super) fn flap(lan: &mut Lan, millis: u64) {
    lan.inbound_blocked = vec![3];
    while table(lan, 1).get(NodeId(3)).expect("the member is known").is_live() {
        lan.run(10);
    }
    lan.inbound_blocked.clear();
    lan.run(millis);
}

/// Starts six members. Member 3 reports no bad link, because rule B29 would take precedence over the damping.
fn cluster_without_link_flag(config: &Config) -> Lan {
    let mut unflagged = config.clone();
    unflagged.membership.probation_returns = 0;

    let mut lan = Lan::new(0);
    for id in 1..=6 {
        lan.start(boot(id, 1), if id == 3 { &unflagged } else { config });
    }
    lan
}

// Rule B14.
#[test]
fn flapping_member_is_shown_as_down_until_stable() {
    let config = Config::lan("test");
    let mut lan = Lan::with(6, &config);
    lan.run(5_000);
    for _ in 0..2 {
        flap(&mut lan, 5_000);
    }
    assert_eq!(lan.changes(1, 3).iter().filter(|change| **change == MemberChange::Up).count(), 3);

    // Flap damping hides the member's third recovery in quick succession.
    lan.notices.clear();
    flap(&mut lan, 5_000);
    let node = &lan.nodes[&1];
    let until = node.probation(NodeId(3)).expect("member 3 is on probation");
    assert!(table(&lan, 1).get(NodeId(3)).expect("the member is known").is_live());
    assert_eq!((lan.states(1)[2], node.member_count()), ((3, MemberState::Down), 5));
    assert!(lan.has_converged() && node.why_down(NodeId(3)).is_some());
    assert!(!lan.changes(1, 3).contains(&MemberChange::Up), "{:?}", lan.changes(1, 3));

    // A suspicion restarts the timer, and a failure is not reported again.
    lan.notices.clear();
    flap(&mut lan, 5_000);
    let later = lan.nodes[&1].probation(NodeId(3)).expect("member 3 is still on probation");
    assert!(later > until && lan.changes(1, 3).is_empty(), "{:?}", lan.changes(1, 3));

    lan.run(u64::try_from(later.since(lan.now).as_millis()).expect("the value fits") + 1);
    assert_eq!(lan.changes(1, 3), [MemberChange::Up]);
    assert_eq!((lan.states(1)[2].1, lan.nodes[&1].member_count()), (MemberState::Alive, 6));
    assert!(lan.nodes[&1].why_down(NodeId(3)).is_none());
}

// Rule B14.
#[test]
#[ignore = "long"]
fn flap_damping_ends_when_the_member_leaves_or_its_admission_is_decided() {
    let on_probation = || {
        let mut lan = cluster_without_link_flag(&Config::lan("test"));
        lan.run(5_000);
        for _ in 0..3 {
            flap(&mut lan, 5_000);
        }
        assert!(lan.nodes[&1].probation(NodeId(3)).is_some());
        lan.notices.clear();
        lan
    };

    let mut lan = on_probation();
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Accept });
    assert_eq!((lan.changes(1, 3), lan.nodes[&1].probation(NodeId(3))), (vec![MemberChange::Up], None));

    let mut lan = on_probation();
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Veto });
    assert_eq!((lan.changes(1, 3), lan.nodes[&1].probation(NodeId(3))), (vec![MemberChange::Left], None));

    let mut lan = on_probation();
    lan.command(3, Command::Leave { within: Duration::from_secs(1) });
    lan.run(1_000);
    assert_eq!((lan.changes(1, 3), lan.nodes[&1].probation(NodeId(3))), (vec![MemberChange::Left], None));

    // Flap damping continues after the observer leaves and rejoins.
    let mut lan = on_probation();
    lan.command(1, Command::Leave { within: Duration::from_secs(1) });
    lan.run(1_000);
    lan.command(1, Command::Join { seeds: vec![addr(2)] });
    lan.run(5_000);
    assert!(lan.nodes[&1].probation(NodeId(3)).is_some() && lan.states(1)[2].1 == MemberState::Down);
    lan.run(600_000);
    assert_eq!(lan.states(1)[2].1, MemberState::Alive);
}

// Rules B1 and F6.
#[test]
fn ping_tells_a_down_member_that_it_is_marked_down() {
    let mut lan = Lan::new(3);
    lan.run(2_000);
    lan.nodes.remove(&3);
    lan.run(30_000);

    let kinds_sent_to = |id| {
        let (kinds, _) = with_ctx(lan.now, |cx| {
            lan.nodes[&1].subsystems().membership.members.ping_member(NodeId(id), 7, cx);
            cx.out.finish();
            let Some(Action::Send { bytes, .. }) = cx.out.iter().next() else { panic!("no ping was sent") };
            wire::describe(&bytes).expect("a valid datagram").kinds().collect::<Vec<_>>()
        });
        kinds
    };

    assert_eq!(kinds_sent_to(2), [Kind::Ping]);
    assert_eq!(kinds_sent_to(3), [Kind::Accused, Kind::Ping]);
}

#[test]
fn refuted_accusation_raises_the_incarnation_only_once() {
    let mut lan = Lan::new(3);
    lan.run(5_000);
    let accused = lan.nodes[&3].incarnation();
    let suspicion = Verdict { incarnation: accused, ..verdict(3, MemberState::Suspect) };

    let [first, second] = [1, 2].map(|sender| {
        let bytes = datagram(&lan, sender, 3, &[suspicion.into()]);
        lan.event(3, Event::Datagram { from: addr(sender), bytes: &bytes });
        lan.run(5_000);
        lan.nodes[&3].incarnation()
    });
    assert!(first > accused);
    assert_eq!(second, first);
}

// Rule B27.
#[test]
fn helper_relays_acks_that_take_longer_than_a_probe_interval() {
    let mut lan = Lan::new(3);
    lan.run(5_000);
    lan.delay = Duration::from_millis(900);
    lan.run(60_000);

    lan.set_broken_links([(1, 2)]);
    lan.kinds.clear();
    lan.run(60_000);
    assert!(lan.kinds.contains_key(&Kind::RelayedAck));
}

// Rule B14.
#[test]
fn flap_damping_spares_a_voter_that_the_quorum_needs() {
    for (voter, is_damped) in [(2, true), (3, false)] {
        let mut lan = converged(4);
        let nodes = [(NodeId(voter), Seat::voter(format!("node-{voter}")))].into();
        lan.command(1, Command::ChangeRoster(RosterChange::Replace(Roster { nodes, ..Roster::default() })));

        for _ in 0..3 {
            flap(&mut lan, 5_000);
        }
        assert_eq!(lan.nodes[&1].probation(NodeId(3)).is_some(), is_damped, "voter {voter}");
    }
}

// Rule B1.
#[test]
#[ignore = "long"]
fn only_a_sample_of_a_large_cluster_sends_final_pings() {
    let [small, large] = [50, 120].map(|members| {
        let mut lan = Lan::new(members);
        lan.run(8_000);
        lan.nodes.remove(&7);
        lan.run(10_000);

        let verdicts: u64 = lan.nodes.values().map(|node| node.stats().downs_declared).sum();
        assert!(lan.nodes.values().all(|node| node.member_count() == lan.nodes.len()));
        assert!(verdicts < 50, "{verdicts} verdicts among {members} members");
        lan.undeliverable.len()
    });

    // The counts include gossip. If all members sent final pings, the larger one would be twice the smaller.
    assert!(large * 2 < small * 3, "the suspect was sent {small} and {large} datagrams");
}
