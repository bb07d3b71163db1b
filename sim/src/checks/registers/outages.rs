//! CR6: the registers ask for an operator only after an injected fault that explains it (rules I2 and I7).
//!
//! Such a request suspends CR3, and the recovery that follows starts a new history for CR1. Without this
//! check, a false request would hide both an outage and lost writes.

use bruit_core::limits::REPLICAS_MAX;
use bruit_core::registers::{RegisterError, RegisterState};
use bruit_core::{Command, Notice};

use super::data_loss::{DataLoss, forks_table};
use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::checks::world::voters_of;
use crate::kernel::{Check, Happening, Violation};

/// Checks that only a fault makes the registers need an operator (CR6). The check runs at each reported
/// state.
#[derive(Clone, Debug, Default)]
pub(crate) struct JustifiedOutages {
    data_loss: DataLoss,
    /// The first fault that may have forked a table.
    fork: Option<Exemption>,
    voters_max: usize,
}

impl JustifiedOutages {
    fn check(&self, index: Index, state: &RegisterState, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(node) = cx.node(index) else { return Ok(()) };
        let is_justified = match state {
            RegisterState::NeedsRecovery(_) => cx.is_excused(
                self.fork.or(cx.duplicate_voter()).or(self.data_loss.reason_for_recovery(node, cx.nodes)),
            ),
            RegisterState::TooManyVoters => self.voters_max > REPLICAS_MAX,
            _ => return Ok(()),
        };

        cx.count_evaluation();
        if is_justified {
            return Ok(());
        }
        cx.fail(index, format!("no fault explains the state of the registers: {state}"))
    }
}

impl Check<CheckContext<'_>> for JustifiedOutages {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        self.fork = self.fork.or(self.data_loss.observe(event, cx.nodes).filter(|fault| forks_table(*fault)));

        match *event {
            // A conflict asks for a recovery even while the registers serve.
            Happening::Command { node, command: Command::RecoverRegisters(_) } => {
                if let Some(history) = cx.node(node).and_then(|node| node.registers().histories().pop()) {
                    return self.check(node, &RegisterState::NeedsRecovery(history.holders), cx);
                }
            }
            Happening::Notice { node, notice: Notice::Roster { .. } } => {
                self.voters_max = self.voters_max.max(cx.node(node).map_or(0, |node| voters_of(node).len()));
            }
            Happening::Notice {
                node,
                notice:
                    Notice::RegisterState(state)
                    | Notice::Register { result: Err(RegisterError::Unavailable(state)), .. },
            } => return self.check(node, state, cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::NodeId;

    use core::time::Duration;

    use bruit_core::quorum::{Roster, RosterChange};

    use super::*;
    use crate::checks::election::fixture::leader;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn outage_without_a_fault_is_detected() {
        let ids = || vec![NodeId(2)];
        for state in [RegisterState::NeedsRecovery(ids()), RegisterState::TooManyVoters] {
            Fixture::new(2, "CR6")
                .notices(0, &Notice::RegisterState(state))
                .assert_violation("no fault explains");
        }
    }

    #[test]
    fn forced_roster_may_require_a_recovery_only_if_it_drops_a_voter() {
        let force = Command::ChangeRoster(RosterChange::Force(Roster::default()));
        let lost = Notice::RegisterState(RegisterState::NeedsRecovery(Vec::new()));
        Fixture::new(2, "CR6").accepts(0, &force).notices(0, &lost).assert_violation("no fault explains");

        let (voter, _) = leader(2, Duration::ZERO);
        Fixture::new(2, "CR6").sets_node(1, voter).accepts(0, &force).notices(0, &lost).assert_passes();
    }
}
