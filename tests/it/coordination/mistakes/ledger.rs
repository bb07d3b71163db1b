//! What the workers were told, and the checks on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bruit_core::admin::AdminError;
use bruit_core::locks::LockState;
use bruit_core::registers::{RegisterError, RegisterRequest, RegisterResponse};
use bruit_core::{Node, Notice, Time, Version};
use bruit_sim::{Check, Cluster, Happening, Index, Violation};

use crate::support::Checked;

pub(super) const LOCK: &str = "job";

/// A register that only one worker uses. It writes increasing numbers, and reads after each write.
#[derive(Debug, Default)]
pub(super) struct Counter {
    written: u64,
    /// The latest acknowledged write.
    pub(super) acknowledged: Option<(u64, Version)>,
    /// Whether the operator has destroyed every voter's copy of that write.
    pub(super) is_destroyed: bool,
    is_pending: bool,
    reads_next: bool,
    pub(super) successes: u64,
}

impl Counter {
    /// Returns the next request, unless one is pending.
    pub(super) fn next_request(&mut self, worker: u32) -> Option<RegisterRequest> {
        if core::mem::replace(&mut self.is_pending, true) {
            return None;
        }

        let key = format!("counter-{worker}");
        if self.reads_next {
            return Some(RegisterRequest::get(key));
        }
        self.written += 1;
        Some(RegisterRequest::put(key, self.written.to_le_bytes()))
    }

    /// Gives up a request that the node has rejected, and for which no result follows.
    pub(super) const fn abandon_if_pending(&mut self) {
        if self.is_pending {
            self.abandon();
        }
    }

    /// Gives up the pending request. A read follows, because a write would hide a loss.
    pub(super) const fn abandon(&mut self) {
        self.is_pending = false;
        self.reads_next = true;
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The latest token of each lock.
    tokens: BTreeMap<String, u64>,
    /// How often [`LOCK`] was granted.
    pub(super) grants: u64,
    pub(super) counters: BTreeMap<u32, Counter>,
    /// The KV keys that all members have stored.
    pub(super) keys: Vec<String>,
    /// Whether voters have founded the cluster again, when no reachable member remembered it.
    pub(super) is_forgotten: bool,
    /// Whether the operator's latest command has ended without a result, as when its leader has crashed.
    pub(super) is_outcome_unknown: bool,
    /// What has happened in this run, for the statistics.
    pub(super) events: BTreeSet<&'static str>,
}

impl Ledger {
    fn on_grant(
        &mut self,
        name: &str,
        holder: Index,
        token: u64,
        cluster: &Cluster<Node>,
    ) -> Result<(), String> {
        let holds =
            |(index, node): &(Index, &Node)| node.locks().token(name, cluster.local_now(*index)).is_some();
        if let Some((other, _)) = cluster.nodes().filter(holds).find(|(index, _)| *index != holder) {
            return Err(format!("two holders of {name}: {holder} and {other}"));
        }

        let previous = self.tokens.insert(name.to_owned(), token).unwrap_or(0);
        if token < previous {
            return Err(format!("the token of {name} has fallen from {previous} to {token}"));
        }
        self.grants += u64::from(name == LOCK && token > previous);
        Ok(())
    }

    fn on_result(
        &mut self,
        worker: u32,
        result: &Result<RegisterResponse, RegisterError>,
    ) -> Result<(), String> {
        let counter = self.counters.entry(worker).or_default();
        counter.abandon();

        let found = match result {
            Ok(RegisterResponse::Written(version)) => Some((counter.written, *version)),
            Ok(RegisterResponse::Value(register)) => {
                counter.reads_next = false;
                let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().expect("a number"));
                register.as_ref().map(|register| (number(&register.value), register.version))
            }
            _ => return Ok(()),
        };

        let number = |write: Option<(u64, Version)>| write.map(|(number, _)| number);
        if number(found) < number(counter.acknowledged) {
            if found.is_none() && !self.is_forgotten || !counter.is_destroyed {
                return Err(format!("a register has lost {:?}, and reads {found:?}", counter.acknowledged));
            }
            self.events.insert(if found.is_some() {
                "excused: no voter has the write"
            } else {
                "excused: no reachable member remembers the table"
            });
        }

        counter.acknowledged = found;
        counter.is_destroyed = false;
        counter.successes += 1;
        Ok(())
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct SharedLedger(Arc<Mutex<Ledger>>);

impl SharedLedger {
    pub(super) fn get(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().expect("not poisoned")
    }
}

impl Check<Cluster<Node>> for SharedLedger {
    #[expect(clippy::wildcard_enum_match_arm, reason = "only grants and results are recorded")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Checked {
        let verdict = match *happening {
            Happening::Notice {
                node,
                notice: Notice::Lock { name, state: LockState::Held { token, .. } },
            } => self.get().on_grant(name, node, *token, cluster),
            Happening::Notice { node, notice: Notice::Register { result, .. } } => {
                self.get().on_result(node.0, result)
            }
            Happening::Notice { notice: Notice::Administered { result, .. }, .. } => {
                self.get().is_outcome_unknown = *result == Err(AdminError::Unknown);
                Ok(())
            }
            _ => Ok(()),
        };
        verdict.map_err(|text| violation(cluster.now(), text))
    }

    fn needs_routine(&self, _: Time) -> bool {
        false
    }
}

pub(super) fn violation(now: Time, text: String) -> Violation {
    Violation::new("mistakes", now, text)
}
