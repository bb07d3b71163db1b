//! Counts the results of register requests, which show how much of a run's workload has completed.

use core::cell::RefCell;
use std::rc::Rc;

use bruit_core::registers::{RegisterError, RegisterResponse};
use bruit_core::{Node, Notice, Rejected};

use crate::checks::{DataLoss, is_committed, starts_history};
use crate::kernel::{Applied, Check, Cluster, Happening, Violation};

/// Counts register results by kind. It never fails the run. Clones share their counts.
#[derive(Clone, Debug, Default)]
pub(super) struct RegisterProbe {
    counts: Rc<RefCell<Applied>>,
    data_loss: DataLoss,
}

impl RegisterProbe {
    /// Adds this probe's counts to the simulator's counts in `applied`.
    pub(super) fn add_to(&self, mut applied: Applied) -> Applied {
        let counts = self.counts.borrow();
        applied.register_results = counts.register_results;
        applied.register_writes = counts.register_writes;
        applied.register_conflicts = counts.register_conflicts;
        applied.register_fenced = counts.register_fenced;
        applied.register_unknown = counts.register_unknown;
        applied.register_unavailable = counts.register_unavailable;
        applied.register_recoveries = counts.register_recoveries;
        applied.register_history_restarts = counts.register_history_restarts;
        applied.limit_register_quota = counts.limit_register_quota;
        applied
    }
}

impl Check<Cluster<Node>> for RegisterProbe {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        let counts = &mut *self.counts.borrow_mut();
        if self.data_loss.observe(happening, cluster).is_some_and(starts_history) {
            counts.register_history_restarts += 1;
        }

        let Happening::Notice { notice: Notice::Register { result, .. }, .. } = happening else {
            return Ok(());
        };
        counts.register_results += u64::from(is_committed(result));
        match result {
            Ok(RegisterResponse::Written(_)) => counts.register_writes += 1,
            Ok(RegisterResponse::Recovered) => counts.register_recoveries += 1,
            Err(RegisterError::Conflict { .. }) => counts.register_conflicts += 1,
            Err(RegisterError::Fenced { .. }) => counts.register_fenced += 1,
            Err(RegisterError::Unknown) => counts.register_unknown += 1,
            Err(RegisterError::Unavailable(_)) => counts.register_unavailable += 1,
            Err(RegisterError::Rejected(Rejected::OverQuota { .. })) => counts.limit_register_quota += 1,
            _ => {}
        }
        Ok(())
    }
}
