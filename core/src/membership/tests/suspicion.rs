//! Suspicions: how they are confirmed, delayed and refuted, the last word before a verdict, and members that flap.

use core::net::SocketAddr;
use core::time::Duration;

use super::support::{datagram, table, verdict};
use crate::api::action::{Action, MemberChange, Notice};
use crate::api::command::{Admission, Command};
use crate::api::event::Event;
use crate::base::id::Incarnation;
use crate::config::Hearsay;
use crate::lan::{Lan, addr, with_ctx};
use crate::membership::*;
use crate::wire::{self, Kind, Verdict};

/// The milliseconds until the verdict of node `id` on a suspect is due.
fn due_in(lan: &Lan, id: u64, suspect: u64) -> u64 {
    let node = &lan.nodes[&id];
    let at = node.machines().membership.members.deadlines.at(Timer::Suspicion(NodeId(suspect)));
    at.expect("it is suspected").since(lan.now).as_millis().try_into().expect("soon")
}

#[test]
fn confirmations_do_not_take_away_what_a_late_call_has_given_back() {
    // Rule B7: member 1 hears of a suspicion, stands still for a minute, and then reads confirmations from its inbox.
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

/// Member 1 has heard nobody for seven seconds. Returns a member that it does not suspect, and one that it does, with the incarnation.
fn after_a_silence(config: &Config) -> (Lan, u64, NodeId, Incarnation) {
    let mut lan = Lan::with(8, config);
    lan.run(5_000);
    lan.deaf = vec![1];
    lan.run(7_000);
    let suspicions = &lan.nodes[&1].machines().membership.members.suspicions;
    let voice = (2..=8).find(|id| !suspicions.contains_key(&NodeId(*id))).expect("not all are suspected");
    let (suspect, suspicion) = suspicions.first_key_value().expect("some are");
    let (suspect, incarnation) = (*suspect, suspicion.incarnation);
    lan.deaf.clear();
    lan.wires.clear();
    (lan, voice, suspect, incarnation)
}

#[test]
fn confirmations_do_not_take_away_what_the_end_of_a_silence_has_given() {
    // Rule B6: member 1 hears nobody for seven seconds, and then one voice and two confirmations.
    let (mut lan, voice, suspect, incarnation) = after_a_silence(&Config::lan("test"));
    let least = crate::api::estimate::suspicion_min(&Config::lan("test"), 8);
    for author in [70, 71, 72, 73] {
        let author = NodeId(author);
        let heard = Verdict { incarnation, author, ..verdict(suspect.0, MemberState::Suspect) };
        let bytes = datagram(&lan, voice, 1, &[heard.into()]);
        lan.event(1, Event::Datagram { from: addr(voice), bytes: &bytes });
        let lead = Config::lan("test").membership.probe_timeout;
        let given = u128::from(due_in(&lan, 1, suspect.0)) + lead.as_millis();
        assert!(given >= least.as_millis(), "{given} ms at {author}");
    }
}

#[test]
fn a_silence_of_all_bears_out_no_verdict_of_others() {
    // Rules B1 and B6: members 1 and 8 were cut off together. 8 has called a member Down by itself, and tells it after the cut.
    // Without the last word nothing else protects the member.
    let mut config = Config::lan("test");
    config.membership.last_word = false;
    let (mut lan, voice, suspect, incarnation) = after_a_silence(&config);
    let heard = Verdict { incarnation, author: NodeId(voice), ..verdict(suspect.0, MemberState::Down) };
    let bytes = datagram(&lan, voice, 1, &[heard.into()]);
    lan.event(1, Event::Datagram { from: addr(voice), bytes: &bytes });
    let state = lan.nodes[&1].member(suspect).map(|member| member.state);
    assert_eq!(state, Some(MemberState::Suspect), "{suspect} could not refute it to 1");
}

#[test]
fn who_was_heard_since_the_suspicion_began_is_not_down_because_others_say_so() {
    // Rule B1: members 1 and 3 reach each other, and what 1 tells 3 of the suspicion is lost.
    for is_heard in [true, false] {
        let mut lan = Lan::new(8);
        lan.run(5_000);
        let incarnation = lan.nodes[&3].incarnation();
        let heard = |state| Verdict { incarnation, author: NodeId(50), ..verdict(3, state) };
        let [suspect, down] = [MemberState::Suspect, MemberState::Down].map(heard);
        let tell = |lan: &mut Lan, verdict: Verdict| {
            let bytes = datagram(lan, 2, 1, &[verdict.into()]);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        };
        lan.deaf = vec![1, 3];
        tell(&mut lan, suspect);
        let least = crate::api::estimate::suspicion_min(&Config::lan("test"), 8);
        lan.run(u64::try_from(least.as_millis()).expect("seconds") * 3 / 4);
        if is_heard {
            let bytes = datagram(&lan, 3, 1, &[]);
            lan.event(1, Event::Datagram { from: addr(3), bytes: &bytes });
        }
        tell(&mut lan, down);
        let state = lan.nodes[&1].member(NodeId(3)).map(|member| member.state);
        let expected = if is_heard { MemberState::Suspect } else { MemberState::Down };
        assert_eq!(state, Some(expected));
    }
}

#[test]
fn who_has_been_suspected_for_long_has_the_last_word_before_a_verdict_of_others_is_believed() {
    // Rule B1: a link between members 1 and 3 has been cut for long, and nobody confirmed what 1 suspects.
    let mut lan = Lan::new(8);
    lan.run(5_000);
    let heard =
        |state| Verdict { incarnation: lan.nodes[&3].incarnation(), author: NodeId(50), ..verdict(3, state) };
    let [suspect, down] = [MemberState::Suspect, MemberState::Down].map(heard);
    let bytes = datagram(&lan, 2, 1, &[suspect.into()]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    lan.deaf = vec![1];
    let least = crate::api::estimate::suspicion_min(&Config::lan("test"), 8);
    for _ in 0..11 {
        lan.run(u64::try_from(least.as_millis()).expect("seconds") / 4);
        let bytes = datagram(&lan, 2, 1, &[]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    }
    let state = |lan: &Lan| lan.nodes[&1].member(NodeId(3)).map(|member| member.state);
    let bytes = datagram(&lan, 2, 1, &[down.into()]);
    lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
    assert_eq!(state(&lan), Some(MemberState::Suspect), "it is asked first");
    let mut silent = lan.nodes.clone();
    lan.deaf.clear();
    lan.run(1_000);
    assert_eq!(state(&lan), Some(MemberState::Alive));
    core::mem::swap(&mut lan.nodes, &mut silent);
    lan.deaf = vec![1];
    lan.run(1_000);
    assert_eq!(state(&lan), Some(MemberState::Down));
}

#[test]
#[ignore = "long"]
fn a_suspend_does_not_end_the_freeze_of_an_isolated_node() {
    // Rules B6 and B7: the network of member 1 is back only eight seconds after an hour's suspend.
    let downs = |suspend: bool| {
        let mut lan = Lan::new(3);
        lan.run(20_000);
        if suspend {
            let one = lan.nodes.remove(&1).expect("it runs");
            lan.run(3_600_000);
            lan.wires.clear();
            lan.nodes.insert(1, one);
        }
        lan.deaf = vec![1];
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
fn a_suspicion_from_before_a_leave_begins_anew_after_it() {
    for config in [Config::lan("test"), Config::memberlist_lan("test")] {
        let mut lan = Lan::with(6, &config);
        lan.run(5_000);
        let incarnation = lan.nodes[&3].incarnation();
        let suspicion = Verdict { author: NodeId(50), incarnation, ..verdict(3, MemberState::Suspect) };
        let bytes = datagram(&lan, 2, 1, &[suspicion.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        lan.command(1, Command::Leave { within: Duration::ZERO });
        lan.wires.clear();
        lan.run(600_000);
        lan.command(1, Command::Join { seeds: vec![addr(2)] });
        lan.run(60_000);
        assert!(!lan.changes(1, 3).contains(&MemberChange::Down), "{:?}", lan.changes(1, 3));
        assert_eq!(lan.nodes[&1].member(NodeId(3)).map(|member| member.state), Some(MemberState::Alive));
    }
}

// Rule B2.
#[test]
fn a_refutation_is_a_verdict_and_changes_no_root() {
    let mut lan = Lan::new(4);
    lan.run(3_000);
    let (before, roots) = (lan.nodes[&2].incarnation(), lan.nodes[&1].roots());
    let heard = Verdict { incarnation: before, author: NodeId(3), ..verdict(2, MemberState::Suspect) };
    let bytes = datagram(&lan, 3, 2, &[heard.into()]);
    let records = lan.kinds.get(&Kind::Alive).copied();
    lan.event(2, Event::Datagram { from: addr(3), bytes: &bytes });
    lan.run(3_000);
    let now = lan.nodes[&2].incarnation();
    assert_eq!((now, now.published()), (before.refuted(), before.published()));
    for id in [1, 3, 4] {
        assert_eq!(table(&lan, id).get(NodeId(2)).map(|entry| entry.incarnation()), Some(now), "at {id}");
        assert!(!table(&lan, id).get(NodeId(2)).expect("it is known").lacks_content());
    }
    assert_eq!((lan.nodes[&1].roots(), lan.kinds.get(&Kind::Alive).copied()), (roots, records));
    // The next change of the record comes after it.
    lan.command(2, Command::SetMeta(vec![1]));
    lan.run(1_000);
    assert!(lan.nodes[&2].incarnation() > now && lan.agree() && lan.nodes[&1].roots() != roots);
}

// Rule B1.
#[test]
fn who_has_missed_a_refutation_gets_it_from_whom_it_tells_of_the_suspicion() {
    let swim = Config { membership: Config::memberlist_lan("test").membership, ..Config::lan("test") };
    for (config, answers) in [(Config::lan("test"), true), (swim, false)] {
        for state in [MemberState::Suspect, MemberState::Down] {
            let mut lan = Lan::with(4, &config);
            lan.run(3_000);
            let hears = |lan: &mut Lan, from: u64, to: u64, incarnation, state| {
                let heard = Verdict { incarnation, author: NodeId(4), ..verdict(3, state) };
                let bytes = datagram(lan, from, to, &[heard.into()]);
                lan.event(to, Event::Datagram { from: addr(from), bytes: &bytes });
            };
            let before = lan.nodes[&3].incarnation();
            hears(&mut lan, 4, 1, before.refuted(), MemberState::Alive);
            hears(&mut lan, 4, 2, before, MemberState::Suspect);
            lan.wires.clear();
            let sent = lan.sent;
            hears(&mut lan, 2, 1, before, state);
            assert_eq!(lan.sent - sent, u64::from(answers), "after {state:?}");
            lan.run(2);
            let held = table(&lan, 2).get(NodeId(3)).expect("it is known").state();
            assert!(!answers || held == MemberState::Alive, "{held:?} after {state:?}");
        }
    }
}

// Rule B22.
#[test]
fn who_hears_of_a_suspicion_and_gets_no_answer_confirms_it() {
    let mut lan = Lan::new(8);
    lan.run(5_000);
    lan.nodes.remove(&3);
    // Member 2 alone watches member 3, and nobody else comes to it by chance within the next second.
    let suspected =
        |lan: &Lan, id: u64| lan.nodes[&id].machines().membership.members.suspicions.get(&NodeId(3)).cloned();
    while suspected(&lan, 2).is_none() {
        lan.run(1);
    }
    lan.run(800);
    let authors = suspected(&lan, 2).expect("it lasts").authors;
    assert!(
        authors.len() > usize::from(Config::lan("test").membership.suspicion_confirmations),
        "{authors:?}"
    );
}

#[test]
fn a_ping_to_a_suspect_carries_the_suspicion() {
    // Lifeguard's buddy system: gossip about the suspicion has ended by the time of the last pings.
    let mut lan = Lan::new(3);
    lan.run(5_000);
    lan.deaf = vec![3];
    while !lan.nodes[&1].machines().membership.members.suspicions.contains_key(&NodeId(3)) {
        lan.run(1);
    }
    while lan.nodes[&1].machines().membership.members.has_updates() {
        lan.run(1);
    }
    let mut pings = 0;
    while lan.nodes[&1].machines().membership.members.suspicions.contains_key(&NodeId(3)) {
        let gossips = lan.nodes[&1].machines().membership.members.has_updates();
        lan.run(1);
        if gossips {
            continue;
        }
        for (_, _, bytes) in lan.wires.values().filter(|(from, to, _)| (*from, *to) == (addr(1), addr(3))) {
            let described = wire::describe(bytes).expect("just written");
            let kinds: Vec<Kind> = described.kinds().collect();
            pings += usize::from(kinds.contains(&Kind::Ping));
            assert!(!kinds.contains(&Kind::Ping) || kinds.contains(&Kind::Accused), "{kinds:?}");
        }
    }
    assert!(pings >= 2, "{pings} pings");
}

#[test]
fn an_isolated_node_passes_no_verdict_while_it_may_be_at_fault_itself() {
    // Rule B6: all suspicions end within the silence of eight seconds, and before its freeze does.
    let mut config = Config::lan("test");
    config.membership.isolation_periods = 2;
    let mut lan = Lan::with(3, &config);
    lan.run(20_000);
    lan.deaf = vec![1];
    lan.run(8_000);
    assert!(lan.nodes[&1].stats().verdicts_postponed > 0);
    lan.deaf.clear();
    lan.run(10_000);
    for id in [2, 3] {
        let changes = lan.changes(1, id);
        assert!(changes.contains(&MemberChange::Suspected) && !changes.contains(&MemberChange::Down));
    }
}

#[test]
fn a_member_that_all_suspect_still_has_the_time_to_refute() {
    for config in [Config::lan("test"), Config::memberlist_lan("test")] {
        let mut lan = Lan::with(8, &config);
        lan.run(5_000);
        let incarnation = lan.nodes[&3].incarnation();
        for author in 4..=8 {
            let heard = Verdict { author: NodeId(author), incarnation, ..verdict(3, MemberState::Suspect) };
            let bytes = datagram(&lan, 2, 1, &[heard.into()]);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        }
        lan.run(3_000);
        let expected = [MemberChange::Up, MemberChange::Suspected, MemberChange::Refuted];
        assert_eq!(lan.changes(1, 3), expected);
    }
}

#[test]
fn a_heard_down_removes_a_healthy_member_only_if_the_settings_believe_it() {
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
fn an_obituary_tells_when_the_member_was_last_heard() {
    let mut lan = Lan::new(4);
    lan.run(20_000);
    let crashed = lan.now;
    lan.nodes.remove(&3);
    lan.run(20_000);
    for id in [1, 2, 4] {
        let heard = lan.nodes[&id].why_down(NodeId(3)).and_then(|obituary| obituary.last_heard);
        let heard = heard.expect("it was a member");
        let silence = crashed.since(heard);
        assert!(
            heard <= crashed + Duration::from_millis(1) && silence < Duration::from_secs(5),
            "{silence:?}"
        );
    }
}

#[test]
fn a_suspect_that_is_heard_gets_more_time_than_one_that_is_silent() {
    // Rule B1: member 1 hears nobody but, in the second case, a ping of the suspect each second.
    let suspected_for = |pings: bool| {
        let mut lan = Lan::new(4);
        lan.run(5_000);
        let ping = datagram(&lan, 3, 1, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        let voice = datagram(&lan, 2, 1, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        let incarnation = lan.nodes[&3].incarnation();
        let suspicion = Verdict { author: NodeId(2), incarnation, ..verdict(3, MemberState::Suspect) };
        let bytes = datagram(&lan, 2, 1, &[suspicion.into()]);
        lan.event(1, Event::Datagram { from: addr(2), bytes: &bytes });
        lan.deaf = vec![1, 3];
        let start = lan.now;
        while !lan.changes(1, 3).contains(&MemberChange::Down) {
            lan.run(1_000);
            lan.event(1, Event::Datagram { from: addr(2), bytes: &voice });
            if pings {
                lan.event(1, Event::Datagram { from: addr(3), bytes: &ping });
            }
        }
        lan.now.since(start)
    };
    let (silent, heard) = (suspected_for(false), suspected_for(true));
    assert!(heard > silent, "{heard:?} if it is heard, and {silent:?} if not");
}

#[test]
fn a_suspect_is_asked_again_and_again_before_its_verdict() {
    // Rule B1: in the last half second member 1 never waits 90 ms before it asks once more.
    let mut lan = Lan::new(4);
    lan.run(5_000);
    lan.nodes.remove(&3);
    let mut asked = Vec::new();
    while !lan.changes(1, 3).contains(&MemberChange::Down) {
        lan.run(1);
        let asks = |(from, to, _): &(SocketAddr, SocketAddr, Vec<u8>)| (*from, *to) == (addr(1), addr(3));
        if lan.wires.values().any(asks) {
            asked.push(lan.now);
        }
    }
    let last_word = lan.now - Config::lan("test").membership.probe_timeout;
    let times: Vec<Time> = asked.into_iter().filter(|at| *at >= last_word).chain([lan.now]).collect();
    let waits: Vec<Duration> = times.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    let longest = waits.iter().max().expect("it asks");
    assert!(waits.len() >= 6 && *longest < Duration::from_millis(90), "{waits:?}");
}

#[test]
#[ignore = "long"]
fn a_link_that_flaps_costs_its_member_fewer_changes_each_minute() {
    // Rule B14: member 3 hears nobody for eight seconds of every sixteen, and others hear it only then.
    let downs = |half_life: Duration, phase: u64| {
        let mut config = Config::lan("test");
        config.membership.flap_half_life = half_life;
        let mut lan = Lan::with(6, &config);
        lan.run(5_000 + phase);
        for _ in 0..12 {
            lan.deaf = vec![3];
            lan.run(8_000);
            lan.deaf.clear();
            lan.run(8_000);
        }
        let downs = (1..=6)
            .filter(|id| *id != 3)
            .map(|id| lan.changes(id, 3).into_iter().filter(|change| *change == MemberChange::Down).count());
        downs.sum::<usize>()
    };
    // How the cuts meet the probes decides by how much.
    let all = |half_life| (0..4).map(|phase| downs(half_life, phase * 73)).sum::<usize>();
    let (damped, undamped) = (all(Duration::from_secs(120)), all(Duration::ZERO));
    assert!(damped * 3 <= undamped, "{damped} Downs with damping, {undamped} without");
}

/// Lets member 3 fail until node 1 shows it as Down, and hear again for `millis`.
pub(super) fn flap(lan: &mut Lan, millis: u64) {
    lan.deaf = vec![3];
    while table(lan, 1).get(NodeId(3)).expect("it is known").is_live() {
        lan.run(10);
    }
    lan.deaf.clear();
    lan.run(millis);
}

// Rule B14.
#[test]
fn a_member_that_goes_on_returning_is_shown_as_down_until_it_is_quiet() {
    let config = Config::lan("test");
    let mut lan = Lan::with(6, &config);
    lan.run(5_000);
    (0..2).for_each(|_| flap(&mut lan, 5_000));
    assert_eq!(lan.changes(1, 3).iter().filter(|change| **change == MemberChange::Up).count(), 3);
    // Its third return within the half-life is not told, and neither is what follows.
    lan.notices.clear();
    flap(&mut lan, 5_000);
    let node = &lan.nodes[&1];
    let until = node.probation(NodeId(3)).expect("it is on probation");
    assert!(table(&lan, 1).get(NodeId(3)).expect("it is held").is_live());
    assert_eq!((lan.states(1)[2], node.member_count()), ((3, MemberState::Down), 5));
    assert!(lan.agree() && node.why_down(NodeId(3)).is_some());
    assert!(!lan.changes(1, 3).contains(&MemberChange::Up), "{:?}", lan.changes(1, 3));
    // A suspicion restarts the timer, and a failure is not reported again.
    lan.notices.clear();
    flap(&mut lan, 5_000);
    let later = lan.nodes[&1].probation(NodeId(3)).expect("it still is");
    assert!(later > until && lan.changes(1, 3).is_empty(), "{:?}", lan.changes(1, 3));
    lan.run(u64::try_from(later.since(lan.now).as_millis()).expect("small") + 1);
    assert_eq!(lan.changes(1, 3), [MemberChange::Up]);
    assert_eq!((lan.states(1)[2].1, lan.nodes[&1].member_count()), (MemberState::Alive, 6));
    assert!(lan.nodes[&1].why_down(NodeId(3)).is_none());
}

// Rule B14.
#[test]
#[ignore = "long"]
fn a_member_on_probation_may_be_admitted_refused_and_may_leave() {
    let on_probation = || {
        let mut lan = Lan::with(6, &Config::lan("test"));
        lan.run(5_000);
        (0..3).for_each(|_| flap(&mut lan, 5_000));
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
    // A node that leaves and joins again goes on with it.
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
fn a_ping_to_a_member_that_is_down_carries_the_accusation() {
    let mut lan = Lan::new(3);
    lan.run(2_000);
    lan.nodes.remove(&3);
    lan.run(30_000);
    let kinds_sent_to = |id| {
        let (kinds, _) = with_ctx(lan.now, |cx| {
            lan.nodes[&1].machines().membership.members.ping_member(NodeId(id), 7, cx);
            cx.out.finish();
            let Some(Action::Send { bytes, .. }) = cx.out.iter().next() else { panic!("no ping was sent") };
            wire::describe(&bytes).expect("a valid datagram").kinds().collect::<Vec<_>>()
        });
        kinds
    };
    assert_eq!(kinds_sent_to(2), [Kind::Ping]);
    assert_eq!(kinds_sent_to(3), [Kind::Accused, Kind::Ping]);
}
