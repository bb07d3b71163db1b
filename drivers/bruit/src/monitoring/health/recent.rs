//! The health warnings that follow from errors. Each ends with its cause, or after ten minutes if nothing shows
//! that end.

use std::time::Duration;

use bruit_core::sorted::SortedMap;
use bruit_core::{MemberChange, Notice, Time};

use super::{HealthWarning, WarningId, refused_join};
use crate::base::trouble::Trouble;
use crate::subscriptions::notices::DriverNotice;

/// How long a notice keeps its warning active.
const RETENTION: Duration = Duration::from_secs(600);

/// Returns the health warning that a notice raises, if any. These notices would be easy to miss if they were only
/// logged.
pub fn warning_id(notice: &DriverNotice) -> Option<WarningId> {
    Some(match notice {
        DriverNotice::Node(Notice::SeedOfOtherCluster { .. }) => WarningId::OtherCluster,
        DriverNotice::Node(Notice::ClusterFull { .. }) => WarningId::ClusterFull,
        DriverNotice::Node(_) | DriverNotice::Lagged { .. } => return None,
        DriverNotice::Trouble(trouble) => match trouble {
            Trouble::Store { .. } if trouble.is_write_failure() => WarningId::WriteFailed,
            Trouble::Store { .. }
            | Trouble::Damaged { .. }
            | Trouble::DiskHung { .. }
            | Trouble::RegistersMayBeStale { .. }
            | Trouble::ChangesMayBeLost { .. }
            | Trouble::Archived { .. } => WarningId::StateFile,
            Trouble::Journal { .. } => WarningId::Journal,
            Trouble::KeyFile { .. } => WarningId::KeyFileUnusable,
            Trouble::KeyKept { .. } => WarningId::KeyFileNotUpdated,
            Trouble::OtherFamily { .. } => WarningId::OtherFamily,
            Trouble::AddressGone { .. } => WarningId::AddressGone,
            Trouble::IdWanted { .. } => WarningId::NameWanted,
            Trouble::WallClockStep { .. } => WarningId::ClockStep,
            Trouble::Seed { .. } => WarningId::NoRandomness,
            Trouble::VotersRefused(_) => WarningId::VotersRefused,
            Trouble::Unresolved { .. } | Trouble::PeersLine(_) | Trouble::PeersFile { .. } => {
                WarningId::Discovery
            }
            Trouble::PeersLeftOut { .. } | Trouble::PeersRefused(_) => WarningId::PeersUnused,
            // A failed socket stops the member, which has its own warning. So have registers that wait for a copy.
            Trouble::Socket { .. }
            | Trouble::Copied { .. }
            | Trouble::JournalAgain { .. }
            | Trouble::Warning { .. }
            | Trouble::WarningEnded { .. } => return None,
        },
    })
}

/// Returns the warnings whose causes a notice shows to have ended.
const fn ended_by(notice: &DriverNotice) -> &'static [WarningId] {
    match notice {
        DriverNotice::Node(Notice::Joined { .. }) => &[WarningId::ClusterFull, WarningId::PeersUnused],
        DriverNotice::Node(Notice::Member { change: MemberChange::Up, .. }) => &[WarningId::AddressGone],
        DriverNotice::Trouble(Trouble::JournalAgain { .. }) => &[WarningId::Journal],
        DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => &[],
    }
}

/// The latest text of each warning, and the time at which it expires.
#[derive(Debug, Default)]
pub(crate) struct RecentWarnings(SortedMap<WarningId, (String, Time)>);

impl RecentWarnings {
    pub(crate) fn record(&mut self, notice: &DriverNotice, now: impl FnOnce() -> Time) {
        for id in ended_by(notice) {
            self.end(*id);
        }

        let Some(id) = warning_id(notice) else { return };
        let text = match notice {
            DriverNotice::Trouble(trouble) => trouble.to_string(),
            DriverNotice::Node(Notice::ClusterFull { addr, members_max }) => {
                refused_join(*addr, *members_max)
            }
            DriverNotice::Node(_) | DriverNotice::Lagged { .. } => {
                "a seed belongs to another cluster".to_owned()
            }
        };

        // The driver always sees the end of these causes.
        let lasts = matches!(
            id,
            WarningId::WriteFailed
                | WarningId::Journal
                | WarningId::KeyFileUnusable
                | WarningId::KeyFileNotUpdated
        );
        let expiry = if lasts { Time::MAX } else { now() + RETENTION };
        let earlier = self.0.get(&id).map_or(Time::ZERO, |(_, expiry)| *expiry);
        self.0.insert(id, (text, expiry.max(earlier)));
    }

    pub(crate) fn end(&mut self, id: WarningId) {
        self.0.remove(&id);
    }

    /// Replaces the reported errors of DNS and the peers file by their current state.
    pub(crate) fn set_discovery_errors(&mut self, errors: &[Trouble]) {
        let Some((first, others)) = errors.split_first() else { return self.end(WarningId::Discovery) };
        let more =
            if others.is_empty() { String::new() } else { format!(" ({} more in the log)", others.len()) };
        self.0.insert(WarningId::Discovery, (format!("{first}{more}"), Time::MAX));
    }

    pub(crate) fn record_task_failure(&mut self, failure: &str, now: Time) {
        self.0.insert(WarningId::FailingTasks, (format!("failing tasks: {failure}"), now + RETENTION));
    }

    pub(crate) fn active(&self, now: Time) -> impl Iterator<Item = HealthWarning> {
        let active = self.0.iter().filter(move |(_, (_, expiry))| now <= *expiry);
        active.map(|(id, (text, _))| HealthWarning::new(*id, text.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_lasts_as_long_as_its_cause_and_that_of_an_event_expires() {
        let mut warnings = RecentWarnings::default();
        let mut active_after = |trouble, second| -> Vec<WarningId> {
            warnings.record(&DriverNotice::Trouble(trouble), || Time::ZERO);
            warnings.active(Time::from_secs(second)).map(|warning| warning.id).collect()
        };

        let step = Trouble::WallClockStep { by: RETENTION, is_forward: true };
        assert_eq!(active_after(step, 1), [WarningId::ClockStep]);
        assert_eq!(active_after(Trouble::Journal { error: "full".to_owned() }, 3_600), [WarningId::Journal]);
        assert!(active_after(Trouble::JournalAgain { path: "next".into() }, 3_600).is_empty());
    }
}
