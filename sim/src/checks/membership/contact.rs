//! CM15: two members that can exchange datagrams ping each other, at whichever address is reachable.

use bruit_core::wire::{Kind, describe};
use bruit_core::{MemberState, Time};

use crate::base::{Index, Lookup};
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// Checks that within two probe rounds, a member's pings reach every peer that it considers alive (CM15).
///
/// Acks do not count, because they go to the source address of a ping instead of the member's known address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contact {
    /// The arrival time of the latest ping, by sender and receiver.
    last_ping: Lookup<(u32, u32), Time>,
}

impl Contact {
    fn on_datagram(&mut self, from: Index, to: Index, bytes: &[u8], cx: &CheckContext<'_>) {
        let pair = (from.0, to.0);
        // Record at most one ping per probe period. This avoids decoding most datagrams, and is precise
        // enough for the time limit.
        if self.last_ping.get(&pair).is_some_and(|last| cx.at < *last + cx.bounds.period) {
            return;
        }
        if describe(bytes).is_ok_and(|datagram| datagram.kinds().any(|kind| kind == Kind::Ping)) {
            self.last_ping.insert(pair, cx.at);
        }
    }

    fn check_pair(&self, from: Index, to: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let id = cx.world.id(to);
        let bound = cx.bounds.contact;
        let reachable_since =
            cx.world.undisturbed(from, to).max(cx.world.joined(from)).max(cx.world.joined(to));
        let applies = reachable_since.is_some_and(|reachable_since| reachable_since + bound < cx.at)
            && cx.world.undisturbed(from, to).is_some()
            && cx.world.joined(from).is_some()
            && cx.world.joined(to).is_some()
            && !cx.world.has_hidden(from, id)
            && cx.nodes.shown(from, id) == Some(MemberState::Alive);
        if !applies {
            return Ok(());
        }

        cx.count_evaluation();
        let last = self.last_ping.get(&(from.0, to.0)).copied();
        if last.is_some_and(|last| cx.at <= last + bound) {
            return Ok(());
        }

        let since = last.map_or_else(|| "ever".to_owned(), |last| format!("since {last}"));
        let text = format!("none of its pings has reached {to} {since}, although the link works");
        Err(cx.violation(from, text))
    }
}

impl Check<CheckContext<'_>> for Contact {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Delivered { from, to, port: BRUIT_PORT, bytes, damaged: false, .. } = *event {
            self.on_datagram(from, to, bytes, cx);
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for from in cx.world.indices().filter(|node| cx.world.joined(*node).is_some()) {
            for to in cx.world.indices().filter(|to| *to != from) {
                self.check_pair(from, to, cx)?;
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
    fn missing_pings_between_connected_members_are_detected() {
        let mut history = Fixture::new(2, "CM15");
        history.all_members_up();
        let bound = history.bounds().contact;
        history.after(bound).ends().assert_passes();
        history.after(Duration::from_secs(1)).delivers(0, 1, &ping(1, 2)).delivers(1, 0, &ping(2, 1));
        history.after(bound).ends().assert_passes();
        history.delivers(0, 1, &ping(1, 2)).after(Duration::from_secs(1)).ends();
        history.assert_violation("none of its pings has reached n1 since");
    }

    #[test]
    fn partitioned_members_need_not_ping_each_other() {
        let mut history = Fixture::new(2, "CM15");
        let bound = history.all_members_up().bounds().contact;
        history.partitions(0, 1).after(bound * 2).ends().assert_passes();
    }
}
