//! CS11: every process has a bounded send rate. Without this check, a message loop between two nodes would
//! keep a run from finishing, and its seed would never be reported.

use bruit_core::sorted::SortedMap;
use bruit_core::wire::describe;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The maximum number of datagrams per process and simulated second. Sending the largest payload to a
/// thousand members takes 72,000.
const DATAGRAMS_MAX: u32 = 100_000;

/// Checks that every send rate is bounded (CS11). The check counts the datagrams that each process has sent
/// in the current second.
#[derive(Clone, Debug, Default)]
pub(crate) struct SendRate {
    second: u64,
    sent: SortedMap<Index, u32>,
}

impl Check<CheckContext<'_>> for SendRate {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Sent { from, bytes, .. } = *event else { return Ok(()) };
        let second = cx.at.as_millis() / 1_000;
        if self.second != second {
            self.second = second;
            self.sent = SortedMap::new();
        }

        cx.count_evaluation();
        let sent = self.sent.entry(from).or_insert(0);
        *sent += 1;
        if *sent <= DATAGRAMS_MAX {
            return Ok(());
        }

        let last = describe(bytes).map_or("undecodable".to_owned(), |datagram| datagram.to_string());
        cx.fail(from, format!("sent {sent} datagrams in this second; the last was {last}"))
    }
}

#[cfg(test)]
mod tests {
    use super::DATAGRAMS_MAX;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn excessive_send_rate_is_detected() {
        let mut history = Fixture::new(2, "CS11");
        for _ in 0..DATAGRAMS_MAX {
            history.sends(0, b"?");
        }
        history.assert_passes();

        history.after_secs(1).sends(0, b"?").assert_passes();
        for _ in 0..DATAGRAMS_MAX {
            history.sends(0, b"?");
        }
        history.assert_violation("in this second");
    }
}
