//! The subsystems of a node and the order in which they run. This file only routes events.
//!
//! Each event takes one pass: its subsystem handles it, the resulting signals go to the other subsystems, and
//! finally the free space in the outgoing datagrams is filled with queued updates and broadcasts. Each
//! subsystem owns its state, deadlines and random number generator. The upper layers see the cluster through
//! [`Peers`](crate::membership::Peers) and never hold a reference to each other.

mod admin;
mod explain;
mod leave;
mod roster;
mod sealed;
mod unconfirmed;
mod upper;

use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::api::action::Notice;
use crate::api::boot::{Boot, Phase};
use crate::api::command::{Answer, Command, Unchanged};
use crate::base::deadlines::soonest;
use crate::base::id::Slot;
use crate::base::rng::{Rng, Stream};
use crate::base::time::Time;
use crate::config::{Config, ElectionMode, ExtendedConfig};
use crate::context::{Ctx, Signal};
use crate::error::{ConfigError, Rejected};
use crate::link::{Packed, Shares};
use crate::membership::{IncomingDatagram, Membership};
use crate::quorum::Evidence;
use crate::reconcile::{MEMBERS, TABLES};
use crate::requests::Destination;
use crate::shards::{Services, Shards};
use crate::wire::{Capability, Datagram, Kind, KvEntries, LockTerms, Message, Trust};
use crate::{election, quorum, registers};
use unconfirmed::UnconfirmedWrites;
use upper::CachedUpperLayers;

pub(crate) use explain::Explainer;
pub(crate) use upper::UpperLayers;

/// All subsystems, and their shares of the space in a datagram.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Subsystems {
    pub(crate) upper: CachedUpperLayers,
    pub(crate) membership: Membership,
    pub(crate) unconfirmed: UnconfirmedWrites,
    shares: Shares,
}

/// The subsystems that queue messages and compete for space in a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Membership,
    Broadcast,
}

impl Class {
    const ALL: [Self; 2] = [Self::Membership, Self::Broadcast];
}

impl Subsystems {
    pub(crate) fn new(
        boot: Boot,
        config: &Config,
        extended: &ExtendedConfig,
        now: Time,
    ) -> Result<Self, ConfigError> {
        let epoch = boot.epoch(Rng::new(boot.seed, Stream::Epoch).next_u64())?;
        let upper = CachedUpperLayers::new(&boot, epoch, config, now)?;
        let mut membership = Membership::new(boot, epoch, config, now);
        if upper.get().registers.has_table() {
            membership.members.add_capability(Capability::RegisterTable);
        }
        if extended.election.confirm_roster {
            membership.members.add_capability(Capability::ConfirmsRoster);
        }
        membership.members.set_register_use(upper.get().registers.known_use());
        if let Some(boot) = upper.get().election.saved_boot() {
            membership.members.declare_ended(boot);
        }

        let shares = Shares::new(Class::ALL.len());
        Ok(Self { upper, membership, unconfirmed: UnconfirmedWrites::default(), shares })
    }

    /// Returns the root hashes of all reconciled tables, by table number.
    pub(crate) fn roots(&self) -> [u64; TABLES] {
        let [_, map_versions, marks] = self.upper.roots();
        [self.membership.members.root(), map_versions, marks]
    }

    pub(crate) const fn quorum_view(&self) -> quorum::View<'_> {
        self.upper.get().quorum.view(&self.membership)
    }

    pub(crate) fn election_view<'a>(&'a self, config: &'a Config, now: Time) -> election::View<'a> {
        let election = &self.upper.get().election;
        let quorum_state = self.quorum_view().quorum_state();
        election::View { election, membership: &self.membership, config, quorum_state, now }
    }

    pub(crate) const fn register_view(&self) -> registers::View<'_> {
        let upper = self.upper.get();
        let services =
            registers::Services::new(self.membership.peers(), &upper.quorum, &upper.election, upper.locks());
        registers::View { registers: &upper.registers, services }
    }

    /// Returns the earliest deadline of any subsystem.
    pub(crate) fn next_wake(&self) -> Option<Time> {
        if self.membership.awaits_reseed() {
            return self.upper.get().next_coordination_wake();
        }
        soonest(soonest(self.membership.next_wake(), self.upper.next_wake()), self.unconfirmed.next_wake())
    }

    /// Lets membership detect a pause of this process before the event is handled (rule B7).
    pub(crate) fn before_event(&mut self, cx: &mut Ctx<'_>) {
        let wake = if self.membership.may_be_late(cx) { self.next_wake() } else { None };
        self.membership.before_event(wake, cx);
    }

    pub(crate) fn on_datagram(&mut self, from: SocketAddr, bytes: &[u8], cx: &mut Ctx<'_>) {
        cx.stats.datagrams_received += 1;
        cx.stats.bytes_received += bytes.len() as u64;
        if !self.membership.is_listening() {
            cx.stats.dropped_stopped += 1;
            return self.on_dormant_datagram(from, bytes, cx);
        }

        let Some(datagram) = cx.link.open(bytes, cx.stats) else {
            if let Some(datagram) = cx.link.parse_from_other_cluster(bytes) {
                self.membership.on_other_cluster(datagram, from, cx);
            }
            return;
        };
        self.membership.note_contact(&datagram, cx);
        self.drain_signals(cx);

        // Nearly all datagrams are steady-state probes, so their fast path is checked first.
        match datagram.messages.lone_probe() {
            Some(probe)
                if self.upper.stays_idle_after(probe.roots, probe.kv_root())
                    && self.membership.try_fast_path(&datagram.header, &probe, from, cx) =>
            {
                self.membership.on_fast_path_probe(&datagram.header, probe, from, cx)
            }
            _ if self.membership.ignores_multicast_join(&datagram, from, cx) => {}
            _ if self.membership.members.concerns_only_local_id(datagram.header.sender) => {
                self.membership.on_id_datagram(&datagram, from, bytes.len(), cx)
            }
            _ => self.on_messages(datagram, from, bytes.len(), cx),
        }
    }

    /// Handles the messages of a datagram in order, and then sends a combined response.
    fn on_messages(&mut self, datagram: Datagram<'_>, from: SocketAddr, len: usize, cx: &mut Ctx<'_>) {
        self.membership.members.prefetch_records(&datagram.messages);
        let mut arrival = self.membership.on_header(&datagram.header, from, len, cx);

        // Skip already known member records in bulk, but only if the sender uses its validated address.
        // Otherwise the sender's own record must be handled, to start the validation of its advertised
        // address.
        let trust = arrival.trust();
        let may_skip_repeats = trust >= Kind::Alive.standing() && trust != Trust::Member;

        let mut messages = datagram.messages;
        let mut index = 0;
        loop {
            if may_skip_repeats {
                index += self.membership.members.consume_known_records(&arrival, &mut messages, cx);
            }

            let Some(message) = messages.next_whole() else { break };
            let must_be_alone = message.as_ref().is_ok_and(|message| message.kind().is_standalone());
            match message {
                Ok(_) if must_be_alone && index > 0 => cx.stats.dropped_invalid += 1,
                Ok(message) => self.on_message(&mut arrival, &message, cx),
                Err(error) => cx.stats.count_undecodable(error),
            }
            self.drain_signals(cx);

            if (must_be_alone && index == 0) || !self.membership.is_listening() {
                return;
            }
            index += 1;
        }

        self.membership.respond(&arrival, cx);
    }

    /// Passes a message to its subsystem. If the sender's trust level is too low for this kind of message,
    /// the message is counted and ignored (rule B10).
    fn on_message(&mut self, arrival: &mut IncomingDatagram, message: &Message<'_>, cx: &mut Ctx<'_>) {
        let trust = arrival.trust();
        if trust < message.kind().standing() {
            let counter = match trust {
                Trust::Stale => &mut cx.stats.ignored_stale,
                Trust::Unknown | Trust::Member | Trust::Validated => &mut cx.stats.ignored_unknown_sender,
            };
            *counter += 1;
            return;
        }

        let Self { membership, upper, .. } = self;
        let from = arrival.peer();
        match message {
            Message::Swim(message) => membership.on_message(arrival, message, cx),
            Message::Reconcile(message) if message.table() == MEMBERS => {
                membership.members.on_reconcile(arrival, message, cx)
            }
            Message::Forwarding(envelope) => {
                let peers = membership.peers();
                if let Some((sender, message)) = peers.on_envelope((from, arrival.boot()), *envelope, cx) {
                    upper.get_mut().on_message(sender, &message, peers, cx);
                    cx.forwarded = None;
                    membership.forwarders.remember(sender.id, from.id);
                }
            }
            Message::Unknown { .. } => cx.stats.ignored_unknown += 1,
            Message::Reconcile(_)
            | Message::Gossip(_)
            | Message::Queries(_)
            | Message::Scuttle(_)
            | Message::Quorum(_)
            | Message::Locks(_)
            | Message::Registers(_)
            | Message::Requests(_)
            | Message::WithSummary(..)
            | Message::Election(_) => upper.get_mut().on_message(from, message, membership.peers(), cx),
        }

        if trust == Trust::Validated
            && let Some(roots) = message.roots()
            && !upper.stays_idle_after(roots, message.kv_root())
        {
            upper.get_mut().on_roots(from, message, roots, membership.peers(), cx);
        }
    }

    /// Reseeds all subsystems, because this process may be a clone of another process (rule A2c).
    pub(crate) fn on_seed(&mut self, seed: [u8; 32], cx: &mut Ctx<'_>) {
        self.upper.get_mut().on_seed(seed);
        if let Some(within) = self.membership.on_seed(seed, cx) {
            self.drain_signals(cx);
            // Start the leave that was deferred until the reseed. It fails only if the node no longer runs.
            drop(self.leave(within, cx));
        }
    }

    pub(crate) fn on_tick(&mut self, cx: &mut Ctx<'_>) {
        if self.membership.awaits_reseed() {
            return;
        }

        self.membership.on_tick(cx);
        if cx.link.seal.is_some() {
            self.follow_rotations(cx);
        }
        self.drain_signals(cx);

        if self.upper.next_wake().is_some_and(|at| at <= cx.now) {
            self.upper.get_mut().on_tick(self.membership.peers(), cx);
            self.follow_shards(Shards::on_tick, cx);
        }
        if self.upper.get().requests.is_active() {
            self.upper.get_mut().requests.on_tick();
        }

        while let Some(slot) = self.unconfirmed.pop_due(cx.now) {
            let messages = if slot == Slot::SeenSet { self.upper.get().broadcast.blocked() } else { 0 };
            cx.out.notify(Notice::Unstored { slot, messages });
        }
    }

    /// Tracks this event's disk writes until they are confirmed. The first `before` actions belong to earlier
    /// events.
    pub(crate) fn await_writes(&mut self, before: usize, cx: &Ctx<'_>) {
        let needs_disk = UnconfirmedWrites::is_needed(cx.config);
        if !needs_disk && (self.upper.is_idle() || !self.upper.get().registers.is_active()) {
            return;
        }

        // Every member stores whether there are registers, but only a voter's commits wait for that.
        let is_voter = || self.upper.get().quorum.rosters.local.is_voter();
        for (slot, serial) in cx.out.writes(before) {
            let delays_commits = matches!(slot, Slot::Registers | Slot::RegistersLog)
                || slot == Slot::RegisterUse && is_voter();
            if needs_disk || delays_commits {
                self.unconfirmed.on_write(slot, serial, cx.now);
            }
        }
        // A node that has stopped sets no timers.
        if matches!(self.membership.members.phase(), Phase::Left | Phase::Ended) {
            self.unconfirmed.clear();
        }
    }

    pub(crate) fn on_command(&mut self, command: Command, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        // Do not write the cluster name for these commands. They store nothing, and a driver may issue them
        // before its disk is ready.
        if !matches!(
            command,
            Command::SetKeyring(_) | Command::SetWallClock { .. } | Command::PredecessorEnded { .. }
        ) {
            self.upper.get_mut().quorum.rosters.disk.write_cluster_name(cx);
        }

        // A roster from disk may require this node to be dormant.
        self.apply_roster(cx);

        let Self { membership, upper, .. } = self;
        let is_lock_request =
            matches!(command, Command::Lock(_) | Command::LockFor { .. } | Command::LockAsStandby(_));
        if is_lock_request || matches!(command, Command::ListLocks { .. }) {
            upper.get_mut().follow_leader(true, membership.peers(), cx);
        }

        let upper = upper.get_mut();
        if let Command::Write(writes) | Command::WriteIfChanged(writes) = &command {
            upper.shards.reject_reserved_keys(writes)?;
        }

        let leave = upper.leave;
        let UpperLayers { broadcast, store, kv, queries, quorum, election, .. } = upper;
        match command {
            // A node in an inactive domain defers the join. A running node still joins, because it notifies
            // the other members before it becomes dormant.
            Command::Join { seeds }
                if quorum.rosters.local.is_inactive() && membership.peers().phase() != Phase::Running =>
            {
                membership.defer_join(&seeds)
            }
            Command::Join { .. } | Command::OpenShards(_) if leave.is_some() => Err(Rejected::Leaving),
            _ if is_lock_request && leave.is_some_and(leave::Leave::is_releasing_locks) => {
                Err(Rejected::Leaving)
            }
            Command::Join { seeds } => {
                let answer = membership.join(&seeds, cx);
                kv.on_join_targets_added(membership.peers());
                answer
            }
            Command::Leave { within } => self.leave(within, cx),
            Command::LeavePermanently { within } => self.leave_permanently(within, cx),
            Command::PersistBeforeStop => Ok(self.persist_before_stop(cx)),
            Command::SetMeta(meta) => membership.members.set_meta(meta, cx),
            Command::SetTags(tags) => membership.members.set_tags(&tags, cx),
            Command::SetAddr(addr) => membership.members.set_addr(addr, cx),
            Command::Ping { id, addr } => membership.ping(id, addr, cx),
            Command::AddPeer(addr) => {
                let answer = membership.add_peer(addr, cx);
                kv.on_join_targets_added(membership.peers());
                answer
            }
            Command::SetPeers(peers) => {
                let answer = membership.set_peers(&peers, cx);
                kv.on_join_targets_added(membership.peers());
                answer
            }
            Command::RemovePeer(id) => membership.members.remove_peer(id, cx),
            Command::Broadcast(message) => broadcast.submit(&message, membership.peers(), cx),
            Command::Write(writes) => store.write(&writes, Unchanged::Write, membership.peers(), cx),
            Command::WriteIfChanged(writes) => store.write(&writes, Unchanged::Skip, membership.peers(), cx),
            Command::Kv(writes) => kv.write(&writes, Unchanged::Write, membership.peers(), cx),
            Command::KvIfChanged(writes) => kv.write(&writes, Unchanged::Skip, membership.peers(), cx),
            Command::SetWallClock { nanos } => Ok(kv.set_wall_clock(nanos, cx.now)),
            Command::ChangeRoster(change) => {
                upper.change_roster(change, Evidence::View, membership.peers(), cx)
            }
            Command::ChangeRosterChecked(change) => {
                upper.change_roster(change, Evidence::RollCall, membership.peers(), cx)
            }
            Command::KeepVote if leave.is_some() => Err(Rejected::Leaving),
            Command::KeepVote => {
                membership.members.set_gives_up_vote(false, cx);
                Ok(Answer::Done)
            }
            Command::GiveUpVote => quorum.rosters.give_up_vote(membership.peers(), cx),
            Command::SetStatus { id, status } => quorum.set_status(id, status, cx),
            Command::SetPriority(priority) => {
                election.set_candidacy(|candidacy| candidacy.priority = priority, membership.peers(), cx)
            }
            Command::Resign => {
                upper.prepare_handover(cx);
                upper.election.set_candidacy(|candidacy| candidacy.stands = false, membership.peers(), cx)
            }
            Command::Stand => {
                election.set_candidacy(|candidacy| candidacy.stands = true, membership.peers(), cx)
            }
            Command::Admit { id, admission } => membership.members.admit(id, admission, cx),
            Command::SetKeyring(keyring) => self.set_keyring(keyring, cx),
            Command::Query(query) => {
                let payload = queries.encode(&query)?;
                let id = broadcast.send_query(payload, membership.peers(), cx)?;
                queries.on_sent(id, &query, membership.peers(), cx);
                Ok(Answer::Querying(id))
            }
            Command::ExpectMembers { within } => {
                membership.expect_members(within, cx);
                Ok(Answer::Done)
            }
            Command::QueryTo { members, query } => {
                queries.start_direct(&members, query, membership.peers(), cx)
            }
            Command::CancelQuery(query) => Ok(queries.cancel(query, cx)),
            Command::Respond { query, response } => queries.respond(query, response, membership.peers(), cx),
            Command::Lock(name) => {
                upper.lock(&name, LockTerms::ordinary(cx.config.election.lock_ttl()), membership.peers(), cx)
            }
            Command::LockFor { name, ttl } => {
                upper.lock(&name, LockTerms::ordinary(ttl), membership.peers(), cx)
            }
            Command::LockAsStandby(name) => {
                let terms = LockTerms { ttl: cx.config.election.lock_ttl(), is_standby: true };
                upper.lock(&name, terms, membership.peers(), cx)
            }
            Command::Administer(request) => self.submit_admin_request(&request, cx),
            Command::AbandonShard { set, shard, token } => {
                upper.locks_mut(cx);
                Ok(upper.shards.abandon(&set, shard, token, cx))
            }
            Command::PredecessorEnded { boot, stopped_for } => {
                // Without a roster, the process had neither a lease nor a lock.
                if quorum.rosters.is_restored {
                    membership.members.declare_ended(boot);
                    election.on_predecessor_ended(boot, stopped_for, cx.now);
                }
                Ok(Answer::Done)
            }
            Command::NewCluster => upper.declare_new_cluster(membership.peers(), cx),
            Command::ListLocks { from, skip } => {
                quorum.rosters.require_leases()?;
                upper.locks_mut(cx).list(from, skip, membership.peers(), cx)
            }
            Command::Unlock(name) => {
                upper.shards.reject_reserved_lock(&name)?;
                upper.locks_mut(cx).unlock_all(&[name], membership.peers(), cx);
                Ok(Answer::Done)
            }
            Command::OpenShards(options) => {
                let (shards, services) = upper.shard_services(membership, cx);
                shards.open(options, &services, cx)
            }
            Command::ReleaseShard { set, shard, token } => {
                let (shards, mut services) = upper.shard_services(membership, cx);
                Ok(shards.release(&set, shard, token, &mut services, cx))
            }
            Command::Request(request) => {
                let (requests, services) = upper.request_services(membership.peers());
                requests.submit(&request, &services, cx)
            }
            Command::CancelRequest(id) => {
                let (requests, services) = upper.request_services(membership.peers());
                Ok(requests.cancel(id, &services, cx))
            }
            Command::TakeRequest { set, shard, token } => {
                let (requests, services) = upper.request_services(membership.peers());
                Ok(requests.take(&Destination::Shard { set, shard }, token, services.routes, cx))
            }
            Command::AnswerRequest { id, reply } => Ok(upper.requests.answer(id, reply, cx.now)),
            Command::Register(request) => {
                quorum.require_lock_support(membership.peers(), cx)?;
                upper.registers.submit(request, cx)
            }
            Command::RecoverRegisters(source) => {
                quorum.require_lock_support(membership.peers(), cx)?;
                let (registers, services) = upper.register_services(membership.peers());
                registers.recover(source, services, cx)
            }
            Command::CloseShards(set) => Ok(upper.shards.close(&set, cx)),
            Command::NameVoters(voters) => {
                let answer = quorum.name_voters(&voters)?;
                if !quorum.has_roster() {
                    membership.expect_voters(&voters.ids());
                }
                Ok(answer)
            }
            Command::Discovery(report) => {
                let answer = membership.on_discovery(report, cx);
                kv.on_join_targets_added(membership.peers());
                answer
            }
        }
    }

    /// Notifies the subsystem that owns `slot` that its write is durable.
    ///
    /// No subsystem waits for the write of the epoch. If that write is lost, the next boot learns the old
    /// epoch from another member and raises its own (rule A1).
    pub(crate) fn on_stored(&mut self, slot: Slot, serial: u64, cx: &mut Ctx<'_>) {
        self.unconfirmed.on_stored(slot, serial, cx.now);
        let upper = self.upper.get_mut();
        match slot {
            Slot::SeenSet => upper.broadcast.on_stored(serial, self.membership.peers(), cx),
            Slot::Ballot => upper.election.on_stored(serial, self.membership.peers(), cx),
            Slot::Map | Slot::Roster | Slot::Life => upper.quorum.rosters.on_stored(slot, serial, cx),
            Slot::Kv | Slot::KvRecent | Slot::KvLatest => {
                upper.kv.on_stored(slot, serial, cx);
                upper.quorum.rosters.on_kv_stored(slot, serial);
                // A node that has stopped starts no further write.
                if !matches!(self.membership.peers().phase(), Phase::Left | Phase::Ended) {
                    upper.kv.clear_outdated_slots(cx);
                }
            }
            Slot::Registers | Slot::RegistersLog | Slot::RegisterUse => {
                let (registers, services) = upper.register_services(self.membership.peers());
                registers.on_stored(slot, serial, services, cx)
            }
            Slot::Epoch | Slot::Members | Slot::Locks => {}
        }
    }

    /// Completes an event: routes the signals, sends the due broadcasts, and fills the outgoing datagrams.
    pub(crate) fn after_event(&mut self, cx: &mut Ctx<'_>) {
        self.drain_signals(cx);
        if self.membership.awaits_reseed() {
            return cx.out.discard_datagrams();
        }

        if !self.upper.is_idle() {
            self.update_upper_layers(cx);
            while self.follow_admin(cx) {
                self.drain_signals(cx);
                self.update_upper_layers(cx);
            }
        }

        let has_queued = !self.upper.is_idle() && self.upper.get().broadcast.has_queued();
        if has_queued || self.membership.members.has_updates() {
            self.fill_datagrams(cx);
        }
        self.upper.refresh_idle_summary(cx.config);
    }

    /// Lets the upper layers react to the event, and flushes their messages and notices.
    fn update_upper_layers(&mut self, cx: &mut Ctx<'_>) {
        if self.upper.get().quorum.is_bootstrapping() {
            self.upper.get_mut().quorum.follow_named_voters(self.membership.peers(), cx);
            self.drain_signals(cx);
        }
        if self.upper.get().quorum.has_roster() {
            self.follow_quorum(cx);
            let (registers, services) = self.upper.get_mut().register_services(self.membership.peers());
            registers.follow_generation(services);
        }

        if self.upper.get().kv.awaits_first_contact() {
            self.upper.get_mut().kv.try_start_sync(self.membership.peers(), cx);
        }
        if self.upper.get().leave.is_some() {
            // A timer of the requests or the registers may complete the current stage of the leave.
            self.follow_requests(cx);
            self.follow_registers(cx);
            self.continue_leave(cx);
        }

        if cx.config.election.mode != ElectionMode::Off {
            // A leader that has no lock tokens left needs a new lease (rule E21).
            if self.upper.get().locks().is_out_of_tokens() {
                self.upper.get_mut().election.step_down(self.membership.peers(), cx);
                self.drain_signals(cx);
            }
            self.follow_election(cx);
        }
        self.follow_registers(cx);
        if self.upper.get().quorum.has_roster() {
            self.publish_register_use(cx);
            self.upper.get_mut().follow_leader(false, self.membership.peers(), cx);
        }

        let UpperLayers { broadcast, store, kv, .. } = self.upper.get();
        if store.has_outgoing() || kv.has_outgoing() || broadcast.has_store_payloads() {
            self.exchange_store_payloads(cx);
        }
        let UpperLayers { broadcast, queries, .. } = self.upper.get_mut();
        while let Some((id, age, bytes)) = broadcast.pop_query() {
            queries.on_broadcast(id, age, &bytes, self.membership.peers(), cx);
        }

        self.follow_shards(Shards::follow, cx);
        self.follow_requests(cx);
        let UpperLayers { broadcast, store, kv, requests, .. } = self.upper.get_mut();
        requests.flush(self.membership.peers(), cx);
        if store.has_changes() {
            store.notify_changes(cx);
        }
        if kv.has_changes() {
            kv.notify_changes(cx);
        }
        if broadcast.has_queued() {
            broadcast.flush(self.membership.peers(), cx);
        }
    }

    fn follow_shards(&mut self, call: fn(&mut Shards, &mut Services<'_>, &mut Ctx<'_>), cx: &mut Ctx<'_>) {
        if !self.upper.get().shards.is_idle() {
            let (shards, mut services) = self.upper.get_mut().shard_services(&self.membership, cx);
            call(shards, &mut services, cx);
        }
    }

    fn follow_requests(&mut self, cx: &mut Ctx<'_>) {
        let UpperLayers { requests, queries, .. } = self.upper.get();
        if requests.is_active() || queries.has_request_events() {
            let (requests, mut services) = self.upper.get_mut().request_services(self.membership.peers());
            requests.follow(&mut services, cx);
        }
    }

    fn follow_registers(&mut self, cx: &mut Ctx<'_>) {
        if cx.config.election.mode != ElectionMode::Lease && !self.upper.get().registers.is_active() {
            return;
        }

        let (registers, services) = self.upper.get_mut().register_services(self.membership.peers());
        registers.follow(services, cx);

        let UpperLayers { registers, broadcast, .. } = self.upper.get_mut();
        while let Some((to, batch)) = registers.pop_transfer() {
            broadcast.send_transfer(to, batch, cx);
        }

        // The registers can make the leader step down, which the application must learn in the same event.
        if !cx.signals.is_empty() && cx.config.election.mode == ElectionMode::Lease {
            self.drain_signals(cx);
            self.follow_election(cx);
        }
        self.drain_signals(cx);
    }

    /// Stores and advertises whether the cluster has had registers (rule I7).
    fn publish_register_use(&mut self, cx: &mut Ctx<'_>) {
        let registers = &mut self.upper.get_mut().registers;

        // A driver may configure an idle node before its disk is ready.
        if self.membership.members.phase() != Phase::Idle {
            registers.store_use(cx);
        }
        if self.membership.members.set_register_use(registers.known_use()) {
            self.membership.members.publish_change(cx);
            self.drain_signals(cx);
        }
    }

    fn follow_election(&mut self, cx: &mut Ctx<'_>) {
        let upper = self.upper.get_mut();
        if let Some(successor) = upper.election.successor_for_retirement(self.membership.peers(), cx) {
            upper.hand_over(successor, self.membership.peers(), cx);
        }

        let UpperLayers { quorum, election, .. } = upper;
        election.is_impaired = self.unconfirmed.has_stalled_registers(cx.config.election.lease, cx.now);
        let quorum_state = quorum.view(&self.membership).quorum_state();
        let peers = self.membership.peers();
        election.follow(quorum_state, &quorum.rosters.local, peers, cx);
        if election.may_be_founder(cx) && quorum.rosters.is_founder(peers) {
            election.on_founded(cx.now);
        }
        election.report_abstention(peers, cx);
        self.drain_signals(cx);
    }

    /// Passes received store payloads to the member maps and the KV store, and broadcasts their outgoing
    /// payloads.
    fn exchange_store_payloads(&mut self, cx: &mut Ctx<'_>) {
        let Self { membership, upper, .. } = self;
        let UpperLayers { broadcast, store, kv, .. } = upper.get_mut();
        while let Some((from, id, bytes)) = broadcast.pop_store_payload() {
            if KvEntries::are_in(bytes) {
                kv.on_store_payload(from, id, bytes, membership.peers(), cx);
            } else {
                store.on_segment(from, id, bytes, membership.peers(), cx);
            }
        }

        let flow = broadcast.flow(cx.now);
        store.flush(flow, membership.peers(), cx);
        kv.flush(flow, membership.peers(), cx);
        while let Some(payload) = store.pop_outgoing().or_else(|| kv.pop_outgoing()) {
            broadcast.send_store_payload(&payload, membership.peers(), cx);
        }
        broadcast.evict_store_payloads(cx);
    }

    /// Delivers the pending signals to the subsystems.
    #[inline]
    fn drain_signals(&mut self, cx: &mut Ctx<'_>) {
        if !cx.signals.is_empty() {
            self.route_signals(cx);
        }
    }

    /// The slow path of [`Self::drain_signals`]. Not inlined, so that an event without signals costs one
    /// comparison.
    #[inline(never)]
    fn route_signals(&mut self, cx: &mut Ctx<'_>) {
        let Self { membership, upper, .. } = self;
        let upper = upper.get_mut();
        while let Some(signal) = cx.signals.pop() {
            if matches!(
                signal,
                Signal::MemberKnown(_) | Signal::MemberShown(_) | Signal::MemberGone(_) | Signal::MemberBack
            ) {
                upper.requests.on_member_changed();
            }

            let UpperLayers { broadcast, store, kv, queries, quorum, election, .. } = upper;
            match signal {
                Signal::Started => {
                    broadcast.on_started(membership.peers(), cx);
                    store.on_started(membership.peers(), cx);
                    kv.on_started(membership.peers(), cx);
                    quorum.rosters.on_started(membership.peers(), cx);
                    election.on_started(membership.peers().epoch(), cx);
                    membership.members.schedule_end_of_declaration(cx);
                }
                Signal::FirstContact => {
                    broadcast.on_first_contact(membership.peers(), cx);
                    kv.on_first_contact(cx);
                }
                Signal::MemberKnown(id) => {
                    membership.store_hints_soon(cx);
                    broadcast.on_member_known(id, membership.peers(), cx);
                    store.on_member_epoch(id, membership.peers(), cx);
                    // The member's map is now visible to readers, even if the member has failed.
                    store.mark_all_changed(id);
                    if let Some(boot) = membership.peers().ended_boot(id) {
                        upper.locks_mut(cx).on_process_ended(id, boot, membership.peers(), cx);
                    }
                }
                Signal::MemberEpoch(id) => store.on_member_epoch(id, membership.peers(), cx),
                Signal::MemberShown(id) => store.mark_all_changed(id),
                Signal::MemberLeft(id) => {
                    store.on_member_left(id);
                    election.on_member_left(id, membership.peers(), cx);
                    upper.locks_mut(cx).on_member_left(id, membership.peers(), cx);
                }
                Signal::MemberGone(id) => {
                    broadcast.on_member_gone(id, membership.peers(), cx);
                    store.on_member_gone(id, membership.peers());
                    kv.on_member_gone(id);
                    queries.on_member_gone(id, cx);
                }
                Signal::MemberBack => {
                    broadcast.on_member_returned(membership.peers(), cx);
                    store.on_member_returned(cx);
                    kv.on_member_returned(cx);
                }
                Signal::MemberExpired(id) => {
                    broadcast.on_member_expired(id, membership.peers(), cx);
                    store.on_member_expired(id);
                    queries.on_member_expired(id);
                }
                Signal::MemberSilent(id) => membership.probe_soon(id),
                Signal::Duplicate => broadcast.on_duplicate(),
                Signal::EpochUsed(epoch) => membership.on_epoch_used(epoch, cx),
                Signal::NewEpoch(epoch) => {
                    broadcast.on_new_epoch(epoch, cx);
                    store.on_new_epoch(epoch, membership.peers(), cx);
                    kv.on_new_epoch(epoch);
                }
                Signal::RosterDiffers(id) => quorum.rosters.on_roster_seen(id, membership.peers(), cx),
                Signal::GenerationReplaced => upper.on_generation_replaced(membership.peers(), cx),
                Signal::Candidacy(candidacy) => membership.members.set_candidacy(candidacy, cx),
                Signal::GivesUpVote(gives_up) => membership.members.set_gives_up_vote(gives_up, cx),
                Signal::CheckLiveness { id, addr } => {
                    membership.start_internal_ping(id, addr, cx.config.membership.probe_timeout, cx)
                }
                Signal::PingVoter { id, addr } => {
                    membership.start_internal_ping(id, addr, cx.config.election.lease / 2, cx)
                }
                Signal::LivenessChecked { id, answered } => quorum.on_ping_result(id, answered, cx),
                Signal::RegisterTableCreated => {
                    membership.members.add_capability(Capability::RegisterTable);
                    membership.members.publish_change(cx);
                }
                Signal::TokenUsed(token) => election.on_token_used(token, membership.peers(), cx),
                Signal::Fenced(fence) => upper.locks_mut(cx).on_fenced(fence, cx),
                Signal::HandOver(successor) => upper.hand_over(successor, membership.peers(), cx),
                Signal::RegisterUse(fact) => {
                    let generation = quorum.rosters.local.roster_ref.known_generation();
                    upper.registers.on_use_reported(fact, generation);
                }
                Signal::RollCall => {
                    election.call_roll(membership.peers(), cx);
                    upper.registers.call_roll();
                }
                Signal::VoterPresent(id) => quorum.rosters.on_present(id),
                Signal::AckRelayed(id) => quorum.on_ack(id),
                Signal::SoleVoterForced => membership.stand_alone(),
                Signal::Stopped => {
                    broadcast.on_stopped(membership.peers(), cx);
                    store.on_stopped(cx);
                    kv.on_stopped(cx);
                    queries.on_stopped(cx);
                    quorum.rosters.on_stopped(cx);
                    election.on_stopped(cx.now);
                    upper.locks_mut(cx).on_stopped(membership.peers(), cx);
                    let (requests, services) = upper.request_services(membership.peers());
                    requests.on_stopped(&services, cx);
                }
            }
        }
    }

    /// Fills the outgoing datagrams with queued updates and broadcasts, according to each class's share (rule
    /// G6).
    fn fill_datagrams(&mut self, cx: &mut Ctx<'_>) {
        let Self { membership, upper, shares, .. } = self;
        for index in 0..cx.out.unfinished() {
            let config = cx.config;
            let now = cx.now;
            let Some(mut datagram) = cx.out.reopen(index) else { continue };
            let receiver = datagram.receiver();
            let has_queued = Class::ALL.map(|class| match class {
                Class::Membership => membership.members.has_updates(),
                Class::Broadcast => upper.get().broadcast.has_queued_for(receiver),
            });

            shares.fill(
                datagram.room(),
                |class| has_queued[class],
                |class, allowance| {
                    let mut remaining = allowance;
                    let wants_more = match Class::ALL[class] {
                        Class::Membership => {
                            membership.members.pack(&mut datagram, &mut remaining, config, now);
                            membership.members.has_updates()
                        }
                        Class::Broadcast => {
                            let broadcast = &mut upper.get_mut().broadcast;
                            broadcast.pack(receiver, now, |message| datagram.push(message, &mut remaining));
                            broadcast.on_packed(receiver, allowance - remaining);
                            broadcast.has_queued_for(receiver)
                        }
                    };
                    Packed { bytes: allowance - remaining, wants_more }
                },
            );
            datagram.close();
        }
    }
}

#[cfg(test)]
mod tests;
