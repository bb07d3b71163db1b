//! The marks, origin → highest numbers, as a table of the reconciliation (rule C3). Every ping carries the root of this
//! table, so that even the last message of an origin that has fallen silent is found to be missing.
//!
//! An origin takes part with its present mark once it has been silent for `quiet_after`.

use alloc::vec::Vec;
use core::time::Duration;

use super::super::log::Log;
use super::super::{BroadcastCtx, Timer};
use super::{Repairs, state_of};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::link::DatagramWriter;
use crate::reconcile::{ItemFate, Table};
use crate::wire::{Purpose, State, States};

impl Repairs {
    /// Notes that something new is known of an origin.
    pub(super) fn touch(&mut self, origin: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        if self.marks.touch(origin, tools.cx.now) {
            self.arm_quiet(tools);
        }
    }

    pub(super) fn arm_quiet(&self, tools: &mut BroadcastCtx<'_, '_>) {
        if !tools.stopped {
            self.marks.arm_quiet(Timer::Quiet, tools.deadlines, tools.cx);
        }
    }

    /// Puts the present marks of the origins that have been silent for long enough into the comparison.
    pub(in crate::broadcast) fn on_quiet_due(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        while let Some(origin) = self.marks.pop_quiet(tools.cx) {
            self.compare(origin, tools.log);
        }
        self.arm_quiet(tools);
    }

    /// Compares the mark of an origin from now on, because it is a member here again.
    pub(in crate::broadcast) fn claim(&mut self, origin: NodeId, log: &Log) {
        if !self.marks.busy().has(origin) {
            self.compare(origin, log);
        }
    }

    /// Puts the present mark of an origin into the comparison.
    pub(super) fn compare(&mut self, origin: NodeId, log: &Log) {
        self.marks.set(origin, log.fingerprint(origin));
    }

    /// What is known of the origins of which something new was heard within this time.
    pub(super) fn recent(
        &self,
        within: Duration,
        purpose: Purpose,
        tools: &BroadcastCtx<'_, '_>,
    ) -> Vec<State> {
        let now = tools.cx.now;
        let recent = self.marks.busy().iter().filter(|(_, heard)| now.since(*heard) <= within);
        let known =
            recent.flat_map(|(origin, _)| tools.log.published(origin).map(move |epoch| (origin, epoch)));
        known.map(|(origin, epoch)| state_of(origin, epoch, purpose, now)).collect()
    }

    /// Checks the invariants between the log and the marks.
    pub(in crate::broadcast) fn check(&self, log: &Log) {
        for (id, _) in log.all() {
            let silent = !self.marks.busy().has(id);
            assert!(!silent || self.marks.leaf(id) == log.fingerprint(id), "the mark of {id} is current");
        }
        self.marks.busy().check();
    }
}

impl Table for Log {
    fn push_item(&self, id: NodeId, now: Time, datagram: &mut DatagramWriter<'_>) -> ItemFate {
        let mut bytes = Vec::new();
        for epoch in self.published(id) {
            epoch.state(id, 0, now).put(&mut bytes);
        }
        if bytes.is_empty() {
            ItemFate::Empty
        } else if datagram.push(&States::of(Purpose::Tell, &bytes).into()) {
            ItemFate::Packed
        } else {
            ItemFate::TooLong
        }
    }
}
