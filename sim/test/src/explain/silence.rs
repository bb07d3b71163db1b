//! Explains why a process receives nothing from a peer: the peer has crashed or is paused, or datagrams are
//! lost.

use bruit_core::Time;
use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::network::{DropReason, Fate};
use crate::process::Process;

/// The reason why a process is not running, and the time at which it stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stopped {
    Crashed(Time),
    Paused(Time),
}

/// The datagrams lost on one link since its last delivery.
#[derive(Clone, Debug, Default)]
struct Lost {
    count: u32,
    reason: Option<DropReason>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct SilenceCauses {
    stopped: SortedMap<Index, Stopped>,
    /// The latest start of each process.
    started: SortedMap<Index, Time>,
    lost: SortedMap<(Index, Index), Lost>,
    /// The send time of the latest delivered datagram on each link.
    last_received: SortedMap<(Index, Index), Time>,
}

impl SilenceCauses {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other trace events do not affect delivery")]
    pub(super) fn observe<P: Process>(&mut self, event: &Happening<'_>, cluster: &Cluster<P>) {
        let now = cluster.now();
        match event {
            Happening::Crashed { node } => _ = self.stopped.insert(*node, Stopped::Crashed(now)),
            Happening::Paused { node } => _ = self.stopped.insert(*node, Stopped::Paused(now)),
            Happening::Resumed { node } => _ = self.stopped.remove(node),
            Happening::Started { node } | Happening::Restarted { node, .. } => {
                self.stopped.remove(node);
                self.started.insert(*node, now);
            }
            Happening::Delivered { from, to, sent, .. } => {
                self.last_received.insert((*from, *to), *sent);
                self.lost.remove(&(*from, *to));
            }
            Happening::Sent { from, to, fate: Fate::Dropped(reason), .. } => {
                if let Some(to) = cluster.owner(*to) {
                    self.record_loss(*from, to, *reason);
                }
            }
            Happening::Lost { from, to: Some(to), reason, .. } => self.record_loss(*from, *to, *reason),
            _ => {}
        }
    }

    fn record_loss(&mut self, from: Index, to: Index, reason: DropReason) {
        let lost = self.lost.entry((from, to)).or_default();
        lost.count += 1;
        lost.reason = Some(reason);
    }

    /// Returns the processes that have not crashed, each with its latest start time.
    pub(super) fn running(&self) -> impl Iterator<Item = (Index, Time)> {
        let has_crashed = |node| matches!(self.stopped.get(node), Some(Stopped::Crashed(_)));
        let running = self.started.iter().filter(move |(node, _)| !has_crashed(node));
        running.map(|(node, started)| (*node, *started))
    }

    /// Explains why `observer` receives nothing from `subject`. Returns `None` if no cause is known.
    pub(super) fn cause(&self, observer: Index, subject: Index) -> Option<String> {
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

    /// Returns the send time of the latest datagram that `observer` received from `subject`.
    pub(super) fn last_received(&self, observer: Index, subject: Index) -> Option<Time> {
        self.last_received.get(&(subject, observer)).copied()
    }
}
