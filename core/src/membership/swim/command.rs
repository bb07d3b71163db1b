//! Membership commands. Each command returns its result synchronously.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::lifecycle::join_targets::ExpectedVoters;
use super::lifecycle::join_targets::ensure_reachable;
use super::rules::Claim;
use super::table::Update;
use super::updates::accusation_of;
use super::{Members, Membership, Timer, send};
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::error::{Field, Rejected};
use crate::base::id::{MemberState, NodeId, is_reachable};
use crate::base::limits::{META_BYTES_MAX, TAGS_BYTES_MAX};
use crate::base::tags::{self, TagError};
use crate::transport::context::{Ctx, Signal};
use crate::wire::Candidacy;

/// How long the local record names an ended predecessor, in lease durations. No lock is reserved for longer.
const DECLARATION_LEASES: u32 = 5;

impl Members {
    /// Rejects a command unless the node is running.
    pub(super) const fn ensure_running(&self) -> Result<(), Rejected> {
        match self.phase {
            Phase::Running => Ok(()),
            Phase::Idle | Phase::Left if self.is_dormant() => Err(Rejected::InactiveDomain),
            Phase::Idle => Err(Rejected::NotStarted),
            Phase::Waiting => Err(Rejected::NotJoined),
            Phase::Leaving => Err(Rejected::Leaving),
            Phase::Left | Phase::Ended => Err(Rejected::Stopped),
        }
    }

    /// Rejects a command unless the node is running, waiting for its id, or dormant.
    pub(super) const fn ensure_started(&self) -> Result<(), Rejected> {
        if matches!(self.phase, Phase::Waiting) || self.is_dormant() { Ok(()) } else { self.ensure_running() }
    }

    pub(crate) fn set_meta(&mut self, meta: Vec<u8>, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        if meta.len() > META_BYTES_MAX {
            return Err(Rejected::Oversized { what: Field::Meta, len: meta.len(), max: META_BYTES_MAX });
        }
        self.ensure_started()?;

        if self.local.meta != meta {
            self.local.meta = meta;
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
        self.ensure_started()?;

        if self.local.tags != tags {
            self.local.tags = tags;
            self.publish_change(cx);
        }
        Ok(Answer::Done)
    }

    pub(crate) fn set_addr(&mut self, addr: SocketAddr, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.ensure_started()?;
        if !is_reachable(addr) {
            return Err(Rejected::Unreachable(addr));
        }

        self.local.has_guessed_addr = false;
        if self.local.addr != addr {
            self.local.addr = addr;
            self.publish_change(cx);
        }
        Ok(Answer::Done)
    }

    /// Publishes this node's candidacy for elections (rule E10).
    pub(crate) fn set_candidacy(&mut self, candidacy: Candidacy, cx: &mut Ctx<'_>) {
        if self.local.candidacy != candidacy {
            self.local.candidacy = candidacy;
            self.publish_change(cx);
        }
    }

    /// Publishes whether this node gives up its vote.
    pub(crate) fn set_gives_up_vote(&mut self, gives_up: bool, cx: &mut Ctx<'_>) {
        if self.local.gives_up_vote != gives_up {
            self.local.gives_up_vote = gives_up;
            self.publish_change(cx);
        }
    }

    /// Tells the members which values of the local map are restored. Call it before the start.
    pub(crate) const fn declare_restored(&mut self, stamp: Option<u64>) {
        self.local.restored_stamp = stamp;
    }

    /// Names an earlier process that has exited, in the first record of this process (rule E28).
    pub(crate) fn declare_ended(&mut self, boot: u64) {
        if self.phase == Phase::Idle && boot != self.local.boot() {
            self.local.ended_boot.get_or_insert(boot);
        }
    }

    /// Withdraws that declaration when the locks of the process have expired anyway. Until then, other members
    /// cannot share the storage of this member's record with similar ones.
    pub(crate) fn schedule_end_of_declaration(&mut self, cx: &Ctx<'_>) {
        if self.local.ended_boot.is_some() {
            self.deadlines.arm(
                Timer::Declaration,
                cx.now + cx.config.election.lease * DECLARATION_LEASES,
                cx.now,
            );
        }
    }

    pub(super) fn end_declaration(&mut self, cx: &mut Ctx<'_>) {
        self.local.ended_boot = None;
        self.publish_change(cx);
    }

    /// Publishes a change to the local record, unless the record has never been published.
    pub(crate) fn publish_change(&mut self, cx: &mut Ctx<'_>) {
        if self.phase == Phase::Running {
            self.bump_incarnation(cx);
        }
    }

    /// Marks a member as Left at the operator's request, and informs that member (rule A7).
    pub(crate) fn remove_peer(&mut self, id: NodeId, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.ensure_running()?;
        if id == self.local.id {
            return Err(Rejected::Oneself);
        }
        let entry = self.table.get(id).ok_or(Rejected::UnknownMember(id))?;
        if entry.is_retired_tombstone() {
            return Err(Rejected::UnknownMember(id));
        }

        let left = Claim::new(entry.incarnation(), MemberState::Left);
        let addr = entry.send_addr();
        // An existing Left tombstone keeps its age, so that it expires at the same time on all members.
        if entry.claim() != left {
            self.set_verdict(id, left, cx.now.as_nanos(), cx);
        }
        self.enqueue_update(id, Update::Verdict, cx);
        self.table.set_removed(id);

        if let Some(to) = addr
            && let Some(accused) = self.table.get(id).map(accusation_of)
        {
            send(to, id, &[accused.into()], cx);
        }
        Ok(Answer::Done)
    }
}

impl Membership {
    /// Starts the node if necessary, and joins the cluster through the seeds.
    pub(crate) fn join(&mut self, seeds: &[SocketAddr], cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        match self.members.phase {
            Phase::Leaving => return Err(Rejected::Leaving),
            Phase::Ended => return Err(Rejected::Stopped),
            Phase::Idle | Phase::Waiting | Phase::Running | Phase::Left => {}
        }
        self.join_targets.add_seeds(seeds, Field::Seeds)?;

        match self.members.phase {
            Phase::Idle | Phase::Left => {
                // A rejoining member keeps its vote, unless the vote has already been removed.
                self.members.local.gives_up_vote = false;
                self.start_waiting(cx);
            }
            Phase::Waiting => self.contact_new_addrs(seeds, cx),
            Phase::Running | Phase::Leaving | Phase::Ended => self.contact_seeds(cx),
        }
        Ok(Answer::Done)
    }

    /// Records that other members are expected to appear within `within`, although their addresses are not
    /// known yet.
    pub(crate) fn expect_members(&mut self, within: Duration, cx: &Ctx<'_>) {
        self.join_targets.expected_until = cx.now + within;
    }

    /// Records the named voters. They prove that a cluster exists, even if no lookup finds it.
    pub(crate) fn expect_voters(&mut self, voters: &[NodeId]) {
        let me = self.members.local.id;
        self.join_targets.expected_voters = match self.join_targets.expected_voters {
            ExpectedVoters::DeclaredLost => ExpectedVoters::DeclaredLost,
            _ if voters.iter().all(|id| *id == me) => ExpectedVoters::None,
            _ if voters.contains(&me) => ExpectedVoters::IncludingSelf,
            ExpectedVoters::None | ExpectedVoters::Others | ExpectedVoters::IncludingSelf => {
                ExpectedVoters::Others
            }
        };
    }

    /// Lets this process act as a member although it has reached none of its seeds, which it keeps trying.
    /// This is not stored, because a backup of it could lead beside the regrown cluster (rule E17).
    pub(crate) const fn stand_alone(&mut self) {
        self.join_targets.expected_voters = ExpectedVoters::DeclaredLost;
    }

    /// Starts the periodic tasks, once this node has claimed its id.
    pub(super) fn run(&mut self, rejoins: bool, cx: &mut Ctx<'_>) {
        self.detector.health.start(cx.now);

        if rejoins {
            self.members.enqueue_update(self.members.local.id, Update::Record, cx);
            self.members.restart_suspicions(cx);
            self.members.expire(cx);
            self.members.announce_new_members(cx);
        }

        self.members.sync.start(cx);
        self.members.unseen.started_at = cx.now;
        cx.signals.push(Signal::Started);

        // Jitter keeps members that start together from probing in lockstep.
        let delay = self.members.rng.jitter(cx.config.membership.probe_interval);
        self.members.deadlines.arm(Timer::Probe, cx.now + delay, cx.now);

        self.members.arm_heal(cx);
        self.start_hints(cx);
        self.contact_seeds(cx);
        self.repeat_joins_soon(cx);
    }

    pub(crate) fn add_peer(&mut self, addr: SocketAddr, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.members.ensure_started()?;
        ensure_reachable(addr)?;
        self.join_targets.add_seeds(&[addr], Field::Peers)?;
        self.contact_new_addrs(&[addr], cx);
        Ok(Answer::Done)
    }

    pub(crate) fn set_peers(&mut self, peers: &[SocketAddr], cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        self.members.ensure_started()?;
        let new = self.join_targets.set_peers(peers)?;
        self.discovery.found = None;
        self.contact_new_addrs(&new, cx);
        Ok(Answer::Done)
    }
}
