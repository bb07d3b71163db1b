//! The health warnings that follow from recent notices.

use std::collections::BTreeMap;
use std::time::Duration;

use bruit_core::{Notice, Time};

use super::{HealthWarning, refused_join};
use crate::base::trouble::Trouble;
use crate::subscriptions::notices::DriverNotice;

/// How long a notice keeps its warning active.
const RETENTION: Duration = Duration::from_secs(600);

/// Returns the kind of health warning that a notice raises, if any. These notices would be easy to miss if
/// they were only logged.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other errors concern the discovery of peers")]
pub fn warning_kind(notice: &DriverNotice) -> Option<&'static str> {
    Some(match notice {
        DriverNotice::Node(Notice::SeedOfOtherCluster { .. }) => "cluster",
        DriverNotice::Node(Notice::ClusterFull { .. }) => "cluster-full",
        DriverNotice::Node(_) | DriverNotice::Lagged { .. } => return None,
        DriverNotice::Trouble(trouble) => match trouble {
            Trouble::Store { .. }
            | Trouble::Damaged { .. }
            | Trouble::RegistersMayBeStale { .. }
            | Trouble::LeftAside { .. } => "disk",
            Trouble::Journal { .. } | Trouble::JournalAgain { .. } => "journal",
            Trouble::KeyFile { .. } | Trouble::KeyKept { .. } => "key-file",
            Trouble::OtherFamily { .. } | Trouble::AddressGone { .. } => "address",
            Trouble::IdWanted { .. } => "name",
            Trouble::WallClockStep { .. } => "clock-step",
            Trouble::Seed { .. } => "randomness",
            Trouble::VotersRefused(_) => "voters",
            Trouble::Warning { .. } | Trouble::WarningEnded { .. } => return None,
            _ => "peers",
        },
    })
}

/// The latest warning of each kind, with its time.
#[derive(Debug, Default)]
pub(crate) struct RecentWarnings {
    by_kind: BTreeMap<&'static str, (Time, String)>,
    /// The latest failed write to the state directory. It applies only until a retry succeeds.
    write_failure: Option<String>,
}

impl RecentWarnings {
    pub(crate) fn record(&mut self, notice: &DriverNotice, now: impl FnOnce() -> Time) {
        if matches!(notice, DriverNotice::Node(Notice::Joined { .. })) {
            self.by_kind.remove("cluster-full");
        }

        let Some(kind) = warning_kind(notice) else { return };
        let text = match notice {
            DriverNotice::Trouble(trouble) if trouble.is_write_failure() => {
                self.write_failure = Some(trouble.to_string());
                return;
            }
            DriverNotice::Trouble(trouble) => trouble.to_string(),
            DriverNotice::Node(Notice::ClusterFull { addr, members_max }) => {
                refused_join(*addr, *members_max)
            }
            DriverNotice::Node(_) | DriverNotice::Lagged { .. } => {
                "a seed belongs to another cluster".to_owned()
            }
        };
        self.by_kind.insert(kind, (now(), text));
    }

    #[cfg(feature = "udp")]
    pub(crate) fn record_task_failure(&mut self, failure: &str, now: Time) {
        self.by_kind.insert("tasks", (now, format!("failing tasks: {failure}")));
    }

    pub(crate) fn active(&self, now: Time) -> impl Iterator<Item = HealthWarning> {
        let recent = self.by_kind.iter().filter(move |(_, (at, _))| now.since(*at) <= RETENTION);
        recent.map(|(kind, (_, text))| HealthWarning::new(kind, text.clone()))
    }

    pub(crate) fn write_failure(&self) -> Option<HealthWarning> {
        self.write_failure.clone().map(|text| HealthWarning::new("disk", text))
    }
}
