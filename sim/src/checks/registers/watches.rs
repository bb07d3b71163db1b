//! What each snapshot of a watch claims about the registers (rule I18). CR1 checks each claim like a list.

use bruit_core::registers::{RegisterError, RegisterSnapshot};
use bruit_core::sorted::SortedMap;
use bruit_core::{Command, Notice, Time};

use super::operation::EventNumber;
use super::results::{node_time, request_timeout};
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::checks::election::generation_of;
use crate::kernel::Happening;

/// A state of a prefix that must fit the history.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) prefix: String,
    pub(super) snapshot: RegisterSnapshot,
    /// The state reflects each request that has completed before this event.
    pub(super) as_of: EventNumber,
    /// The index of the watch's previous claim among the operations. This state is no earlier.
    pub(super) previous: Option<usize>,
}

#[derive(Clone, Debug, Default)]
struct Watch {
    as_of: EventNumber,
    /// The event of a repeated command, and how many items may still come from earlier reads.
    repeated: Option<(EventNumber, u8)>,
    last_claim: Option<usize>,
    silence: Option<Silence>,
}

/// A time without an item, in which the application relies on the last snapshot.
#[derive(Clone, Debug)]
struct Silence {
    snapshot: RegisterSnapshot,
    origin: u64,
    since: (EventNumber, Time),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Watches {
    by_node: SortedMap<Index, SortedMap<String, Watch>>,
}

impl Watches {
    pub(super) fn on_accepted(&mut self, node: Index, command: Command, event: EventNumber) {
        let watches = self.by_node.entry(node).or_default();
        match command {
            Command::WatchRegisters(prefix) => {
                let new = Watch { as_of: event, ..Watch::default() };
                let repeat = |watch: &mut Watch| (watch.repeated, watch.silence) = (Some((event, 1)), None);
                watches.entry(prefix).and_modify(repeat).or_insert(new);
            }
            Command::UnwatchRegisters(prefix) => _ = watches.remove(&prefix),
            _ => {}
        }
    }

    /// Returns the claim that an event makes, with its process. It becomes the operation with the index `next`.
    pub(super) fn observe(
        &mut self,
        happening: &Happening<'_>,
        (event, next): (EventNumber, usize),
        cx: &CheckContext<'_>,
    ) -> Option<(Index, Claim)> {
        match *happening {
            Happening::Notice { node, notice: Notice::RegistersChanged { prefix, result } } => {
                // A copy of a process inherits watches without a command.
                let mut inherited = Watch::default();
                let watch = self.by_node.entry(node).or_default().get_mut(prefix).unwrap_or(&mut inherited);
                watch.on_item(result, node, event, cx);
                return Some((node, watch.claim(prefix, next)?));
            }
            Happening::Handled { node } => {
                let mut watches = self.by_node.get_mut(&node)?.iter_mut();
                let claim = watches.find_map(|(prefix, watch)| {
                    watch.ends_promise(node, event, cx).then(|| watch.claim(prefix, next))?
                });
                return Some((node, claim?));
            }
            Happening::Resumed { node } => {
                for silence in
                    self.by_node.get_mut(&node)?.values_mut().filter_map(|watch| watch.silence.as_mut())
                {
                    silence.since = (event, node_time(node, cx));
                }
            }
            Happening::Crashed { node } => _ = self.by_node.remove(&node),
            _ => {}
        }
        None
    }
}

impl Watch {
    fn on_item(
        &mut self,
        item: &Result<RegisterSnapshot, RegisterError>,
        node: Index,
        event: EventNumber,
        cx: &CheckContext<'_>,
    ) {
        match self.repeated.take() {
            Some((commanded, 0)) => self.as_of = commanded,
            repeated => self.repeated = repeated.map(|(commanded, items)| (commanded, items - 1)),
        }

        let (origin, since) = (generation_of(node, cx).origin(), (event, node_time(node, cx)));
        self.silence = item.clone().ok().map(|snapshot| Silence { snapshot, origin, since });
    }

    /// Returns whether the watch has been silent for so long that any change before the silence is overdue.
    fn ends_promise(&mut self, node: Index, event: EventNumber, cx: &CheckContext<'_>) -> bool {
        let Some((silence, process)) = self.silence.as_mut().zip(cx.node(node)) else { return false };
        let promise = process.config().election.lease * 2 + request_timeout(node, cx);

        // The node is not at fault while its tick is late.
        let now = node_time(node, cx);
        if now <= silence.since.1 + promise || cx.nodes.next_wake(node).is_some_and(|wake| wake <= now) {
            return false;
        }
        (self.as_of, _) = core::mem::replace(&mut silence.since, (event, now));
        silence.origin == generation_of(node, cx).origin()
    }

    fn claim(&mut self, prefix: &str, index: usize) -> Option<Claim> {
        let snapshot = self.silence.as_ref()?.snapshot.clone();
        Some(Claim {
            prefix: prefix.into(),
            snapshot,
            as_of: self.as_of,
            previous: self.last_claim.replace(index),
        })
    }
}
