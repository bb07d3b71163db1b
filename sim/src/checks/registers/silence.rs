//! CR4: the registers send and store nothing before their first use, or while they are idle (rule I11).

use bruit_core::sorted::SortedSet;
use bruit_core::{Answer, Command, ElectionMode, Notice, Slot, Time};

use super::progress::steady_for_registers;
use super::results::request_timeout;
use super::traffic::has_register_messages;
use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// The number of request timeouts in which all replicas must catch up, on a network without loss.
const SETTLE_TIMEOUTS: u32 = 3;

/// Checks that unused and idle registers are silent (CR4). The check runs at each datagram and disk write.
#[derive(Clone, Debug, Default)]
pub(crate) struct RegisterSilence {
    /// The latest request, result, raised fence or change of the leader. `None` until the first request.
    last_work: Option<Time>,
    /// The watched prefixes of each process. A watch asks the leader even while nothing changes.
    watches: SortedSet<(Index, String)>,
    /// The tokens that have been the highest fence of a copy.
    highest_fences: SortedSet<u64>,
}

impl RegisterSilence {
    /// Counts a new fence as work. A grant raises it even if no member ever learns of that grant (rule I9).
    fn observe_fences(&mut self, node: Index, cx: &CheckContext<'_>) {
        let highest = cx.node(node).and_then(|node| node.registers().fences().map(|fence| fence.token).max());
        if highest.is_some_and(|token| self.highest_fences.insert(token)) {
            self.last_work = self.last_work.and(Some(cx.at));
        }
    }

    /// Checks one output of a process. `is_for_registers` is evaluated only if the registers may be idle.
    fn check(
        &self,
        node: Index,
        is_for_registers: impl Fn() -> bool,
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let settle_time = request_timeout(node, cx).max(cx.config.election.lease) * SETTLE_TIMEOUTS;
        if !self.watches.is_empty() || self.last_work.is_some_and(|at| cx.at < at + settle_time) {
            return Ok(());
        }

        cx.count_evaluation();
        if !is_for_registers() {
            return Ok(());
        }
        let Some(last_work) = self.last_work else {
            return cx.fail(node, "register message or write before the first request");
        };

        let is_steady = cx.nodes.loss_ppm() == 0 && steady_for_registers(cx.at - settle_time, cx).is_some();
        if !is_steady {
            return Ok(());
        }
        cx.miss(node, format!("register message or write after {:.1?} without work", cx.at.since(last_work)))
    }
}

impl Check<CheckContext<'_>> for RegisterSilence {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Answered { answer: Ok(Answer::Requested(_)), .. } => self.last_work = Some(cx.at),
            Happening::Command { node, command: Command::WatchRegisters(prefix) } => {
                self.watches.insert((node, prefix.clone()));
            }
            Happening::Command { node, command: Command::UnwatchRegisters(prefix) }
                if self.watches.remove(&(node, prefix.clone())) =>
            {
                self.last_work = Some(cx.at);
            }
            Happening::Notice { notice: Notice::Register { .. } | Notice::Leadership(_), .. } => {
                self.last_work = self.last_work.and(Some(cx.at));
            }
            Happening::Storing { node, slot: Slot::Registers | Slot::RegistersLog, .. } => {
                self.observe_fences(node, cx);
                return self.check(node, || true, cx);
            }
            Happening::Sent { from, bytes, port: BRUIT_PORT, .. }
                if cx.config.election.mode == ElectionMode::Lease =>
            {
                self.observe_fences(from, cx);
                return self.check(from, || has_register_messages(bytes, &cx.config.cluster), cx);
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::wire::RegisterBatch;

    use super::*;
    use crate::checks::election::fixture::leader;
    use crate::checks::registers::tests::histories::{ABSENT, get};
    use crate::checks::tests::fixture::{Fixture, datagram};

    fn batch() -> Vec<u8> {
        datagram(1, 2, RegisterBatch::new(1, &[]))
    }

    #[test]
    fn activity_of_unused_registers_is_detected() {
        let history = || Fixture::with_leases(2, "CR4");
        let write = Happening::Storing { node: Index(0), slot: Slot::RegistersLog, serial: 1 };

        history().sends(0, &batch()).assert_violation("before the first request");
        history().observes(&write).assert_violation("before the first request");
        history().submits(0, get()).sends(0, &batch()).observes(&write).assert_passes();
    }

    #[test]
    fn message_of_idle_registers_is_detected() {
        let sends_after = |seconds| {
            let (node, at) = leader(1, Duration::from_secs(seconds));
            let mut history = Fixture::with_leases(1, "CR4");
            history.calls(0, get(), ABSENT).after(at).sets_node(0, node).sends(0, &batch());
            history
        };
        sends_after(20).assert_passes();
        sends_after(60).assert_violation("without work");
    }
}
