//! Roster distribution. Each member's record carries its roster version, and members with an older version
//! fetch the roster in parts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{RosterEvent, Rosters, Timer};
use crate::api::action::Notice;
use crate::api::roster::{Roster, RosterVersion};
use crate::api::roster_ref::RosterRef;
use crate::base::id::NodeId;
use crate::base::limits::{FRAGMENT_BYTES, ROSTER_BYTES_MAX};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::error::Misbehavior;
use crate::membership::{Attempt, Peers};
use crate::reconcile::Partner;
use crate::wire::{RosterAsk, RosterPart};

/// The number of parts that answer one question.
const PARTS: usize = 8;

/// A roster fetch in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Fetch {
    /// What the member that is asked names.
    pub(super) held: RosterRef,
    /// The member that is asked.
    from: NodeId,
    /// The parts that have come, by their places.
    parts: BTreeMap<usize, Vec<u8>>,
    /// The first place that was asked for last.
    asked: usize,
    /// How often a member has not answered, or has sent another roster than it named.
    failures: u32,
}

impl Fetch {
    const fn new(held: RosterRef, from: NodeId, failures: u32) -> Self {
        Self { held, from, parts: BTreeMap::new(), asked: 0, failures }
    }

    /// The place of the first part that has not come.
    fn first_missing(&self) -> usize {
        self.parts.keys().zip(0..).take_while(|(place, expected)| **place == *expected).count()
    }

    /// Whether all parts that were asked for last are here.
    fn is_answered(&self) -> bool {
        self.first_missing() >= self.asked + PARTS
    }

    /// Takes a part. Returns the bytes of the roster if that was the last one.
    fn take(&mut self, part: &RosterPart<'_>) -> Option<Vec<u8>> {
        let version = RosterVersion(part.version);
        // The member holds a later one by now.
        if version > self.held.version && part.offset == 0 {
            (self.held.version, self.parts, self.asked) = (version, BTreeMap::new(), 0);
        }
        let (len, offset) = (part.len as usize, part.offset as usize);
        let is_part = len <= ROSTER_BYTES_MAX
            && offset < len
            && offset.is_multiple_of(FRAGMENT_BYTES)
            && part.bytes.len() == FRAGMENT_BYTES.min(len - offset);
        if version != self.held.version || !is_part {
            return None;
        }
        self.parts.insert(offset / FRAGMENT_BYTES, part.bytes.to_vec());
        self.failures = 0;
        let is_whole = self.first_missing() >= len.div_ceil(FRAGMENT_BYTES);
        is_whole.then(|| core::mem::take(&mut self.parts).into_values().flatten().collect())
    }
}

/// The number of roster bytes sent to each member since a given time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Served {
    since: Time,
    bytes: BTreeMap<NodeId, usize>,
}

impl Served {
    /// Whether a member may be sent so much more: one roster a second, as questions may be forged (rule F6).
    fn may_send(&mut self, to: NodeId, len: usize, now: Time) -> bool {
        if now.since(self.since) >= Duration::from_secs(1) {
            (self.since, self.bytes) = (now, BTreeMap::new());
        }
        let sent = self.bytes.entry(to).or_insert(0);
        *sent += len;
        *sent <= ROSTER_BYTES_MAX
    }
}

impl Rosters {
    /// Handles the news that a member holds another roster.
    pub(crate) fn on_roster_seen(&mut self, id: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let (own, theirs) = (self.own.held, peers.held(id));
        // It may be one of the voters that the local roster is waiting for.
        self.has_changed = true;
        if !theirs.supersedes(own) {
            return self.note_duplicate(id, theirs, cx);
        }
        if !own.is_near(theirs.version) {
            return cx.stats.count_misbehavior(Misbehavior::Roster);
        }
        if theirs.version == own.version {
            self.leave_aside(theirs, id, cx);
            self.own.held = own.replaced_by(theirs, &self.own.bytes);
            self.news.get_or_insert(RosterEvent::Heard);
        } else if self.fetch.as_ref().is_none_or(|fetch| theirs.supersedes(fetch.held)) {
            let failures = self.fetch.as_ref().map_or(0, |fetch| fetch.failures);
            self.read(Fetch::new(theirs, id, failures), peers, cx);
        }
    }

    /// Tells the application once that members of another cluster have come, which will take this roster.
    fn note_duplicate(&mut self, id: NodeId, theirs: RosterRef, cx: &mut Ctx<'_>) {
        let life = theirs.known_life();
        if theirs.conflicts_with(self.own.held) && life != self.met {
            self.met = life;
            cx.out.notify(Notice::LivesMet { id, life, version: theirs.version });
        }
    }

    /// Asks any member that holds a later roster: this node has just joined, or the last one has not
    /// answered. If none is alive, the roster is asked for when a member that holds one returns (rule E12).
    pub(super) fn find_later(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let before = self.fetch.take();
        let holders = peers.live_held().filter(|(_, theirs)| self.own.held.gives_way_to(*theirs));
        let mut holders: Vec<(NodeId, RosterRef)> = holders.collect();
        if holders.iter().any(|(id, _)| peers.is_responsive(*id)) {
            holders.retain(|(id, _)| peers.is_responsive(*id));
        }
        let Some((from, held)) = holders.get(self.rng.below(holders.len())).copied() else { return };
        let mut fetch = Fetch::new(held, from, 0);
        if let Some(before) = before {
            fetch.failures = before.failures + 1;
            // Another holder of the same one goes on where the last one has stopped.
            if before.held.version == fetch.held.version {
                fetch.parts = before.parts;
            }
        }
        self.read(fetch, peers, cx);
    }

    /// Begins to read the roster of another member.
    fn read(&mut self, fetch: Fetch, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.is_newcomer |= self.own.roster.is_none() && !peers.is_settled();
        self.fetch = Some(fetch);
        self.ask(peers, cx);
    }

    /// Whether this node has joined members that have a roster, and reads its first one.
    pub(crate) const fn reads_first(&self) -> bool {
        self.is_newcomer && self.fetch.is_some()
    }

    /// Asks for the next parts of the roster that is being fetched.
    fn ask(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(fetch) = &mut self.fetch else { return };
        fetch.asked = fetch.first_missing();
        let offset = u32::try_from(fetch.asked * FRAGMENT_BYTES).expect("a roster is short");
        let wait = cx.config.broadcast.request_timeout * (1 << fetch.failures.min(5));
        self.deadlines.arm(Timer::Fetch, cx.now + wait, cx.now);
        if let Some(addr) = peers.live_addr(fetch.from) {
            let message = RosterAsk { version: fetch.held.version.0, offset }.into();
            let attempt = Attempt::retry_if(fetch.failures > 0);
            peers.send(Partner { id: fetch.from, addr }, &message, attempt, &mut self.rng, cx);
        }
    }

    /// Sends the next parts of the local roster.
    pub(crate) fn on_ask(&mut self, from: Partner, ask: RosterAsk, cx: &mut Ctx<'_>) {
        let (own, version, bytes) = (self.own.held.version, RosterVersion(ask.version), &self.own.bytes);
        // A question for an earlier one is answered with the present one, from its beginning.
        let offset = if version == own { ask.offset as usize } else { 0 };
        let rest = bytes.get(offset..).filter(|_| version <= own).unwrap_or_default();
        for (place, part) in rest.chunks(FRAGMENT_BYTES).take(PARTS).enumerate() {
            if !self.served.may_send(from.id, part.len(), cx.now) {
                return;
            }
            let part = RosterPart {
                version: own.0,
                len: u32::try_from(bytes.len()).expect("a roster is short"),
                offset: u32::try_from(offset + place * FRAGMENT_BYTES).expect("a roster is short"),
                bytes: part,
            };
            cx.send(from.addr, from.id, &part.into());
        }
    }

    // Rule E12.
    pub(crate) fn on_part(
        &mut self,
        from: Partner,
        part: &RosterPart<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let version = RosterVersion(part.version);
        let own = self.own.held;
        let is_near = own.is_near(version);
        let Some(fetch) = self.fetch.as_mut().filter(|fetch| fetch.from == from.id && is_near) else {
            return;
        };
        let Some(bytes) = fetch.take(part) else {
            if fetch.is_answered() {
                self.ask(peers, cx);
            }
            return;
        };
        let roster = Roster::read(&bytes).ok();
        let Some(roster) = roster.filter(|_| RosterVersion::of(version.number(), &bytes) == version) else {
            // Any member is asked when the time is over, after a longer one each time.
            fetch.failures = 5;
            return cx.stats.count_misbehavior(Misbehavior::Roster);
        };
        // Its record may have arrived meanwhile.
        let theirs = Some(peers.held(from.id)).filter(|held| held.version == version);
        let (from, theirs) = latest_life((from.id, theirs.unwrap_or(fetch.held)), peers);
        self.fetch = None;
        self.deadlines.cancel(Timer::Fetch);
        if own.gives_way_to(theirs) {
            self.leave_aside(theirs, from, cx);
            let held = own.replaced_by(theirs, &bytes);
            self.adopt(roster, held, bytes, RosterEvent::Heard, cx);
        }
    }
}

/// Of all members that hold the version of this one, that with the latest life. The sender may know nothing
/// of lives, and the records of the others need not change again.
fn latest_life(sender: (NodeId, RosterRef), peers: Peers<'_>) -> (NodeId, RosterRef) {
    let same = peers.live_held().filter(|(_, held)| held.version == sender.1.version);
    same.fold(sender, |latest, other| if other.1.supersedes(latest.1) { other } else { latest })
}
