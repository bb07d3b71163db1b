//! Why one process does not hear another: it is down or paused, or the datagrams between them are lost.

use std::collections::BTreeMap;

use bruit_core::Time;

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::network::{DropReason, Fate};
use crate::process::Process;

/// What a process does not do, and since when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stopped {
    Crashed(Time),
    Paused(Time),
}

/// The datagrams that were lost from one process to another since the last one that arrived.
#[derive(Clone, Debug, Default)]
struct Lost {
    count: u32,
    reason: Option<DropReason>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Silence {
    stopped: BTreeMap<Index, Stopped>,
    /// The starts of each process.
    started: BTreeMap<Index, Time>,
    lost: BTreeMap<(Index, Index), Lost>,
    /// The time at which the last datagram that has arrived was sent.
    heard: BTreeMap<(Index, Index), Time>,
}

impl Silence {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others do not keep datagrams from arriving")]
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        let now = cluster.now();
        match happening {
            Happening::Crashed { node } => _ = self.stopped.insert(*node, Stopped::Crashed(now)),
            Happening::Paused { node } => _ = self.stopped.insert(*node, Stopped::Paused(now)),
            Happening::Resumed { node } => _ = self.stopped.remove(node),
            Happening::Started { node } | Happening::Restarted { node, .. } => {
                self.stopped.remove(node);
                self.started.insert(*node, now);
            }
            Happening::Delivered { from, to, sent, .. } => {
                self.heard.insert((*from, *to), *sent);
                self.lost.remove(&(*from, *to));
            }
            Happening::Sent { from, to, fate: Fate::Dropped(reason), .. } => {
                if let Some(to) = cluster.owner(*to) {
                    self.lose(*from, to, *reason);
                }
            }
            Happening::Lost { from, to: Some(to), reason, .. } => self.lose(*from, *to, *reason),
            _ => {}
        }
    }

    fn lose(&mut self, from: Index, to: Index, reason: DropReason) {
        let lost = self.lost.entry((from, to)).or_default();
        lost.count += 1;
        lost.reason = Some(reason);
    }

    /// The processes that have not crashed, with their latest starts.
    pub(super) fn running(&self) -> impl Iterator<Item = (Index, Time)> {
        let has_crashed = |node| matches!(self.stopped.get(node), Some(Stopped::Crashed(_)));
        let running = self.started.iter().filter(move |(node, _)| !has_crashed(node));
        running.map(|(node, started)| (*node, *started))
    }

    /// Why `observer` does not hear `subject`; `None` if nothing is known that keeps it from that.
    pub(super) fn why(&self, observer: Index, subject: Index) -> Option<String> {
        match self.stopped.get(&subject) {
            Some(Stopped::Crashed(since)) => return Some(format!("{subject} crashed at {since}")),
            Some(Stopped::Paused(since)) => return Some(format!("{subject} has been paused since {since}")),
            None => {}
        }
        let lost = |from: Index, to: Index| {
            let lost = self.lost.get(&(from, to))?;
            let datagrams = if lost.count == 1 { "datagram" } else { "datagrams" };
            let reason = match lost.reason? {
                DropReason::Cut | DropReason::CutInFlight => "network partition",
                DropReason::Loss => "loss",
                DropReason::Mtu => "larger than the link's MTU",
                DropReason::Filtered => "a filter",
                DropReason::Unreachable => "no process has the address",
                DropReason::Crashed => "the receiver had crashed",
                DropReason::InboxFull => "the receiver's inbox was full",
            };
            Some(format!("{} {datagrams} from {from} to {to} did not arrive ({reason})", lost.count))
        };
        let both: Vec<String> =
            [lost(subject, observer), lost(observer, subject)].into_iter().flatten().collect();
        (!both.is_empty()).then(|| both.join(", and "))
    }

    /// The time at which the last datagram from one to the other that has arrived was sent.
    pub(super) fn heard(&self, observer: Index, subject: Index) -> Option<Time> {
        self.heard.get(&(subject, observer)).copied()
    }
}
