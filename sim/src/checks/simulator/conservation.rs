//! CS2: every datagram is accounted for, both in total and per sender.

use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::Fate;

/// Checks that the simulated network accounts for every datagram (CS2):
///
/// - After every input, `sent + fanned out + duplicated` equals `delivered + dropped + in flight`.
/// - Every delivered or lost datagram was in flight from its sender.
/// - At the end, the senders' in-flight counts add up to the network's count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conservation {
    /// The number of copies in flight from each sender.
    in_flight: SortedMap<Index, u64>,
    /// Whether the check has observed the run from before its first datagram. Otherwise only the network's
    /// counters are checked.
    observed_from_start: Option<bool>,
}

impl Conservation {
    fn track_in_flight(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Sent { from, fate, .. } | Happening::Forged { name: from, fate, .. } => {
                let copies = match fate {
                    Fate::Dropped(_) => 0,
                    Fate::Group { carried, .. } => u64::from(carried),
                    Fate::Carried { copies, .. } => u64::from(copies),
                };
                *self.in_flight.entry(from).or_insert(0) += copies;
            }
            Happening::Delivered { from, .. } | Happening::Lost { from, .. } => {
                let in_flight = self.in_flight.entry(from).or_insert(0);
                let Some(remaining) = in_flight.checked_sub(1) else {
                    let text = format!("a datagram from {from} arrived or was lost, but none is in flight");
                    return cx.fail(from, text);
                };
                *in_flight = remaining;
            }
            _ => {}
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Conservation {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(traffic) = cx.nodes.traffic() else { return Ok(()) };
        if *self.observed_from_start.get_or_insert(traffic.counters.sent == 0) {
            self.track_in_flight(event, cx)?;
        }

        if !matches!(event, Happening::Handled { .. } | Happening::Lost { .. }) {
            return Ok(());
        }

        cx.count_evaluation();
        let counters = traffic.counters;
        let entered = counters.sent + counters.fanned_out + counters.duplicated;
        let accounted = counters.delivered + counters.dropped_all() + traffic.under_way as u64;
        if entered == accounted {
            return Ok(());
        }

        let text = format!("{entered} datagrams entered the network, but {accounted} are accounted for");
        Err(cx.cluster_violation(text))
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if self.observed_from_start != Some(true) {
            return Ok(());
        }
        let Some(traffic) = cx.nodes.traffic() else { return Ok(()) };

        let expected: u64 = self.in_flight.values().sum();
        if expected == traffic.under_way as u64 {
            return Ok(());
        }
        let text =
            format!("{expected} datagrams should be in flight, but the network has {}", traffic.under_way);
        Err(cx.cluster_violation(text))
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::Traffic;
    use crate::checks::tests::fixture::{Fixture, config, node};
    use crate::network::Counters;

    fn traffic(sent: u64, delivered: u64, under_way: usize) -> Traffic {
        let mut counters = Counters::default();
        counters.sent = sent;
        counters.delivered = delivered;
        Traffic { counters, under_way }
    }

    #[test]
    fn vanished_datagram_is_detected() {
        let mut history = Fixture::new(1, "CS2");
        history.has_traffic(traffic(2, 1, 1)).sets_node(0, node(1, 1, config())).assert_passes();
        history.has_traffic(traffic(2, 1, 0)).sets_node(0, node(1, 1, config()));
        history.assert_violation("2 datagrams entered the network, but 1 are accounted for");
    }

    #[test]
    fn delivery_attributed_to_the_wrong_sender_is_detected() {
        let mut history = Fixture::new(3, "CS2");
        history
            .has_traffic(traffic(0, 0, 0))
            .sends(1, b"?")
            .has_traffic(traffic(1, 1, 0))
            .delivers(1, 0, b"?")
            .assert_passes();
        history
            .sends(1, b"?")
            .delivers(2, 0, b"?")
            .assert_violation("a datagram from n3 arrived or was lost, but none is in flight");
    }

    #[test]
    fn datagram_unaccounted_for_at_the_end_is_detected() {
        let mut history = Fixture::new(2, "CS2");
        history
            .has_traffic(traffic(0, 0, 0))
            .sends(1, b"?")
            .has_traffic(traffic(1, 0, 1))
            .ends()
            .assert_passes();
        history
            .has_traffic(traffic(1, 1, 0))
            .ends()
            .assert_violation("1 datagrams should be in flight, but the network has 0");
    }
}
