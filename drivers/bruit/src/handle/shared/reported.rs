//! The non-fatal errors that have been reported, so that a lasting cause is reported only once.

use std::collections::BTreeMap;
use std::time::Duration;

use bruit_core::Time;

/// The maximum number of remembered errors. Each peer can add another one.
const ERRORS_MAX: usize = 256;
/// An error that has not occurred for this long makes room for a new one.
const RETENTION: Duration = Duration::from_secs(600);

/// The text of each error, and when it last occurred.
#[derive(Debug, Default)]
pub(super) struct ReportedErrors(BTreeMap<String, Time>);

impl ReportedErrors {
    /// Records an error, and returns whether it must be reported.
    pub(super) fn record(&mut self, text: String, now: Time) -> bool {
        if let Some(last) = self.0.get_mut(&text) {
            *last = now;
            return false;
        }

        if self.0.len() >= ERRORS_MAX {
            self.0.retain(|_, last| now.since(*last) < RETENTION);
        }
        let has_room = self.0.len() < ERRORS_MAX;
        if has_room {
            self.0.insert(text, now);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_about_former_peers_do_not_silence_new_ones() {
        let mut errors = ReportedErrors::default();
        let reported = (0..2 * ERRORS_MAX).filter(|peer| errors.record(peer.to_string(), Time::ZERO));
        assert_eq!(reported.count(), ERRORS_MAX);

        let later = Time::ZERO + RETENTION;
        assert_eq!(["0", "new", "0"].map(|text| errors.record(text.into(), later)), [false, true, false]);
    }
}
