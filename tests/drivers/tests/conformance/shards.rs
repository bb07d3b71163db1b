//! Shard sets and placement.

use std::thread;
use std::time::Duration;

use bruit::coordination::{ShardChange, ShardsState};
use bruit::errors::Rejected;
use bruit::transport::MemoryNetwork;
use bruit::{Notice, ShardSet};
use tokio::runtime;

use crate::support::{DriverKind, Node, Options, TIMEOUT, on_either, until};
use crate::transport::{join_all, start_on};

const LEASE: Duration = Duration::from_millis(600);

/// A shard set of the blocking driver or of the Tokio driver.
#[derive(Clone)]
enum Shards {
    Udp(bruit::Shards),
    Tokio(bruit::tokio::Shards, runtime::Handle),
}

/// A shard of the blocking driver or of the Tokio driver.
enum Shard {
    Udp(bruit::Shard),
    Tokio(bruit::tokio::Shard, runtime::Handle),
}

/// Evaluates an expression on a shard set or a shard, whichever driver it belongs to.
macro_rules! either {
    ($kind:ident, $value:expr, $inner:ident => $call:expr) => {
        match $value {
            $kind::Udp($inner) => $call,
            $kind::Tokio($inner, _) => $call,
        }
    };
}

impl Shards {
    fn open(node: &Node, set: ShardSet) -> Result<Self, Rejected> {
        match node {
            Node::Udp { bruit, .. } => bruit.shards(set).map(Self::Udp),
            Node::Tokio { bruit, host, .. } => {
                bruit.shards(set).map(|inner| Self::Tokio(inner, host.handle.clone()))
            }
        }
    }

    fn next(&mut self) -> Option<Shard> {
        match self {
            Self::Udp(shards) => shards.next_within(TIMEOUT).map(Shard::Udp),
            Self::Tokio(shards, runtime) => {
                let next = runtime.block_on(async { tokio::time::timeout(TIMEOUT, shards.next()).await });
                next.expect("a shard or the end").map(|inner| Shard::Tokio(inner, runtime.clone()))
            }
        }
    }

    fn gain(&mut self) -> Shard {
        self.next().expect("a shard")
    }

    fn drain(&self, within: Duration) -> Result<bool, Rejected> {
        match self {
            Self::Udp(shards) => shards.drain(within),
            Self::Tokio(shards, runtime) => runtime.block_on(shards.drain(within)),
        }
    }

    fn state(&self) -> ShardsState {
        either!(Self, self, inner => inner.state())
    }
}

impl Shard {
    /// Returns the results of the shard's `token` and `final_token` methods.
    fn tokens(&self) -> (Option<u64>, Option<u64>) {
        either!(Self, self, inner => (inner.token(), inner.final_token()))
    }

    fn number(&self) -> u16 {
        either!(Self, self, inner => inner.number())
    }

    fn ended(&self) {
        match self {
            Self::Udp(shard) => shard.ended(),
            Self::Tokio(shard, runtime) => runtime.block_on(shard.ended()),
        }
    }
}

/// Starts three members. The last member is the only voter.
fn cluster(kinds: [DriverKind; 3], network: &MemoryNetwork) -> [Node; 3] {
    let options = Options { voters: Some((vec!["c"], LEASE)), new_cluster: true, ..Options::default() };
    let nodes = [0, 1, 2].map(|i| start_on(kinds[i], ["a", "b", "c"][i], network.socket(), options.clone()));
    join_all(&nodes);
    nodes
}

/// Returns a shard set in which an owner's time to release a shard never runs out during a test.
fn set(count: u16) -> ShardSet {
    ShardSet::new("orders", count).rebalance_after(Duration::ZERO).release_within(TIMEOUT * 4)
}

fn open(node: &Node, set: ShardSet) -> Shards {
    Shards::open(node, set).expect("opened")
}

pub(crate) fn shard_moves_only_after_its_owner_drops_it(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster(kinds, &MemoryNetwork::new());
    let [mut on_a, mut on_b] = [&a, &b].map(|node| open(node, set(2).min_members(2)));
    let first = on_a.gain();
    let other = on_b.gain();
    let number = first.number();
    let token = first.tokens().0.expect("the shard is owned");
    assert_eq!(number + other.number(), 1);
    assert_eq!(
        [&on_a, &on_b].map(|set| either!(Shards, set, inner => inner.token(number))),
        [Some(token), None]
    );
    let key = (0..=u8::MAX)
        .map(|key| [key])
        .find(|key| either!(Shards, &on_b, inner => inner.shard_of(key)) == number);
    let owner = |set: &Shards| {
        either!(Shards, set, inner => inner.owner(key.expect("a key"))).map(|member| member.id)
    };
    until("the route is known", || owner(&on_b) == Some(a.id()));

    assert_eq!(on_a.drain(LEASE / 4), Ok(false));
    first.ended();
    assert_eq!((first.tokens(), on_a.state()), ((None, Some(token)), ShardsState::Draining));
    drop(first);
    assert_eq!(on_a.drain(TIMEOUT), Ok(true));
    let moved = on_b.gain();
    assert!(moved.number() == number && moved.tokens().0 > Some(token));
    until("the route follows", || owner(&on_a) == Some(b.id()));

    either!(Shards, &on_a, inner => inner.set_weight(1)).expect("the set is open");
    drop((moved, other));
    assert!(on_a.gain().tokens().0.is_some());
}

pub(crate) fn a_leave_does_not_wait_for_shards_that_the_application_never_took(kinds: [DriverKind; 3]) {
    let [mut a, b, _c] = cluster(kinds, &MemoryNetwork::new());
    let mut on_a = open(&a, set(8));
    let taken = on_a.gain();
    let owned = |node: &Node| node.read(|node| node.shards("orders").map(|set| set.owned().count()));
    until("a owns all shards", || owned(&a) == Some(8));

    let _on_b = open(&b, set(8).rebalance_after(TIMEOUT * 4));
    thread::scope(|scope| {
        scope.spawn(move || {
            taken.ended();
            assert!(taken.tokens().1.is_some(), "the last writes have a token");
        });
        assert_eq!(a.leave(TIMEOUT), Ok(true));
    });

    until("b owns all shards", || owned(&b) == Some(8));
    while let Some(notice) = a.try_recv() {
        assert!(!matches!(notice.node(), Some(Notice::Shard { change: ShardChange::Lost { .. }, .. })));
    }
    assert!(on_a.next().is_none() && on_a.state() == ShardsState::Closed);
}

pub(crate) fn a_shard_set_stays_open_until_its_last_handle_is_dropped(kinds: [DriverKind; 3]) {
    let [a, _b, _c] = cluster(kinds, &MemoryNetwork::new());
    let mut clone = open(&a, set(1)).clone();
    let rejection = Rejected::ShardsOpen { name: "orders".to_owned(), count: 1 };
    assert_eq!(Shards::open(&a, set(1)).err(), Some(rejection));

    let shard = clone.gain();
    drop(clone);
    shard.ended();

    // The set is still closing. Reopening it cancels the close.
    let mut reopened = open(&a, set(1));
    drop(shard);
    drop((reopened.gain(), reopened));
    until("the set is closed", || a.read(|node| node.shards("orders").is_none()));

    let mut last = open(&a, set(2));
    let shard = last.gain();
    a.stop();
    shard.ended();
    assert!(shard.tokens() == (None, None) && last.next().is_none());
}

pub(crate) fn the_handle_of_a_shard_lost_in_a_partition_stays_invalid(kinds: [DriverKind; 3]) {
    let network = MemoryNetwork::new();
    let [a, _b, _c] = cluster(kinds, &network);
    let mut on_a = open(&a, set(1).ttl(LEASE * 2));
    let old = on_a.gain();

    network.partition([a.local_addr()]);
    old.ended();
    network.heal();

    let new = on_a.gain();
    assert_eq!(old.tokens(), (None, None));
    drop(old);
    assert!(new.tokens().0.is_some(), "the old handle releases nothing");
}

pub(crate) fn all_views_choose_the_same_owners(kinds: [DriverKind; 3]) {
    let nodes = cluster(kinds, &MemoryNetwork::new());
    let expected = nodes[0].read(|node| node.placement(|_| 1)).owners("apple", 2);
    for node in &nodes {
        let view = on_either!(node, bruit => bruit.view());
        assert_eq!(view.owners("apple", 2).iter().map(|member| member.id).collect::<Vec<_>>(), expected);
        assert_eq!(view.placement(|member| (member.name == "b").into()).owners("apple", 2), [nodes[1].id()]);
    }
}

#[test]
#[ignore = "long"]
fn each_shard_of_a_maximum_size_set_is_yielded_once() {
    let network = MemoryNetwork::new();
    let options = Options { voters: Some((vec!["a"], TIMEOUT / 6)), new_cluster: true, ..Options::default() };
    let node = start_on(DriverKind::Udp, "a", network.socket(), options);
    node.start().expect("the node starts");

    let mut shards = open(&node, set(4_096));
    let mut gained: Vec<_> = (0..4_096).map(|_| shards.gain()).collect();
    gained.sort_by_key(Shard::number);
    assert!(gained.iter().map(Shard::number).eq(0..4_096));

    assert_eq!(shards.drain(Duration::ZERO), Ok(false));
    for shard in gained {
        shard.ended();
    }
    assert_eq!(shards.drain(TIMEOUT), Ok(true));
}
