//! The checks of shard sets: CH1 to CH8.

mod balance;
mod owners;
mod requests;

pub(super) use balance::{Balance, FewMoves};
pub(super) use owners::{OneOwner, ShardTokens, TimeToFinish};
pub(super) use requests::{TakenByOwner, TakenOnce, TrueResults};

#[cfg(test)]
mod fixture {
    use core::time::Duration;

    use bruit_core::shards::{ShardChange, ShardSet};
    use bruit_core::{Command, Event, Node, Notice, Time};

    pub(super) fn open() -> Command {
        Command::OpenShards(ShardSet::new("s", 2))
    }

    pub(super) fn notice(change: ShardChange) -> Notice<'static> {
        Notice::Shard { set: "s".into(), shard: 0, change }
    }

    /// Returns a node that runs alone, opens a set of two shards after 30 s, and runs until this time.
    pub(super) fn participant(id: u64, until: Duration) -> Node {
        participant_from(id, Duration::from_secs(30), until)
    }

    /// Like [`participant`], for a node that opens the set at `start`.
    pub(super) fn participant_from(id: u64, start: Duration, until: Duration) -> Node {
        let (mut node, at) = crate::checks::election::fixture::leader(id, start);
        node.handle(Event::Command(open()), Time::ZERO + at);
        while let Some(now) = node.next_wake().filter(|now| *now <= Time::ZERO + until) {
            node.handle(Event::Tick, now);
        }
        node
    }
}
