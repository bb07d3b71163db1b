//! Notices and views for members that leave, move, pause or flap (rules B3, B5, B14).

use core::time::Duration;
use std::vec;

use super::support::{converged, deliver, record, table, verdict};
use super::suspicion::flap;
use crate::api::action::Action;
use crate::api::command::{Admission, Command};
use crate::api::config::AdmissionPolicy;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, Rank};
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{Content, ForwardTask, Item, Part, Publish, SegmentWriter, StoreWrite, encode_item};

fn comparisons(lan: &Lan) -> u64 {
    lan.nodes.values().map(|node| node.stats().reconciliations).sum()
}

/// Returns a cluster whose member 4 has just left and exited. Its tombstone stops being spread (is retired)
/// after 200 s.
fn cluster_after_leave() -> (Config, Lan) {
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(400);
    let mut lan = Lan::with(4, &config);
    lan.run(3_000);
    lan.command(4, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);
    lan.nodes.remove(&4);
    (config, lan)
}

// The removal must not reset the tombstone's age (rule B3).
// Rule A7.
#[test]
fn removing_member_that_has_left_keeps_root_hashes_equal() {
    let (_, mut lan) = cluster_after_leave();
    lan.run(190_000);
    assert!(lan.has_converged());

    lan.command(1, Command::RemovePeer(NodeId(4)));
    lan.run(20_000);

    // The tombstone is now so old that members stop spreading it.
    let before = comparisons(&lan);
    let mut seconds_diverged = 0;
    for _ in 0..150 {
        lan.run(1_000);
        seconds_diverged += u64::from(!lan.has_converged());
    }

    let after = comparisons(&lan);
    assert_eq!((seconds_diverged, after - before), (0, 0), "seconds of different roots, comparisons");
}

// The removal would revive a tombstone that all members have already stopped spreading (rule B3).
// Rule A7.
#[test]
fn member_that_left_long_ago_cannot_be_removed() {
    let (config, mut lan) = cluster_after_leave();
    lan.run(250_000);
    assert!(lan.has_converged());

    lan.start(boot(5, 1), &config);
    lan.run(5_000);
    assert!(lan.has_converged());
    let refused = lan.refused(1, Command::RemovePeer(NodeId(4)));
    assert_eq!(
        refused,
        crate::api::error::Rejected::UnknownMember(NodeId(4)),
        "the view does not show it any more"
    );
}

// `MemberChange` guarantees that Forgotten follows Down or Left.
#[test]
fn paused_observer_reports_a_member_as_gone_before_forgetting_it() {
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(100);
    let mut lan = Lan::with(4, &config);
    lan.run(3_000);

    let paused = lan.nodes.remove(&2).expect("the node exists");
    lan.run(100);
    lan.command(4, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);
    lan.nodes.remove(&4);
    lan.run(60_000);

    lan.nodes.insert(2, paused);
    lan.event(2, Event::Tick);
    lan.run(30_000);

    let changes = lan.changes(2, 4);
    core::assert_matches!(
        changes[..],
        [.., MemberChange::Left | MemberChange::Down, MemberChange::Forgotten]
    );
}

// Check CM11: notices follow the order documented in `MemberChange`, and the last notice agrees with the
// view.
#[test]
fn notices_stay_in_order_when_an_observer_misses_a_rejoin() {
    let mut lan = Lan::new(4);
    lan.run(5_000);
    lan.command(4, Command::Leave { within: Duration::from_secs(1) });
    lan.run(3_000);
    assert_eq!(lan.changes(1, 4).last(), Some(&MemberChange::Left));

    let paused = lan.nodes.remove(&1).expect("the node exists");
    lan.command(4, Command::Join { seeds: vec![addr(2)] });
    lan.run(10_000);
    assert_eq!(lan.changes(2, 4).last(), Some(&MemberChange::Up));
    lan.nodes.remove(&4);
    lan.run(60_000);
    assert_eq!(lan.changes(2, 4).last(), Some(&MemberChange::Down));

    lan.nodes.insert(1, paused);
    lan.event(1, Event::Tick);
    lan.run(30_000);
    let view = lan.nodes[&1].member(NodeId(4)).map(|member| member.state);
    lan.command(2, Command::RemovePeer(NodeId(4)));
    lan.run(10_000);

    let changes = lan.changes(1, 4);
    let twice = changes.windows(2).any(|pair| pair == [MemberChange::Left, MemberChange::Left]);
    assert!(
        !twice && view == Some(MemberState::Down),
        "the view showed {view:?}, the notices were {changes:?}"
    );
    let notices = [MemberChange::Left, MemberChange::Up, MemberChange::Down, MemberChange::Left];
    assert!(changes.ends_with(&notices), "{changes:?}");
}

// Check CM11: the last notice agrees with the view.
#[test]
fn notices_match_view_after_restart_with_incompatible_protocol() {
    let mut lan = Lan::new(3);
    lan.run(5_000);

    lan.nodes.remove(&3);
    let mut config = Config::lan("test");
    config.membership.protocol = (3, 3);
    lan.start(boot(3, 5), &config);
    lan.run(30_000);

    let view = lan.nodes[&1].member(NodeId(3)).map(|member| member.state);
    let changes = lan.changes(1, 3);
    let is_notified_up = !matches!(
        changes.last(),
        None | Some(MemberChange::Down | MemberChange::Left | MemberChange::Forgotten)
    );
    assert_eq!(view.is_some(), is_notified_up, "{view:?} {changes:?}");
}

// A veto of the local member would hide the node from its own view and suppress its own deliveries.
#[test]
fn veto_of_local_member_is_rejected() {
    let mut lan = Lan::new(3);
    lan.run(3_000);

    let veto = Command::Admit { id: NodeId(1), admission: Admission::Veto };
    assert_eq!(lan.refused(1, veto), crate::api::error::Rejected::Oneself);
    lan.run(1_000);
    lan.command(1, Command::Broadcast(crate::api::command::Broadcast::new("a", vec![1])));
    lan.run(1_000);

    let delivered: Vec<_> = lan
        .notices
        .iter()
        .filter(|(_, notice)| matches!(notice, Notice::Delivered { .. }))
        .map(|(id, _)| *id)
        .collect();
    assert!(delivered.contains(&1), "{delivered:?}");
    assert_eq!(lan.nodes[&1].member_count(), 3);
}

// Check CM11: the last notice agrees with the view after the veto of a Down member is lifted.
// Rule B5.
#[test]
fn member_admitted_while_down_is_shown_when_it_returns() {
    let mut lan = Lan::new(4);
    lan.run(5_000);
    lan.nodes.remove(&3);
    lan.run(30_000);

    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Veto });
    lan.command(1, Command::Admit { id: NodeId(3), admission: Admission::Accept });
    lan.run(1_000);
    assert_eq!(lan.nodes[&1].member(NodeId(3)), None);
    assert_eq!(lan.changes(1, 3).last(), Some(&MemberChange::Forgotten));

    lan.start(boot(3, 2_000_000), &Config::lan("test"));
    lan.run(10_000);
    assert_eq!(lan.nodes[&1].member(NodeId(3)).map(|member| member.state), Some(MemberState::Alive));
    let end = [MemberChange::Forgotten, MemberChange::Up, MemberChange::Restarted];
    assert!(lan.changes(1, 3).ends_with(&end), "{:?}", lan.changes(1, 3));
}

// Only member 2 knows both members 3 and 4, and its source address differs from its advertised address.
#[test]
fn members_discover_each_other_through_member_behind_nat() {
    let config = Config::lan("test");
    let mut lan = Lan::with_hosts();
    lan.nat.insert(2, addr(102));
    for key in 1..=3 {
        lan.spawn(key, addr(key), vec![addr(1)], &config);
    }
    lan.run(5_000);

    lan.set_broken_links([(1, 3), (3, 4)]);
    lan.spawn(4, addr(4), vec![addr(1)], &config);
    lan.run(3_000);
    lan.nodes.remove(&1);
    lan.broken.clear();
    lan.run(300_000);

    let seen: Vec<_> = [2, 3, 4]
        .into_iter()
        .flat_map(|observer| [2, 3, 4].map(|subject| (observer, subject)))
        .map(|(observer, subject)| (observer, subject, lan.member_state(observer, subject)))
        .collect();
    assert!(seen.iter().all(|(_, _, state)| *state == Some(MemberState::Alive)), "{seen:?}");
}

// Covers several combinations of moved members, seeds and tombstone lifetimes.
#[test]
#[ignore = "long"]
fn views_converge_after_members_move_during_partition() {
    for forget_after in [60, 86_400] {
        for movers in [vec![2], vec![3], vec![2, 4], vec![3, 4, 5], vec![2, 3, 4, 5], vec![1, 2]] {
            for seeds in [vec![addr(1)], vec![addr(1), addr(3)]] {
                if seeds.iter().all(|seed| movers.iter().any(|mover| addr(*mover) == *seed)) {
                    continue;
                }

                let mut config = Config::lan("test");
                config.membership.forget_after = Duration::from_secs(forget_after);
                let mut lan = Lan::with_hosts();
                for key in 1..=5 {
                    lan.spawn(key, addr(key), seeds.clone(), &config);
                }
                lan.run(5_000);

                lan.set_broken_links(
                    [1, 2].iter().flat_map(|observer| [3, 4, 5].map(|subject| (*observer, subject))),
                );
                lan.run(40_000);
                for mover in &movers {
                    lan.moved.insert(*mover, addr(100 + mover));
                    lan.event(*mover, Event::Command(Command::SetAddr(addr(100 + mover))));
                }
                lan.run(40_000);

                lan.broken.clear();
                lan.run(150_000);

                let all: Vec<_> =
                    (1..=5).flat_map(|observer| (1..=5).map(move |subject| (observer, subject))).collect();
                let mismatches: Vec<_> = all
                    .iter()
                    .map(|(observer, subject)| {
                        (
                            observer,
                            subject,
                            lan.nodes[observer]
                                .member(NodeId(*subject))
                                .map(|member| (member.state, member.addr)),
                        )
                    })
                    .filter(|(_, subject, stored)| {
                        *stored != Some((MemberState::Alive, lan.addr_of(**subject)))
                    })
                    .collect();
                assert!(mismatches.is_empty(), "{forget_after} {movers:?} {seeds:?}: {mismatches:?}");
            }
        }
    }
}

/// Isolates `subject` until process 1 marks it Down, and then runs without the partition for `millis`.
fn isolate_until_down(lan: &mut Lan, subject: u64, millis: u64) {
    let others: Vec<u64> = lan.nodes.keys().copied().filter(|key| *key != subject).collect();
    lan.set_broken_links(others.iter().map(|key| (subject, *key)));
    let is_live = |lan: &Lan| {
        let table = &lan.nodes[&1].subsystems().membership.members.table;
        table.get(NodeId(subject)).expect("the member is known").is_live()
    };
    while is_live(lan) {
        lan.run(20);
    }

    lan.broken.clear();
    lan.run(millis);
}

// Suspicions caused by packet loss must not prolong the flap damping of a connected member forever.
#[test]
#[ignore = "long"]
fn flap_damping_ends_despite_25_percent_loss() {
    let config = Config::lan("test");
    let mut lan = Lan::with_hosts();
    for key in 1..=6 {
        lan.spawn(key, addr(key), vec![addr(1)], &config);
    }
    lan.run(5_000);
    for _ in 0..7 {
        isolate_until_down(&mut lan, 3, 5_000);
    }
    assert!(lan.nodes[&1].probation(NodeId(3)).is_some());

    lan.loss = 25;
    let begin = lan.now;
    let mut ended = None;
    for _ in 0..180 {
        lan.run(20_000);
        if lan.nodes[&1].probation(NodeId(3)).is_none() {
            ended = Some(lan.now.since(begin));
            break;
        }
    }

    std::println!("ended after {ended:?}; {:?} {:?}", lan.member_state(1, 2), lan.changes(1, 2));
    assert!(ended.is_some(), "still on probation after an hour, in state {:?}", {
        let stored = &lan.nodes[&1].subsystems().membership.members.table;
        stored.get(NodeId(3)).map(table::Entry::state)
    });
}

// Rule B14: a paused observer cannot know whether the member has been stable.
#[test]
#[ignore = "long"]
fn observer_pause_does_not_end_flap_damping() {
    let mut lan = Lan::new(5);
    lan.run(5_000);
    for _ in 0..3 {
        flap(&mut lan, 3_000);
    }
    assert!(lan.nodes[&1].probation(NodeId(3)).is_some());

    let mut paused = lan.nodes.remove(&1).expect("the node exists");
    lan.nodes.remove(&3);
    lan.run(700_000);
    lan.in_flight.clear();

    let actions = paused.handle(Event::Tick, lan.now);
    let up = actions.iter().any(|action| {
        let Action::Notify(Notice::Member { change, member }) = action else { return false };
        *change == MemberChange::Up && member.id == NodeId(3)
    });
    assert!(!up, "member 3 crashed during the pause");
}

// Rule B14: a purged member's flap damping timer must not admit a later member with the same id.
#[test]
fn purging_member_cancels_flap_damping_timer() {
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(60);
    config.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(3_600));
    let mut lan = Lan::with(4, &config);
    lan.run(5_000);
    for observer in 1..=4 {
        for id in (1..=4).filter(|id| *id != observer) {
            lan.command(observer, Command::Admit { id: NodeId(id), admission: Admission::Accept });
        }
    }

    for _ in 0..3 {
        flap(&mut lan, 3_000);
    }
    assert!(lan.nodes[&1].probation(NodeId(3)).is_some());

    // Member 3 briefly runs with an incompatible protocol, and is then purged.
    lan.nodes.remove(&3);
    let mut other = config.clone();
    other.membership.protocol = (3, 3);
    lan.start(boot(3, 5), &other);
    lan.run(2_000);
    lan.nodes.remove(&3);
    while table(&lan, 1).get(NodeId(3)).is_some() {
        lan.run(1_000);
    }
    let probation_end = lan.nodes[&1].probation(NodeId(3));

    lan.start(boot(3, 9), &config);
    lan.notices.clear();
    lan.run(600_000);
    let notices = lan.changes(1, 3);
    assert!(
        probation_end.is_none() && notices.is_empty(),
        "{probation_end:?}; the application has not answered: {notices:?}"
    );
}

#[test]
fn watcher_sees_the_map_of_a_member_whose_record_arrives_after_its_failure() {
    let mut lan = converged(2);
    deliver(&mut lan, 2, addr(2), verdict(9, MemberState::Down).into());

    let mut segment = SegmentWriter::new(0);
    segment.push(&Part { version: 1, stamp: 1, key: "key", value: Some(b"value"), life: None });
    let item = encode_item("", &segment.finish(0, 1, 1));
    let content = Content::Whole(Item::read(&item).expect("the item was just encoded"));
    let id = StoreWrite::new(NodeId(9), 1, 7).into();
    deliver(
        &mut lan,
        2,
        addr(2),
        Publish { id, hops: 1, errand: ForwardTask::Keep { age: 0 }, content }.into(),
    );
    assert!(lan.nodes[&1].store().get(NodeId(9), "key").is_none());
    let cursor = lan.nodes[&1].store().cursor();

    let record = record(9, Incarnation::first(1), Rank { seniority: 1, draws: 0, boot: 7 }, addr(9));
    deliver(&mut lan, 2, addr(2), Alive(Record::trusted(&record)).into());
    assert!(lan.nodes[&1].store().get(NodeId(9), "key").is_some());
    assert_eq!(lan.nodes[&1].store().changes("", cursor).map(|changes| changes.len()), Ok(1));
}
