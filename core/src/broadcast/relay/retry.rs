//! What the relay does when an acknowledgement is overdue: wait, retransmit or give up (rules C10 and C13).

use core::time::Duration;

use super::children::Child;
use super::delegates::{add_child, bridge_to};
use super::ring::position;
use super::task::Task;
use super::window::{AWAITED_FOR, AWAITED_MAX};
use super::{KEPT, OPEN_MAX, PAUSE_MAX, Relay, TRIES};
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;
use crate::broadcast::BroadcastCtx;
use crate::broadcast::log::cache::Cached;
use crate::broadcast::queue::{Fate, Load};
use crate::context::Signal;
use crate::wire::{AckCount, RingArc};

/// The number of unacknowledged sends after which a part is split again.
const SPLIT_AFTER: u8 = 3;
/// The number of status requests after which an unfinished part is split again, if its delegate has the
/// message.
const SPLIT_HELD_AFTER: u8 = 6;
/// Above this many unacknowledged bytes, a timeout alone causes no retransmission.
const LIGHT_LOAD_MAX: usize = 24 << 10;

impl Relay {
    pub(super) fn on_late(&mut self, tag: u32, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(child) = self.children.get(tag).copied() else { return };
        if tools.peers.receiver(child.to).is_none() {
            return self.give_up(tag, &child, tools);
        }

        let overdue_at = child.sent + tools.timeout(child.to);
        if child.sends == 1 && !child.held && !child.was_delayed && tools.cx.now < overdue_at {
            return self.check_early(tag, &child, overdue_at, tools);
        }

        let load = self.load(&child, tools);
        match tools.queue.inquire(child.to, child.transmission, load, tools.cx.now) {
            Fate::Delayed { silence } => self.wait_for(tag, &child, silence, tools),
            Fate::Lost => self.retry(tag, &child, tools),
            Fate::Abandoned => self.give_up(tag, &child, tools),
        }
    }

    /// Estimates the node's load, as if all open children had a message as long as this one's.
    fn load(&self, child: &Child, tools: &BroadcastCtx<'_, '_>) -> Load {
        let cached = self.tasks.get(child.task).and_then(|task| tools.log.cache.get(task.handle));
        let bytes = cached.map_or(0, Cached::len).min(FRAGMENT_BYTES) * self.children.len();
        if bytes > LIGHT_LOAD_MAX { Load::Heavy } else { Load::Light }
    }

    /// Bypasses a delegate that is far behind before its timeout ends, which an earlier pause may have inflated.
    fn check_early(&mut self, tag: u32, child: &Child, overdue_at: Time, tools: &mut BroadcastCtx<'_, '_>) {
        let now = tools.cx.now;
        let waited = now.since(child.sent);
        self.set_due(tag, overdue_at.min(now + AWAITED_FOR), tools);

        if waited >= AWAITED_FOR
            && !is_heard(child, tools)
            && self.tasks.get(child.task).is_some_and(|task| task.is_outlier(waited))
        {
            self.mark_late(tag, tools);
            self.split_around(tag, tools);
        }
    }

    /// Waits for a message that is delayed and not lost. It stays pending, which pushes back on the
    /// application, unless only a few slow members are missing it.
    fn wait_for(&mut self, tag: u32, child: &Child, silence: Duration, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(task) = self.tasks.get(child.task) else { return };
        let now = tools.cx.now;
        let timeout = tools.timeout(child.to);
        let waited = now.since(child.sent);
        let is_silent = silence >= timeout * SPLIT_AFTER.into();
        let has_reached_others = task.open < task.parts;

        // A paused member must get no more arcs, and must not keep the tasks above it open. Its copy stays queued.
        let is_paused = silence >= AWAITED_FOR.max(timeout * TRIES.into()) || tools.links.is_silent(child.to);
        if is_paused && (has_reached_others || task.giver.is_some()) && !is_heard(child, tools) {
            return self.give_up(tag, child, tools);
        }

        let is_straggler = child.late || task.is_outlier(waited) || is_silent && has_reached_others;

        // The backlog of a slow member is bounded. Repair delivers the rest at that member's pace.
        let limit = if self.len() >= OPEN_MAX * 3 / 4 {
            AWAITED_FOR
        } else if task.giver.is_none() {
            AWAITED_MAX
        } else {
            KEPT
        };
        let is_far_behind = !task.is_addressed && waited >= limit && (is_straggler || task.giver.is_some());

        // If the local link is full, all delegates are silent, and offers to further members only add to that.
        let may_bypass = child.held
            || task.is_outlier(waited)
            || waited >= PAUSE_MAX
            || self.load(child, tools) == Load::Light;

        let offset = task.offset;
        self.children.update(tag, |child| child.was_delayed = true);
        self.set_due(tag, now + timeout.max(waited / 4), tools);
        if is_straggler {
            self.mark_late(tag, tools);
        }
        if silence >= AWAITED_FOR.max(timeout * SPLIT_AFTER.into()) {
            // A shorter silence is usually the scheduler of a busy host, which needs batches most.
            tools.queue.suspend_batching(child.to, now);
        } else if !is_silent {
            // A flood must not evict the message from the cache while the member is catching up.
            self.window.prolong(offset, now);
        }

        // The other members of its part must not wait for a slow delegate.
        if is_far_behind && tools.queue.cancel(child.to, child.transmission, tag) {
            self.split_around(tag, tools);
            self.close(tag, AckCount::missing(child.to), tools);
        } else if is_silent && may_bypass || is_straggler && !child.held && waited >= PAUSE_MAX {
            self.split_around(tag, tools);
        }
    }

    /// Retransmits a lost message, or asks a delegate that has it for its progress.
    fn retry(&mut self, tag: u32, child: &Child, tools: &mut BroadcastCtx<'_, '_>) {
        let Child { to, held, sends, .. } = *child;
        let Some(&Task { offset, .. }) = self.tasks.get(child.task) else { return };
        let now = tools.cx.now;

        self.mark_late(tag, tools);
        if sends >= if held { SPLIT_HELD_AFTER } else { SPLIT_AFTER } {
            self.split_around(tag, tools);
        }

        let is_catching_up = is_heard(child, tools);
        if is_catching_up && self.window.prolong(offset, now) {
            // It keeps attempts for a retransmission, and for the fragments that it requests then.
            self.children.update(tag, |child| child.sends = sends.min(TRIES - 2));
        } else if sends >= TRIES || tools.links.is_silent(to) {
            return self.give_up(tag, child, tools);
        }

        if !held {
            tools.links.on_repeat(to);
            tools.queue.on_lost(to, child.transmission);
            if sends > 1 {
                tools.queue.suspend_batching(to, now);
            }
        }
        self.send_again(tag, None, tools);
    }

    /// Stops sending to a delegate, and reports it to the failure detector (rule C11).
    fn give_up(&mut self, tag: u32, child: &Child, tools: &mut BroadcastCtx<'_, '_>) {
        let to = child.to;
        self.mark_late(tag, tools);
        if tools.peers.receiver(to).is_some() && !tools.links.is_silent(to) {
            tools.links.silence(to);
            tools.cx.signals.push(Signal::MemberSilent(to));
        }

        self.split_around(tag, tools);
        let tally = if self.go_round(tag, tools) { AckCount::default() } else { AckCount::missing(to) };
        self.close(tag, tally, tools);
    }

    /// Lets the message leave the window without waiting for this child.
    fn mark_late(&mut self, tag: u32, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(Child { task, late: false, .. }) = self.children.get(tag).copied() else { return };
        self.children.update(tag, |child| child.late = true);
        if let Some(task) = self.tasks.get_mut(task) {
            task.prompt -= 1;
        }
        self.end_phase_if_late(task, tools);
    }

    /// Gives a short message for a delegate that has stayed silent to another member, which may reach it (rule B17). Returns whether one has it.
    fn go_round(&mut self, tag: u32, tools: &mut BroadcastCtx<'_, '_>) -> bool {
        let Some(Child { task: place, to, may_go_round: true, held: false, .. }) =
            self.children.get(tag).copied()
        else {
            return false;
        };
        // Long ones would only fill a link that is too narrow.
        let is_short = |task: &&mut Task| tools.log.cache.get(task.handle).is_some_and(|it| it.pieces() == 1);
        let Some(task) = self.tasks.get_mut(place).filter(is_short) else { return false };
        let Some(bridge) = bridge_to(to, tools) else { return false };
        let arc = RingArc::at(position(to, tools.peers.zone(to)));
        let behind = Child { offers: true, ..Child::new(place, bridge, arc, tools.cx.now) };
        add_child(behind, task, &mut self.children, tools);
        true
    }
}

fn is_heard(child: &Child, tools: &BroadcastCtx<'_, '_>) -> bool {
    tools.peers.is_heard_since(child.to, tools.cx.now - AWAITED_FOR)
}
