//! Applies the operations of plans and scenarios.

use core::time::Duration;

use bruit_core::quorum::{Roster, RosterChange, Rule, Seat};
use bruit_core::shards::ShardSet;
use bruit_core::{Broadcast, Command, Expect, Query, Time, Write};

use super::check::Violation;
use super::happening::Memory;
use super::op::{LeaderFault, Op, Release};
use super::payload::payload;
use super::sim::CrashPoint;
use super::sim::Sim;
use crate::base::Index;
use crate::network::Partition;
use crate::process::{Join, Process, Spawn};

/// How often [`Op::AwaitLeader`] looks for a leader.
const LEADER_POLL: Duration = Duration::from_millis(100);
/// Until this time, [`Op::Roster`] repeats a first roster that the node has refused.
const FIRST_ROSTER_PATIENCE: Time = Time::from_secs(10);

impl<P: Process> Sim<P> {
    /// Applies an operation immediately.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn apply(&mut self, op: Op) -> Result<(), Violation> {
        match op {
            Op::Spawn { .. }
            | Op::Partition { .. }
            | Op::HealAll
            | Op::Crash { .. }
            | Op::Restart { .. }
            | Op::Voters { .. }
            | Op::NameVoters { .. }
            | Op::Command { .. }
            | Op::NewCluster
            | Op::Reboots
            | Op::OpenShards { .. }
            | Op::ShardWeight { .. } => self.apply_basic(op),
            Op::Heal { cut } => self.heal(cut),
            Op::Pause { node } => self.pause(node),
            Op::Resume { node, release } => self.resume(node, release),
            Op::Move { node } => self.move_to_new_address(node),
            Op::Clone { node, clock } => self.clone_with_clock(node, clock).map(drop),
            Op::TakeOver { node, former } => self.take_over_if_crashed(node, former),
            Op::Replace { former } => self.replace(former).map(drop),
            Op::Arrive { through, former } => self.spawn_through(&through, former),
            Op::Depart { node, within } => self.depart(node, within),
            Op::Save { node } => self.save(node),
            Op::Copy { node } => self.copy(node).map(drop),
            Op::WallClock { node, clock } => self.set_wall_clock(node, clock),
            Op::Disk { node, fails } => self.set_disk_fails(node, fails),
            Op::DiskDelay { node, delay } => self.set_disk_delay_of(node, delay),
            Op::LinkRate { node, kbit, queue_bytes } => self.set_link_rate(node, kbit, queue_bytes),
            Op::EventCost { node, cost } => self.set_event_cost(node, cost),
            Op::Inbox { node, bytes } => {
                self.set_inbox(node, bytes as usize);
                Ok(())
            }
            Op::ClockRate { node, ppm } => self.set_clock_rate(node, ppm),
            Op::LateTicks { node, by } => {
                self.set_late_ticks(node, by);
                Ok(())
            }
            Op::Join { node } => self.join_after_start(node),
            Op::SetMeta { node, bytes } => {
                let meta = self.generate_payload(node, bytes as usize);
                self.command(node, Command::SetMeta(meta))
            }
            Op::RemovePeer { node, peer } => {
                let id = self.cluster.id(peer);
                self.command(node, Command::RemovePeer(id))
            }
            Op::Answers { node, answers, after } => {
                self.set_answers(node, answers, after);
                Ok(())
            }
            Op::Admit { node, peer, admission } => {
                let id = self.cluster.id(peer);
                self.command(node, Command::Admit { id, admission })
            }
            Op::Leave { node, within } => self.command(node, Command::Leave { within }),
            Op::Network { network } => self.set_network(network),
            Op::Broadcast { node, topic, text, bytes, count, report } => (0..count).try_for_each(|_| {
                let payload = text.as_ref().map(|text| text.clone().into_bytes());
                let payload = payload.unwrap_or_else(|| self.generate_payload(node, bytes as usize));
                let first = None;
                let mut broadcast = Broadcast::new(topic.clone(), payload);
                broadcast.report = report;
                broadcast.first = first;
                self.command(node, Command::Broadcast(broadcast))
            }),
            Op::Write { node, key, count, bytes, ttl } => {
                let keys = (key..key + count).map(|number| format!("k{number}"));
                let writes = self.generate_writes(node, keys, bytes, ttl, Expect::Anything);
                self.command(node, Command::Write(writes))
            }
            Op::Kv { node, key, count, bytes, ttl, if_absent } => {
                let expect = if if_absent { Expect::Nothing } else { Expect::Anything };
                let keys = (key..key + count).map(|number| format!("c{number}"));
                let writes = self.generate_writes(node, keys, bytes, ttl, expect);
                self.command(node, Command::Kv(writes))
            }
            // Skip the query if the member has no data layer.
            Op::Query { node, .. } | Op::QueryTo { node, .. }
                if self.cluster.node(node).is_some_and(|node| !node.kv().is_kept()) =>
            {
                Ok(())
            }
            Op::Query { node, bytes, within } => {
                let payload = self.generate_payload(node, bytes as usize);
                self.command(node, Command::Query(Query::new("load", payload).within(within)))
            }
            Op::QueryTo { node, to, bytes, within } => {
                let members = to.into_iter().map(|member| self.cluster.id(member)).collect();
                let query = Query::new("load", self.generate_payload(node, bytes as usize)).within(within);
                self.command(node, Command::QueryTo { members, query })
            }
            Op::Roster { node, voters, others, domains } => {
                let roster = self.roster(Index(0), voters, others, domains);
                self.command(node, Command::ChangeRoster(RosterChange::Replace(roster)))?;

                // A first roster with leases needs running voters, which the node must discover first.
                let lacks_roster =
                    self.cluster.node(node).is_some_and(|node| node.quorum().roster().is_none());
                if lacks_roster && self.cluster.now < FIRST_ROSTER_PATIENCE {
                    self.schedule(
                        self.cluster.now + LEADER_POLL,
                        Op::Roster { node, voters, others, domains },
                    );
                }
                Ok(())
            }
            // These operations already took effect when the nodes were created.
            Op::Set { .. }
            | Op::SetFor { .. }
            | Op::TinyLimits
            | Op::WithoutCoordination { .. }
            | Op::MembershipOnly => Ok(()),
            Op::HandOver { leaves, lasts } => self.hand_over(leaves, lasts),
            Op::KeyFile { node, keys, unsealed } => self.set_key_file(node, &keys, unsealed),
            Op::Rotate { node, now } => self.rotate_keys(node, now),
            Op::Replay { count } => self.replay(count),
            Op::Leader { fault, lasts } => self.inject_leader_fault(fault, lasts),
            Op::AwaitLeader { within, then } => self.await_leader(within, then),
            Op::CrashLoop { node, count, down, up } => self.crash_loop(node, count, down, up),
            Op::CrashAtWrite { nodes, skip, stored, all, within, down } => {
                let until = self.cluster.now + within;
                self.crash_point =
                    Some(CrashPoint { nodes, skip, is_stored: stored, crashes_all: all, down, until });
                Ok(())
            }
            Op::SetLease { nodes, lease } => {
                self.leases.extend(nodes.into_iter().map(|node| (node, lease)));
                Ok(())
            }
            Op::AddPeer { node, peer } => self.add_peer(node, peer),
            Op::Interface { nodes, network, family, only } => self.add_faces(&nodes, network, family, only),
            Op::Readdress { node } => self.slip(node),
            Op::Nat { node, kind } => self.translate(node, kind),
            Op::Service { nodes } => self.serve(nodes),
            Op::Spoof { node, lasts, answers } => self.steal(node, lasts, answers),
            Op::Learn { nodes } => {
                self.learn_addresses(&nodes);
                Ok(())
            }
            Op::Request { node, number } => self.request(node, number),
            Op::Lose { datagrams } => {
                self.cluster.network.script_losses(&datagrams);
                Ok(())
            }
            Op::Every { period, until, ops } => self.repeat(period, until, ops),
            Op::ToggleLock { node, name, ttl } => self.toggle_lock(node, name, ttl),
            Op::PauseLeader { lasts, release, isolated } => self.pause_leader(lasts, release, isolated),
            Op::BreakLink { from, to, one_way, until } => {
                let cut = if one_way {
                    Partition::OneWay { from: vec![from], to: vec![to] }
                } else {
                    Partition::Pair { a: from, b: to }
                };
                self.partition_for(cut, (Time::ZERO + until).since(self.cluster.now))
            }
            Op::Expect { that, within } => self.expect(that, within),
            Op::Register { node, action, key, bytes, if_unchanged, fence } => {
                let request = self.register_request(node, action, key, bytes);
                self.submit_register_request(node, request, if_unchanged, fence)
            }
            Op::RecoverRegisters { force } => self.recover_registers(force),
            Op::ShardRequest { node, bytes, count, within } => self.send_requests(node, bytes, count, within),
            Op::CancelRequests { node } => self.cancel_requests(node),
            Op::StopIfApproved { node, within } => self.stop_if_approved(node, within),
            Op::RareResults { node, results } => {
                let now = self.now();
                self.cluster.entries[node.get()].host.rare_results.set_due(results, now);
                Ok(())
            }
            Op::DelayRequests { node, max } => {
                self.cluster.entries[node.get()].host.request_delay_max = max;
                Ok(())
            }
            // The trial reads this operation from its plan.
            Op::HealQuorumFirst => Ok(()),
        }
    }

    /// Applies an operation that the playground uses. This method is separate, so that the playground's
    /// binary does not include the code of the other operations.
    #[expect(clippy::wildcard_enum_match_arm, reason = "`apply` lists all operations")]
    #[doc(hidden)]
    pub fn apply_basic(&mut self, op: Op) -> Result<(), Violation> {
        match op {
            Op::Spawn { count, through, seeds } => {
                let first = if seeds == 0 { Join::Later } else { Join::First(seeds as usize) };
                let join = through.map_or(first, Join::Through);
                (0..count).try_for_each(|_| self.spawn(Spawn::new().join(join.clone())).map(drop))
            }
            Op::Partition { ref cut, in_flight, flap, lasts, gray } => {
                let id = self.partition_with(cut, in_flight, flap, gray)?;
                self.applied.cut_ops.push((id, op));
                if let Some(lasts) = lasts {
                    self.schedule(self.cluster.now + lasts, Op::Heal { cut: id });
                }
                Ok(())
            }
            Op::HealAll => self.heal_all(),
            Op::Crash { node } => self.crash(node),
            Op::Restart { node, memory } => self.restart(node, memory),
            Op::Voters { node, first, voters, force } => {
                let change = if force { RosterChange::Force } else { RosterChange::Replace };
                let roster = self.roster(first, voters, 0, 0);
                self.command(node, Command::ChangeRoster(change(roster)))
            }
            Op::NameVoters { voters } => {
                self.voters = voters;
                (0..self.cluster.len()).try_for_each(|index| self.name_voters(Index::new(index)))
            }
            Op::Command { node, command } => self.command(node, command),
            Op::Reboots => {
                self.reboots_hosts = true;
                Ok(())
            }
            Op::NewCluster => {
                self.is_new_cluster = true;
                Ok(())
            }
            Op::OpenShards { name, count, min_members, ttl } => {
                let set = ShardSet::new(name, count).min_members(min_members);
                self.open_shards(ttl.into_iter().fold(set, ShardSet::ttl))
            }
            Op::ShardWeight { node, weight } => self.set_shard_weight(node, weight),
            _ => unreachable!("the caller passes only basic operations"),
        }
    }

    fn partition_for(&mut self, cut: Partition, lasts: Duration) -> Result<(), Violation> {
        let id = self.partition(&cut)?;
        self.schedule(self.cluster.now + lasts, Op::Heal { cut: id });
        Ok(())
    }

    /// Returns the target of a leader fault: the leader, or the first process if there is none.
    fn target_leader(&mut self) -> Index {
        let leader = self.cluster.leaders().next();
        self.applied.leaders_hit += u64::from(leader.is_some());
        leader.unwrap_or(Index(0))
    }

    fn await_leader(&mut self, within: Duration, then: Box<Op>) -> Result<(), Violation> {
        if within.is_zero() || self.cluster.leaders().next().is_some() {
            return self.apply(*then);
        }

        let wait = within.min(LEADER_POLL);
        self.schedule(self.cluster.now + wait, Op::AwaitLeader { within: within - wait, then });
        Ok(())
    }

    fn crash_loop(
        &mut self,
        node: Option<Index>,
        count: u32,
        down: Duration,
        up: Duration,
    ) -> Result<(), Violation> {
        let Some(count) = count.checked_sub(1) else { return Ok(()) };
        let node = node.unwrap_or_else(|| self.target_leader());
        // If the process is already down, another fault crashed it, and that fault will restart it.
        if self.cluster.node(node).is_none() {
            return Ok(());
        }

        let restart = self.cluster.now + down;
        self.schedule(restart, Op::Restart { node, memory: Memory::Disk });
        self.schedule(restart + up.max(Op::PERIOD_MIN), Op::CrashLoop { node: Some(node), count, down, up });

        self.applied.loop_crashes += 1;
        self.crash(node)
    }

    fn pause_leader(
        &mut self,
        lasts: Duration,
        release: Release,
        isolated: Option<Duration>,
    ) -> Result<(), Violation> {
        let node = self.target_leader();
        if let Some(isolated) = isolated {
            self.partition_for(Partition::Isolate { nodes: vec![node] }, isolated)?;
        }

        self.schedule(self.cluster.now + lasts, Op::Resume { node, release });
        self.pause(node)
    }

    fn hand_over(&mut self, leaves: bool, lasts: Duration) -> Result<(), Violation> {
        let node = self.target_leader();
        let now = self.cluster.now;
        if !leaves {
            self.schedule(now + lasts, Op::Command { node, command: Command::Stand });
            return self.command(node, Command::Resign);
        }

        self.schedule(now + lasts * 3 / 4, Op::Crash { node });
        self.schedule(now + lasts, Op::Restart { node, memory: Memory::Disk });
        self.command(node, Command::Leave { within: lasts / 2 })
    }

    fn inject_leader_fault(&mut self, fault: LeaderFault, lasts: Duration) -> Result<(), Violation> {
        let node = self.target_leader();
        if fault == LeaderFault::RestartOthers {
            let others: Vec<Index> = self.cluster.running().filter(|other| *other != node).collect();
            for other in others {
                self.crash(other)?;
                self.restart(other, Memory::Disk)?;
            }
        }

        let (inject, recover) = match fault {
            LeaderFault::Isolate | LeaderFault::RestartOthers => {
                return self.partition_for(Partition::Isolate { nodes: vec![node] }, lasts);
            }
            LeaderFault::Pause => (Op::Pause { node }, Op::Resume { node, release: Release::InboxFirst }),
            LeaderFault::Crash => (Op::Crash { node }, Op::Restart { node, memory: Memory::Disk }),
        };
        self.schedule(self.cluster.now + lasts, recover);
        self.apply(inject)
    }

    fn roster(&self, Index(first): Index, voters: u32, others: u32, domains: u32) -> Roster {
        let seat = |index: u32| {
            let domain = if domains > 0 { format!("d{}", index % domains) } else { String::new() };
            let id = self.cluster.id(Index(index));
            let addr = self.cluster.addr(Index(index));
            let name = id.to_string();
            let voter = index < first + voters;
            (id, Seat { voter, ..Seat::new(name).domain(domain).addr(addr) })
        };

        let indices = (first..first + voters + others).filter(|index| (*index as usize) < self.cluster.len());
        let rule = if domains > 0 { Rule::ActiveDomains } else { Rule::Majority };
        let mut roster = Roster { rule, ..Roster::default() };

        // `collect` would add a sort routine to the playground's module.
        roster.nodes.extend(indices.map(seat));
        roster
    }

    /// Generates one write with a unique value for each key, or a deletion if `bytes` is zero.
    fn generate_writes(
        &mut self,
        node: Index,
        keys: impl Iterator<Item = String>,
        bytes: u32,
        ttl: Option<Duration>,
        expect: Expect,
    ) -> Vec<Write> {
        let write = |key| {
            let mut write = Write::delete(key).expect(expect);
            write.value = (bytes > 0).then(|| self.generate_payload(node, bytes as usize));
            write.ttl = ttl;
            write
        };
        keys.map(write).collect()
    }

    /// Generates a payload that is unique in this run.
    pub(super) fn generate_payload(&mut self, node: Index, bytes: usize) -> Vec<u8> {
        self.serial += 1;
        payload(self.cluster.id(node), self.serial, bytes)
    }

    /// Broadcasts a generated payload of this length from a process. The minimum is 24 bytes, the size of the
    /// payload's header.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn broadcast(&mut self, node: Index, bytes: usize) -> Result<(), Violation> {
        let payload = self.generate_payload(node, bytes);
        self.command(node, Command::Broadcast(Broadcast::new("", payload)))
    }
}
