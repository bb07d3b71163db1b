//! The addresses to join through, and the members that have joined through this one.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::Hasher;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

use crate::api::action::Notice;
use crate::base::id::{NodeId, is_group};
use crate::base::limits::{RECENT_JOINERS_MAX, SEEDS_MAX};
use crate::base::rng::Rng;
use crate::base::time::{Time, nanos};
use crate::error::{Field, Rejected};
use crate::wire::{Join, Put as _, Record};

/// A cookie is valid in the time window in which it was made and in the next one.
const COOKIE_WINDOW: Duration = Duration::from_secs(30);

/// The application is told for the first time after this time that an address has not answered, and then after the double of
/// the last time, up to the greatest.
const SILENCE_TOLD_MIN: Duration = Duration::from_secs(5);
const SILENCE_TOLD_MAX: Duration = Duration::from_secs(600);
/// The least number of Joins that an address must have left unanswered before the application is told.
pub(in crate::membership) const TRIES_MIN: u32 = 3;

/// The addresses to join through, and the members that have joined through this one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::membership) struct Contacts {
    /// The addresses that the application has given. They are never removed.
    pub(in crate::membership) seeds: Vec<Contact>,
    /// The addresses that an external source has given. They are replaced when it gives others.
    pub(in crate::membership) peers: Vec<Contact>,
    /// The addresses of nodes that the roster names.
    pub(in crate::membership) listed: Vec<Contact>,
    /// The members that have answered a Join to a multicast group.
    pub(in crate::membership) found: Found,
    /// The remembered members that are still being tried (rule B25).
    pub(in crate::membership) hinted: Vec<Contact>,
    /// The address that was sent the last Join.
    pub(in crate::membership) called: Option<SocketAddr>,
    /// The most recent joiners; the latest is the last.
    pub(in crate::membership) joiners: VecDeque<NodeId>,
    /// The key of the cookies.
    secret: u64,
    /// Whether this node has been in contact with a member since it started.
    pub(in crate::membership) joined: bool,
    /// Whether a datagram from another process of the cluster has arrived since the start. This precedes `joined`.
    pub(in crate::membership) has_contact: bool,
    /// The time at which this node has taken its id.
    pub(in crate::membership) since: Time,
    /// Until this time there are members of which this node has no address yet, as the application says.
    pub(in crate::membership) expected_until: Time,
    /// The time from which on the application is told of silent addresses, and the time after which it is told again.
    tell_at: Time,
    tell_again: Duration,
    /// The Joins of this call that leave from a new port.
    #[serde(skip)]
    pub(in crate::membership) anew: Vec<FromNewPort>,
}

/// A datagram that must leave from another port than all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FromNewPort {
    pub(crate) to: SocketAddr,
    pub(crate) bytes: Vec<u8>,
    /// Whether it leaves from the port that was opened last, because it answers what came there.
    pub(crate) again: bool,
}

/// An address to send a Join to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) struct Contact {
    pub(in crate::membership) addr: SocketAddr,
    /// The member that has last answered from the address.
    pub(in crate::membership) member: NodeId,
    /// The last cookie from the address, or 0. While it is valid, a Join that is repeated after a lost answer needs no
    /// new cookie.
    pub(in crate::membership) cookie: u64,
    /// Whether a Join was sent there since the last echo from there.
    pub(in crate::membership) asked: bool,
    /// Whether a Join with a cookie was sent there since the last answer from there.
    pub(in crate::membership) echoed: bool,
    /// The number of Joins that were sent there since the last answer from there.
    pub(in crate::membership) tries: u32,
    /// Whether a member of another cluster has answered from there.
    pub(in crate::membership) foreign: bool,
    /// The process, as id and boot, whose echo from elsewhere was taken as the answer (rule B18).
    pub(in crate::membership) stand_in: Option<(NodeId, u64)>,
    /// Whether a member with another address has answered from there: the address may lead to several.
    pub(in crate::membership) is_shared: bool,
    /// Counts the Joins that were sent there.
    calls: u32,
    /// Whether the last one has left from a new port.
    pub(in crate::membership) is_anew: bool,
}

impl Contact {
    /// Records that a Join is sent. A load balancer may choose the receiver by source port, and may choose
    /// this node itself. Every second Join therefore uses a new port if earlier ones got no response, or a
    /// response from a process at a different address.
    pub(in crate::membership) fn call(&mut self) {
        (self.asked, self.tries, self.calls) =
            (true, self.tries.saturating_add(1), self.calls.wrapping_add(1));
        let is_chosen = self.tries > TRIES_MIN || self.stand_in.is_some() || self.is_shared;
        self.is_anew = is_chosen && self.calls.is_multiple_of(2) && !is_group(self.addr.ip());
    }

    pub(in crate::membership) const fn new(addr: SocketAddr) -> Self {
        let (asked, echoed, foreign) = (false, false, false);
        let (member, cookie, tries) = (NodeId::NOBODY, 0, 0);
        let (stand_in, is_shared, calls, is_anew) = (None, false, 0, false);
        Self { addr, member, cookie, asked, echoed, tries, foreign, stand_in, is_shared, calls, is_anew }
    }
}

impl Contacts {
    pub(in crate::membership) fn new(secret: u64) -> Self {
        Self {
            seeds: Vec::new(),
            peers: Vec::new(),
            listed: Vec::new(),
            found: Found::default(),
            hinted: Vec::new(),
            called: None,
            joiners: VecDeque::new(),
            secret,
            joined: false,
            has_contact: false,
            since: Time::ZERO,
            expected_until: Time::ZERO,
            tell_at: Time::ZERO,
            tell_again: SILENCE_TOLD_MIN,
            anew: Vec::new(),
        }
    }

    /// Begins a join: nobody has answered yet.
    pub(in crate::membership) fn begin(&mut self, now: Time) {
        self.joined = false;
        self.has_contact = false;
        self.tell_at = now + SILENCE_TOLD_MIN;
        self.tell_again = SILENCE_TOLD_MIN;
        self.all_mut().for_each(|contact| {
            (contact.tries, contact.foreign) = (0, false);
        });
    }

    /// The notices of the addresses through which no join succeeds, if the application is to be told of them now (rule B13).
    pub(in crate::membership) fn failures(&mut self, own: SocketAddr, now: Time) -> Vec<Notice<'static>> {
        if now < self.tell_at {
            return Vec::new();
        }
        let failure = |contact: Contact| match contact {
            // The first member of a network is alone in its group.
            Contact { addr, .. } if is_group(addr.ip()) => None,
            Contact { addr, foreign: true, .. } => Some(Notice::SeedOfOtherCluster { addr }),
            Contact { addr, tries: tries @ TRIES_MIN.., .. } => Some(Notice::SeedSilent { addr, tries }),
            _ => None,
        };
        let failures: Vec<_> = self.others(own).filter_map(failure).collect();
        if !failures.is_empty() {
            self.tell_again = (self.tell_again * 2).min(SILENCE_TOLD_MAX);
            self.tell_at = now + self.tell_again;
        }
        failures
    }

    /// Adds the addresses to the seeds; `what` names them in the error.
    ///
    /// # Errors
    /// There are too many addresses, or no datagram can be sent to one of them. Nothing is changed then.
    pub(in crate::membership) fn add_seeds(
        &mut self,
        addrs: &[SocketAddr],
        what: Field,
    ) -> Result<(), Rejected> {
        let seeds = merged(&self.seeds, addrs);
        bound(seeds.len() + self.peers.len(), what)?;
        addrs.iter().try_for_each(|addr| must_be_reachable(*addr))?;
        self.seeds = seeds;
        Ok(())
    }

    /// Replaces the addresses from the external source, and returns those that are new.
    ///
    /// # Errors
    /// There are too many addresses, or no datagram can be sent to one of them. Nothing is changed then.
    pub(in crate::membership) fn set_peers(
        &mut self,
        addrs: &[SocketAddr],
    ) -> Result<Vec<SocketAddr>, Rejected> {
        addrs.iter().try_for_each(|addr| must_be_reachable(*addr))?;
        let peers = merged(&[], addrs);
        bound(self.seeds.len() + peers.len(), Field::Peers)?;
        let old = core::mem::replace(&mut self.peers, peers);
        let known = |contact: &&Contact| old.iter().any(|old| old.addr == contact.addr);
        Ok(self.peers.iter().filter(|peer| !known(peer)).map(|peer| peer.addr).collect())
    }

    pub(in crate::membership) fn all(&self) -> impl Iterator<Item = Contact> {
        self.seeds.iter().chain(&self.peers).chain(&self.listed).copied()
    }

    /// All addresses, including those that were found through a group or remembered.
    pub(in crate::membership) fn all_and_found(&self) -> impl Iterator<Item = Contact> {
        self.all().chain(self.found.contacts.iter().chain(&self.hinted).copied())
    }

    pub(in crate::membership) fn all_mut(&mut self) -> impl Iterator<Item = &mut Contact> {
        let given = self.seeds.iter_mut().chain(&mut self.peers).chain(&mut self.listed);
        given.chain(&mut self.found.contacts).chain(&mut self.hinted)
    }

    /// Replaces the addresses of the nodes that the roster names (rule E15).
    pub(in crate::membership) fn set_listed(&mut self, nodes: impl Iterator<Item = (NodeId, SocketAddr)>) {
        self.listed.clear();
        nodes.for_each(|(id, addr)| self.add_listed(id, addr));
    }

    /// Adds the address of a node that the roster may name.
    pub(in crate::membership) fn add_listed(&mut self, member: NodeId, addr: SocketAddr) {
        if !self.has(addr) {
            self.listed.push(Contact { member, ..Contact::new(addr) });
        }
    }

    /// The addresses to contact: all but `own`.
    pub(in crate::membership) fn others(&self, own: SocketAddr) -> impl Iterator<Item = Contact> {
        self.all().filter(move |contact| contact.addr != own)
    }

    /// Whether this node was given no address but its `own`.
    pub(in crate::membership) fn only(&self, own: SocketAddr) -> bool {
        self.seeds.iter().chain(&self.peers).all(|contact| contact.addr == own)
    }

    /// Whether this node is the only one as far as it knows: it was given no address but its `own`, or only groups in which
    /// nobody answers.
    pub(in crate::membership) fn finds_nobody(&self, own: SocketAddr) -> bool {
        let is_silent = |contact: &Contact| is_group(contact.addr.ip()) && contact.tries >= TRIES_MIN;
        self.seeds.iter().chain(&self.peers).all(|contact| contact.addr == own || is_silent(contact))
    }

    pub(in crate::membership) fn has(&self, addr: SocketAddr) -> bool {
        self.all().any(|contact| contact.addr == addr)
    }

    /// Whether a Join was sent to this address since the last echo from there, which this call takes.
    pub(in crate::membership) fn take_asked(&mut self, addr: SocketAddr) -> bool {
        let asked = self.all_and_found().any(|contact| contact.addr == addr && contact.asked);
        self.update(addr, |contact| contact.asked = false);
        asked
    }

    /// The address to which the echo of this process answers, if the echo comes from one that was not asked:
    /// a host may answer from another of its addresses, and a service address leads to a process with an
    /// address of its own. Each Join takes one. Who has answered for an address before does so again, and a new one
    /// most likely answers the last Join.
    pub(in crate::membership) fn stand_in(
        &mut self,
        process: (NodeId, u64),
        rng: &mut Rng,
    ) -> Option<SocketAddr> {
        let is_open = |contact: &Contact| contact.asked && !is_group(contact.addr.ip());
        let open: Vec<Contact> = self.all().filter(is_open).collect();
        let known = open.iter().find(|contact| contact.stand_in == Some(process));
        let last = open.iter().find(|contact| Some(contact.addr) == self.called);
        let any = || (!open.is_empty()).then(|| &open[rng.below(open.len())]);
        let addr = known.or(last).or_else(any)?.addr;
        self.update(addr, |contact| contact.stand_in = Some(process));
        Some(addr)
    }

    /// The address whose Join this process answers, from wherever it does.
    pub(in crate::membership) fn answered_by(&self, process: (NodeId, u64)) -> Option<SocketAddr> {
        let is_it = |contact: &Contact| contact.echoed && contact.stand_in == Some(process);
        self.all().find(is_it).map(|contact| contact.addr)
    }

    /// Whether an echo from this address, which was not asked itself, answers a Join to a group.
    pub(in crate::membership) fn take_found(&mut self, addr: SocketAddr) -> bool {
        let is_found = !self.has(addr) && self.found.take(addr);
        if is_found {
            self.all_mut().filter(|contact| is_group(contact.addr.ip())).for_each(|group| group.tries = 0);
        }
        is_found
    }

    /// Whether a Join with a cookie was sent to this address since the last answer from there, which this call takes.
    pub(in crate::membership) fn take_echoed(&mut self, addr: SocketAddr) -> bool {
        let echoed = self.all_and_found().any(|contact| contact.addr == addr && contact.echoed);
        self.update(addr, |contact| contact.echoed = false);
        echoed
    }

    /// The addresses that have been sent a Join with a cookie and have not answered it yet.
    pub(in crate::membership) fn answering(&self) -> impl Iterator<Item = SocketAddr> {
        self.all_and_found().filter(|contact| contact.echoed).map(|contact| contact.addr)
    }

    /// Whether the present Join to this address leaves from a new port.
    pub(in crate::membership) fn leaves_anew(&self, addr: SocketAddr) -> bool {
        self.all().any(|contact| contact.addr == addr && contact.is_anew)
    }

    /// Whether this cookie has come from this address before.
    pub(in crate::membership) fn has_cookie(&self, addr: SocketAddr, cookie: u64) -> bool {
        self.all_and_found().any(|contact| (contact.addr, contact.cookie) == (addr, cookie))
    }

    pub(in crate::membership) fn update(&mut self, addr: SocketAddr, change: impl Fn(&mut Contact)) {
        self.all_mut().filter(|contact| contact.addr == addr).for_each(change);
    }

    /// Notes a new member that has joined through this one, in place of the oldest if there are too many.
    pub(in crate::membership) fn add_joiner(&mut self, id: NodeId) {
        self.joiners.retain(|other| *other != id);
        if self.joiners.len() == RECENT_JOINERS_MAX {
            self.joiners.pop_front();
        }
        self.joiners.push_back(id);
    }

    /// Whether the subject of this record was sent this number to the address `to`, in this window or the one
    /// before.
    pub(in crate::membership) fn is_cookie(
        &self,
        cookie: u64,
        to: SocketAddr,
        record: Record<'_>,
        now: Time,
    ) -> bool {
        let window = window(now);
        [window, window.wrapping_sub(1)].into_iter().any(|window| self.cookie(to, record, window) == cookie)
    }

    /// The number that a joiner must repeat from the address `to`: a keyed hash of the joiner, the address and the window,
    /// so that nothing is kept for an unknown sender (rule B10).
    pub(in crate::membership) fn cookie(&self, to: SocketAddr, record: Record<'_>, window: u64) -> u64 {
        let mut bytes = Vec::with_capacity(48);
        bytes.put_addr(to);
        bytes.put_id(record.id());
        bytes.put_u64(record.boot());
        bytes.put_u64(window);
        let mut hasher = SipHasher24::new_with_keys(self.secret, !self.secret);
        hasher.write(&bytes);
        hasher.finish().max(Join::TO_GROUP + 1)
    }
}

/// The contacts `old`, followed by a contact for each new address.
fn merged(old: &[Contact], new: &[SocketAddr]) -> Vec<Contact> {
    let mut all = old.to_vec();
    for addr in new {
        if !all.iter().any(|contact| contact.addr == *addr) {
            all.push(Contact::new(*addr));
        }
    }
    all
}

const fn bound(len: usize, what: Field) -> Result<(), Rejected> {
    if len > SEEDS_MAX { Err(Rejected::TooMany { what, len, max: SEEDS_MAX }) } else { Ok(()) }
}

/// Refuses an address that no datagram can be sent to. A group of hosts may be asked to join through it.
pub(in crate::membership) const fn must_be_reachable(addr: SocketAddr) -> Result<(), Rejected> {
    if !addr.ip().is_unspecified() && addr.port() != 0 { Ok(()) } else { Err(Rejected::Unreachable(addr)) }
}

pub(in crate::membership) fn window(now: Time) -> u64 {
    now.as_nanos() / nanos(COOKIE_WINDOW)
}

/// The answers to the Joins that this node has sent to a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::membership) struct Found {
    /// The members that have answered the last one, and those that were sent a Join before it and have not answered that.
    pub(in crate::membership) contacts: Vec<Contact>,
    /// The number of further answers that are used.
    pub(in crate::membership) room: usize,
}

impl Found {
    /// Whether an answer from this address, which was not asked itself, is used as an answer to the last Join to a group. Its
    /// source can be forged, so a few are used for each such Join (rule F6).
    pub(in crate::membership) fn take(&mut self, from: SocketAddr) -> bool {
        if self.room == 0 || is_group(from.ip()) || self.contacts.iter().any(|contact| contact.addr == from) {
            return false;
        }
        self.room -= 1;
        self.contacts.push(Contact::new(from));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_joiners_are_kept() {
        let mut contacts = Contacts::new(1);
        (0..100).for_each(|id| contacts.add_joiner(NodeId(id)));
        (90..95).for_each(|id| contacts.add_joiner(NodeId(id)));
        let kept: Vec<u64> = contacts.joiners.iter().map(|id| id.0).collect();
        assert_eq!(kept, [84, 85, 86, 87, 88, 89, 95, 96, 97, 98, 99, 90, 91, 92, 93, 94]);
    }
}
