//! CQ1: each change of the quorum state is reported once (rules E9 and E13). CQ2 checks the state itself.

use bruit_core::Notice;
use bruit_core::quorum::QuorumState;
use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that no quorum state is reported twice in a row (CQ1).
#[derive(Clone, Debug, Default)]
pub(crate) struct Votes {
    /// The quorum state in each process's latest notice.
    notified: SortedMap<Index, QuorumState>,
}

impl Check<CheckContext<'_>> for Votes {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Notice { node, notice: Notice::QuorumState { standing, .. } } => {
                cx.count_evaluation();
                if self.notified.insert(node, *standing) == Some(*standing) {
                    return cx.fail(node, format!("duplicate notice of the quorum state {standing}"));
                }
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                _ = self.notified.remove(&node)
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;
    use bruit_core::Notice;
    use bruit_core::quorum::{QuorumState, Reason};

    #[test]
    fn duplicate_quorum_state_notice_is_detected() {
        let up = Notice::QuorumState { standing: QuorumState::Up, reason: Reason::Open };
        let mut history = Fixture::new(1, "CQ1");
        history.notices(0, &up).assert_passes();
        history.notices(0, &up).assert_violation("duplicate notice");
    }
}
