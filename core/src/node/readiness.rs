//! The node's readiness, and the conditions that need attention although it is ready.

use core::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::BadLink;
use crate::node::Node;
use crate::wire::Capability;

pub use crate::api::readiness::{Readiness, Staleness, SyncWait};

/// A member counts as lagging once it has been catching up for this long.
const LAGGING_AFTER: Duration = Duration::from_secs(10);
/// A peer counts as congested once data has waited this long for its congestion window.
const CONGESTED_AFTER: Duration = Duration::from_secs(5);

impl Node {
    /// Returns how long this member has been unable to replicate its KV store or member map writes, although
    /// it has live peers. Returns `None` if replication works or has been stalled for less than ten seconds.
    ///
    /// Unreplicated writes are lost if this member fails, so report a stall to an operator. A stall does not
    /// affect [`readiness`](Self::readiness).
    #[must_use]
    pub fn replication_stall(&self, now: Time) -> Option<Duration> {
        let stall = self.subsystems.upper.get().broadcast.replication_stall(now)?;
        self.live_members().any(|member| member.id != self.id()).then_some(stall)
    }

    /// Returns the members to which this member has had more data than the path can carry, for at least five
    /// seconds. Each comes with the duration of its congestion.
    ///
    /// Broadcasts and writes reach such a member late. Congestion does not affect
    /// [`readiness`](Self::readiness).
    #[doc(alias("backpressure", "overload"))]
    pub fn congested_peers(&self, now: Time) -> impl Iterator<Item = (NodeId, Duration)> {
        let blocked = self.subsystems.upper.get().broadcast.blocked_peers(now);
        blocked.filter(|(_, duration)| *duration >= CONGESTED_AFTER)
    }

    /// Returns whether this member has broadcasts or writes of other members that it has yet to forward. If
    /// its paths are [congested](Self::congested_peers), its uplink may be too thin for that.
    #[must_use]
    pub fn is_forwarding(&self) -> bool {
        self.subsystems.upper.get().broadcast.is_forwarding()
    }

    /// Returns for how long this member has been catching up on broadcasts or store entries that other
    /// members have. Returns `None` unless that has lasted ten seconds.
    ///
    /// Local reads may be outdated meanwhile. Lag does not affect [`readiness`](Self::readiness).
    #[must_use]
    pub fn replication_lag(&self, now: Time) -> Option<Duration> {
        Some(self.subsystems.upper.get().broadcast.lag(now)).filter(|lag| *lag >= LAGGING_AFTER)
    }

    /// Returns the members whose paths drop this member's long datagrams, but deliver those of 1,200 bytes.
    ///
    /// The node shortens its broadcasts and writes to them, but membership gossip can still be lost. Lower
    /// [`mtu`](crate::Config::mtu) on all members. A small MTU does not affect [`readiness`](Self::readiness).
    #[doc(alias("black hole", "PMTUD"))]
    pub fn small_mtu_peers(&self) -> impl Iterator<Item = NodeId> {
        self.subsystems.upper.get().broadcast.small_mtu_peers()
    }

    /// Returns what this member has seen, while it reports that its own link is bad.
    ///
    /// A member does so if the others repeatedly suspect it while its own probes get no response. Pauses,
    /// overload and a single partition do not count. [`has_bad_link`](Self::has_bad_link) shows whether the
    /// report is in force.
    #[doc(alias("gray failure", "flaky"))]
    #[must_use]
    pub fn bad_link(&self) -> Option<BadLink> {
        self.subsystems.membership.members.bad_link()
    }

    /// Returns whether a member's report of a [bad link](Self::bad_link) is in force. The member may be this
    /// one.
    ///
    /// The others then show the member as Down. It is unready, and hands over its lease, its shards and
    /// its singletons. It keeps its vote and its other locks, and still receives broadcasts and writes. Reports
    /// are ignored if more than a quarter of the members make one, except for one report among three members.
    /// So is the report of a voter that the quorum needs (rule B29).
    #[must_use]
    pub fn has_bad_link(&self, id: NodeId) -> bool {
        self.subsystems.membership.members.has_bad_link(id)
    }

    /// Returns the live members that have the data layer if this node lacks it, and the reverse.
    ///
    /// A member with [only membership](crate::Layers::MEMBERSHIP) delays the broadcasts and writes of the others, so
    /// report a mixed cluster to an operator. It does not affect [`readiness`](Self::readiness).
    pub fn mixed_layers(&self) -> impl Iterator<Item = NodeId> {
        let peers = self.subsystems.membership.peers();
        let has_data = self.layers().has_data();
        peers.receivers().filter(move |id| peers.supports(*id, Capability::LacksData) == has_data)
    }

    /// Returns whether a member can vote. It needs the coordination layer, and must not [lack a disk](Self::lacks_disk).
    #[must_use]
    pub fn can_vote(&self, member: NodeId) -> bool {
        self.subsystems.membership.peers().can_vote(member)
    }

    /// Returns whether a member [votes only with a disk](crate::Boot::votes_only_with_disk), and has none.
    #[must_use]
    pub fn lacks_disk(&self, member: NodeId) -> bool {
        self.subsystems.membership.peers().lacks_disk(member)
    }

    /// Returns whether this member is ready at `now`. Use it to serve a readiness probe.
    ///
    /// ```
    /// use bruit_core::{Boot, Command, Config, Event, Node, NodeId, Readiness, Time};
    ///
    /// let boot = Boot::new(NodeId::from_name("db-1"), "db-1", "127.0.0.1:7000".parse()?, 1, [7; 32]);
    /// let mut node = Node::new(boot, Config::lan("docs"), Time::ZERO)?;
    /// assert_eq!(node.readiness(Time::ZERO), Readiness::NotStarted);
    /// node.handle(Event::Command(Command::Join { seeds: vec![] }), Time::ZERO);
    /// assert_eq!(node.readiness(Time::ZERO), Readiness::SyncingKv); // initial KV sync in progress
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[doc(alias = "readiness probe")]
    #[must_use]
    pub fn readiness(&self, now: Time) -> Readiness {
        self.subsystems.readiness(self.config(), self.now(), now)
    }

    /// Returns why the live members and their [maps](Self::store) may lack services that are running, or `None` if
    /// they are current. A proxy should keep its last backends meanwhile.
    #[must_use]
    pub fn staleness(&self, now: Time) -> Option<Staleness> {
        self.subsystems.staleness(self.config(), self.now(), now)
    }

    /// Returns whether a member that has, or may have, all keys and maps is sending them to this node. That is false
    /// while a new cluster only waits for its timeout.
    #[must_use]
    pub fn is_fetching_data(&self) -> bool {
        self.subsystems.is_fetching_data()
    }

    /// Returns what the initial KV sync is waiting for, or `None` unless it is in progress.
    #[must_use]
    pub fn sync_wait(&self, now: Time) -> Option<SyncWait> {
        let upper = self.subsystems.upper.get();
        upper.startup.cause(upper.kv.prospects(self.subsystems.membership.peers(), now), self.config(), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    use crate::api::command::Command;
    use crate::api::write::Write;
    use crate::tests::lan::Lan;

    /// Crashes the given members of a cluster of three, and runs `command` on member `on` once they are Down.
    /// Returns the readiness of member 1.
    fn readiness_after(crashed: &[u64], on: u64, command: Command) -> Readiness {
        let mut lan = Lan::new(3);
        lan.run(10_000);
        lan.nodes.retain(|id, _| !crashed.contains(id));
        lan.run(120_000);

        lan.command(on, command);
        lan.run(20_000);
        lan.nodes[&1].readiness(lan.now)
    }

    // Rule D15: readiness and leaving protect KV data.
    #[test]
    fn a_member_stays_ready_when_its_last_live_peer_leaves() {
        let leave = Command::Leave { within: Duration::from_secs(5) };
        assert_eq!(readiness_after(&[3], 2, leave), Readiness::Ready);
    }

    // Rule D19.
    #[test]
    fn view_is_stale_whenever_an_isolation_hides_a_transient_value() {
        // A small cluster has a short suspicion timeout, and the phase of the probes decides the first verdict.
        for members in [2, 3] {
            for (start, length) in [(0, 3_000), (300, 3_000), (600, 3_000), (0, 10_000)] {
                isolate_a_reader(members, start, length);
            }
        }
        assert_eq!(isolate_a_reader(5, 0, 60_000), (Some(Staleness::Isolated), 0));
    }

    /// Isolates member 1 after `start` ms for `length` ms. Returns its staleness and its number of values at the end.
    fn isolate_a_reader(members: u64, start: u64, length: u64) -> (Option<Staleness>, usize) {
        let mut lan = Lan::new(members);
        assert_eq!(lan.nodes[&1].staleness(lan.now), Some(Staleness::Syncing));
        lan.run(15_000);
        for id in 2..=members {
            lan.command(id, Command::Write(vec![Write::put("svc", "up").transient()]));
        }
        lan.run(1_000 + start);

        let all = lan.nodes.len() - 1;
        let observe = |lan: &mut Lan, millis: u64| {
            let states = (0..millis / 100).map(|_| {
                lan.run(100);
                (lan.nodes[&1].staleness(lan.now), lan.nodes[&1].store().values("svc").count())
            });
            let states = Vec::from_iter(states);
            assert!(
                states.iter().all(|(staleness, values)| staleness.is_some() || *values == all),
                "{states:?}"
            );
            states[states.len() - 1]
        };

        lan.set_broken_links((2..=members).map(|other| (1, other)));
        let isolated = observe(&mut lan, length);
        lan.set_broken_links([]);
        assert_eq!(observe(&mut lan, 30_000), (None, all));
        isolated
    }

    // Rule D19.
    #[test]
    fn every_read_hides_the_transient_values_of_a_failed_process() {
        let century = Duration::from_secs(100 * 365 * 86_400);
        let mut lan = Lan::new(3);
        lan.run(15_000);
        lan.command(2, Command::Write(vec![Write::put("svc", "running").transient()]));
        lan.run(1_000);
        let writes = [Write::put("svc", "crashed").transient(), Write::put("only", "").transient()];
        lan.command(3, Command::Write([&writes[..], &[Write::put("lasting", "").ttl(century)]].concat()));
        lan.run(1_000);

        let cursor = lan.nodes[&1].store().cursor();
        lan.nodes.remove(&3);
        lan.run(15_000);

        let maps = lan.nodes[&1].store();
        assert_eq!(maps.latest("svc").map(|value| value.owner), Some(NodeId(2)));
        assert_eq!(Vec::from_iter(maps.keys("")), ["lasting", "svc"]);
        let changes = maps.changes("", cursor).expect("few keys have changed");
        assert_eq!(
            Vec::from_iter(changes.iter().map(|change| (&*change.key, change.value.is_some()))),
            [("only", false), ("svc", false)]
        );
    }

    #[test]
    fn member_stays_isolated_after_removing_one_of_two_failed_peers() {
        let readiness = readiness_after(&[2, 3], 1, Command::RemovePeer(NodeId(2)));
        core::assert_matches!(readiness, Readiness::Isolated { .. });
    }
}
