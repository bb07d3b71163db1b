//! Names every released item that is now hidden or renamed, so that removing one breaks this build.
//!
//! `cargo semver-checks` ignores `#[doc(hidden)]` items. When you hide or rename a released item, add its
//! released path here, with its signature if it is a function. Never remove or update a line.

#![expect(unused_imports, reason = "an import proves that the path exists")]

mod moved;

use bruit_core::Node;
use bruit_core::kv::{Cursor, Keys};
use bruit_driver::{
    DeserializeOwned, Follower, Follows, KvFollower, KvUpdate, Serialize, StoreUpdate, ValueError,
    broadcast_methods, kv_methods, leader_methods, store_methods,
};
use bruit_sim::Process;
use bruit_sim::report::svg::{self, Axis, Scale};

#[test]
fn hidden_items_of_the_core_still_exist() {
    let _: fn(Node) -> Node = Node::without_lives;
    let _: fn(Node) -> Node = Node::without_kv;
    let _: fn(Node) -> Node = Node::without_recent_keys;
    let _: fn(Node, usize) -> Node = Node::remembering;
    let _: fn(&Node) -> bool = Node::doubts_nobody;
    let _: fn(Keys<'static>) -> bool = Keys::is_kept;
    let _: fn(bruit_core::wire::Kind) -> bruit_core::wire::Standing = bruit_core::wire::Kind::standing;
}

#[test]
fn hidden_items_of_the_drivers_still_exist() {
    let _: fn(&u8) -> Result<Vec<u8>, ValueError> = bruit_driver::to_json;
    let _: fn(&[u8]) -> Result<u8, ValueError> = bruit_driver::from_json;
    let _: fn(String) -> Follower = Follows::from_prefix;
    let _: fn(&mut Follower, &Node) -> Option<StoreUpdate> = Follows::next_of;
    let _: fn(&mut KvFollower, &Node) -> Option<KvUpdate> = Follows::next_of;
    let _: fn(&Node) -> Cursor = <Follower as Follows>::cursor_of;
}

#[test]
fn hidden_items_of_the_simulator_still_exist() {
    let _: fn(&Node) -> Option<Node> = Process::copy_of_node;
    let _: fn(&str) -> String = svg::escaped;
    let _: fn(u32, u32, u32) -> String = svg::opening;
    let _: fn(Axis, f64) -> f64 = Axis::place;
    let _: fn(Axis) -> Vec<(f64, String)> = Axis::ticks;
    let _ = [Scale::Linear, Scale::Logarithmic].map(|scale| Axis { label: "", from: 1.0, to: 2.0, scale });
}

/// Items that only the UDP drivers and the agent need.
mod driver_internals {
    use bruit_driver::log::{Known, REMOVED, Words, left, reached_all, timed_out};
    use bruit_driver::text::{harmless, span};
    use bruit_driver::udp::{
        GOODBYE_WITHIN, LEAVE_SLACK, LockUse, Opened, PING_TIMEOUT, Received, Setup, Shared, Sockets, Turn,
        WakeUp, accept_runs, addresses, has_given_up_vote, receive,
    };
    use bruit_driver::{builder_methods, handle_methods, reader_methods, split_list, voters_method};
}

/// Hidden re-exports. All drivers take them from `bruit_driver::udp::exports`.
mod driver_exports {
    use bruit::{Field, Follower, Hearsay, KvFollower, Ratio, Rounds, bruit_core};
}

/// The message codecs and text helpers of the core, which only the drivers, the simulator and tests need.
mod core_internals {
    use bruit_core::text::{decode, decode_lossy, duration};
    use bruit_core::wire::{
        Accused, Ack, Alive, Ask, Candidacy, Claim, Compare, Content, Datagram, Delta, ENVELOPE_BYTES_MAX,
        Election, Errand, Forward, Forwarded, Forwarding, Fragment, Frontier, Frontiers, Gossip, HeldRoster,
        Holder, Item, Items, Join, JoinAnswer, JoinEcho, KeyRange, KvChanges, KvEntries, KvItem, KvPurpose,
        KvState, KvWriter, LeaseAsk, LeaseVote, Lock, LockSays, LockWord, LockWords, Locks, Messages, Nack,
        NameState, NewKey, Part, Ping, PingReq, Position, Progress, Publish, PublishAck, Pull, Purpose,
        Queries, Quorum, RangeItems, Reconcile, Record, RecordFields, RelayedAck, Request, Response, RingArc,
        RosterAsk, RosterPart, Run, Runs, Says, Scuttle, Segment, SegmentWriter, Standing, State, States,
        Step, Swim, Tally, Verdict, Want, compose, fragments, open,
    };
}

mod wire {
    use bruit_core::wire::{Errand, LockSays, LockWord, LockWords, Says, Standing, Tally};
}

#[expect(dead_code, reason = "compiling the calls proves that the methods exist")]
mod renamed {
    use core::time::Duration;

    use bruit_core::Node;
    use bruit_core::quorum::Standing;
    use bruit_sim::network::Cut as NetworkCut;
    use bruit_sim::{Cut, CutId, InFlight, Sim, Violation};
    use bruit_udp::{Bruit, LeftForGood, Rejected, Standing as DriverStanding};

    fn standing(node: &Node, bruit: &Bruit) -> (Standing, DriverStanding) {
        (node.quorum().standing(), bruit.standing())
    }

    fn is_unwind_safe(
        builder: bruit_udp::Builder,
    ) -> impl core::panic::UnwindSafe + core::panic::RefUnwindSafe {
        builder
    }

    fn leave_for_good(bruit: &Bruit) -> Result<LeftForGood, Rejected> {
        bruit.leave_for_good(Duration::ZERO)
    }

    fn cut(sim: &mut Sim<Node>, cut: &Cut) -> Result<CutId, Violation> {
        let _: &NetworkCut = cut;
        sim.cut(cut)?;
        sim.cut_with(cut, InFlight::Drop, None, None)
    }
}

#[test]
#[expect(unused_qualifications, reason = "each item has two released paths")]
fn the_application_interface_keeps_its_paths_in_the_simulator() {
    use bruit_sim::{App, BRUIT_PORT, Context, Index, Port, Random, network, testing};

    #[derive(Debug)]
    struct Released;
    impl testing::App for Released {
        fn start(&mut self, _: &mut testing::Context<'_>) {}
        fn notice(&mut self, _: bruit_core::Notice<'_>, _: &mut Context<'_>) {}
        fn wake(&mut self, _: &mut Context<'_>) {}
        fn datagram(&mut self, _: core::net::SocketAddr, _: network::Port, _: &[u8], _: &mut Context<'_>) {}
        fn written(&mut self, _: &str, _: &mut Context<'_>) {}
        fn on_shutdown(&mut self, _: &mut Context<'_>) {}
    }
    const fn getters<'a>(cx: &'a Context<'_>) -> (&'a Node, bruit_core::NodeId, Index, bruit_core::Time) {
        (cx.node(), cx.id(), cx.index(), cx.now())
    }
    const fn is_thread_safe<T: Send + Sync>() {}

    let _: &dyn App = &Released;
    let _ = getters;
    let _: fn(u64, u64, u64) -> Random = Random::new;
    is_thread_safe::<Context<'_>>();
    assert_eq!([BRUIT_PORT, network::BRUIT_PORT], [Port(0); 2]);
}

/// Names that the glossary's terms have replaced, and limits that no user can meet.
mod translated_names {
    use bruit_core::limits::{
        CREDIT_MAX, ERRANDS_MAX, FRAGMENTS_MAX, KV_RETURNS_TOLD_MAX, MISSING_MAX, NAME_RELAYS_MAX,
        OBITUARIES_MAX, REASSEMBLIES_MAX, RECENT_JOINERS_MAX, RELAYS_MAX, RETRANSMIT_MAX, RETURNS_MAX,
        RIVALS_TOLD_MAX, SENDERS_MIN, TURNS_MAX,
    };
    use bruit_core::wire::Frontier;
    use bruit_core::{Life, Lives, Obituary};
    use bruit_udp::Obituary as AtTheRoot;
    use bruit_udp::diagnostics::{Answer, Command, Node};
    use bruit_udp::membership::Obituary as InItsModule;

    #[test]
    fn tuple_constructor_keeps_its_name() {
        assert_eq!(Life(3).0, 3);
    }
}
