//! Detects when health warnings start and end, so that the log shows both.

use std::collections::BTreeMap;
use std::time::Duration;

use bruit_core::Time;

use super::HealthWarning;
use crate::base::trouble::Trouble;

/// The shortest interval between two checks. They use the node's ticks, and never wake the event loop.
const CHECK_INTERVAL: Duration = Duration::from_millis(900);
/// A shorter warning is not logged, because every start and every election passes through some.
const DURATION_MIN: Duration = Duration::from_secs(2);

/// Identifies a warning by its kind and by the words before its values, which change while it lasts.
type Subject = (String, String);

#[derive(Clone, Copy, Debug)]
enum State {
    Pending { since: Time },
    Logged,
}

#[derive(Debug, Default)]
pub(crate) struct WarningChanges {
    active: BTreeMap<Subject, State>,
    next_check: Time,
}

fn subject(warning: &HealthWarning) -> Subject {
    let condition = warning.text.split([':', ';']).next().unwrap_or_default();
    (warning.kind.clone(), condition.to_owned())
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
            let subject = subject(warning);
            if self.active.contains_key(&subject) {
                continue;
            }

            let state = match before.remove(&subject).unwrap_or(State::Pending { since: now }) {
                State::Pending { since } if now.since(since) >= DURATION_MIN => {
                    notices.push(Trouble::Warning { kind: warning.kind.clone(), text: warning.text.clone() });
                    State::Logged
                }
                state @ (State::Pending { .. } | State::Logged) => state,
            };
            self.active.insert(subject, state);
        }
        for subject in logged.iter().map(subject) {
            before.remove(&subject);
            self.active.insert(subject, State::Logged);
        }

        let ended = before.into_iter().filter(|(_, state)| matches!(state, State::Logged));
        notices.extend(ended.map(|((kind, condition), _)| Trouble::WarningEnded { kind, condition }));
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
            let warning = (mark == 'x').then(|| HealthWarning::new("lag", format!("lag: {second} s behind")));
            let notices = changes.update(warning.as_slice(), &[], Time::from_secs(second));
            log.extend(notices.iter().map(Trouble::to_string));
        }
        log
    }

    #[test]
    fn warning_is_logged_once_although_its_values_change() {
        assert_eq!(log_of(".xxxxx."), ["lag: 3 s behind", "resolved: lag"]);
    }

    #[test]
    fn brief_warning_is_not_logged() {
        assert!(log_of("xx.xx.").is_empty());
    }

    #[test]
    fn warning_from_a_logged_error_is_logged_only_at_its_end() {
        let mut changes = WarningChanges::default();
        let full = [HealthWarning::new("disk", "cannot write kv.slot: disk full".to_owned())];

        assert!((0..5).all(|second| changes.update(&[], &full, Time::from_secs(second)).is_empty()));
        assert_eq!(
            changes.update(&[], &[], Time::from_secs(5))[0].to_string(),
            "resolved: cannot write kv.slot"
        );
    }
}
