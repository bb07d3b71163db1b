//! The fresh requests that a healed quorum must serve.

use std::collections::BTreeSet;

use bruit_core::locks::LockState;
use bruit_core::registers::RequestId;
use bruit_core::shards::{ShardChange, ShardSet};
use bruit_core::{Answer, Command, Config, ElectionMode, Node, Notice, Write};

use crate::base::Index;
use crate::checks::is_committed;
use crate::faults::Plan;
use crate::kernel::{Cluster, Happening, Op, RegisterAction, Sim, Violation};

/// The name of the lock, the shard set, the register, the topic and the KV key. No plan uses it.
const NAME: &str = "liveness";
const SHARDS: u16 = 2;
const PAYLOAD_BYTES: u32 = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Broadcast,
    Kv,
    Lock,
    Shards,
    Register,
}

impl Part {
    pub(super) fn required_by(plan: &Plan, config: &Config) -> Vec<Self> {
        let mut parts = vec![Self::Broadcast, Self::Kv];
        if config.election.mode != ElectionMode::Lease {
            return parts;
        }
        parts.extend([Self::Lock, Self::Shards]);

        // The other plans show that unused registers are silent (check CR4).
        if plan.acts.iter().flat_map(|act| act.op.flatten()).any(|op| matches!(op, Op::Register { .. })) {
            parts.push(Self::Register);
        }
        parts
    }

    /// Returns the id under which the part is reported.
    pub(super) const fn check(self) -> &'static str {
        match self {
            Self::Broadcast => "CB4",
            Self::Kv => "CK4",
            Self::Lock => "CE6",
            Self::Shards => "CH4",
            Self::Register => "CR3",
        }
    }

    pub(super) const fn task(self) -> &'static str {
        match self {
            Self::Broadcast => "deliver a broadcast",
            Self::Kv => "replicate a KV write",
            Self::Lock => "get a fresh lock",
            Self::Shards => "own a fresh shard set",
            Self::Register => "commit a register",
        }
    }
}

/// What the applications have been notified of.
#[derive(Default)]
pub(super) struct Results {
    receivers: BTreeSet<Index>,
    register_requests: BTreeSet<(Index, RequestId)>,
    has_committed: bool,
    pub(super) shard_releases: Vec<Op>,
}

impl Results {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few trace events concern the requests")]
    pub(super) fn observe(&mut self, happening: &Happening<'_>) {
        match *happening {
            Happening::Answered { node, answer: Ok(Answer::Requested(id)) } => {
                self.register_requests.insert((node, *id));
            }
            Happening::Notice { node, notice: Notice::Register { id, result } } => {
                self.has_committed |= self.register_requests.remove(&(node, *id)) && is_committed(result);
            }
            Happening::Notice { node, notice: Notice::Delivered { topic, .. } } if *topic == NAME => {
                self.receivers.insert(node);
            }
            Happening::Notice {
                node,
                notice:
                    Notice::Shard {
                        set,
                        shard,
                        change: ShardChange::Release { token } | ShardChange::Lost { token },
                    },
            } if *set == NAME => {
                let command = Command::ReleaseShard { set: NAME.to_owned(), shard: *shard, token: *token };
                self.shard_releases.push(Op::Command { node, command });
            }
            _ => {}
        }
    }
}

pub(super) struct Requests {
    unserved: Vec<Part>,
    /// The members that have requested the lock or opened the shard set.
    clients: BTreeSet<Index>,
    /// The members whose own shards were drained to make room.
    drained: BTreeSet<Index>,
}

impl Requests {
    pub(super) const fn new(parts: Vec<Part>) -> Self {
        Self { unserved: parts, clients: BTreeSet::new(), drained: BTreeSet::new() }
    }

    pub(super) fn first_unserved(&self) -> Option<Part> {
        self.unserved.first().copied()
    }

    pub(super) fn waive(&mut self, part: Part) {
        self.unserved.retain(|unserved| *unserved != part);
    }

    /// Submits each request that is neither served nor pending.
    pub(super) fn submit(&mut self, sim: &mut Sim<Node>, members: &[Index]) -> Result<(), Violation> {
        let has_kv = |member: &Index| sim.cluster().node(*member).is_some_and(|node| node.kv().is_kept());
        let node = members.iter().copied().find(has_kv).unwrap_or(members[0]);
        if self.unserved.contains(&Part::Lock) || self.unserved.contains(&Part::Shards) {
            self.clients.insert(node);
            self.empty_tiny_lock_table(sim)?;
        }

        for part in &self.unserved {
            let Some(client) = sim.cluster().node(node) else { break };
            let name = NAME.to_owned();
            let bytes = PAYLOAD_BYTES;

            match part {
                Part::Broadcast => {
                    sim.apply(Op::Broadcast {
                        node,
                        topic: name,
                        text: None,
                        bytes,
                        count: 1,
                        report: None,
                    })?;
                }
                Part::Kv => write_key(sim, node)?,
                Part::Lock if !matches!(client.locks().state(NAME), Some(LockState::Held { .. })) => {
                    sim.apply(Op::ToggleLock { node, name, ttl: None })?;
                }
                Part::Shards if client.shards(NAME).is_none() => {
                    sim.command(node, Command::OpenShards(ShardSet::new(name, SHARDS)))?;
                }
                Part::Register if client.registers().pending() == 0 => {
                    let action = RegisterAction::Put;
                    sim.apply(Op::Register {
                        node,
                        action,
                        key: name,
                        bytes,
                        if_unchanged: false,
                        fence: None,
                    })?;
                }
                Part::Lock | Part::Shards | Part::Register => {}
            }
        }
        Ok(())
    }

    /// With tiny limits, releases the plan's locks and shards, which could fill the leader's table forever.
    fn empty_tiny_lock_table(&mut self, sim: &mut Sim<Node>) -> Result<(), Violation> {
        for node in sim.cluster().running().collect::<Vec<_>>() {
            let locks = sim.cluster().node(node).map(Node::locks);
            let Some(locks) = locks.filter(|locks| locks.has_tiny_limits()) else { continue };

            let names: Vec<String> = locks.own().map(|(name, _)| name.to_owned()).collect();
            for name in names.into_iter().filter(|name| !name.contains(NAME)) {
                sim.command(node, Command::Unlock(name))?;
            }
            if self.drained.insert(node) {
                sim.apply(Op::ShardWeight { node, weight: 0 })?;
            }
        }
        Ok(())
    }

    /// Removes and returns the parts that are served now.
    pub(super) fn take_served(
        &mut self,
        cluster: &Cluster<Node>,
        members: &[Index],
        results: &Results,
    ) -> Vec<Part> {
        let nodes =
            || members.iter().filter_map(|index| Some((cluster.node(*index)?, cluster.local_now(*index))));
        let is_owned = |shard| {
            nodes().any(|(node, now)| node.shards(NAME).is_some_and(|set| set.token(shard, now).is_some()))
        };

        let is_served = |part: &mut Part| match part {
            Part::Broadcast => members.iter().all(|member| results.receivers.contains(member)),
            Part::Kv => nodes().all(|(node, _)| !lacks_key(node)),
            Part::Lock => nodes().any(|(node, now)| node.locks().token(NAME, now).is_some()),
            Part::Shards => (0..SHARDS).all(is_owned),
            Part::Register => results.has_committed,
        };
        self.unserved.extract_if(.., is_served).collect()
    }

    /// Gives up the lock and the shard set, so that the rest of the plan runs without them.
    pub(super) fn withdraw(self, sim: &mut Sim<Node>) -> Result<(), Violation> {
        for client in self.clients {
            sim.command(client, Command::Unlock(NAME.to_owned()))?;
            sim.command(client, Command::CloseShards(NAME.to_owned()))?;
        }
        self.drained.into_iter().try_for_each(|node| sim.apply(Op::ShardWeight { node, weight: 1 }))
    }
}

fn lacks_key(node: &Node) -> bool {
    node.kv().is_kept() && node.kv().entry(NAME).is_none()
}

/// Writes the KV key once. If the plan has used up the quota, deletes the largest value for the next attempt.
fn write_key(sim: &mut Sim<Node>, client: Index) -> Result<(), Violation> {
    if sim.cluster().node(client).is_some_and(lacks_key) {
        sim.command(client, Command::Kv(vec![Write::put(NAME, "served")]))?;
    }

    let refusing = sim.cluster().node(client).filter(|node| lacks_key(node));
    let largest = refusing.and_then(|node| node.kv().list("").max_by_key(|entry| entry.bytes.len()));
    let Some(key) = largest.map(|entry| entry.key.into_owned()) else { return Ok(()) };
    sim.command(client, Command::Kv(vec![Write::delete(key)]))
}
