//! What is to be seen at one time of a run, for the page.

use core::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::{Node, Time};
use serde::Serialize;

use super::address::Click;
use super::member::Member;
use super::run::{Run, SET};
use crate::base::Index;
use crate::faults::trial::hash_text;
use crate::kernel::{Cluster, Sim};
use crate::report::Opinion;

/// The latest messages, keys and locks that are shown.
const NEWS_MAX: usize = 4;

/// Everything that the page shows. A text about all members has a character for each, `-` for one that is down.
#[derive(Debug, Serialize)]
pub(super) struct Frame {
    address: String,
    /// What was clicked, and at which millisecond.
    clicks: Vec<(u64, String)>,
    until: Option<u64>,
    /// The time in milliseconds.
    at: u64,
    /// The trace hash at the end of the last whole second.
    trace: String,
    datagrams: u64,
    /// What each member holds of each one, as a digit (see [`Opinion`]); empty if it is down.
    views: Vec<String>,
    /// The number of the member that leads, as each one sees it; 0 if it sees none.
    leaders: Vec<u64>,
    /// The members that lead by their own clocks.
    leads: Vec<u64>,
    /// Each group of members that reach each other, if the network is cut.
    sides: String,
    news: Vec<News>,
    /// The size of the shard set.
    shards: u16,
    shares: Vec<Share>,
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
struct News {
    kind: &'static str,
    text: String,
    /// `1` who has it, `2` who waits for it, `0` who does neither.
    has: String,
}

impl Frame {
    pub(super) fn of(sim: &Sim<Member>, run: &Run) -> Self {
        let cluster = sim.cluster();
        let millis = |time: Duration| u64::try_from(time.as_millis()).expect("an hour at most");
        let leader = |node: &Node| match node.election().leadership() {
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
            news: news(cluster, run, now),
            shards: run.shards,
            shares: cluster.indices().map(|index| share(cluster, index).unwrap_or_default()).collect(),
        }
    }
}

/// What a member holds of each one.
fn view(cluster: &Cluster<Member>, index: Index) -> String {
    let Some(node) = cluster.node(index) else { return String::new() };
    let mut row = vec![Opinion::Unknown; cluster.len()];
    for member in node.members() {
        let of = cluster.find(member.id).expect("nobody else takes part");
        row[of.get()] = member.state.into();
    }
    row.into_iter().map(|opinion| char::from(b'0' + opinion as u8)).collect()
}

fn share(cluster: &Cluster<Member>, index: Index) -> Option<Share> {
    let (set, now) = (cluster.node(index)?.shards(SET)?, cluster.local_now(index));
    let owns = (0..set.options().count).filter(|shard| set.final_token(*shard, now).is_some());
    Some(Share { weight: set.options().weight, owns: owns.collect() })
}

/// For each member a letter, which those have in common that the network connects; empty if it connects all.
fn sides(cluster: &Cluster<Member>) -> String {
    let mut first: Vec<Index> = Vec::new();
    let mut letters = String::new();
    for index in cluster.indices() {
        let side = first.iter().position(|other| cluster.connected(*other, index));
        let side = side.unwrap_or_else(|| {
            first.push(index);
            first.len() - 1
        });
        letters.push(char::from(b'A' + u8::try_from(side.min(25)).expect("a letter")));
    }
    if first.len() > 1 { letters } else { String::new() }
}

/// The latest messages, keys and locks, the last one first, and who has them.
fn news(cluster: &Cluster<Member>, run: &Run, now: Duration) -> Vec<News> {
    let mut all: Vec<News> = Vec::new();
    for click in
        run.actions.iter().rev().filter(|(at, _)| *at <= now).filter_map(|(_, action)| action.click())
    {
        let Some((kind, text)) = thing(click) else { continue };
        if all.len() == NEWS_MAX || all.iter().any(|news| (news.kind, &news.text) == (kind, &text)) {
            continue;
        }
        let digit = |index| cluster.node(index).map_or('-', |node| char::from(b'0' + has(node, click)));
        all.push(News { kind, text, has: cluster.indices().map(digit).collect() });
    }
    all
}

/// What a click has made, if that is something to know or to have.
fn thing(click: &Click) -> Option<(&'static str, String)> {
    match click {
        Click::Say(_, text) => Some(("message", text.clone())),
        Click::Write(_, key, value) => Some(("key", format!("{key} = {value}"))),
        Click::Lock(_, name) | Click::Unlock(_, name) => Some(("lock", name.clone())),
        Click::Crash(_) | Click::Start(_) | Click::Cut(_) | Click::Heal => None,
    }
}

/// Whether a member has it: 1 if it does, 2 if it waits for it.
fn has(node: &Node, click: &Click) -> u8 {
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
