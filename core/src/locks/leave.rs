//! Locks during a leave (rule E19).
//!
//! A leave reports each held lock as lost, and releases it when the application unlocks it or its time to
//! stop has passed. The leave is announced afterwards, because members ignore a member that has left.

use alloc::string::String;
use alloc::vec::Vec;

use super::counters::Reservation;
use super::{LockState, Locks, Timer};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::membership::Peers;

impl Locks {
    /// Starts to give up all locks. Returns whether the leave must wait until they are released.
    pub(crate) fn begin_leave(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        if self.are_released() {
            return false;
        }

        self.is_leaving = true;
        self.abandon_all(peers, cx);
        true
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    pub(crate) fn are_released(&self) -> bool {
        self.own.is_empty()
    }

    /// Forgets all locks because the node stops. A lock that may be in use is not released: its reservation
    /// at the leader expires.
    pub(crate) fn on_stopped(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.abandon_all(peers, cx);
        self.own.clear();
        self.is_leaving = false;
        self.deadlines.clear();
    }

    /// Withdraws all waiting requests, and reports all held locks as lost.
    fn abandon_all(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.lose_all(cx);
        let repeats_until = self.repeats_unlock_until(cx);
        self.own.values_mut().filter(|own| !own.is_stopping()).for_each(|own| own.give_up(repeats_until));
        let names: Vec<String> = self.own.keys().cloned().collect();
        self.ask_now(&names, peers, cx);
    }

    /// Reports all held locks as lost, and claims none of them again. A node that changes to a different cluster
    /// of the same name needs this too, because that cluster's summary does not count its locks (rule E24).
    pub(crate) fn lose_all(&mut self, cx: &mut Ctx<'_>) {
        for (name, own) in &mut self.own {
            own.released = None;
            if let Some(LockState::Held { token }) = own.state {
                self.changes.report(name, own, LockState::Lost { token }, cx);
                own.stop(token, cx.now + own.ttl / 3);
                self.deadlines.arm_by(Timer::End, own.ends(), cx.now);
            }
        }
    }

    /// Until when an unlock that is sent now waits for its confirmation. A leave waits only briefly.
    pub(super) fn repeats_unlock_until(&self, cx: &Ctx<'_>) -> Time {
        let settings = &cx.config.election;
        cx.now + if self.is_leaving() { settings.lease / 10 } else { Reservation::longest(settings).lasts }
    }
}
