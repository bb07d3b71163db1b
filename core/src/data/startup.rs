//! The start of a member: when it has the cluster's keys and maps, or stops waiting for them (rules D12, D15, D16).
//!
//! ```text
//! Stopped ─► Seeking ── joined, or nobody is expected ─► Keys ── a proof, or no wait remains ─► Maps ─► Synced
//!               ▲                                          │                                      │       │
//!               └─────────── a lone member is given seeds ─┴──────────────────────────────────────┴───────┘
//! ```
//!
//! [`Startup`] makes all of these decisions. It knows neither members nor messages, so its test can try every order
//! of its inputs. The stores fetch the data, and report what they find.

#[cfg(test)]
mod tests;

use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;

use crate::api::config::Config;
use crate::api::readiness::SyncWait;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// Most waits last for this many probe intervals after their cause.
pub(crate) const WAIT_PERIODS: u32 = 10;
/// A member that is reached late gets this many probe intervals to show its keys.
const PERIODS_AFTER_CONTACT: u32 = 3;
/// A refusal counts for this many join intervals, which outlasts the loss of several Joins.
const REFUSAL_INTERVALS: u32 = 20;
/// The longest wait for members that have not been reached.
const WAIT_FOR_CLUSTER_MAX: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum Stage {
    /// The node is not running, or has no data layer.
    #[default]
    Stopped,
    /// The node has reached none of the members that it expects.
    Seeking,
    /// Keys may be missing.
    Keys {
        began: Time,
    },
    /// The keys are complete, and member maps may be missing.
    Maps,
    Synced,
}

/// What the node knows of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has seeds, and has reached none of them.
    Missing,
    /// It expects members until this time, but has no address of them.
    ExpectedUntil(Time),
    /// It has joined, or continues alone.
    Settled { has_seeds: bool },
}

/// Evidence that no key is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum Proof {
    /// A synced member has confirmed the table.
    Partner,
    /// At this time, the root hash was that of a synced member.
    EqualRoot(Time),
}

/// The inputs that are cheap enough to collect after every event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) contact: Contact,
    pub(crate) proof: Option<Proof>,
    /// Whether a synced member has responded, from which the maps can be fetched.
    pub(crate) has_partner: bool,
    pub(crate) is_fetching_maps: bool,
}

/// The reasons to expect further keys. They take a scan of the members, so they are collected only at a timeout.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Prospects {
    /// A member that may be withholding the cluster's keys (rule E17).
    pub(crate) withholder: Option<NodeId>,
    /// The member that has last said that it is synced or sent a missing entry, and when.
    pub(crate) progress: Option<(NodeId, Time)>,
    /// A directly reachable member that counts as synced, unless the table has no room for its keys.
    pub(crate) source: Option<NodeId>,
    pub(crate) silent_seed: Option<SocketAddr>,
    /// Whether no live member has the data layer.
    pub(crate) is_alone: bool,
}

/// What the stores must do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    FetchKeys,
    FetchMaps,
    KeysComplete { is_proven: bool },
    Synced,
}

/// The progress of a member's start.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Startup {
    stage: Stage,
    /// Whether the application has declared that the cluster is new. It counts for one start.
    pub(crate) is_declared_new: bool,
    started_at: Time,
    /// When the stage may end without further input.
    due: Option<Time>,
    /// The deadline of the maps, once they are being fetched.
    maps_until: Option<Time>,
    /// When the first datagram or a late seed's answer arrived.
    contacted_at: Option<Time>,
    refusal: Option<(SocketAddr, Time)>,
    /// The member that was last found to withhold keys, and when.
    withheld: Option<(NodeId, Time)>,
}

impl Startup {
    pub(crate) const fn stage(&self) -> Stage {
        self.stage
    }

    /// Whether the node runs, and is not synced yet.
    pub(crate) const fn is_active(&self) -> bool {
        !matches!(self.stage, Stage::Stopped | Stage::Synced)
    }

    pub(crate) const fn is_syncing(&self) -> bool {
        matches!(self.stage, Stage::Seeking | Stage::Keys { .. })
    }

    pub(crate) const fn next_wake(&self) -> Option<Time> {
        self.due
    }

    /// Resets the progress at a start, or when a lone member is given seeds, which may have keys that it lacks.
    pub(crate) fn restart(&mut self, now: Time) {
        let Self { is_declared_new, refusal, .. } = *self;
        *self = Self { stage: Stage::Seeking, is_declared_new, started_at: now, refusal, ..Self::default() };
    }

    pub(crate) fn stop(&mut self) {
        *self = Self::default();
    }

    /// Records that a member has been reached which may lead to the cluster.
    pub(crate) const fn on_contact(&mut self, now: Time) {
        self.contacted_at = Some(now);
    }

    /// Records that a seed has refused the join, which shows that there is a cluster.
    pub(crate) const fn on_refused(&mut self, seed: SocketAddr, now: Time) {
        self.refusal = Some((seed, now));
    }

    /// Returns the next step. Perform it, and call this again with the new facts, until there is none.
    pub(crate) fn advance(
        &mut self,
        facts: Facts,
        prospects: impl FnOnce() -> Prospects,
        config: &Config,
        now: Time,
    ) -> Option<Step> {
        match self.stage {
            Stage::Stopped | Stage::Synced => None,
            Stage::Seeking => self.seek(facts.contact, config, now),

            // The maps are fetched beside the keys, from the first partner on.
            stage if self.maps_until.is_none() && (facts.has_partner || stage == Stage::Maps) => {
                self.maps_until = Some(now + config.membership.probe_interval * WAIT_PERIODS);
                Some(Step::FetchMaps)
            }

            Stage::Keys { began } => {
                let is_proven = facts.proof.is_some_and(|proof| match proof {
                    Proof::Partner => true,
                    Proof::EqualRoot(at) => at >= comparable_at(began, config),
                });
                let has_ended = is_proven || self.due <= Some(now) && !self.extend(prospects(), config, now);
                has_ended.then(|| self.complete_keys(is_proven))
            }

            Stage::Maps => {
                self.due = self.maps_until.filter(|until| facts.is_fetching_maps && now < *until);
                self.due.is_none().then(|| {
                    self.stage = Stage::Synced;
                    Step::Synced
                })
            }
        }
    }

    fn seek(&mut self, contact: Contact, config: &Config, now: Time) -> Option<Step> {
        self.due = if let Contact::ExpectedUntil(until) = contact { Some(until) } else { None };
        let Contact::Settled { has_seeds } = contact else { return None };

        if core::mem::take(&mut self.is_declared_new) && !has_seeds {
            return Some(self.complete_keys(true));
        }

        self.stage = Stage::Keys { began: now };
        self.due = Some(earliest_timeout(now, config));
        Some(Step::FetchKeys)
    }

    const fn complete_keys(&mut self, is_proven: bool) -> Step {
        self.stage = Stage::Maps;
        Step::KeysComplete { is_proven }
    }

    /// Postpones the timeout of the keys if any wait holds, and returns whether one does.
    fn extend(&mut self, prospects: Prospects, config: &Config, now: Time) -> bool {
        self.withheld = prospects.withholder.map(|member| (member, now)).or(self.withheld);
        let end = self.waits(prospects, config, now).map(|(_, until)| until).max();

        // No input announces a change of the prospects, so they are collected again in each probe interval.
        self.due = end.map(|end| end.min(now + config.membership.probe_interval));
        self.due.is_some()
    }

    /// Returns the most specific cause for which the keys are incomplete, while they are being fetched.
    pub(crate) fn cause(&self, prospects: Prospects, config: &Config, now: Time) -> Option<SyncWait> {
        let cause = self.waits(prospects, config, now).map(|(cause, _)| cause).next();
        matches!(self.stage, Stage::Keys { .. }).then_some(cause.unwrap_or(SyncWait::OtherMembers))
    }

    /// Returns the waits for the keys that hold now, with their ends, and the most specific first.
    fn waits(
        &self,
        prospects: Prospects,
        config: &Config,
        now: Time,
    ) -> impl Iterator<Item = (SyncWait, Time)> {
        let began = if let Stage::Keys { began } = self.stage { began } else { now };
        let settings = &config.membership;
        let period = settings.probe_interval;
        let usual = period * WAIT_PERIODS;
        let refusal = settings.join_interval * REFUSAL_INTERVALS + usual;

        // An existing cluster contacts its Down members once per `heal_interval`, with 10 % jitter.
        let healing = WAIT_FOR_CLUSTER_MAX.min(settings.heal_interval * 6 / 5);
        let withheld = prospects.withholder.map(|member| (member, now)).or(self.withheld);

        let table = [
            withheld.map(|(member, at)| (SyncWait::Withheld { member }, at + usual)),
            prospects.progress.map(|(member, at)| (SyncWait::Fetching { member }, at + usual)),
            self.refusal.map(|(seed, at)| (SyncWait::Refused { seed }, at + refusal)),
            prospects.source.map(|member| (SyncWait::SilentSource { member }, now + period)),
            prospects.silent_seed.map(|seed| (SyncWait::SilentSeed { seed }, began + WAIT_FOR_CLUSTER_MAX)),
            prospects.is_alone.then_some((SyncWait::OtherMembers, self.started_at + healing)),
            self.contacted_at.map(|at| (SyncWait::OtherMembers, at + period * PERIODS_AFTER_CONTACT)),
            Some((SyncWait::OtherMembers, earliest_timeout(began, config))),
        ];
        table.into_iter().flatten().filter(move |(_, until)| now < *until)
    }
}

/// Returns when anti-entropy covers all writes from before the first contact. The relay delivers the later ones.
fn comparable_at(began: Time, config: &Config) -> Time {
    began + config.broadcast.quiet_after * 2
}

fn earliest_timeout(began: Time, config: &Config) -> Time {
    comparable_at(began, config).max(began + config.membership.probe_interval * WAIT_PERIODS)
}
