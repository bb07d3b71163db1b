//! CS3: no datagram arrives sooner than its link allows, and no datagram crosses a partition.

use bruit_core::Time;
use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::Fate;

/// Checks that no datagram arrives faster than its link allows, or crosses a link that was partitioned at
/// send time (CS3).
///
/// The delay is not checked if the network settings changed after the send, because the link may have been
/// faster before. Nor is it checked if the receiver got its address after the send, because the datagram used
/// the link to another process. The kernel's tests cover datagrams that are in flight when a partition
/// starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Causality {
    network_changed: Option<Time>,
    /// The time at which each process got its address.
    address_assigned_at: SortedMap<Index, Time>,
}

impl Check<CheckContext<'_>> for Causality {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::NetworkChanged => self.network_changed = Some(cx.at),
            Happening::Started { node } | Happening::Cloned { node, .. } | Happening::Moved { node, .. } => {
                self.address_assigned_at.insert(node, cx.at);
            }
            Happening::Sent { from, to, fate: Fate::Carried { .. }, .. } => {
                let Some(owner) = cx.nodes.owner(to) else { return Ok(()) };
                cx.count_evaluation();
                if !cx.nodes.passes(from, owner) {
                    let text = format!("its datagram to {owner} crossed a partition");
                    return cx.fail(from, text);
                }
            }
            Happening::Delivered { from, to, sent, damaged: false, .. } => {
                let changed = self.network_changed.max(self.address_assigned_at.get(&to).copied());
                let comparable = changed.is_none_or(|changed| sent > changed);
                let delay_min = cx.nodes.delay_min(from, to);
                if comparable && cx.at.since(sent) < delay_min {
                    let text = format!(
                        "received a datagram that {from} sent at {sent}, sooner than the {delay_min:?} \
                         minimum delay of the link"
                    );
                    return cx.fail(to, text);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn early_arrival_is_detected() {
        let mut history = Fixture::new(2, "CS3");
        history.after_secs(1).has_link_delay(Duration::from_millis(1));
        history.delivers(0, 1, b"?").assert_violation("sooner than the 1ms");
    }

    #[test]
    fn datagram_that_crosses_a_partition_is_detected() {
        let mut history = Fixture::new(2, "CS3");
        history.sends(1, b"?").assert_passes();
        history.partitions(0, 1).sends(1, b"?").assert_violation("to n1 crossed a partition");
    }

    #[test]
    fn delay_is_not_checked_across_a_network_change() {
        let mut history = Fixture::new(2, "CS3");
        history.has_link_delay(Duration::ZERO).delivers(0, 1, b"?").assert_passes();
        history
            .has_link_delay(Duration::from_millis(1))
            .network_changes()
            .delivers(0, 1, b"?")
            .assert_passes();
    }
}
