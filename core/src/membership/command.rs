//! The commands of the application to membership. Each is answered in the call that takes it.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::lifecycle::contacts::must_be_reachable;
use super::rules::Claim;
use super::table::Update;
use super::updates::accusation_of;
use super::{Members, Membership, Timer, send};
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::base::id::{MemberState, NodeId, is_reachable};
use crate::base::limits::{META_BYTES_MAX, TAGS_BYTES_MAX};
use crate::base::tags::{self, TagError};
use crate::context::{Ctx, Signal};
use crate::error::{Field, Rejected};
use crate::wire::Candidacy;

impl Members {
    /// Refuses a command unless the node runs.
    pub(super) const fn must_run(&self) -> Result<(), Rejected> {
        match self.phase {
            Phase::Running => Ok(()),
            Phase::Idle | Phase::Left if self.is_dormant() => Err(Rejected::InactiveDomain),
            Phase::Idle => Err(Rejected::NotStarted),
            Phase::Waiting => Err(Rejected::NotJoined),
            Phase::Leaving => Err(Rejected::Leaving),
            Phase::Left | Phase::Ended => Err(Rejected::Stopped),
        }
    }

    /// Refuses a command unless the node runs, waits for its id, or is silent.
    pub(super) const fn must_have_started(&self) -> Result<(), Rejected> {
        if matches!(self.phase, Phase::Waiting) || self.is_dormant() { Ok(()) } else { self.must_run() }
    }

    pub(crate) fn set_meta(&mut self, meta: Vec<u8>, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if meta.len() > META_BYTES_MAX {
            return Err(Rejected::Oversized { what: Field::Meta, len: meta.len(), max: META_BYTES_MAX });
        }
        self.must_have_started()?;
        if self.own.meta != meta {
            self.own.meta = meta;
            self.publish_change(cx);
        }
        Ok(Answer::Done)
    }

    pub(crate) fn set_tags(
        &mut self,
        tags: &BTreeMap<String, String>,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        let tags = tags::encode(tags).map_err(|error| match error {
            TagError::Invalid { key } => Rejected::InvalidTag { key },
            TagError::TooLong { len } => Rejected::Oversized { what: Field::Tags, len, max: TAGS_BYTES_MAX },
        })?;
        self.must_have_started()?;
        if self.own.tags != tags {
            self.own.tags = tags;
            self.publish_change(cx);
        }
        Ok(Answer::Done)
    }

    pub(crate) fn set_addr(&mut self, addr: SocketAddr, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.must_have_started()?;
        if !is_reachable(addr) {
            return Err(Rejected::Unreachable(addr));
        }
        if self.own.addr != addr {
            self.own.addr = addr;
            self.publish_change(cx);
        }
        Ok(Answer::Done)
    }

    /// Publishes the part of this node in elections (rule E10).
    pub(crate) fn set_candidacy(&mut self, candidacy: Candidacy, cx: &mut Ctx<'_>) {
        if self.own.candidacy != candidacy {
            self.own.candidacy = candidacy;
            self.publish_change(cx);
        }
    }

    /// Publishes whether this node gives up its vote.
    pub(crate) fn set_gives_up_vote(&mut self, gives_up: bool, cx: &mut Ctx<'_>) {
        if self.own.gives_up_vote != gives_up {
            self.own.gives_up_vote = gives_up;
            self.publish_change(cx);
        }
    }

    /// Publishes a change to the local record, unless the record has never been published.
    pub(super) fn publish_change(&mut self, cx: &mut Ctx<'_>) {
        if self.phase == Phase::Running {
            self.bump_incarnation(cx);
        }
    }

    /// Marks a member as Left because the operator removes it, and sends it this verdict (rule A7).
    pub(crate) fn remove_peer(&mut self, id: NodeId, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.must_run()?;
        if id == self.own.id {
            return Err(Rejected::Oneself);
        }
        let entry = self.table.get(id).ok_or(Rejected::UnknownMember(id))?;
        if entry.is_held_back() {
            return Err(Rejected::UnknownMember(id));
        }
        let (left, addr) = (Claim::new(entry.incarnation(), MemberState::Left), entry.reached_at());
        // All hold a leave at one age.
        if entry.claim() != left {
            self.set_verdict(id, left, cx.now.as_nanos(), cx);
        }
        self.enqueue_update(id, Update::Verdict, cx);
        self.table.set_removed(id);
        if let Some(to) = addr {
            let removed = self.table.get(id).map(accusation_of);
            removed.into_iter().for_each(|accused| send(to, id, &[accused.into()], cx));
        }
        Ok(Answer::Done)
    }
}

impl Membership {
    /// Starts the node if it does not run, and joins the group through the seeds.
    pub(crate) fn join(&mut self, seeds: &[SocketAddr], cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        match self.members.phase {
            Phase::Leaving => return Err(Rejected::Leaving),
            Phase::Ended => return Err(Rejected::Stopped),
            Phase::Idle | Phase::Waiting | Phase::Running | Phase::Left => {}
        }
        self.contacts.add_seeds(seeds, Field::Seeds)?;
        match self.members.phase {
            Phase::Idle | Phase::Left => {
                // Who comes back keeps the vote that it still has.
                self.members.own.gives_up_vote = false;
                self.start_waiting(cx);
            }
            Phase::Waiting => self.contact_new(seeds, cx),
            Phase::Running | Phase::Leaving | Phase::Ended => self.contact_seeds(cx),
        }
        Ok(Answer::Done)
    }

    /// Notes for how long this node expects members of which it has no address.
    pub(crate) fn expect_members(&mut self, within: Duration, cx: &Ctx<'_>) {
        self.contacts.expected_until = cx.now + within;
    }

    /// Starts to run, once this node has its id.
    pub(super) fn run(&mut self, rejoins: bool, cx: &mut Ctx<'_>) {
        self.detector.health.start(cx.now);
        if rejoins {
            self.members.enqueue_update(self.members.own.id, Update::Record, cx);
            self.members.restart_suspicions(cx);
            self.members.expire(cx);
            self.members.announce_new(cx);
        }
        self.members.sync.start(cx);
        cx.signals.push(Signal::Started);
        // The first probe comes at a random time, so that a group that starts together does not probe in step.
        let delay = self.members.rng.jitter(cx.config.membership.probe_interval);
        self.members.deadlines.arm(Timer::Probe, cx.now + delay, cx.now);
        self.members.arm_heal(cx);
        self.start_hints(cx);
        self.contact_seeds(cx);
    }

    pub(crate) fn add_peer(&mut self, addr: SocketAddr, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.members.must_have_started()?;
        must_be_reachable(addr)?;
        self.contacts.add_seeds(&[addr], Field::Peers)?;
        self.contact_new(&[addr], cx);
        Ok(Answer::Done)
    }

    pub(crate) fn set_peers(&mut self, peers: &[SocketAddr], cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.members.must_have_started()?;
        let new = self.contacts.set_peers(peers)?;
        self.discovery.found = None;
        self.contact_new(&new, cx);
        Ok(Answer::Done)
    }
}
