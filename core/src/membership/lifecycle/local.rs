//! This node's record and incarnation, which no other member may change (rules A1–A3, A6, B12).

use alloc::string::String;
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::api::action::{MemberChange, Notice};
use crate::api::boot::{Boot, Phase};
use crate::api::roster_ref::RosterRef;
use crate::base::id::{Incarnation, MemberState, NodeId, Slot, hash64};
use crate::base::tags;
use crate::base::time::Time;
use crate::config::Config;
use crate::context::{Ctx, Signal};
use crate::error::Misbehavior;
use crate::membership::id_claim::PendingReseed;
use crate::membership::id_claim::identity::{Identity, Reaction, Signed};
use crate::membership::paths::ObservedAddr;
use crate::membership::rules::{self, Claim, Visibility};
use crate::membership::table::Update;
use crate::membership::{Members, Membership, Reply, Source};
use crate::wire::{Accused, Candidacy, KeyIds, Record, RecordBuffer, RecordFields, Trust};

/// The contents of the local record, and the identity of this process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::membership) struct LocalMember {
    pub(in crate::membership) id: NodeId,
    pub(in crate::membership) identity: Identity,
    pub(in crate::membership) addr: SocketAddr,
    /// The port on which this node listens, as far as the application has told it.
    pub(in crate::membership) port: u16,
    /// Whether others have told that address, because the application named none.
    pub(in crate::membership) has_learnt_addr: bool,
    pub(in crate::membership) sights: ObservedAddr,
    /// How often this node has introduced itself since a member last said that it knows this node.
    pub(in crate::membership) introduced: u8,
    pub(in crate::membership) meta: Vec<u8>,
    /// The tags, as they stand in the record.
    pub(in crate::membership) tags: Vec<u8>,
    name: String,
    zone: String,
    shared: u64,
    protocol: (u8, u8),
    /// The roster that this node holds.
    pub(in crate::membership) held: RosterRef,
    /// The part of this node in elections.
    pub(in crate::membership) candidacy: Candidacy,
    /// Whether this node gives up its vote.
    pub(in crate::membership) gives_up_vote: bool,
    /// Whether this node has a KV store.
    pub(in crate::membership) keeps_kv: bool,
    /// Whether this node compares also the keys that have changed a moment ago (rule D12).
    pub(in crate::membership) compares_recent: bool,
    /// Whether this node responds to direct queries (rule C15).
    pub(in crate::membership) answers_direct: bool,
    /// The ids of the keys that this node reads.
    pub(in crate::membership) key_ids: KeyIds,
    epoch_serial: u64,
}

/// The address of a node that has none yet.
pub(in crate::membership) const NOWHERE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

impl LocalMember {
    pub(in crate::membership) fn new(boot: Boot, epoch: u64, number: u64, config: &Config) -> Self {
        Self {
            id: boot.id,
            identity: Identity::new(epoch, number),
            addr: boot.addr,
            port: boot.addr.port(),
            has_learnt_addr: false,
            introduced: 0,
            sights: ObservedAddr::default(),
            meta: boot.meta,
            tags: tags::encode(&boot.tags).expect("the boot was validated"),
            name: boot.name,
            zone: boot.zone,
            shared: config.shared_digest(),
            protocol: config.membership.protocol,
            held: RosterRef::NONE,
            candidacy: config.election.candidacy(),
            gives_up_vote: false,
            keeps_kv: true,
            compares_recent: true,
            answers_direct: true,
            key_ids: KeyIds::UNSEALED,
            epoch_serial: 0,
        }
    }

    pub(in crate::membership) const fn incarnation(&self) -> Incarnation {
        self.identity.incarnation()
    }

    pub(in crate::membership) const fn boot(&self) -> u64 {
        self.identity.rank().boot
    }

    pub(in crate::membership) const fn shared(&self) -> u64 {
        self.shared
    }

    /// Encodes the local record.
    pub(in crate::membership) fn record(&self) -> Vec<u8> {
        self.record_at(self.addr)
    }

    /// Encodes the local record with this address.
    pub(in crate::membership) fn record_at(&self, addr: SocketAddr) -> Vec<u8> {
        let fields = RecordFields {
            id: self.id,
            incarnation: self.incarnation().published(),
            rank: self.identity.rank(),
            shared: self.shared,
            roster: self.held.followed().bits(),
            candidacy: self.candidacy,
            gives_up_vote: self.gives_up_vote,
            keeps_kv: self.keeps_kv,
            compares_recent: self.compares_recent,
            answers_direct: self.answers_direct,
            protocol: self.protocol,
            addr,
            name: &self.name,
            zone: &self.zone,
            meta: &self.meta,
            tags: &self.tags,
        };
        let mut record = fields.encode();
        self.held.append_to(&mut record);
        self.key_ids.append_to(&mut record);
        record
    }
}

impl Members {
    /// Whether this node can be at this incarnation (rule A3).
    pub(in crate::membership) fn is_credible_of_own(&self, incarnation: Incarnation) -> bool {
        incarnation.is_sane()
            && self.own.identity.is_credible(incarnation.epoch, self.own.incarnation().epoch)
    }

    /// Moves to an epoch above `heard` and publishes the local record.
    pub(in crate::membership) fn jump(&mut self, heard: Incarnation, cx: &mut Ctx<'_>) {
        let random = self.draw(cx.now);
        if self.own.identity.jump(heard, random) {
            self.enter_epoch(cx);
            self.install_own_record(cx);
        }
    }

    /// Draws a random number that differs from what a copy of this process draws at another time or address.
    pub(in crate::membership) fn draw(&mut self, now: Time) -> u64 {
        let mut bytes = [0; 34];
        bytes[..8].copy_from_slice(&self.rng.next_u64().to_le_bytes());
        bytes[8..16].copy_from_slice(&now.as_nanos().to_le_bytes());
        bytes[16..18].copy_from_slice(&self.own.addr.port().to_le_bytes());
        match self.own.addr.ip() {
            IpAddr::V4(ip) => bytes[18..22].copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => bytes[18..].copy_from_slice(&ip.octets()),
        }
        hash64(&bytes)
    }

    /// Says that this node lives at a higher incarnation. Its record stays as it is (rule B2), unless too many refutations were
    /// counted.
    fn refute(&mut self, cx: &mut Ctx<'_>) {
        let (before, now) = (self.own.incarnation(), self.own.incarnation().refuted());
        if now.published() != before.published() {
            return self.bump_incarnation(cx);
        }
        self.own.identity.refute();
        cx.link.set_incarnation(now);
        self.table.set_verdict(self.own.id, Claim::new(now, MemberState::Alive), cx.now.as_nanos());
        self.enqueue_update(self.own.id, Update::Verdict, cx);
        cx.out.notify(Notice::Reincarnated { incarnation: now });
    }

    /// Publishes the changed own record, at the next incarnation.
    pub(in crate::membership) fn bump_incarnation(&mut self, cx: &mut Ctx<'_>) {
        let epoch = self.own.incarnation().epoch;
        self.own.identity.advance();
        if self.own.incarnation().epoch != epoch {
            self.enter_epoch(cx);
        }
        self.install_own_record(cx);
    }

    /// Installs the local record in the table and its incarnation in outgoing datagrams, and gossips the
    /// record.
    fn install_own_record(&mut self, cx: &mut Ctx<'_>) {
        let id = self.own.id;
        self.hold_own_record(cx);
        self.enqueue_update(id, Update::Record, cx);
        cx.out.notify(Notice::Reincarnated { incarnation: self.own.incarnation() });
    }

    /// Installs the local record in the table and its incarnation in outgoing datagrams. Notifies the
    /// application if the change is visible to other members.
    pub(in crate::membership) fn hold_own_record(&mut self, cx: &mut Ctx<'_>) {
        let (id, incarnation, record) = (self.own.id, self.own.incarnation(), self.own.record());
        cx.link.set_incarnation(incarnation);
        self.table.set_verdict(id, Claim::new(incarnation, MemberState::Alive), cx.now.as_nanos());
        let record = Record::trusted(&record);
        let mut buffer = RecordBuffer::new();
        let held = self.table.get(id).and_then(|entry| entry.record(&mut buffer));
        let change = held.and_then(|held| rules::content_change(held, record));
        self.table.set_content(id, record, false);
        change.into_iter().for_each(|change| self.notify(id, change, cx));
    }

    /// Reports this node to its own application, now that it has its id.
    pub(in crate::membership) fn announce_self(&mut self, cx: &mut Ctx<'_>) {
        self.table.set_visibility(self.own.id, Visibility::Announced);
        self.notify(self.own.id, MemberChange::Up, cx);
    }

    /// Holds this node as Left from now on, and reports it to its own application.
    pub(in crate::membership) fn hold_self_left(&mut self, cx: &mut Ctx<'_>) {
        let left = Claim::new(self.own.incarnation(), MemberState::Left);
        self.table.set_verdict(self.own.id, left, cx.now.as_nanos());
        self.notify(self.own.id, MemberChange::Left, cx);
    }

    pub(in crate::membership) fn enter_epoch(&mut self, cx: &mut Ctx<'_>) {
        self.store_epoch(cx);
        cx.signals.push(Signal::NewEpoch(self.own.incarnation().epoch));
    }

    /// Asks the driver to store the epoch, so that the next boot begins above it (rule A1).
    pub(in crate::membership) fn store_epoch(&mut self, cx: &mut Ctx<'_>) {
        self.own.epoch_serial += 1;
        cx.out.store(Slot::Epoch, self.own.epoch_serial, &self.own.incarnation().epoch.to_le_bytes());
    }
}

impl Membership {
    /// Handles the state that the sender has for this node (rule A4). If it is wrong, the response contains
    /// the local record, within the size limit of rule F6.
    pub(in crate::membership) fn on_accused(
        &mut self,
        source: &Source,
        accused: &Accused,
        reply: &mut Reply,
        cx: &mut Ctx<'_>,
    ) {
        let Accused { incarnation, state, removed, boot } = *accused;
        if !self.members.is_credible_of_own(incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }
        let before = self.members.own.incarnation();
        if removed && incarnation == before && [0, self.members.own.boot()].contains(&boot) {
            return self.on_removed(cx);
        }
        if boot == 0 {
            self.on_unsigned(Claim::new(incarnation, state), cx);
        } else {
            let route = self.route(source, None);
            self.on_signed(Signed { boot, incarnation, rank: None, state, differs: false, route }, cx);
        }
        let believed = matches!(source.standing, Trust::Member | Trust::Validated);
        let now = self.members.own.incarnation();
        if now > before || (believed && incarnation < before) {
            let same = incarnation.published() == now.published();
            reply.own = Some(if same { Update::Verdict } else { Update::Record });
        }
        if now > before {
            self.join_again(source, cx);
        }
    }

    /// Handles news of this node that names no process.
    pub(in crate::membership) fn on_unsigned(&mut self, heard: Claim, cx: &mut Ctx<'_>) {
        let accuses = heard.state != MemberState::Alive;
        let met = self.contacts.joined;
        let reaction = self.members.own.identity.on_unsigned(heard.incarnation, accuses, met, cx.now);
        self.react(reaction, cx);
        self.go_on_asking(cx);
    }

    /// Handles news of this node that names its process.
    pub(in crate::membership) fn on_signed(&mut self, news: Signed, cx: &mut Ctx<'_>) {
        if self.members.phase == Phase::Running {
            let mut reaction = self.members.own.identity.on_signed(news, self.members.own.addr, cx.now);
            // Before it has met a member, this process has published nothing that could fail. It is a former one that is
            // accused, even if its place in the table has the record of this one.
            if reaction == Reaction::Refute && !self.contacts.joined {
                reaction = Reaction::Jump(news.incarnation);
            }
            self.react(reaction, cx);
            self.go_on_asking(cx);
        }
    }

    /// Reacts to an update about this node's id. A leaving node does nothing, because a refutation would undo
    /// its leave (rule B12).
    pub(in crate::membership) fn react(&mut self, reaction: Reaction, cx: &mut Ctx<'_>) {
        if self.members.phase != Phase::Running {
            return;
        }
        match reaction {
            Reaction::Nothing => {}
            Reaction::Refute => {
                cx.stats.refutations += 1;
                self.detector.health.worsen(1);
                self.members.refute(cx);
            }
            Reaction::Jump(heard) => self.members.jump(heard, cx),
            Reaction::Outrank { duplicate, above } => {
                self.tell_duplicate(duplicate, cx);
                if let Some(heard) = above {
                    self.members.jump(heard, cx);
                }
            }
            Reaction::Redraw { heard, below, route } => {
                self.ask_for_seed(PendingReseed { below, route, ..PendingReseed::new(heard, cx.now) }, cx);
            }
            Reaction::Stop { duplicate } => {
                cx.out.notify(Notice::IdentityConflict { other: duplicate, stopped: true });
                self.stop(Phase::Ended, cx);
            }
        }
    }

    /// Handles a report that another process has written data under an epoch of this node's id (rule A1). The
    /// node moves above its current epoch immediately, and above a later epoch if no process is running in
    /// it.
    pub(crate) fn on_epoch_used(&mut self, epoch: u64, cx: &mut Ctx<'_>) {
        let (used, own) = (Incarnation::first(epoch), self.members.own.incarnation().epoch);
        if !self.members.is_running() || epoch < own || !self.members.is_credible_of_own(used) {
            return;
        }
        if epoch == own {
            self.members.jump(used, cx);
        } else {
            self.on_unsigned(Claim::new(used, MemberState::Alive), cx);
        }
    }

    /// Stops, because an operator has removed this node (rule A7).
    pub(in crate::membership) fn on_removed(&mut self, cx: &mut Ctx<'_>) {
        if self.members.phase == Phase::Running {
            self.members.hold_self_left(cx);
            cx.out.notify(Notice::Removed);
            self.stop(Phase::Ended, cx);
        }
    }
}
