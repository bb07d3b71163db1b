//! A snapshot of the run, which the page renders.

use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::shards::ShardsState;
use bruit_core::{Node, Time};
use serde::Serialize;

use super::address::Click;
use super::member::Member;
use super::run::{Run, SHARD_SET_NAME};
use crate::base::Index;
use crate::faults::trial::hash_text;
use crate::kernel::{Cluster, Sim};
use bruit_test::internal::Opinion;

/// The maximum number of recent messages, keys and locks on the page. Older locks that are in use are added.
const ITEMS_MAX: usize = 4;

/// Everything that the page shows. Per-member strings have one character for each member.
#[derive(Debug, Serialize)]
pub(super) struct Frame {
    address: String,
    /// The user's actions, with their times in milliseconds.
    clicks: Vec<(u64, String)>,
    until: Option<u64>,
    /// The time in milliseconds.
    at: u64,
    /// The trace hash at the end of the last whole second.
    trace: String,
    datagrams: u64,
    /// Each member's view, with one [`Opinion`] digit per member. The view of a crashed member is empty.
    views: Vec<String>,
    /// The id of the leader in each member's view, or 0 if there is no leader.
    leaders: Vec<u64>,
    /// The members that hold a valid lease according to their own clocks.
    leads: Vec<u64>,
    /// Each member's side of the partition; see [`sides`].
    sides: String,
    news: Vec<Item>,
    /// The size of the shard set.
    shards: u16,
    shares: Vec<Share>,
    /// What delays the leader or the shards, other than a missing majority or a lock that must expire.
    wait: Option<Wait>,
}

/// A wait of a cluster that starts.
#[derive(Debug, Serialize)]
#[serde(tag = "for", rename_all = "kebab-case")]
enum Wait {
    /// The first roster needs all voters, and not only their majority.
    Voters,
    /// The shard set needs `min_members` members with a weight.
    Members { have: u32, need: u32 },
    /// A member reports a [start-up wait](Node::startup_wait), which ends by itself.
    Startup,
}

/// A member's part of the shard set.
#[derive(Debug, Default, Serialize)]
struct Share {
    weight: u16,
    /// The shards for which the member has a valid token, by its own clock.
    owns: Vec<u16>,
}

/// A message, a key or a lock.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Item {
    kind: &'static str,
    text: String,
    /// Per member: `1` if it has the item, `2` if it waits for the lock, `-` if it crashed, otherwise `0`.
    has: String,
}

impl Frame {
    pub(super) fn of(sim: &Sim<Member>, run: &Run) -> Self {
        let cluster = sim.cluster();
        let millis = |time: Duration| u64::try_from(time.as_millis()).expect("a run lasts at most an hour");
        let leader = |node: &Node| match node.election().elected() {
            Leadership::Leading { .. } => node.id().0,
            Leadership::Following { leader, .. } => leader.0,
            Leadership::Vacant | Leadership::NoQuorum | _ => 0,
        };
        let now = sim.now().since(Time::ZERO);

        Self {
            address: Run { until: None, ..run.clone() }.to_string(),
            clicks: run.actions.iter().map(|(at, click)| (millis(*at), click.to_string())).collect(),
            until: run.until.map(millis),
            at: millis(now),
            trace: sim.trace().seconds().last().copied().map(hash_text).unwrap_or_default(),
            datagrams: cluster.counters().sent,
            views: cluster.indices().map(|index| view(cluster, index)).collect(),
            leaders: cluster.indices().map(|index| cluster.node(index).map_or(0, leader)).collect(),
            leads: cluster.leaders().map(|index| cluster.id(index).0).collect(),
            sides: sides(cluster),
            news: recent_items(cluster, run, now),
            shards: run.shards,
            shares: cluster.indices().map(|index| share(cluster, index).unwrap_or_default()).collect(),
            wait: wait(cluster, run.voters()),
        }
    }
}

fn wait(cluster: &Cluster<Member>, voters: u32) -> Option<Wait> {
    let is_starting =
        |index| cluster.node(index).is_some_and(|node| node.startup_wait(cluster.local_now(index)).is_some());
    let missing_members = |index| {
        let ShardsState::TooFewMembers { have, need } = cluster.node(index)?.shards(SHARD_SET_NAME)?.state()
        else {
            return None;
        };
        Some(Wait::Members { have, need })
    };

    if lacks_first_roster(cluster, voters) {
        return Some(Wait::Voters);
    }
    let members = cluster.indices().find_map(missing_members);
    members.or_else(|| cluster.indices().any(is_starting).then_some(Wait::Startup))
}

/// Returns whether a running voter has no roster, and the running voters that have one are no majority.
fn lacks_first_roster(cluster: &Cluster<Member>, voters: u32) -> bool {
    let running = (0..voters).filter_map(|voter| cluster.node(Index(voter)));
    let with_roster = running.clone().filter(|node| node.quorum().roster().is_some()).count();
    with_roster < running.count() && 2 * with_roster <= voters as usize
}

/// Encodes a member's view with one digit per member.
fn view(cluster: &Cluster<Member>, index: Index) -> String {
    let Some(node) = cluster.node(index) else { return String::new() };
    let mut row = vec![Opinion::Unknown; cluster.len()];
    for member in node.members() {
        let subject = cluster.find(member.id).expect("every member is a simulated process");
        row[subject.get()] = member.state.into();
    }
    row.into_iter().map(|opinion| char::from(b'0' + opinion as u8)).collect()
}

fn share(cluster: &Cluster<Member>, index: Index) -> Option<Share> {
    let set = cluster.node(index)?.shards(SHARD_SET_NAME)?;
    let now = cluster.local_now(index);
    let owns = (0..set.options().count).filter(|shard| set.final_token(*shard, now).is_some());
    Some(Share { weight: set.options().weight, owns: owns.collect() })
}

/// Returns one letter per member. Members on the same side of a partition get the same letter. The string is
/// empty if there is no partition.
fn sides(cluster: &Cluster<Member>) -> String {
    let mut representatives: Vec<Index> = Vec::new();
    let mut letters = String::new();
    for index in cluster.indices() {
        let side = representatives.iter().position(|other| cluster.connected(*other, index));
        let side = side.unwrap_or_else(|| {
            representatives.push(index);
            representatives.len() - 1
        });
        letters.push(char::from(b'A' + u8::try_from(side.min(25)).expect("the value is at most 25")));
    }
    if representatives.len() > 1 { letters } else { String::new() }
}

/// Returns the latest messages, keys and locks, newest first, with their state on each member. A lock is
/// also included for as long as a member holds it or waits for it.
fn recent_items(cluster: &Cluster<Member>, run: &Run, now: Duration) -> Vec<Item> {
    let mut items: Vec<Item> = Vec::new();
    for click in
        run.actions.iter().rev().filter(|(at, _)| *at <= now).filter_map(|(_, action)| action.click())
    {
        let Some((kind, text)) = describe_item(click) else { continue };
        let is_recent = items.len() < ITEMS_MAX;
        let is_lock = matches!(click, Click::Lock(..));
        if !(is_recent || is_lock) || items.iter().any(|item| (item.kind, &item.text) == (kind, &text)) {
            continue;
        }

        let digit =
            |index| cluster.node(index).map_or('-', |node| char::from(b'0' + item_state(node, click)));
        let has: String = cluster.indices().map(digit).collect();
        if is_recent || has.bytes().any(|state| matches!(state, b'1' | b'2')) {
            items.push(Item { kind, text, has });
        }
    }
    items
}

/// Returns the kind and label of the message, key or lock that a click refers to.
fn describe_item(click: &Click) -> Option<(&'static str, String)> {
    match click {
        Click::Say(_, text) => Some(("message", text.clone())),
        Click::Write(_, key, value) => Some(("key", format!("{key} = {value}"))),
        Click::Lock(_, name) | Click::Unlock(_, name) => Some(("lock", name.clone())),
        Click::Crash(_) | Click::Start(_) | Click::Cut(_) | Click::Heal => None,
    }
}

/// Returns 1 if `node` has the message, key or lock that the click refers to, 2 if it waits for that lock,
/// and otherwise 0.
fn item_state(node: &Node, click: &Click) -> u8 {
    match click {
        Click::Say(_, text) => node.recent("").any(|(_, payload)| payload == text.as_bytes()).into(),
        Click::Write(_, key, value) => (node.kv().get(key) == Some(value.as_bytes())).into(),
        Click::Lock(_, name) | Click::Unlock(_, name) => match node.locks().state(name) {
            Some(LockState::Held { .. }) => 1,
            Some(LockState::Waiting { .. }) => 2,
            Some(_) | None => 0,
        },
        Click::Crash(_) | Click::Start(_) | Click::Cut(_) | Click::Heal => 0,
    }
}
