//! Quorum tests with a few nodes on a lossless network.

mod generations;

use core::time::Duration;
use std::string::{String, ToString};
use std::vec::Vec;

use proptest::prelude::*;

use super::{NodeStatus, QuorumState, Reason, Roster, RosterChange, RosterVersion, Rule, Seat, Tally};
use crate::api::command::{Answer, Command};
use crate::api::config::Config;
use crate::api::error::{Field, Rejected};
use crate::api::notice::Notice;
use crate::base::id::{MemberState, NodeId, Slot};
use crate::base::sorted::SortedSet;
use crate::base::time::Time;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use QuorumState::{NotInQuorum, SuspectNotInQuorum, Up};

/// Returns the roster entry for a node of the test network.
fn seat(id: u64, voter: bool, domain: &str) -> (NodeId, Seat) {
    let seat = Seat { voter, ..Seat::new(std::format!("node-{id}")).domain(domain).addr(addr(id)) };
    (NodeId(id), seat)
}

pub(super) fn voters(ids: impl IntoIterator<Item = u64>) -> Roster {
    Roster { nodes: ids.into_iter().map(|id| seat(id, true, "")).collect(), ..Roster::default() }
}

/// Returns a roster of six voters in the zones z0 (1 and 4), z1 (2 and 5) and z2 (3 and 6).
fn zones() -> Roster {
    let zone = |id: u64| std::format!("z{}", (id - 1) % 3);
    let nodes = (1..=6).map(|id| seat(id, true, &zone(id))).collect();
    Roster { rule: Rule::ActiveDomains, nodes, ..Roster::default() }
}

fn lan(n: u64) -> Lan {
    let mut lan = Lan::new(n);
    lan.run(4_000);
    lan
}

impl Lan {
    fn change(&mut self, id: u64, change: RosterChange) -> RosterVersion {
        self.command(id, Command::ChangeRoster(change));
        let Some((_, Ok(Answer::Roster(version)))) = self.answers.last() else { panic!("no version") };
        *version
    }

    fn set_roster(&mut self, id: u64, roster: Roster) {
        self.change(id, RosterChange::Replace(roster));
    }

    fn quorum_states(&self) -> Vec<QuorumState> {
        self.nodes.values().map(|node| node.quorum().quorum_state()).collect()
    }

    pub(super) fn nodes_in_quorum(&self) -> Vec<u64> {
        let is_up = |(_, node): &(&u64, &Node)| node.quorum().quorum_state() == Up;
        self.nodes.iter().filter(is_up).map(|(id, _)| *id).collect()
    }

    pub(super) fn notices_of<T>(&self, id: u64, read: impl Fn(&Notice<'_>) -> Option<T>) -> Vec<T> {
        self.notices.iter().filter(|(by, _)| *by == id).filter_map(|(_, notice)| read(notice)).collect()
    }
}

// Rule E9.
#[test]
fn quorum_state_follows_the_live_voters_in_the_view() {
    let mut lan = lan(5);
    lan.set_roster(1, voters(1..=5));
    lan.run(1_000);

    for (crashed, up) in [(5, 4), (4, 3), (3, 2)] {
        lan.nodes.remove(&crashed);
        lan.run(40_000);

        let quorum = lan.nodes[&1].quorum();
        assert_eq!(quorum.reason(), Reason::Votes(Tally { up, voters: 5 }));
        assert_eq!(quorum.quorum_state() == Up, up >= 3);
    }
}

#[test]
fn all_members_have_a_quorum_once_the_roster_has_spread() {
    let mut lan = lan(5);
    assert_eq!(lan.nodes_in_quorum().len(), 5, "without a roster every node is up");

    lan.set_roster(3, voters(1..=5));
    lan.run(200);
    let versions: SortedSet<_> = lan.nodes.values().map(|node| node.quorum().version()).collect();
    assert_eq!(versions.len(), 1);
    assert_eq!(lan.nodes_in_quorum().len(), 5);
    let stored = lan.stored.iter().filter(|(_, slot, ..)| *slot == Slot::Roster).count();
    assert_eq!(stored, 5, "each node stores the roster once");
}

// Rule E12.
#[test]
fn large_roster_is_fetched_in_parts() {
    let mut lan = lan(3);
    let mut roster = voters(1..=3);
    for id in 10..600 {
        roster.nodes.insert(NodeId(id), seat(id % 200 + 1, false, "far").1);
    }

    lan.set_roster(1, roster.clone());
    lan.run(1_000);
    assert!(lan.nodes.values().all(|node| node.quorum().roster() == Some(&roster)));
    assert_eq!(lan.nodes_in_quorum(), [1, 2, 3]);
}

// Rule E12.
#[test]
fn concurrent_roster_changes_converge() {
    let mut lan = lan(4);
    lan.set_roster(1, voters(1..=3));
    lan.set_roster(4, voters(2..=4));
    lan.run(1_000);

    let rosters: Vec<_> = lan.nodes.values().map(|node| node.quorum().roster().cloned()).collect();
    assert!(rosters.iter().all(|roster| *roster == rosters[0] && roster.is_some()));

    let overruled = |notice: &Notice<'_>| {
        if let Notice::Roster { overruled, .. } = notice { Some(*overruled) } else { None }
    };
    let notified = [1, 4].iter().filter(|id| lan.notices_of(**id, overruled).contains(&true)).count();
    assert_eq!(notified, 1, "the author of the overruled roster is notified");
}

/// The cases follow the quorum provider table of libopenstorage/gossip. Each lists the inactive zones, the
/// failed nodes, and the nodes that must see a quorum.
// Rule E15.
#[test]
fn voters_of_active_domains_form_quorum() {
    let cases: [(&[&str], &[u64], &[u64]); 5] = [
        (&[], &[], &[1, 2, 3, 4, 5, 6]),
        (&["z0"], &[], &[2, 3, 5, 6]),
        (&["z0", "z1"], &[], &[3, 6]),
        (&["z2"], &[1], &[2, 4, 5]),
        (&["z2"], &[1, 2], &[]),
    ];
    for (inactive, down, expected) in cases {
        let mut lan = lan(6);
        let mut roster = zones();
        roster.inactive = inactive.iter().map(ToString::to_string).collect();
        lan.set_roster(1, roster);
        lan.run(1_000);

        let survivors: Vec<u64> = lan.nodes.keys().copied().filter(|id| !down.contains(id)).collect();
        for id in down {
            lan.nodes.remove(id);
        }
        for id in &survivors {
            for other in down {
                lan.event(
                    *id,
                    crate::api::event::Event::Command(Command::SetStatus {
                        id: NodeId(*other),
                        status: NodeStatus::Down,
                    }),
                );
            }
        }

        assert_eq!(lan.nodes_in_quorum(), expected, "inactive {inactive:?}, down {down:?}");
    }
}

#[test]
fn non_voters_derive_quorum_state_from_voters() {
    let mut lan = lan(3);
    let mut roster = voters([1]);
    roster.nodes.extend([seat(2, false, ""), seat(3, false, "")]);
    lan.set_roster(2, Roster { nodes: [seat(2, false, ""), seat(3, false, "")].into(), ..Roster::default() });
    lan.run(300);
    assert_eq!(lan.nodes_in_quorum(), [0; 0], "the roster has no voters");

    lan.set_roster(2, roster);
    lan.run(300);
    assert_eq!(lan.nodes_in_quorum(), [1, 2, 3]);
}

#[test]
fn suspected_quorum_loss_is_confirmed_after_the_timeout() {
    let mut config = Config::lan("test");
    config.quorum.timeout = Duration::from_secs(30);
    let mut lan = Lan::with(3, &config);
    lan.run(4_000);
    lan.set_roster(1, voters(1..=3));
    lan.run(1_000);

    lan.nodes.remove(&2);
    lan.run(20_000);
    assert_eq!(lan.quorum_states(), [Up, Up]);

    lan.nodes.remove(&3);
    lan.run(15_000);
    let quorum = lan.nodes[&1].quorum();
    assert_eq!(
        (quorum.quorum_state(), quorum.reason()),
        (SuspectNotInQuorum, Reason::Votes(Tally { up: 1, voters: 3 }))
    );
    assert_eq!(quorum.at_fault(NodeId(2)), NodeId(1), "without a quorum this node is at fault");
    assert!(quorum.lost_at().is_some_and(|at| at <= lan.now + config.quorum.timeout));

    lan.run(30_000);
    assert_eq!(lan.quorum_states(), [NotInQuorum]);

    lan.start(boot(3, 9), &config);
    lan.run(15_000);
    assert_eq!(lan.quorum_states(), [Up, Up]);

    let notified = lan.notices_of(1, |notice| {
        if let Notice::QuorumState { standing, .. } = notice { Some(*standing) } else { None }
    });
    assert_eq!(notified, [Up, SuspectNotInQuorum, NotInQuorum, Up], "once per change");
}

// Rule E14.
#[test]
fn nodes_of_unreachable_domain_are_suspected_before_marked_down() {
    let mut config = Config::lan("test");
    config.quorum.probation = Duration::from_secs(20);
    let mut lan = Lan::with(6, &config);
    lan.run(4_000);
    lan.set_roster(1, zones());
    lan.run(1_000);

    lan.nodes.remove(&5);
    lan.run(15_000);
    let statuses = |lan: &Lan, ids: [u64; 2]| ids.map(|id| lan.nodes[&1].quorum().status(NodeId(id)));
    assert_eq!(statuses(&lan, [2, 5]), [Some(NodeStatus::Up), Some(NodeStatus::Down)]);

    lan.nodes.remove(&3);
    lan.nodes.remove(&6);
    lan.run(15_000);
    assert_eq!(statuses(&lan, [3, 6]), [Some(NodeStatus::SuspectDown); 2]);

    lan.run(40_000);
    assert_eq!(lan.nodes_in_quorum(), [0; 0], "three of six are left");
    assert_eq!(
        statuses(&lan, [3, 6]),
        [Some(NodeStatus::SuspectDown); 2],
        "without a quorum the domain timeout restarts"
    );

    lan.start(boot(3, 9), &config);
    lan.run(15_000);
    assert_eq!(statuses(&lan, [3, 6])[0], Some(NodeStatus::Up));
    lan.run(25_000);
    assert_eq!(statuses(&lan, [3, 6]), [Some(NodeStatus::Up), Some(NodeStatus::Down)]);
}

// Rule E15.
#[test]
fn nodes_of_inactive_domain_are_dormant_until_reactivated() {
    let mut lan = lan(6);
    lan.set_roster(1, zones());
    lan.run(1_000);

    let active = |active| RosterChange::SetActive { domain: "z1".into(), active };
    lan.change(1, active(false));
    lan.run(3_000);
    assert_eq!(lan.nodes_in_quorum(), [1, 3, 4, 6]);
    assert_eq!(lan.nodes[&2].quorum().reason(), Reason::InactiveDomain);
    let states: Vec<_> = lan.states(1).into_iter().filter(|(_, state)| *state == MemberState::Left).collect();
    assert_eq!(states, [(2, MemberState::Left), (5, MemberState::Left)]);
    assert!(!lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::Departed { .. })));

    let before = lan.nodes[&2].stats().datagrams_sent;
    lan.run(30_000);
    assert_eq!(lan.nodes[&2].stats().datagrams_sent, before, "a dormant node sends nothing");

    lan.change(1, active(true));
    lan.run(10_000);
    assert_eq!(lan.nodes_in_quorum(), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn node_restarted_in_inactive_domain_goes_dormant_after_joining() {
    let mut lan = lan(2);
    let mut roster = zones();
    roster.inactive.insert("z2".into());
    lan.set_roster(1, roster);
    lan.run(500);

    let (_, _, _, bytes) =
        lan.stored.iter().rfind(|(_, slot, ..)| *slot == Slot::Roster).expect("the slot was written").clone();
    let boot = boot(3, 9).with_slots([(Slot::Roster, bytes)]);
    lan.start(boot, &Config::lan("test"));
    lan.run(5_000);

    let sent = lan.nodes[&3].stats().datagrams_sent;
    lan.run(60_000);
    assert_eq!(lan.nodes[&3].stats().datagrams_sent, sent);
    assert_eq!(lan.nodes[&3].quorum().quorum_state(), NotInQuorum);

    lan.change(3, RosterChange::SetActive { domain: "z2".into(), active: true });
    lan.run(5_000);
    assert!(lan.nodes[&1].member(NodeId(3)).is_some_and(|member| member.state.is_live()));
}

#[test]
fn dormant_node_that_left_is_not_reactivated() {
    let mut lan = lan(6);
    lan.set_roster(1, Roster { inactive: ["z1".into()].into(), ..zones() });
    lan.run(3_000);

    lan.command(2, Command::Leave { within: Duration::from_secs(1) });
    lan.change(1, RosterChange::SetActive { domain: "z1".into(), active: true });
    lan.run(10_000);

    assert_eq!(lan.nodes_in_quorum(), [1, 3, 4, 5, 6]);
    let departed = |notice: &Notice<'_>| matches!(notice, Notice::Departed { .. }).then_some(());
    assert_eq!(lan.notices_of(2, departed).len(), 1);
}

// Rule E15.
#[test]
fn forged_join_does_not_reactivate_dormant_node() {
    let mut lan = lan(6);
    lan.set_roster(1, Roster { inactive: ["z1".into()].into(), ..zones() });
    lan.run(3_000);

    let mut outsider =
        Node::new(boot(99, 5), Config::lan("test"), Time::ZERO).expect("a valid configuration");
    outsider.handle(
        crate::api::event::Event::Command(Command::ChangeRoster(RosterChange::Replace(voters([7])))),
        Time::ZERO,
    );
    outsider.handle(
        crate::api::event::Event::Command(Command::ChangeRoster(RosterChange::Replace(voters([8])))),
        Time::ZERO,
    );
    let join = Command::Join { seeds: std::vec![addr(2)] };
    for action in outsider.handle(crate::api::event::Event::Command(join), Time::ZERO) {
        if let crate::api::action::Action::Send { bytes, .. } = action {
            lan.event(2, crate::api::event::Event::Datagram { from: addr(99), bytes: &bytes });
        }
    }

    let sent = lan.nodes[&2].stats().datagrams_sent;
    lan.run(60_000);
    assert_eq!(lan.nodes[&2].stats().datagrams_sent, sent);
}

#[test]
fn roster_change_from_a_hidden_member_reaches_all_members() {
    let mut lan = lan(4);
    lan.set_roster(1, Roster { closed: true, ..voters([1, 2]) });
    lan.run(1_000);
    lan.set_roster(4, voters([1, 2, 3, 4]));
    lan.run(3_000);
    assert_eq!(lan.nodes_in_quorum(), [1, 2, 3, 4]);
    assert!(lan.nodes.values().all(|node| node.quorum().version().number() == 2));
}

// Rule E12.
#[test]
fn unfetchable_roster_does_not_block_later_change() {
    for earlier_changes in [0, 1] {
        let mut lan = lan(5);
        for _ in 0..earlier_changes {
            lan.set_roster(1, voters(1..=5));
        }
        lan.run(1_000);

        lan.dropped_kinds.push(crate::wire::Kind::RosterPart);
        lan.set_roster(5, voters(1..=4));
        lan.run(300);
        lan.nodes.remove(&5);
        lan.dropped_kinds.clear();

        lan.set_roster(2, voters(1..=3));
        lan.run(60_000);
        let versions: SortedSet<_> = lan.nodes.values().map(|node| node.quorum().version()).collect();
        assert_eq!(versions.len(), 1, "{versions:?}");
    }
}

#[test]
fn roster_responses_are_rate_limited() {
    let mut lan = lan(2);
    let nodes = (0..2_000).map(|id| std::format!("a long name {id}"));
    lan.set_roster(1, Roster::of_voters(nodes));
    lan.run(3_000);

    let header = crate::wire::Header {
        cluster: crate::wire::cluster_tag("test"),
        sender: NodeId(2),
        incarnation: lan.nodes[&2].incarnation(),
        boot: lan.nodes[&2].boot(),
        receiver: NodeId(1),
        sequence: 9,
    };
    let mut body = Vec::new();
    let version = lan.nodes[&1].quorum().version().bits();
    for _ in 0..100 {
        crate::wire::Message::from(crate::wire::RosterAsk { version, offset: 0 }).encode(&mut body);
    }
    let bytes = crate::wire::compose(&header, &body);

    let before = lan.nodes[&1].stats().bytes_sent;
    for _ in 0..5 {
        lan.event(1, crate::api::event::Event::Datagram { from: addr(2), bytes: &bytes });
    }
    let sent = lan.nodes[&1].stats().bytes_sent - before;
    assert!(sent < 80_000, "{sent}");
}

#[test]
fn closed_roster_hides_unlisted_members() {
    let mut lan = lan(4);
    lan.set_roster(1, Roster { closed: true, ..voters([1, 2]) });
    lan.run(1_000);
    assert_eq!(lan.states(1), [(1, MemberState::Alive), (2, MemberState::Alive)]);

    lan.set_roster(1, Roster { closed: true, ..voters([1, 2, 3]) });
    lan.run(1_000);
    assert_eq!(lan.states(1).len(), 3);

    lan.set_roster(1, voters([1, 2, 3]));
    lan.run(1_000);
    assert_eq!(lan.states(1).len(), 4);
    assert!(lan.has_converged(), "hiding does not affect the member tables");
}

#[test]
fn add_and_remove_commands_cannot_change_the_quorum_size() {
    let mut lan = lan(4);
    lan.set_roster(1, voters([1, 2, 3]));
    let (id, voter) = seat(4, true, "");
    let refused = lan.refused(1, Command::ChangeRoster(RosterChange::Add { id, seat: voter.clone() }));
    assert_eq!(refused, Rejected::ChangesQuorum(id));

    lan.change(1, RosterChange::Add { id, seat: Seat { voter: false, ..voter } });
    lan.change(1, RosterChange::Remove(NodeId(3)));
    lan.run(500);
    let quorum = lan.nodes[&2].quorum();
    assert_eq!(quorum.reason(), Reason::Votes(Tally { up: 2, voters: 3 }));
    assert_eq!((quorum.status(NodeId(3)), quorum.status(id)), (None, Some(NodeStatus::Up)));
}

#[test]
fn roster_commands_are_answered_while_the_node_is_not_running() {
    let mut node = Node::new(boot(1, 1), Config::lan("test"), Time::ZERO).expect("a valid configuration");
    assert_eq!((node.quorum().quorum_state(), node.quorum().reason()), (NotInQuorum, Reason::NotRunning));

    let mut submit = |command| {
        let actions = node.handle(crate::api::event::Event::Command(command), Time::ZERO);
        let answer = actions.into_iter().find_map(|action| {
            if let crate::api::action::Action::Answer(answer) = action { Some(answer) } else { None }
        });
        node.check();
        (answer.expect("a command is answered"), node.quorum().quorum_state())
    };

    // The roster does not name this node.
    let (answer, state) = submit(Command::ChangeRoster(RosterChange::Replace(voters([2, 3]))));
    assert!(answer.is_ok() && state == NotInQuorum);
    let (answer, _) = submit(Command::ChangeRoster(RosterChange::Move { domain: "east".into() }));
    assert_eq!(answer, Err(Rejected::UnknownMember(NodeId(1))));
    let status = Command::SetStatus { id: NodeId(9), status: NodeStatus::Up };
    assert_eq!(submit(status).0, Err(Rejected::UnknownMember(NodeId(9))));

    assert!(submit(Command::Join { seeds: Vec::new() }).0.is_ok());
    assert!(submit(Command::Leave { within: Duration::ZERO }).0.is_ok());
    let (answer, state) = submit(Command::ChangeRoster(RosterChange::Replace(voters([1]))));
    assert!(answer.is_ok() && state == QuorumState::Down);
}

#[test]
fn invalid_or_oversized_roster_is_rejected() {
    let mut lan = lan(1);
    let mut refused = |change| lan.refused(1, Command::ChangeRoster(change));
    let mut roster = voters([1]);
    roster.inactive.insert("nowhere".into());
    assert_eq!(refused(RosterChange::Replace(roster)), Rejected::UnknownDomain("nowhere".into()));

    let long = Roster::of_voters([String::from_utf8(std::vec![b'x'; 65]).expect("ASCII is valid UTF-8")]);
    assert_eq!(
        refused(RosterChange::Replace(long)),
        Rejected::Oversized { what: Field::Name, len: 65, max: 64 }
    );

    core::assert_matches!(
        refused(RosterChange::Replace(Roster::of_voters(
            (0..4_000).map(|id| std::format!("a long name {id}"))
        ))),
        Rejected::Oversized { what: Field::Roster, .. }
    );
}

proptest! {
    #[test]
    fn roster_encoding_round_trips(
        nodes in prop::collection::btree_map(
            1_u64..99,
            ("[a-z]{0,64}", any::<bool>(), "[a-c]{0,2}", any::<bool>(), any::<bool>()),
            0..20,
        ),
        inactive in prop::collection::btree_set("[a-c]{0,2}", 0..3),
        closed in any::<bool>(),
        leased in any::<bool>(),
        rule in 0..3_usize
    ) {
        let seat = |(name, voter, domain, removed, has_addr): (_, _, _, _, bool)| {
            Seat { name, voter, domain, removed, addr: has_addr.then(|| addr(1)) }
        };
        let nodes = nodes.into_iter().map(|(id, node)| (NodeId(id), seat(node)));
        let rule = [Rule::Majority, Rule::ActiveDomains, Rule::Always][rule];
        let mut roster = Roster { rule, closed, leased, nodes: nodes.collect(), inactive };
        roster.inactive.retain(|domain| roster.nodes.values().any(|seat| seat.domain == *domain));

        prop_assert_eq!(Roster::read(&roster.bytes()), Ok(roster));
    }

    #[test]
    fn roster_decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        if let Ok(roster) = Roster::read(&bytes) {
            prop_assert_eq!(roster.bytes(), bytes);
        }
    }
}

#[test]
fn only_members_with_the_current_version_count_as_having_the_roster() {
    let mut lan = Lan::new(4);
    lan.run(3_000);
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(voters([1, 2, 3]))));
    assert_eq!(lan.nodes[&1].quorum().holders(), (1, 4), "no other member has fetched it yet");
    lan.run(2_000);
    assert_eq!(lan.nodes[&1].quorum().holders(), (4, 4));
}
