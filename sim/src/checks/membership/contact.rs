//! CM15: two members that can exchange datagrams do so: each pings the other one in turn, wherever that one
//! can be reached.

use bruit_core::wire::{Kind, describe};
use bruit_core::{MemberState, Time};

use crate::base::{Index, Lookup};
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// CM15: a member that another one shows as alive hears a ping of that one within two rounds of probes.
///
/// Acks do not count: they go where a ping came from, and not where the sender holds the member to be.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contact {
    /// When a ping of the first process last arrived at the second one.
    heard: Lookup<(u32, u32), Time>,
}

impl Contact {
    fn hear(&mut self, from: Index, to: Index, bytes: &[u8], scene: &CheckContext<'_>) {
        let pair = (from.0, to.0);
        // A period more or less makes no difference to the bound, and few datagrams need to be decoded.
        if self.heard.get(&pair).is_some_and(|last| scene.at < *last + scene.bounds.period) {
            return;
        }
        if describe(bytes).is_ok_and(|datagram| datagram.kinds().any(|kind| kind == Kind::Ping)) {
            self.heard.insert(pair, scene.at);
        }
    }

    fn judge(&self, from: Index, to: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let id = scene.world.id(to);
        let bound = scene.bounds.contact;
        let free =
            scene.world.undisturbed(from, to).max(scene.world.joined(from)).max(scene.world.joined(to));
        let is_judged = free.is_some_and(|free| free + bound < scene.at)
            && scene.world.undisturbed(from, to).is_some()
            && scene.world.joined(from).is_some()
            && scene.world.joined(to).is_some()
            && !scene.world.has_hidden(from, id)
            && scene.nodes.shown(from, id) == Some(MemberState::Alive);
        if !is_judged {
            return Ok(());
        }
        scene.judges();
        let last = self.heard.get(&(from.0, to.0)).copied();
        if last.is_some_and(|last| scene.at <= last + bound) {
            return Ok(());
        }
        let since = last.map_or_else(|| "ever".to_owned(), |last| format!("since {last}"));
        let text = format!("none of its pings has reached {to} {since}, although the link works");
        Err(scene.violation(from, text))
    }
}

impl Check<CheckContext<'_>> for Contact {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Delivered { from, to, port: BRUIT_PORT, bytes, damaged: false, .. } = *happening {
            self.hear(from, to, bytes, scene);
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        for from in scene.world.indices().filter(|node| scene.world.joined(*node).is_some()) {
            for to in scene.world.indices().filter(|to| *to != from) {
                self.judge(from, to, scene)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::NodeId;
    use bruit_core::wire::Ping;

    use crate::checks::fixture::Fixture;
    use crate::network::forge;

    fn ping(from: u64, to: u64) -> Vec<u8> {
        let header = forge::header("fixture", NodeId(from), NodeId(to));
        forge::datagram(&header, &[Ping { seq: 1, roots: [0; 3], kv: None }.into()])
    }

    #[test]
    fn a_member_that_another_one_never_pings_is_found() {
        let mut history = Fixture::new(2, "CM15");
        history.acquainted();
        let bound = history.bounds().contact;
        history.after(bound).ends().is_silent();
        history.after(Duration::from_secs(1)).delivers(0, 1, &ping(1, 2)).delivers(1, 0, &ping(2, 1));
        history.after(bound).ends().is_silent();
        history.delivers(0, 1, &ping(1, 2)).after(Duration::from_secs(1)).ends();
        history.fires("none of its pings has reached n1 since");
    }

    #[test]
    fn members_that_a_cut_parts_need_not_ping_each_other() {
        let mut history = Fixture::new(2, "CM15");
        let bound = history.acquainted().bounds().contact;
        history.cut(0, 1).after(bound * 2).ends().is_silent();
    }
}
