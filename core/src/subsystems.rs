//! The subsystems of a node and the order in which they run. This file only routes events.
//!
//! Each event takes one pass: its subsystem handles it, the resulting signals go to the other subsystems, and
//! finally the free space in the outgoing datagrams is filled with queued updates and broadcasts. Each
//! subsystem owns its state, deadlines and random number generator. The upper layers see the cluster through
//! [`Peers`](crate::membership::Peers) and never hold a reference to each other.

mod leave;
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
use crate::config::{Config, ElectionMode};
use crate::context::{Ctx, Signal};
use crate::error::{ConfigError, Rejected};
use crate::link::{Packed, Shares};
use crate::membership::{Arrival, Membership};
use crate::reconcile::{MEMBERS, TABLES};
use crate::shards::{Services, Shards};
use crate::wire::{Datagram, Kind, KvEntries, Message, Swim, Trust};
use unconfirmed::Unconfirmed;
use upper::CachedUpperLayers;

pub(crate) use upper::UpperLayers;

/// All subsystems, and each one's share of the space in a datagram.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Subsystems {
    pub(crate) siblings: CachedUpperLayers,
    pub(crate) membership: Membership,
    pub(crate) unconfirmed: Unconfirmed,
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
    pub(crate) fn new(boot: Boot, config: &Config, now: Time) -> Result<Self, ConfigError> {
        let epoch = boot.epoch(Rng::new(boot.seed, Stream::Epoch).next_u64())?;
        let siblings = CachedUpperLayers::new(&boot, epoch, config, now)?;
        let membership = Membership::new(boot, epoch, config, now);
        let shares = Shares::new(Class::ALL.len());
        Ok(Self { siblings, membership, unconfirmed: Unconfirmed::default(), shares })
    }

    /// The roots (fingerprints) of all tables that are reconciled, by table number.
    pub(crate) fn roots(&self) -> [u64; TABLES] {
        let [_, frontiers, marks] = self.siblings.roots();
        [self.membership.members.root(), frontiers, marks]
    }

    /// The time at which the next deadline of any machine is due.
    pub(crate) fn next_wake(&self) -> Option<Time> {
        if self.membership.awaits_seed() {
            return self.siblings.get().next_vote();
        }
        soonest(soonest(self.membership.next_wake(), self.siblings.next_wake()), self.unconfirmed.next_wake())
    }

    /// Lets membership detect that this call comes late, before the event itself is handled (rule B7).
    pub(crate) fn before_event(&mut self, cx: &mut Ctx<'_>) {
        let wake = if self.membership.may_be_late(cx) { self.next_wake() } else { None };
        self.membership.before_event(wake, cx);
    }

    pub(crate) fn on_datagram(&mut self, from: SocketAddr, bytes: &[u8], cx: &mut Ctx<'_>) {
        cx.stats.datagrams_received += 1;
        cx.stats.bytes_received += bytes.len() as u64;
        if !self.membership.is_listening() {
            cx.stats.dropped_stopped += 1;
            return self.on_call(from, bytes, cx);
        }
        let Some(datagram) = cx.link.open(bytes, cx.stats) else {
            if let Some(datagram) = cx.link.open_foreign(bytes) {
                self.membership.on_other_cluster(datagram, from, cx);
            }
            return;
        };
        self.membership.note_contact(&datagram, cx);
        self.drain(cx);
        // Nearly all datagrams are probes of a settled group, so that is asked first.
        match datagram.messages.lone_probe() {
            Some(probe)
                if self.siblings.rest_after(probe.roots, probe.kv_root())
                    && self.membership.hears_settled(&datagram.header, &probe, from, cx) =>
            {
                self.membership.on_settled_probe(&datagram.header, probe, from, cx)
            }
            _ if self.membership.leaves_to_others(&datagram, from, cx) => {}
            _ if self.membership.members.is_about_name(datagram.header.sender) => {
                self.membership.on_name_datagram(&datagram, from, bytes.len(), cx)
            }
            _ => self.on_messages(datagram, from, bytes.len(), cx),
        }
    }

    /// Handles the messages of a datagram, one after the other, and answers them together.
    fn on_messages(&mut self, datagram: Datagram<'_>, from: SocketAddr, len: usize, cx: &mut Ctx<'_>) {
        self.membership.members.expect_records(&datagram.messages);
        let mut arrival = self.membership.on_header(&datagram.header, from, len, cx);
        // If a member sends its record from an address other than the advertised one, validate the advertised
        // address.
        let standing = arrival.standing();
        let is_believed = standing >= Kind::Alive.standing() && standing != Trust::Member;
        let (mut messages, mut place) = (datagram.messages, 0);
        loop {
            if is_believed {
                place += self.membership.members.take_repeated(&arrival, &mut messages, cx);
            }
            let Some(message) = messages.next_whole() else { break };
            let alone = message.as_ref().is_ok_and(|message| message.kind().stands_alone());
            match message {
                Ok(_) if alone && place > 0 => cx.stats.dropped_invalid += 1,
                Ok(message) => self.on_message(&mut arrival, &message, cx),
                Err(error) => cx.stats.count_undecodable(error),
            }
            self.drain(cx);
            if (alone && place == 0) || !self.membership.is_listening() {
                return;
            }
            place += 1;
        }
        self.membership.answer(&arrival, cx);
    }

    /// Passes a message to its machine, or counts and ignores it if its sender is not trusted enough for this kind of
    /// message (rule B10).
    fn on_message(&mut self, arrival: &mut Arrival, message: &Message<'_>, cx: &mut Ctx<'_>) {
        let standing = arrival.standing();
        if standing < message.kind().standing() {
            let counter = match standing {
                Trust::Stale => &mut cx.stats.ignored_stale,
                Trust::Unknown | Trust::Member | Trust::Validated => &mut cx.stats.ignored_unknown_sender,
            };
            *counter += 1;
            return;
        }
        let Self { membership, siblings, .. } = self;
        let from = arrival.partner();
        match message {
            Message::Swim(message) => membership.on_message(arrival, message, cx),
            Message::Reconcile(message) if message.table() == MEMBERS => {
                membership.members.on_reconcile(arrival, message, cx)
            }
            Message::Forwarding(envelope) => {
                let peers = membership.peers();
                if let Some((sender, message)) = peers.on_envelope((from, arrival.boot()), *envelope, cx) {
                    siblings.change().on_message(sender, &message, peers, cx);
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
            | Message::WithSummary(..)
            | Message::Election(_) => siblings.change().on_message(from, message, membership.peers(), cx),
        }
        if let Some(roots) = message.roots().filter(|_| standing == Trust::Validated)
            && !siblings.rest_after(roots, message.kv_root())
        {
            siblings.change().on_roots(from, message, roots, membership.peers(), cx);
        }
    }

    /// Gives the machines new random numbers, for a process that goes on from the same state as another one (rule A2c).
    pub(crate) fn on_seed(&mut self, seed: [u8; 32], cx: &mut Ctx<'_>) {
        self.siblings.change().on_seed(seed);
        if let Some(within) = self.membership.on_seed(seed, cx) {
            self.drain(cx);
            // What was refused while it waited would be refused now: the node does not run any more.
            drop(self.leave(within, cx));
        }
    }

    pub(crate) fn on_tick(&mut self, cx: &mut Ctx<'_>) {
        if self.membership.awaits_seed() {
            return;
        }
        self.membership.on_tick(cx);
        if cx.link.seal.is_some() {
            self.follow_rotations(cx);
        }
        self.drain(cx);
        if self.siblings.next_wake().is_some_and(|at| at <= cx.now) {
            self.siblings.change().on_tick(self.membership.peers(), cx);
            self.follow_shards(Shards::on_tick, cx);
        }
        while let Some(slot) = self.unconfirmed.pop_due(cx.now) {
            let messages = if slot == Slot::SeenSet { self.siblings.get().broadcast.blocked() } else { 0 };
            cx.out.notify(Notice::Unstored { slot, messages });
        }
    }

    /// Starts to wait for the confirmations of the writes of this event, which follow the first `before` actions.
    pub(crate) fn await_writes(&mut self, before: usize, cx: &Ctx<'_>) {
        if !Unconfirmed::is_needed(cx.config) {
            return;
        }
        cx.out.writes(before).for_each(|(slot, serial)| self.unconfirmed.on_write(slot, serial, cx.now));
        // A node that has stopped sets no timers.
        if matches!(self.membership.members.phase(), Phase::Left | Phase::Ended) {
            self.unconfirmed.clear();
        }
    }

    pub(crate) fn on_command(&mut self, command: Command, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        // A driver may set the keys or the clock before its disk is ready, and those commands store nothing.
        if !matches!(command, Command::SetKeyring(_) | Command::SetWallClock { .. }) {
            self.siblings.change().quorum.rosters.disk.write_owner(cx);
        }
        // A roster from the disk may say that this node must be silent.
        self.obey_roster(cx);
        let Self { membership, siblings, .. } = self;
        if matches!(command, Command::Lock(_) | Command::LockFor { .. } | Command::ListLocks { .. }) {
            siblings.change().follow_leader(true, membership.peers(), cx);
        }
        let siblings = siblings.change();
        if let Command::Write(writes) | Command::WriteIfChanged(writes) = &command {
            siblings.shards.must_not_own_keys(writes)?;
        }
        let leave = siblings.leave;
        let UpperLayers { broadcast, store, kv, queries, quorum, election, .. } = siblings;
        match command {
            // One that runs has the time to tell the others first.
            Command::Join { seeds }
                if quorum.rosters.own.is_inactive() && membership.peers().phase() != Phase::Running =>
            {
                membership.join_later(&seeds)
            }
            Command::Join { .. } | Command::OpenShards(_) if leave.is_some() => Err(Rejected::Leaving),
            Command::Lock(_) | Command::LockFor { .. }
                if leave.is_some_and(leave::Leave::has_given_up_locks) =>
            {
                Err(Rejected::Leaving)
            }
            Command::Join { seeds } => {
                let answer = membership.join(&seeds, cx);
                kv.on_contacts(membership.peers());
                answer
            }
            Command::Leave { within } => self.leave(within, cx),
            Command::LeavePermanently { within } => self.leave_permanently(within, cx),
            Command::SetMeta(meta) => membership.members.set_meta(meta, cx),
            Command::SetTags(tags) => membership.members.set_tags(&tags, cx),
            Command::SetAddr(addr) => membership.members.set_addr(addr, cx),
            Command::Ping { id, addr } => membership.ping(id, addr, cx),
            Command::AddPeer(addr) => {
                let answer = membership.add_peer(addr, cx);
                kv.on_contacts(membership.peers());
                answer
            }
            Command::SetPeers(peers) => {
                let answer = membership.set_peers(&peers, cx);
                kv.on_contacts(membership.peers());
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
                let token = election.leads(cx.config, cx.now);
                quorum.rosters.change(change, token, membership.peers(), cx)
            }
            Command::GiveUpVote => quorum.rosters.give_up_vote(membership.peers(), cx),
            Command::SetStatus { id, status } => quorum.set_status(id, status, cx),
            Command::SetPriority(priority) => {
                election.set_candidacy(|own| own.priority = priority, membership.peers(), cx)
            }
            Command::Resign => {
                siblings.prepare_handover(cx);
                siblings.election.set_candidacy(|own| own.stands = false, membership.peers(), cx)
            }
            Command::Stand => election.set_candidacy(|own| own.stands = true, membership.peers(), cx),
            Command::Admit { id, admission } => membership.members.admit(id, admission, cx),
            Command::SetKeyring(keyring) => self.set_keyring(keyring, cx),
            Command::Query(query) => {
                let question = queries.question(&query)?;
                let id = broadcast.ask(question, membership.peers(), cx)?;
                queries.on_asked(id, &query, membership.peers(), cx);
                Ok(Answer::Querying(id))
            }
            Command::ExpectMembers { within } => {
                membership.expect_members(within, cx);
                Ok(Answer::Done)
            }
            Command::QueryTo { members, query } => {
                queries.ask_direct(&members, query, membership.peers(), cx)
            }
            Command::CancelQuery(query) => Ok(queries.cancel(query, cx)),
            Command::Respond { query, response } => queries.respond(query, response, membership.peers(), cx),
            Command::Lock(name) => {
                siblings.lock(&name, cx.config.election.lock_ttl(), membership.peers(), cx)
            }
            Command::LockFor { name, ttl } => siblings.lock(&name, ttl, membership.peers(), cx),
            Command::NewCluster => siblings.declare_new_cluster(membership.peers(), cx),
            Command::ListLocks { from, skip } => {
                quorum.rosters.must_grant_leases()?;
                siblings.locks_mut(cx).list(from, skip, membership.peers(), cx)
            }
            Command::Unlock(name) => {
                siblings.shards.must_not_own_lock(&name)?;
                siblings.locks_mut(cx).unlock_all(&[name], membership.peers(), cx);
                Ok(Answer::Done)
            }
            Command::OpenShards(options) => {
                let (shards, services) = siblings.shard_services(membership, cx);
                shards.open(options, &services, cx)
            }
            Command::ReleaseShard { set, shard, token } => {
                let (shards, mut services) = siblings.shard_services(membership, cx);
                Ok(shards.release(&set, shard, token, &mut services, cx))
            }
            Command::CloseShards(set) => Ok(siblings.shards.close(&set, cx)),
            Command::NameVoters(voters) => quorum.name_voters(&voters),
            Command::Discovery(report) => {
                let answer = membership.on_discovery(report, cx);
                kv.on_contacts(membership.peers());
                answer
            }
        }
    }

    /// Tells the machine that owns `slot` that its write is durable. No machine waits for the epoch: a boot whose write
    /// was lost moves above that epoch when a member reports it (rule A1).
    pub(crate) fn on_stored(&mut self, slot: Slot, serial: u64, cx: &mut Ctx<'_>) {
        self.unconfirmed.on_stored(slot, serial, cx.now);
        let siblings = self.siblings.change();
        match slot {
            Slot::SeenSet => siblings.broadcast.on_stored(serial, self.membership.peers(), cx),
            Slot::Ballot => siblings.election.on_stored(serial, self.membership.peers(), cx),
            Slot::Map | Slot::Roster | Slot::Life => siblings.quorum.rosters.on_stored(slot, serial, cx),
            Slot::Kv | Slot::KvRecent | Slot::KvLatest => siblings.kv.on_stored(slot, serial, cx),
            Slot::Epoch | Slot::Members | Slot::Locks => {}
        }
    }

    /// Ends the pass of an event: routes the signals, sends the broadcasts that are due, and then fills the datagrams
    /// of the call.
    pub(crate) fn after_event(&mut self, cx: &mut Ctx<'_>) {
        self.drain(cx);
        if self.membership.awaits_seed() {
            return cx.out.discard_datagrams();
        }
        if !self.siblings.rests() {
            self.follow_siblings(cx);
        }
        let has_queued = !self.siblings.rests() && self.siblings.get().broadcast.has_queued();
        if has_queued || self.membership.members.has_updates() {
            self.fill(cx);
        }
        self.siblings.settle(cx.config);
    }

    /// Lets the siblings look at what has changed, and sends and tells what they have.
    fn follow_siblings(&mut self, cx: &mut Ctx<'_>) {
        if self.siblings.get().quorum.is_bootstrapping() {
            self.siblings.change().quorum.follow_named_voters(self.membership.peers(), cx);
        }
        if self.siblings.get().quorum.has_roster() {
            self.follow_quorum(cx);
        }
        if self.siblings.get().kv.has_met_nobody() {
            self.siblings.change().kv.follow(self.membership.peers(), cx);
        }
        self.continue_leave(cx);
        if cx.config.election.mode != ElectionMode::Off {
            // A leader that has no lock tokens left needs a new lease (rule E21).
            if self.siblings.get().locks().has_used_lease() {
                self.siblings.change().election.give_up(self.membership.peers(), cx);
                self.drain(cx);
            }
            self.follow_election(cx);
        }
        if self.siblings.get().quorum.has_roster() {
            self.siblings.change().follow_leader(false, self.membership.peers(), cx);
        }
        let UpperLayers { broadcast, store, kv, .. } = self.siblings.get();
        if store.has_to_send() || kv.has_to_send() || broadcast.has_arrived() {
            self.exchange_parcels(cx);
        }
        let UpperLayers { broadcast, queries, .. } = self.siblings.change();
        while let Some((id, age, bytes)) = broadcast.next_question() {
            queries.on_question(id, age, &bytes, self.membership.peers(), cx);
        }
        self.follow_shards(Shards::follow, cx);
        let UpperLayers { broadcast, store, kv, .. } = self.siblings.change();
        if store.has_changes() {
            store.tell_changes(cx);
        }
        if kv.has_changes() {
            kv.tell_changes(cx);
        }
        if broadcast.has_queued() {
            broadcast.flush(self.membership.peers(), cx);
        }
    }

    /// Updates the quorum state from the view, and applies the roster to the view.
    fn follow_quorum(&mut self, cx: &mut Ctx<'_>) {
        self.obey_roster(cx);
        self.siblings.change().quorum.follow(self.membership.peers(), cx);
        let members = &mut self.membership.members;
        let needed = self.siblings.get().quorum.needed_voters(|id| members.probation(id).is_some());
        if !needed.is_empty() {
            needed.into_iter().for_each(|id| members.accept(id, cx));
            self.siblings.change().quorum.follow(self.membership.peers(), cx);
        }
        self.obey_roster(cx);
        self.drain(cx);
        let UpperLayers { store, kv, quorum, .. } = self.siblings.change();
        if quorum.rosters.trusts_disk {
            store.show_restored(self.membership.peers());
            kv.show_restored();
        }
    }

    fn follow_shards(&mut self, call: fn(&mut Shards, &mut Services<'_>, &mut Ctx<'_>), cx: &mut Ctx<'_>) {
        if !self.siblings.get().shards.is_idle() {
            let (shards, mut services) = self.siblings.change().shard_services(&self.membership, cx);
            call(shards, &mut services, cx);
        }
    }

    fn follow_election(&mut self, cx: &mut Ctx<'_>) {
        let UpperLayers { quorum, election, .. } = self.siblings.change();
        let standing = quorum.view(&self.membership).standing();
        election.follow(standing, &quorum.rosters.own, self.membership.peers(), cx);
        self.drain(cx);
    }

    /// Does what follows from a new roster for membership.
    fn obey_roster(&mut self, cx: &mut Ctx<'_>) {
        if self.siblings.get().quorum.rosters.news.is_none() {
            return;
        }
        let rosters = &mut self.siblings.change().quorum.rosters;
        let is_silent = rosters.is_dormant(self.membership.peers(), cx);
        let Some(news) = rosters.take_news(cx.config.election.durable) else { return };
        self.membership.on_roster(news, cx);
        if is_silent && !self.membership.members.is_dormant() {
            // What waits is sent before.
            self.exchange_parcels(cx);
            self.siblings.change().broadcast.flush_all(self.membership.peers(), cx);
            self.membership.go_dormant(cx);
        } else if !is_silent && self.membership.members.is_dormant() {
            self.membership.end_dormancy(cx);
        }
        self.drain(cx);
    }

    /// Handles a datagram to a node that is silent because its domain is inactive: a member that joins it with a later roster may know
    /// better, so the node joins again and reads that roster.
    #[cold]
    fn on_call(&mut self, from: SocketAddr, bytes: &[u8], cx: &mut Ctx<'_>) {
        if !self.membership.members.is_dormant() {
            return;
        }
        let Some(datagram) = cx.link.open(bytes, cx.stats) else { return };
        if let Some(Ok(Message::Swim(Swim::Join(join)))) = datagram.messages.into_iter().next()
            && let is_there = self.siblings.get().quorum.rosters.own.is_at(join.record.id(), from)
            && self.membership.on_call(from, join.record, is_there, cx)
        {
            self.siblings.change().quorum.rosters.on_called(cx);
        }
        self.drain(cx);
    }

    /// Hands the parcels of the store and of the cluster's keys to the broadcast, and those that have arrived to these two.
    fn exchange_parcels(&mut self, cx: &mut Ctx<'_>) {
        let Self { membership, siblings, .. } = self;
        let UpperLayers { broadcast, store, kv, .. } = siblings.change();
        while let Some((from, id, bytes)) = broadcast.next_arrived() {
            if KvEntries::are_in(bytes) {
                kv.on_parcel(from, id, bytes, membership.peers(), cx);
            } else {
                store.on_segment(from, id, bytes, membership.peers(), cx);
            }
        }
        let flow = broadcast.flow(cx.now);
        store.flush(flow, membership.peers(), cx);
        kv.flush(flow, membership.peers(), cx);
        while let Some(parcel) = store.pop_parcel().or_else(|| kv.pop_parcel()) {
            broadcast.send_parcel(&parcel, membership.peers(), cx);
        }
        broadcast.evict_parcels(cx);
    }

    /// Delivers the signals of the call to the machines that they concern.
    #[inline]
    fn drain(&mut self, cx: &mut Ctx<'_>) {
        if !cx.signals.is_empty() {
            self.route_signals(cx);
        }
    }

    /// Most events cause no signal: out of line, this leaves one comparison in the way of each.
    #[inline(never)]
    fn route_signals(&mut self, cx: &mut Ctx<'_>) {
        let Self { membership, siblings, .. } = self;
        let siblings = siblings.change();
        while let Some(signal) = cx.signals.pop() {
            let UpperLayers { broadcast, store, kv, queries, quorum, election, .. } = siblings;
            match signal {
                Signal::Started => {
                    broadcast.on_started(membership.peers(), cx);
                    store.on_started(membership.peers(), cx);
                    kv.on_started(membership.peers(), cx);
                    quorum.rosters.on_started(membership.peers(), cx);
                    election.on_started(membership.peers().epoch(), cx);
                }
                Signal::FirstContact => {
                    broadcast.on_first_contact(membership.peers(), cx);
                    kv.on_first_contact(cx);
                }
                Signal::MemberKnown(id) => {
                    membership.store_hints_soon(cx);
                    broadcast.on_member_known(id, membership.peers(), cx);
                    store.on_member_epoch(id, membership.peers(), cx);
                    // Readers may see it from now on, also if it has failed.
                    store.tell_again(id);
                }
                Signal::MemberEpoch(id) => store.on_member_epoch(id, membership.peers(), cx),
                Signal::MemberShown(id) => store.tell_again(id),
                Signal::MemberLeft(id) => {
                    store.on_member_left(id);
                    election.on_member_left(id, membership.peers(), cx);
                    siblings.locks_mut(cx).on_member_left(id, membership.peers(), cx);
                }
                Signal::MemberGone(id) => {
                    broadcast.on_member_gone(id, membership.peers(), cx);
                    store.on_member_gone(id, membership.peers());
                    kv.on_member_gone(id);
                    queries.on_member_gone(id, cx);
                }
                Signal::MemberBack => {
                    broadcast.on_member_back(cx);
                    store.on_member_back(cx);
                    kv.on_member_back(cx);
                }
                Signal::MemberExpired(id) => {
                    broadcast.on_member_expired(id, membership.peers(), cx);
                    store.on_member_expired(id);
                    queries.on_member_expired(id);
                }
                Signal::MemberSilent(id) => membership.on_silent(id),
                Signal::Duplicate => broadcast.on_duplicate(),
                Signal::EpochUsed(epoch) => membership.on_epoch_used(epoch, cx),
                Signal::NewEpoch(epoch) => {
                    broadcast.on_new_epoch(epoch, cx);
                    store.on_new_epoch(epoch, membership.peers(), cx);
                    kv.on_new_epoch(epoch);
                }
                Signal::RosterSeen(id) => quorum.rosters.on_roster_seen(id, membership.peers(), cx),
                Signal::LifeLeft => {
                    // A lease of the former life must not last beside those of this one.
                    election.give_up(membership.peers(), cx);
                    // A member whose previous roster was verified keeps its map.
                    if quorum.rosters.tell_left(store.restored().len() + kv.restored(), cx) {
                        kv.leave_aside(cx);
                        if let Some(write) = store.leave_aside(cx) {
                            quorum.rosters.disk.await_map(write);
                        }
                    }
                    siblings.locks_mut(cx).lose_all(cx);
                }
                Signal::Candidacy(candidacy) => membership.members.set_candidacy(candidacy, cx),
                Signal::GivesUpVote(gives_up) => membership.members.set_gives_up_vote(gives_up, cx),
                Signal::AskAlive { id, addr } => membership.ask_alive(id, addr, cx),
                Signal::AskEnded { id, answered } => quorum.on_ask_ended(id, answered, cx),
                Signal::Stopped => {
                    broadcast.on_stopped(membership.peers(), cx);
                    store.on_stopped(cx);
                    kv.on_stopped(cx);
                    queries.on_stopped(cx);
                    quorum.rosters.on_stopped(cx);
                    election.on_stopped(cx.now);
                    siblings.locks_mut(cx).on_stopped(membership.peers(), cx);
                }
            }
        }
    }

    /// Fills the datagrams of this call with queued updates and broadcasts, each class by its share
    /// (rule G6).
    fn fill(&mut self, cx: &mut Ctx<'_>) {
        let Self { membership, siblings, shares, .. } = self;
        for place in 0..cx.out.unfinished() {
            let (config, now) = (cx.config, cx.now);
            let Some(mut datagram) = cx.out.reopen(place) else { continue };
            let receiver = datagram.receiver();
            let has_some = Class::ALL.map(|class| match class {
                Class::Membership => membership.members.has_updates(),
                Class::Broadcast => siblings.get().broadcast.has_queued_for(receiver),
            });
            shares.fill(
                datagram.room(),
                |class| has_some[class],
                |class, allowance| {
                    let mut left = allowance;
                    let wants_more = match Class::ALL[class] {
                        Class::Membership => {
                            membership.members.pack(&mut datagram, &mut left, config, now);
                            membership.members.has_updates()
                        }
                        Class::Broadcast => {
                            let broadcast = &mut siblings.change().broadcast;
                            broadcast.pack(receiver, now, |message| datagram.push(message, &mut left));
                            broadcast.on_packed(receiver, allowance - left);
                            broadcast.has_queued_for(receiver)
                        }
                    };
                    Packed { bytes: allowance - left, wants_more }
                },
            );
            datagram.close();
        }
    }
}

#[cfg(test)]
mod tests;
