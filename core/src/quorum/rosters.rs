//! Which roster counts here.
//!
//! ```text
//! a command (`change`) ───────────┐           ┌─► the local record names it, and others request it (`fetch`)
//! another member (`fetch`) ──────┼─► `local` ──┼─► the disk, beside the life of the cluster (`disk`)
//! the disk, if it wakes (`verify`) ┘           └─► who votes, who is shown, and who must be silent
//! ```

mod change;
mod disk;
mod fetch;
mod local;
mod verify;
mod vote_removal;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::has_left;
use crate::api::action::Notice;
use crate::api::boot::{Boot, Phase};
use crate::api::life::{Life, Lives};
use crate::api::roster::Roster;
use crate::api::roster_ref::RosterRef;
use crate::base::deadlines::Deadlines;
use crate::base::id::{NodeId, Slot};
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::rng::{Rng, Stream};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::error::{ConfigError, Rejected};
use crate::membership::{Peers, RosterNews};
use disk::Disk;
use fetch::{Fetch, Served};

pub(crate) use local::LocalRoster;

/// The deadlines of the roster. Those that are due together fire in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Timer {
    /// The other members know that this node will be silent.
    Silence,
    /// A part of a roster has not come.
    Fetch,
    /// The roster of the disk has slept for long.
    Asleep,
    /// A vote that was given up can be taken away.
    GivenUp,
}

/// A roster change that has not yet been passed to membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RosterEvent {
    /// This node has made it.
    Own,
    /// It comes from another member, from the disk or with the time.
    Heard,
}

/// The roster of one node, and all that decides which one that is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Rosters {
    pub(crate) own: LocalRoster,
    /// Whether an earlier process has stored a roster.
    pub(crate) is_restored: bool,
    /// The roster that the local record advertises.
    named: RosterRef,
    pub(crate) news: Option<RosterEvent>,
    /// Whether the quorum must look at the roster again.
    pub(super) has_changed: bool,
    /// The time from which on this node is silent, if its domain is inactive.
    silent_from: Option<Time>,
    fetch: Option<Fetch>,
    /// The members had a roster when this node joined them, and it has not read that yet.
    is_newcomer: bool,
    served: Served,
    /// With leases: since when a majority of the voters holds the roster (rule E2).
    settled: Option<Time>,
    /// With leases: the token of the lease under which this node has published a roster last.
    published_by: u64,
    pub(crate) disk: Disk,
    /// Whether the map of the disk may be shown to others: it belongs to the life of this roster.
    pub(crate) trusts_disk: bool,
    /// The roster that has just given way to that of another life, and the member that holds this one.
    left: Option<(LocalRoster, NodeId)>,
    /// The cluster of which the application was told last that it has joined this one.
    met: Life,
    pub(super) deadlines: Deadlines<Timer>,
    pub(super) rng: Rng,
}

impl Rosters {
    pub(super) fn new(boot: &Boot, cluster: &str) -> Result<Self, ConfigError> {
        let slot = |wanted| boot.restored.iter().find(|(slot, _)| *slot == wanted).map(|(_, bytes)| &**bytes);
        let lives = slot(Slot::Life).map_or(Ok(Lives::default()), Lives::read);
        let lives = lives.map_err(|_| ConfigError::Restored { slot: Slot::Life })?;
        if !lives.cluster.is_empty() && lives.cluster != cluster {
            return Err(ConfigError::OtherCluster { stored: lives.cluster, configured: cluster.into() });
        }
        let own = LocalRoster::new(boot.id, slot(Slot::Roster), &lives);
        let own = own.ok_or(ConfigError::Restored { slot: Slot::Roster })?;
        Ok(Self {
            is_restored: own.roster.is_some(),
            named: own.held,
            news: own.roster.as_ref().map(|_| RosterEvent::Heard),
            has_changed: false,
            silent_from: None,
            fetch: None,
            is_newcomer: false,
            served: Served::default(),
            settled: None,
            published_by: 0,
            disk: Disk::new(boot.name.clone(), own.held, slot(Slot::Life).is_some()),
            trusts_disk: false,
            left: None,
            met: Life::UNKNOWN,
            deadlines: Deadlines::new(),
            rng: Rng::new(boot.seed, Stream::Quorum),
            own,
        })
    }

    /// Refuses locks if no voters grant leases. A node that is fetching its first roster waits for it.
    pub(crate) fn must_grant_leases(&self) -> Result<(), Rejected> {
        match &self.own.roster {
            Some(roster) if roster.leased => Ok(()),
            Some(_) => Err(Rejected::NoLeases),
            None if self.is_newcomer || self.fetch.is_some() => Ok(()),
            None => Err(Rejected::NoRoster),
        }
    }

    /// Forgets all lives, as members of earlier versions do: a roster from a disk counts at once.
    pub(crate) fn forget_lives(&mut self) {
        let held = self.own.held;
        self.named =
            RosterRef { is_verified: held.is_some(), ..held.in_place_of(RosterRef::NONE_WITHOUT_LIFE) };
        self.own.held = self.named;
        self.disk.restore(self.named);
    }

    /// Lets this node join again although its domain is inactive: a member may hold a later roster. If none
    /// does, the node goes dormant again (rule E15).
    pub(crate) fn on_called(&mut self, cx: &Ctx<'_>) {
        let until = cx.now + cx.config.membership.join_wait * 4;
        self.silent_from = Some(until);
        self.deadlines.arm(Timer::Silence, until, cx.now);
    }

    /// Takes the news of a changed roster. If votes are `durable`, the record names a version once it is on
    /// the disk: the leader counts on it (rule E2).
    pub(crate) fn take_news(&mut self, durable: bool) -> Option<RosterNews<'_>> {
        let is_own = self.news.take()? == RosterEvent::Own;
        let held = self.own.held;
        if !durable || self.disk.has(held.version) {
            self.named = held;
        }
        let roster = self.own.roster.as_ref()?;
        Some(RosterNews { roster, named: self.named, sleeps: held.is_unverified(), is_own })
    }

    /// Handles the confirmation of the disk.
    pub(crate) fn on_stored(&mut self, slot: Slot, serial: u64, cx: &mut Ctx<'_>) {
        self.disk.on_stored(slot, serial, cx);
        if self.named != self.own.held {
            self.news.get_or_insert(RosterEvent::Heard);
        }
        self.has_changed = true;
    }

    /// Whether this node must be silent now, because its domain is inactive. If it runs, the others have the
    /// time to get the roster from it first (rule E15).
    pub(crate) fn is_dormant(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) -> bool {
        if !self.own.is_inactive() || peers.phase() != Phase::Running {
            return self.own.is_inactive();
        }
        let from = *self.silent_from.get_or_insert_with(|| {
            let parts = u32::try_from(self.own.bytes.len() / FRAGMENT_BYTES).expect("a roster is short");
            cx.now + peers.spread_time(cx.config) + cx.config.broadcast.request_timeout * (4 + parts / 4)
        });
        self.deadlines.arm_by(Timer::Silence, from, cx.now);
        from <= cx.now
    }

    /// Holds another roster from now on.
    fn adopt(
        &mut self,
        roster: Roster,
        held: RosterRef,
        bytes: Vec<u8>,
        news: RosterEvent,
        cx: &mut Ctx<'_>,
    ) {
        let overruled = held.version.number() == self.own.held.version.number();
        self.own = LocalRoster { me: self.own.me, roster: Some(roster), held, bytes };
        self.news = Some(news);
        self.has_changed = true;
        self.silent_from = None;
        self.is_newcomer = false;
        self.settled = None;
        if held.is_verified {
            self.deadlines.cancel(Timer::Asleep);
        }
        cx.out.notify(Notice::Roster { version: held.version, overruled });
    }

    /// Does what is due. `token` is that of the lease, if this node has it.
    pub(super) fn on_tick(&mut self, token: Option<u64>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        while let Some(timer) = self.deadlines.pop_due(cx.now) {
            match timer {
                Timer::Silence => self.news = Some(RosterEvent::Heard),
                Timer::Fetch => self.find_later(peers, cx),
                Timer::Asleep => self.on_long_sleep(peers, cx),
                Timer::GivenUp => self.on_given_up(token, peers, cx),
            }
        }
    }

    /// Follows the members and their rosters.
    pub(super) fn follow(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.wake_if_together(peers, cx);
        self.judge_disk(peers);
        self.disk.write(self.own.held, &self.own.bytes, cx);
        self.note_settled(peers, cx);
        self.note_given_up(peers, cx);
        if has_left(peers) {
            self.deadlines.clear();
        }
    }

    /// Asks for no roster any more, because this node has stopped, and writes down the one that it holds.
    pub(crate) fn on_stopped(&mut self, cx: &mut Ctx<'_>) {
        self.disk.finish(self.own.held, &self.own.bytes, cx);
        (self.fetch, self.is_newcomer) = (None, false);
        self.deadlines.cancel(Timer::Fetch);
    }
}
