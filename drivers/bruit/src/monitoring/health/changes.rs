//! Detects when health warnings start and end, so that the log shows both.

use std::time::Duration;

use bruit_core::Time;
use bruit_core::sorted::SortedMap;

use super::{HealthWarning, WarningId};
use crate::base::trouble::Trouble;

/// The shortest interval between two checks. They use the node's ticks, and never wake the event loop.
const CHECK_INTERVAL: Duration = Duration::from_millis(900);
/// A shorter warning is not logged, because every start and every election passes through some.
const DURATION_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
enum State {
    Pending {
        since: Time,
    },
    /// The log has this text.
    Logged(String),
}

#[derive(Debug, Default)]
pub(crate) struct WarningChanges {
    active: SortedMap<WarningId, State>,
    next_check: Time,
}

/// Returns the notice for the end of a warning, if its start was logged. It repeats the first words of that line.
fn end_notice(id: WarningId, state: &State) -> Option<Trouble> {
    let State::Logged(text) = state else { return None };

    // A colon without a space belongs to an address or a Windows path.
    let end = [": ", ";"].into_iter().filter_map(|separator| text.find(separator)).min();
    let condition = text[..end.unwrap_or(text.len())].to_owned();
    Some(Trouble::WarningEnded { kind: id.kind().to_owned(), condition })
}

impl WarningChanges {
    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.next_check <= now
    }

    /// Returns the notices for the warnings that have started or ended. The start of those in `logged` is already
    /// in the log, as the error that has raised them.
    pub(crate) fn update(
        &mut self,
        warnings: &[HealthWarning],
        logged: &[HealthWarning],
        now: Time,
    ) -> Vec<Trouble> {
        self.next_check = now + CHECK_INTERVAL;
        let mut before = std::mem::take(&mut self.active);
        let mut notices = Vec::new();

        for warning in warnings {
            let state = match before.remove(&warning.id).unwrap_or(State::Pending { since: now }) {
                State::Pending { since } if now.since(since) >= DURATION_MIN => {
                    notices.push(Trouble::Warning { kind: warning.kind.clone(), text: warning.text.clone() });
                    State::Logged(warning.text.clone())
                }
                state @ (State::Pending { .. } | State::Logged(_)) => state,
            };
            self.active.entry(warning.id).or_insert(state);
        }
        for warning in logged {
            before.remove(&warning.id);
            self.active.insert(warning.id, State::Logged(warning.text.clone()));
        }

        notices.extend(before.iter().filter_map(|(id, state)| end_notice(*id, state)));
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks once a second, with a warning that is active in the seconds marked `x`. Returns the log.
    fn log_of(pattern: &str) -> Vec<String> {
        let mut changes = WarningChanges::default();
        let mut log = Vec::new();

        for (second, mark) in (0..).zip(pattern.chars()) {
            let warning =
                (mark == 'x').then(|| HealthWarning::new(WarningId::Lag, format!("{second} s behind: wait")));
            let notices = changes.update(warning.as_slice(), &[], Time::from_secs(second));
            log.extend(notices.iter().map(Trouble::to_string));
        }
        log
    }

    #[test]
    fn warning_is_logged_once_although_its_values_change() {
        assert_eq!(log_of(".xxxxx."), ["3 s behind: wait", "resolved: 3 s behind"]);
    }

    #[test]
    fn brief_warning_is_not_logged() {
        assert!(log_of("xx.xx.").is_empty());
    }

    #[test]
    fn warning_from_a_logged_error_is_logged_only_at_its_end() {
        let mut changes = WarningChanges::default();
        let full = [HealthWarning::new(WarningId::WriteFailed, "cannot write kv.slot: disk full".to_owned())];

        assert!((0..5).all(|second| changes.update(&[], &full, Time::from_secs(second)).is_empty()));
        assert_eq!(
            changes.update(&[], &[], Time::from_secs(5))[0].to_string(),
            "resolved: cannot write kv.slot"
        );
    }
}
