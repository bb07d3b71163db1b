//! The seeds that are addresses of this process, and for which it therefore does not wait (rule D12).
//!
//! A datagram to a local address has that address and the listening port as its source. So can one that a
//! load balancer sends back, so the address must also be loopback, or declared as this host's.

use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use serde::Serialize;

use crate::api::command::Answer;
use crate::base::backoff::Backoff;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Membership;
use crate::membership::swim::own_addr::{OBSERVERS_REQUIRED, UNKNOWN_ADDR};
use crate::transport::context::Ctx;
use crate::wire::Record;

/// The pause between two tests of a seed at which others observe this node. Behind a load balancer, they
/// never end.
const TEST_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

const DECLARED_ADDRS_MAX: usize = 64;

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct OwnSeeds {
    /// The addresses that the event loop has declared as this host's, the latest first.
    declared: Vec<IpAddr>,
    addrs: Vec<SocketAddr>,
    /// The address that this node advertised when it last checked `addrs`.
    advertised: SocketAddr,
    next_test: Time,
    test_delay: Duration,
    /// The latest members that have observed this node at an untested seed. Each reports that only once.
    observations: Vec<(NodeId, SocketAddr)>,
}

impl OwnSeeds {
    pub(super) const fn new() -> Self {
        Self {
            declared: Vec::new(),
            addrs: Vec::new(),
            advertised: UNKNOWN_ADDR,
            next_test: Time::ZERO,
            test_delay: Duration::ZERO,
            observations: Vec::new(),
        }
    }

    /// Returns whether a seed is an address of this process, which is configured with `local`.
    pub(in crate::membership::swim) fn contains(&self, addr: SocketAddr, local: SocketAddr) -> bool {
        addr == local || addr.port() == local.port() && self.addrs.contains(&addr)
    }
}

impl Membership {
    pub(crate) fn declare_address(&mut self, ip: IpAddr) -> Answer {
        let declared = &mut self.join_targets.own.declared;
        declared.retain(|other| *other != ip);
        declared.insert(0, ip);
        declared.truncate(DECLARED_ADDRS_MAX);
        Answer::Done
    }

    /// Handles a Join with this node's id. Returns whether it shows that a seed is an address of this
    /// process.
    pub(in crate::membership::swim) fn note_own_seed(
        &mut self,
        cookie: u64,
        boot: u64,
        from: SocketAddr,
        cx: &mut Ctx<'_>,
    ) -> bool {
        let local = &self.members.local;
        let targets = &self.join_targets;
        let configured = local.configured_addr().ip();

        // A node at one loopback address does not send from another. A proxy on this host forwards from another port.
        let is_own_loopback = from.ip().is_loopback() && !configured.is_loopback();
        let is_on_host =
            from.ip() == configured || is_own_loopback || targets.own.declared.contains(&from.ip());
        if !is_on_host || from.port() != local.addr.port() {
            return false;
        }

        // If the source is known to be local, the Join has come back through a different seed.
        let is_new_source =
            boot == local.boot() && targets.has(from) && !targets.own.contains(from, local.configured_addr());
        let named = targets.loopback_seed_with(cookie, Record::trusted(&local.record()));
        let Some(seed) = named.or(is_new_source.then_some(from)) else { return false };

        let observations = core::mem::take(&mut self.join_targets.own.observations);
        let mut addrs = core::mem::take(&mut self.join_targets.own.addrs);
        addrs.retain(|addr| *addr != seed && self.join_targets.has(*addr));
        addrs.push(seed);
        let declared = core::mem::take(&mut self.join_targets.own.declared);
        self.join_targets.own =
            OwnSeeds { declared, addrs, advertised: self.members.local.addr, ..OwnSeeds::new() };

        for (observer, seen) in observations.into_iter().filter(|(_, seen)| *seen == seed) {
            self.on_observed_addr(observer, seen, cx);
        }
        self.adopt_own_seed_if_alone(cx);
        true
    }

    /// Returns whether this process's own JoinEcho, which has arrived from `from`, may show a wrong address.
    pub(in crate::membership::swim) fn misleads(&self, seen: SocketAddr, from: SocketAddr) -> bool {
        // The echo was then meant for a joiner that advertises an address which every host has.
        let is_about_other_source = seen.ip() != from.ip();

        // A repeated Join to an own seed gets an echo, but that seed may be the address of a container bridge.
        let is_from_own_seed = !from.ip().is_loopback() && self.join_targets.own.addrs.contains(&from);
        is_about_other_source || is_from_own_seed && self.members.local.addr.ip().is_unspecified()
    }

    /// Advertises the first own seed, if no other member will tell this node its address. Drivers put the
    /// address of the default route first.
    pub(super) fn adopt_own_seed_if_alone(&mut self, cx: &mut Ctx<'_>) {
        let local = self.members.local.addr;

        // Names resolve one at a time, and this host's name is often the first.
        let is_alone = self.join_targets.has_no_target_except(local) && !self.discovery.is_incomplete();
        if !local.ip().is_unspecified() || !is_alone {
            return;
        }

        let is_usable =
            |addr: &SocketAddr| !addr.ip().is_loopback() && self.join_targets.own.addrs.contains(addr);
        let usable: Vec<_> = self.join_targets.all().map(|seed| seed.addr).filter(is_usable).collect();
        if let Some(addr) = usable.first() {
            self.members.adopt_address(*addr, cx);
            self.members.local.has_guessed_addr = usable.iter().any(|other| other != addr);
        }
    }

    /// Lets the first observer replace a guessed address, but only by another address of this host.
    pub(in crate::membership::swim) fn review_guessed_addr(&mut self, seen: SocketAddr, cx: &mut Ctx<'_>) {
        let local = &mut self.members.local;
        if !local.has_guessed_addr || seen.ip().is_loopback() {
            return;
        }

        local.has_guessed_addr = false;
        if seen != local.addr && self.join_targets.own.contains(seen, local.configured_addr()) {
            self.members.adopt_address(seen, cx);

            // The host has not moved, so its other addresses stay its own.
            self.join_targets.own.advertised = seen;
        }
    }

    /// Sends a Join to a seed at which a member observes this node. It comes back from there if the host has
    /// moved to that address.
    pub(in crate::membership::swim) fn test_observed_seed(
        &mut self,
        observer: NodeId,
        seed: SocketAddr,
        cx: &mut Ctx<'_>,
    ) {
        let own = &mut self.join_targets.own;
        own.observations.retain(|(id, _)| *id != observer);
        own.observations.insert(0, (observer, seed));
        own.observations.truncate(OBSERVERS_REQUIRED);

        if cx.now >= own.next_test && seed.port() == self.members.local.addr.port() {
            own.test_delay = TEST_BACKOFF.after(own.test_delay);
            own.next_test = cx.now + own.test_delay;

            // Only a Join from the listening port shows an own address.
            self.join_targets.update(seed, |target| target.uses_new_port = false);
            self.write_join(seed, 0, cx);
        }
    }

    /// Forgets this member's own seeds after a change of address, because another member may get the former
    /// addresses. Those that this host still has are recognised again.
    pub(crate) fn review_own_seeds(&mut self, cx: &mut Ctx<'_>) {
        let own = &mut self.join_targets.own;
        if own.addrs.is_empty() || own.advertised == self.members.local.addr {
            return;
        }

        // Learning the first address is no change.
        let former = core::mem::replace(&mut own.advertised, self.members.local.addr);
        if !former.ip().is_unspecified() {
            let forgotten: Vec<_> = own.addrs.extract_if(.., |addr| !addr.ip().is_loopback()).collect();
            self.contact_new_addrs(&forgotten, cx);
        }
    }
}
