//! CM18: a spoofer cannot hijack a member's traffic.

use core::net::SocketAddr;

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::wire::{Kind, describe};
use bruit_core::{Route, Time};

use crate::base::{Index, Lookup};
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// Checks that a member never pings a spoofer's address (CM18). The check applies only if the member has
/// heard from the spoofer's victim since the last fault between the two.
#[derive(Clone, Debug, Default)]
pub(crate) struct NoHijack {
    spoofers: SortedMap<SocketAddr, Spoofer>,
    /// The datagrams that spoofers have sent.
    forged: SortedSet<Vec<u8>>,
    /// The arrival time of the latest datagram, by sender and receiver.
    last_received: Lookup<(u32, u32), Time>,
    /// The current address of each process that has moved.
    moved: SortedMap<Index, SocketAddr>,
}

/// A host that impersonates a process.
#[derive(Clone, Debug)]
struct Spoofer {
    victim: Index,
    since: Time,
    /// The processes that did not know the victim's address. After a silent address change, they cannot
    /// distinguish the victim from a spoofer that contacts them first.
    uninformed_observers: SortedSet<Index>,
}

impl NoHijack {
    fn new_spoofer(&self, victim: Index, cx: &CheckContext<'_>) -> Spoofer {
        let knows = |observer: &Index| {
            let member = cx.node(*observer).and_then(|node| node.member(cx.world.id(victim)));
            let is_at =
                |addr| member.is_some_and(|member| member.addr == addr || member.route == Route::At(addr));
            self.moved.get(&victim).is_none_or(|addr| is_at(*addr))
        };
        Spoofer {
            victim,
            since: cx.at,
            uninformed_observers: cx.world.indices().filter(|observer| !knows(observer)).collect(),
        }
    }

    /// Checks a datagram to a spoofer's address, if its sender has heard from the victim since their last
    /// fault.
    fn check(
        &self,
        observer: Index,
        to: SocketAddr,
        bytes: &[u8],
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let Some(Spoofer { victim, since, uninformed_observers }) = self.spoofers.get(&to) else {
            return Ok(());
        };
        let Some(reachable_since) = cx.world.undisturbed(observer, *victim) else { return Ok(()) };

        // Until a datagram arrives from the victim's real address, a process may probe the spoofer's address.
        let is_recent = reachable_since > Time::ZERO && cx.at <= reachable_since + cx.bounds.doubt;
        let has_received =
            self.last_received.get(&(victim.0, observer.0)).is_some_and(|at| *at >= reachable_since);
        if observer == *victim || is_recent || !has_received {
            return Ok(());
        }

        let was_silent = self.moved.contains_key(victim) && reachable_since > *since;
        let exemption = Exemption::SilentVictim.when(was_silent || uninformed_observers.contains(&observer));
        if cx.finds(
            describe(bytes).is_ok_and(|datagram| datagram.kinds().any(|kind| kind == Kind::Ping)),
            exemption,
        ) {
            let text = format!("sends the traffic for {victim} to {to}, which is a spoofer's address");
            return cx.fail(observer, text);
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for NoHijack {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Forged { name, from, bytes, .. } => {
                if !self.spoofers.contains_key(&from) {
                    self.spoofers.insert(from, self.new_spoofer(name, cx));
                }
                self.forged.insert(bytes.to_vec());
            }
            Happening::Moved { node, addr } => {
                self.moved.insert(node, addr);
            }
            Happening::Delivered { from, to, port: BRUIT_PORT, damaged: false, bytes, .. }
                if self.forged.is_empty() || !self.forged.contains(bytes) =>
            {
                self.last_received.insert((from.0, to.0), cx.at);
            }
            Happening::Sent { from, to, bytes, .. } => return self.check(from, to, bytes, cx),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::wire::{Nack, Ping};

    use crate::checks::tests::fixture::{Fixture, datagram};

    #[test]
    fn ping_to_the_spoofer_of_a_reachable_member_is_detected() {
        let ping = datagram(2, 1, Ping { seq: 1, roots: [0; 3], kv: None });
        let response = datagram(2, 1, Nack { seq: 1 });

        let mut history = Fixture::new(2, "CM18");
        history.after_secs(1).is_spoofed(0, b"?").sends(1, &ping).assert_passes();
        history.delivers(0, 1, b"?").sends(1, &ping).assert_passes();
        history.delivers(0, 1, &response).sends(1, &response).assert_passes();
        history.sends(1, &ping).assert_violation("sends the traffic for n1 to");
    }

    #[test]
    fn spoofer_may_be_pinged_after_its_victim_silently_changes_address() {
        let ping = datagram(2, 1, Ping { seq: 1, roots: [0; 3], kv: None });
        let mut history = Fixture::new(2, "CM18");
        let bound = history.bounds().doubt;
        history.after_secs(1).moves(0).is_spoofed(0, b"?");
        history.after(bound + Duration::from_secs(1)).delivers(0, 1, b"!").sends(1, &ping).assert_passes();
    }
}
