//! CM18: a spoofer cannot hijack a member's traffic.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::wire::{Kind, describe};
use bruit_core::{Route, Time};

use crate::base::{Index, Lookup};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// CM18: a member never pings a spoofer's address if it has received from the impersonated member since the
/// two became reachable to each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct NoHijack {
    thieves: BTreeMap<SocketAddr, Spoofer>,
    /// What they have said.
    forged: BTreeSet<Vec<u8>>,
    /// When a datagram of the first process last arrived at the second one.
    heard: Lookup<(u32, u32), Time>,
    /// Where each process is that has moved.
    moved: BTreeMap<Index, SocketAddr>,
}

/// A host that impersonates a process.
#[derive(Clone, Debug)]
struct Spoofer {
    victim: Index,
    since: Time,
    /// The processes that did not know where the victim is. Who speaks first for a member that has moved without
    /// a word cannot be told from it.
    strangers: BTreeSet<Index>,
}

impl NoHijack {
    fn meet(&self, victim: Index, scene: &CheckContext<'_>) -> Spoofer {
        let knows = |by: &Index| {
            let held = scene.node(*by).and_then(|node| node.member(scene.world.id(victim)));
            let is_at = |addr| held.is_some_and(|held| held.addr == addr || held.route == Route::At(addr));
            self.moved.get(&victim).is_none_or(|addr| is_at(*addr))
        };
        Spoofer {
            victim,
            since: scene.at,
            strangers: scene.world.indices().filter(|by| !knows(by)).collect(),
        }
    }

    /// Whether a process must know that the victim is not at the address of the thief.
    fn is_judged(&self, by: Index, thief: &Spoofer, scene: &CheckContext<'_>) -> bool {
        let Spoofer { victim, since, ref strangers } = *thief;
        let Some(free) = scene.world.undisturbed(by, victim) else { return false };
        // While it is heard from nowhere else, the member may be looked for there.
        let is_recent = free > Time::ZERO && scene.at <= free + scene.bounds.doubt;
        let is_heard = self.heard.get(&(victim.0, by.0)).is_some_and(|heard| *heard >= free);
        let was_silent = self.moved.contains_key(&victim) && free > since;
        !is_recent && is_heard && !was_silent && !strangers.contains(&by)
    }
}

impl Check<CheckContext<'_>> for NoHijack {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Forged { name, from, bytes, .. } => {
                if !self.thieves.contains_key(&from) {
                    self.thieves.insert(from, self.meet(name, scene));
                }
                self.forged.insert(bytes.to_vec());
            }
            Happening::Moved { node, addr } => {
                self.moved.insert(node, addr);
            }
            Happening::Delivered { from, to, port: BRUIT_PORT, damaged: false, bytes, .. }
                if self.forged.is_empty() || !self.forged.contains(bytes) =>
            {
                self.heard.insert((from.0, to.0), scene.at);
            }
            Happening::Sent { from, to, bytes, .. } => {
                let Some(thief) = self.thieves.get(&to).filter(|thief| thief.victim != from) else {
                    return Ok(());
                };
                if !self.is_judged(from, thief, scene) {
                    return Ok(());
                }
                scene.judges();
                if describe(bytes).is_ok_and(|it| it.kinds().any(|kind| kind == Kind::Ping)) {
                    let victim = thief.victim;
                    let text =
                        format!("sends the traffic for {victim} to {to}, which is a spoofer's address");
                    return Err(scene.violation(from, text));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::NodeId;
    use bruit_core::wire::{Nack, Ping};

    use crate::checks::fixture::Fixture;
    use crate::network::forge;

    #[test]
    fn a_ping_to_who_speaks_for_a_member_that_answers_is_found() {
        let header = forge::header("fixture", NodeId(2), NodeId(1));
        let ping = forge::datagram(&header, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        let answer = forge::datagram(&header, &[Nack { seq: 1 }.into()]);
        let mut history = Fixture::new(2, "CM18");
        history.after(Duration::from_secs(1)).is_spoken_for(0, b"?").sends(1, &ping).is_silent();
        history.delivers(0, 1, b"?").sends(1, &ping).is_silent();
        history.delivers(0, 1, &answer).sends(1, &answer).is_silent();
        history.sends(1, &ping).fires("sends the traffic for n1 to");
    }

    #[test]
    fn who_speaks_first_for_a_member_that_has_moved_cannot_be_told_from_it() {
        let header = forge::header("fixture", NodeId(2), NodeId(1));
        let ping = forge::datagram(&header, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()]);
        let mut history = Fixture::new(2, "CM18");
        let bound = history.bounds().doubt;
        history.after(Duration::from_secs(1)).moves(0).is_spoken_for(0, b"?");
        history.after(bound + Duration::from_secs(1)).delivers(0, 1, b"!").sends(1, &ping).is_silent();
    }
}
