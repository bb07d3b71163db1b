//! Counts what the runs of a passing test have exercised.

use core::cell::RefCell;
use core::fmt;
use std::rc::Rc;

use bruit_core::election::Leadership;
use bruit_core::locks::LockState;
use bruit_core::registers::RegisterError;
use bruit_core::requests::RequestFailure;
use bruit_core::shards::ShardChange;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Notice, Time};

use crate::base::Index;
use crate::faults::{Plan, lost_member};
use crate::kernel::{Check, Cluster, Happening, Violation};
use crate::process::Untyped;

/// Something that an application must handle, and that only some runs contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Situation {
    /// A process has crashed or exited, and has restarted.
    Restart,
    /// A process was paused.
    Pause,
    /// The network was partitioned.
    Partition,
    /// Another member has become the leader.
    ChangedLeader,
    /// A running member has lost a lock or a singleton.
    LostLock,
    /// A lock or a singleton has passed to another member.
    MovedLock,
    /// A lock or a singleton has come back to an earlier holder.
    ReturnedLock,
    /// A shard has passed to another member.
    MovedShard,
    /// A shard has come back to an earlier owner.
    ReturnedShard,
    /// A request to a shard was not handled, or its outcome is unknown.
    FailedRequest,
    /// A register request was fenced or has timed out.
    FailedRegisterRequest,
    /// The outcome of a request to a shard or to the registers is unknown.
    UnknownOutcome,
    /// An initial member has crashed, and never returned.
    LostMember,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Feature {
    Leader,
    Locks,
    Shards,
    Requests,
    Registers,
}

impl Feature {
    /// Returns the feature's name and its situations. The first situation shows that a fault has touched it.
    const fn describe(self) -> (&'static str, &'static [(Situation, &'static str)]) {
        use Situation::{
            ChangedLeader, FailedRegisterRequest, FailedRequest, LostLock, MovedLock, MovedShard,
            ReturnedLock, ReturnedShard,
        };
        match self {
            Self::Leader => ("a leader", &[(ChangedLeader, "a changed leader")]),
            Self::Locks => (
                "locks",
                &[(LostLock, "a lost lock"), (MovedLock, "a moved lock"), (ReturnedLock, "a returned lock")],
            ),
            Self::Shards => ("shards", &[(MovedShard, "a moved shard"), (ReturnedShard, "a returned shard")]),
            Self::Requests => ("requests", &[(FailedRequest, "a failed request")]),
            Self::Registers => ("registers", &[(FailedRegisterRequest, "a failed register request")]),
        }
    }
}

/// Why a seed has no aimed runs, from the least specific reason to the most specific one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unaimed {
    OtherSeed,
    Budget,
    NoSteps,
    NoOutages,
    Aged,
    TurnedOff,
}

impl fmt::Display for Unaimed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OtherSeed => "only every fourth seed has them",
            Self::Budget => "the budget has left no time for them",
            Self::NoSteps => {
                "no step was visible in the calm seconds after the warm-up; add a workload, or mark steps with notes"
            }
            Self::NoOutages => "the test has no workload, crashes, pauses or isolation",
            Self::Aged => "an `aged` test has none",
            Self::TurnedOff => "they are turned off",
        })
    }
}

/// What a passing test has exercised. The test prints it too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    runs: u64,
    aimed_runs: u64,
    extra_runs: u64,
    /// The most specific reason for which a seed has had no aimed runs.
    unaimed: Option<Unaimed>,
    situations: SortedMap<Situation, u64>,
    features: SortedSet<Feature>,
    warnings: SortedSet<String>,
}

impl Summary {
    /// Returns the number of seeds that have run.
    #[must_use]
    pub const fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the number of aimed runs, which the test has added to its seeds.
    #[must_use]
    pub const fn aimed_runs(&self) -> u64 {
        self.aimed_runs
    }

    /// Returns the number of [extra runs](super::ExtraRun).
    #[must_use]
    pub const fn extra_runs(&self) -> u64 {
        self.extra_runs
    }

    /// Returns the number of seeds in which the situation has occurred. Moves count only after the first
    /// fault.
    #[must_use]
    pub fn runs_with(&self, situation: Situation) -> u64 {
        self.situations.get(&situation).copied().unwrap_or(0)
    }

    /// Returns a message for each feature that the application uses, but that no fault has touched, for each
    /// call that would not work in a host, and for a seed whose runs differ.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let warning = |feature: &Feature| {
            let (name, situations) = feature.describe();
            let (situation, text) = situations[0];
            (self.runs_with(situation) == 0).then(|| {
                format!("untested: the application uses {name}, but no run had {text}; add seeds or faults")
            })
        };
        self.features.iter().filter_map(warning).chain(self.warnings.iter().cloned()).collect()
    }

    pub(super) fn add_warning(&mut self, text: String) {
        self.warnings.insert(text);
    }

    pub(super) const fn add_aimed_run(&mut self) {
        self.aimed_runs += 1;
    }

    pub(super) const fn add_extra_run(&mut self) {
        self.extra_runs += 1;
    }

    pub(super) fn add_unaimed(&mut self, reason: Unaimed) {
        self.unaimed = self.unaimed.max(Some(reason));
    }

    pub(super) fn add(&mut self, run: &Situations) {
        let run = run.0.borrow();
        self.runs += 1;
        self.features.extend(&run.features);
        self.warnings.extend(run.warnings.iter().cloned());
        for situation in &run.situations {
            *self.situations.entry(*situation).or_default() += 1;
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = vec![
            (Situation::Restart, "a restart"),
            (Situation::Pause, "a pause"),
            (Situation::Partition, "a partition"),
        ];
        let has_lost_member = self.runs_with(Situation::LostMember) > 0;
        shown.extend(has_lost_member.then_some((Situation::LostMember, "a lost member")));
        shown.extend(self.features.iter().flat_map(|feature| feature.describe().1));
        if self.features.contains(&Feature::Requests) || self.features.contains(&Feature::Registers) {
            shown.push((Situation::UnknownOutcome, "an unknown outcome"));
        }

        write!(f, "passed runs: {}", self.runs)?;
        for line in shown.chunks(3) {
            let counts: Vec<_> = line
                .iter()
                .map(|(situation, text)| format!("{} with {text}", self.runs_with(*situation)))
                .collect();
            write!(f, "\n  {}", counts.join(", "))?;
        }
        match self.unaimed {
            Some(reason) if self.aimed_runs == 0 => write!(f, "\n  no aimed runs: {reason}")?,
            _ => write!(f, "\n  passed aimed runs: {}", self.aimed_runs)?,
        }
        if self.extra_runs > 0 {
            write!(f, "\n  passed extra runs: {}", self.extra_runs)?;
        }
        if !has_lost_member {
            write!(f, "\n  no member stayed away; `lose_a_member` tests the failover")?;
        }
        Ok(())
    }
}

/// Records the situations of one run. Clones share the recording.
#[derive(Clone, Debug, Default)]
pub(super) struct Situations(Rc<RefCell<Recording>>);

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    Lease,
    Lock(String),
    Shard(String, u16),
}

#[derive(Debug, Default)]
struct Recording {
    features: SortedSet<Feature>,
    situations: SortedSet<Situation>,
    /// The distinct holders of each resource since the first fault, with the current one last.
    holders: SortedMap<Resource, Vec<Index>>,
    last_lock_holder: Option<Index>,
    /// Whether a member has stopped permanently. That is a fault, but no restart.
    has_departure: bool,
    warnings: SortedSet<String>,
}

impl Situations {
    /// Adds what only the plan and the end of the run show.
    pub(super) fn finish(&self, plan: &Plan, warnings: SortedSet<String>) {
        let mut run = self.0.borrow_mut();
        run.situations.extend(lost_member::of(plan).map(|_| Situation::LostMember));
        run.warnings = warnings;
    }

    /// Returns the member that has most recently acquired a lock.
    pub(super) fn last_lock_holder(&self) -> Option<Index> {
        self.0.borrow().last_lock_holder
    }
}

impl Check<Cluster<Untyped>> for Situations {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events are situations")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Untyped>) -> Result<(), Violation> {
        let mut run = self.0.borrow_mut();
        match *happening {
            Happening::Crashed { node } | Happening::Signalled { node }
                if cluster.departed.contains(&node) =>
            {
                run.has_departure = true;
            }
            Happening::Crashed { .. } | Happening::Signalled { .. } => run.add(Situation::Restart),
            Happening::Paused { .. } => run.add(Situation::Pause),
            Happening::CutMade { .. } => run.add(Situation::Partition),
            Happening::Notice { node, notice } => run.on_notice(node, notice),
            _ => {}
        }
        Ok(())
    }

    fn needs_routine(&self, _until: Time) -> bool {
        false
    }
}

impl Recording {
    fn add(&mut self, situation: Situation) {
        self.situations.insert(situation);
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few notices are situations")]
    fn on_notice(&mut self, node: Index, notice: &Notice<'_>) {
        match notice {
            Notice::Leadership(Leadership::Leading { .. }) => self.on_acquired(Resource::Lease, node),
            Notice::Lock { name, state: LockState::Held { .. } } => {
                self.last_lock_holder = Some(node);
                self.on_acquired(Resource::Lock(name.to_string()), node);
            }
            Notice::Lock { state: LockState::Lost { .. }, .. } => self.add(Situation::LostLock),
            // An application whose lock is never granted has not been tested either.
            Notice::Lock { .. } => _ = self.features.insert(Feature::Locks),
            Notice::Shards { .. } => _ = self.features.insert(Feature::Shards),
            Notice::Shard { set, shard, change: ShardChange::Gained { .. } } => {
                self.on_acquired(Resource::Shard(set.to_string(), *shard), node);
            }
            Notice::RequestEnded { result, .. } => {
                self.features.insert(Feature::Requests);
                match result {
                    Err(RequestFailure::Unknown) => {
                        self.situations.extend([Situation::FailedRequest, Situation::UnknownOutcome])
                    }
                    Err(RequestFailure::Unavailable | RequestFailure::Overloaded) => {
                        self.add(Situation::FailedRequest)
                    }
                    _ => {}
                }
            }
            Notice::Register { result, .. } => {
                self.features.insert(Feature::Registers);
                match result {
                    Err(RegisterError::Unknown) => {
                        self.situations.extend([Situation::FailedRegisterRequest, Situation::UnknownOutcome])
                    }
                    Err(RegisterError::Unavailable(_) | RegisterError::Fenced { .. }) => {
                        self.add(Situation::FailedRegisterRequest)
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    fn on_acquired(&mut self, resource: Resource, node: Index) {
        let (feature, moved, returned) = match resource {
            Resource::Lease => (Feature::Leader, Situation::ChangedLeader, None),
            Resource::Lock(_) => (Feature::Locks, Situation::MovedLock, Some(Situation::ReturnedLock)),
            Resource::Shard(..) => (Feature::Shards, Situation::MovedShard, Some(Situation::ReturnedShard)),
        };
        self.features.insert(feature);

        // Shards also move while a cluster forms, which tests little.
        let holders = self.holders.entry(resource).or_default();
        if self.situations.is_empty() && !self.has_departure {
            holders.clear();
        }

        if holders.last().is_some_and(|last| *last != node) {
            self.situations.insert(moved);
            self.situations.extend(returned.filter(|_| holders.contains(&node)));
        }
        holders.retain(|holder| *holder != node);
        holders.push(node);
    }
}
