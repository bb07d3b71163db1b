//! Leaving: a member announces its leave until enough others have acknowledged it, and then stops (rule B12).

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::base::id::{MemberState, NodeId};
use crate::base::time::nanos;
use crate::context::{Ctx, Signal};
use crate::error::Rejected;
use crate::membership::peers::spread_time;
use crate::membership::source::Source;
use crate::membership::table::{Entry, Update};
use crate::membership::{Members, Membership, Timer, send};
use crate::wire::{Alive, Ping, Record, Verdict};

/// The number of other members that leave at the same time and are told when this node has left.
const LEAVERS_MAX: usize = 32;

/// A leave that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) struct Leave {
    /// The sequence number of the pings that carry the leave.
    seq: u32,
    /// The members that have acked such a ping.
    acked: Vec<NodeId>,
    /// The number of members that must ack it.
    needed: usize,
}

/// How a leave has ended; see [`Notice::Departed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) struct Departure {
    pub(in crate::membership) acknowledged: bool,
    pub(in crate::membership) alone: bool,
}

impl Leave {
    /// Notes an ack of `author`. Returns whether the leave is acknowledged by enough members now.
    fn on_ack(&mut self, author: NodeId, seq: u32) -> bool {
        if seq != self.seq {
            return false;
        }
        if !self.acked.contains(&author) {
            self.acked.push(author);
        }
        self.acked.len() >= self.needed
    }
}

impl Members {
    /// Sends recent leaves to the remaining members again. This node acknowledged some of them, and the other
    /// members that did may also be leaving.
    fn pass_on_leaves(&mut self, cx: &Ctx<'_>) {
        self.left_lately(cx).into_iter().for_each(|id| self.table.enqueue(id, Update::Verdict));
    }

    /// Whether so many have left lately that all who have acknowledged one of these leaves may be among them.
    fn is_breaking_up(&self, cx: &Ctx<'_>) -> bool {
        self.left_lately(cx).len() > usize::from(cx.config.membership.leave_acks)
    }

    fn left_lately(&self, cx: &Ctx<'_>) -> Vec<NodeId> {
        let lately = nanos(spread_time(cx.config, self.group_size()));
        let has_left = |entry: &Entry<'_>| {
            entry.state() == MemberState::Left && entry.age(cx.now) <= lately && entry.id() != self.own.id
        };
        self.table.iter().filter(has_left).map(|entry| entry.id()).collect()
    }

    /// Tells those who are leaving at the same time that this node has left: they may wait for its answer.
    fn tell_leavers(&self, cx: &mut Ctx<'_>) {
        if self.phase != Phase::Leaving {
            return;
        }
        for receiver in self.left_lately(cx).into_iter().take(LEAVERS_MAX) {
            if let Some(to) = self.table.get(receiver).and_then(Entry::reached_at) {
                send(to, receiver, &[self.leave_verdict().into()], cx);
            }
        }
    }

    /// Whether this node and that member are both leaving, as far as this node knows.
    pub(in crate::membership) fn leaves_too(&self, id: NodeId) -> bool {
        let has_left = |entry: Entry<'_>| entry.state() == MemberState::Left;
        self.phase == Phase::Leaving && self.table.get(id).is_some_and(has_left)
    }

    /// Responds to another member's leave with this node's leave, within `room` bytes. An ack would be
    /// useless, because this node no longer forwards anything.
    pub(in crate::membership) fn answer_leaver(&self, source: &Source, room: usize, cx: &mut Ctx<'_>) {
        let mut datagram = cx.datagram(source.from, source.sender);
        datagram.limit(room);
        datagram.push(&self.leave_verdict().into());
        datagram.send_alone();
    }

    const fn leave_verdict(&self) -> Verdict {
        let (id, incarnation) = (self.own.id, self.own.incarnation());
        Verdict { id, incarnation, state: MemberState::Left, removed: false, age: 0, author: id }
    }
}

impl Membership {
    /// Starts to leave. The leave ends with the notice `Departed`, after `within` at the latest.
    pub(crate) fn leave(&mut self, within: Duration, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if !self.members.listed.dormancy.leaves_now(self.members.phase) && self.members.stay_away() {
            if self.members.phase == Phase::Leaving {
                return Ok(Answer::Done);
            }
            self.depart(Departure { acknowledged: true, alone: true }, cx);
            return Ok(Answer::Done);
        }
        if self.members.phase == Phase::Waiting {
            // Nobody knows of this process.
            self.name.waiting = None;
            self.depart(Departure { acknowledged: true, alone: true }, cx);
            return Ok(Answer::Done);
        }
        self.members.must_run()?;
        self.members.hold_self_left(cx);
        self.stop(Phase::Leaving, cx);
        let needed = self.members.table.probed().min(cx.config.membership.leave_acks.into());
        let seq = self.detector.prober.next_seq();
        self.leaving = Some(Leave { seq, acked: Vec::new(), needed });
        self.members.pass_on_leaves(cx);
        self.members.table.enqueue(self.members.own.id, Update::Verdict);
        self.announce_leave(cx);
        if needed == 0 {
            self.tell_answering(cx);
        }
        if needed == 0 || within.is_zero() {
            self.depart(Departure { acknowledged: needed == 0, alone: needed == 0 }, cx);
        } else {
            self.members.deadlines.arm(Timer::Departure, cx.now + within, cx.now);
        }
        Ok(Answer::Done)
    }

    /// Tells the addresses that may have answered the Join of this node already. Their group knows it then, and it knows nobody.
    fn tell_answering(&self, cx: &mut Ctx<'_>) {
        let verdict = self.members.leave_verdict();
        self.contacts.answering().for_each(|to| send(to, NodeId::NOBODY, &[verdict.into()], cx));
    }

    /// Announces the leave to as many random members as must acknowledge it, and to those that have pinged this node
    /// lately: if many others have just failed, these still run.
    ///
    /// A member that gives up its vote flags this in its record, which may not have spread yet. The record is
    /// therefore sent with the leave, so that an acknowledgement covers both (rule E18).
    pub(in crate::membership) fn announce_leave(&mut self, cx: &mut Ctx<'_>) {
        let Some(Leave { seq, needed, .. }) = self.leaving else { return };
        let verdict = self.members.leave_verdict();
        let record = self.members.own.gives_up_vote.then(|| self.members.own.record());
        let mut chosen = self.members.choose(needed, self.members.own.id);
        for caller in self.members.callers {
            if !chosen.contains(&caller) && self.members.table.get(caller).is_some_and(Entry::is_live) {
                chosen.push(caller);
            }
        }
        for receiver in &chosen {
            if let Some(to) = self.members.table.get(*receiver).and_then(Entry::reached_at) {
                let ping = Ping { seq, roots: self.members.roots(cx), kv: cx.kv.to_ask() };
                let record = record.as_deref().map(|record| Alive(Record::trusted(record)).into());
                let messages: Vec<_> = record.into_iter().chain([verdict.into(), ping.into()]).collect();
                send(to, *receiver, &messages, cx);
            }
        }
        self.members.chosen = chosen;
        self.members.deadlines.arm(Timer::Leave, cx.now + cx.config.membership.gossip_interval, cx.now);
    }

    /// Announces the leave again, unless all that stay have acknowledged it: others may have left meanwhile.
    pub(in crate::membership) fn go_on_leaving(&mut self, cx: &mut Ctx<'_>) {
        let stay = self.members.table.probed();
        let is_done = self.leaving.as_mut().is_some_and(|leaving| {
            leaving.needed = leaving.needed.min(stay);
            leaving.acked.len() >= leaving.needed
        });
        if is_done {
            self.depart(Departure { acknowledged: true, alone: false }, cx);
        } else {
            if self.members.is_breaking_up(cx) {
                self.members.pass_on_leaves(cx);
            }
            self.announce_leave(cx);
        }
    }

    /// Ends the leave if this ack is the last that it needs.
    pub(in crate::membership) fn on_leave_ack(&mut self, author: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        if self.leaving.as_mut().is_some_and(|leaving| leaving.on_ack(author, seq)) {
            self.depart(Departure { acknowledged: true, alone: false }, cx);
        }
    }

    /// Ends the leave, and tells the application whether enough members have acknowledged it.
    pub(in crate::membership) fn depart(
        &mut self,
        Departure { acknowledged, alone }: Departure,
        cx: &mut Ctx<'_>,
    ) {
        self.leaving = None;
        self.members.tell_leavers(cx);
        self.stop(Phase::Left, cx);
        if !self.has_left_dormant(cx) {
            cx.out.notify(Notice::Departed { acknowledged, alone });
        }
    }

    /// Stops this node: moves it to `phase`, ends what is under way, and clears its deadlines, so that it
    /// sends nothing of its own accord. A later start resumes admission requests and suspicions.
    pub(in crate::membership) fn stop(&mut self, phase: Phase, cx: &mut Ctx<'_>) {
        self.members.phase = phase;
        self.detector.fail_pings(cx);
        self.detector.prober.stop();
        self.members.withdraw_questions();
        self.members.own.identity.end_questions();
        self.members.deadlines.clear();
        self.members.sync.stop();
        cx.signals.push(Signal::Stopped);
    }
}
