//! What can be read of an entry.

use core::net::SocketAddr;

use super::head::{Flags, Head, Processes};
use super::reach::Reach;
use super::rows::Rows;
use crate::api::roster_ref::RosterRef;
use crate::base::id::{Incarnation, MemberState, NodeId, Rank};
use crate::base::time::Time;
use crate::membership::rules::{Claim, Visibility};
use crate::wire::{Candidacy, KeyIds, Profile, Record, RecordBuffer, RecordParts};

/// One known member, to read. While it is Down or Left the entry is a tombstone.
#[derive(Clone, Copy, Debug)]
pub(in crate::membership) struct Entry<'a> {
    pub(super) head: &'a Head,
    pub(super) rows: &'a Rows,
}

impl<'a> Entry<'a> {
    pub(super) fn new(rows: &'a Rows, row: u32) -> Self {
        Self { head: rows.head(row), rows }
    }

    #[inline(always)]
    pub(in crate::membership) const fn id(self) -> NodeId {
        self.head.id
    }

    pub(in crate::membership) const fn incarnation(self) -> Incarnation {
        self.head.incarnation()
    }

    #[inline(always)]
    pub(in crate::membership) const fn state(self) -> MemberState {
        self.head.state
    }

    pub(in crate::membership) const fn claim(self) -> Claim {
        Claim::new(self.incarnation(), self.head.state)
    }

    /// Whether the member is Alive or Suspect.
    #[inline(always)]
    pub(in crate::membership) const fn is_live(self) -> bool {
        self.head.is_live()
    }

    /// Whether the entry is a tombstone of an id that was never live here.
    pub(in crate::membership) const fn is_guard(self) -> bool {
        self.head.is_guard()
    }

    /// Whether the tombstone is kept for this node alone, and neither hashed nor spread (rule B3).
    pub(in crate::membership) const fn is_held_back(self) -> bool {
        self.head.has(Flags::HELD_BACK)
    }

    /// Whether an operator has removed the member (rule A7).
    pub(in crate::membership) const fn is_removed(self) -> bool {
        self.head.has(Flags::REMOVED)
    }

    /// Whether the member uses no protocol version of this node (rule B5).
    pub(in crate::membership) const fn is_foreign(self) -> bool {
        self.head.has(Flags::FOREIGN)
    }

    pub(in crate::membership) const fn visibility(self) -> Visibility {
        self.head.visibility
    }

    /// Whether the local view shows the member.
    pub(in crate::membership) const fn is_shown(self) -> bool {
        self.head.is_shown()
    }

    /// Whether the application may see the member's data.
    pub(in crate::membership) const fn is_visible(self) -> bool {
        self.head.is_visible()
    }

    /// The state in which the local view shows the member.
    pub(in crate::membership) const fn shown_state(self) -> MemberState {
        if self.is_on_probation() { MemberState::Down } else { self.head.state }
    }

    /// Whether the member is alive again and still shown as Down.
    pub(in crate::membership) const fn is_on_probation(self) -> bool {
        matches!(self.head.visibility, Visibility::Probation)
    }

    /// The time at which a live member was last heard.
    pub(in crate::membership) const fn last_heard(self) -> Time {
        Time::from_nanos(self.head.stamp)
    }

    /// The age of a tombstone's verdict, in nanoseconds.
    pub(in crate::membership) const fn age(self, now: Time) -> u64 {
        now.as_nanos().wrapping_sub(self.head.stamp)
    }

    /// Whether there is a record that is still spread.
    pub(in crate::membership) const fn has_record(self) -> bool {
        self.head.has(Flags::RECORD) && !self.is_held_back()
    }

    /// The record, or the part of it that a tombstone keeps for its address.
    fn content(self) -> Option<RecordParts<'a>> {
        self.head.has(Flags::RECORD).then(|| self.rows.parts(self.head))
    }

    /// The member's record in parts; `None` if it was never received, or if the tombstone is held back.
    pub(in crate::membership) fn parts(self) -> Option<RecordParts<'a>> {
        self.content().filter(|_| !self.is_held_back())
    }

    /// The member's record, written into `buffer`.
    pub(in crate::membership) fn record(self, buffer: &mut RecordBuffer) -> Option<Record<'_>> {
        Some(Record::trusted(self.parts()?.write(buffer)))
    }

    /// The incarnation of the record.
    pub(in crate::membership) fn published(self) -> Option<Incarnation> {
        self.has_record().then(|| self.rows.processes(self.head).record)
    }

    fn profile(self) -> Option<Profile<'a>> {
        self.has_record().then(|| self.rows.profile(self.head))
    }

    /// The part of the member in elections.
    pub(in crate::membership) fn candidacy(self) -> Option<Candidacy> {
        self.profile().map(Profile::candidacy)
    }

    /// The roster that the member holds.
    pub(in crate::membership) fn held(self) -> Option<RosterRef> {
        self.profile().map(RosterRef::of)
    }

    /// Whether the member gives up its vote, as its latest process says (rule E18).
    pub(in crate::membership) fn gives_up_vote(self) -> bool {
        self.profile().is_some_and(Profile::gives_up_vote) && !self.lacks_content()
    }

    /// Returns whether the member has a KV store.
    pub(in crate::membership) fn keeps_kv(self) -> bool {
        self.profile().is_some_and(Profile::keeps_kv)
    }

    /// Whether the member compares also the keys that have changed a moment ago.
    pub(in crate::membership) fn compares_recent(self) -> bool {
        self.profile().is_some_and(Profile::compares_recent)
    }

    /// Whether the member knows queries.
    pub(in crate::membership) fn answers_queries(self) -> bool {
        self.profile().is_some_and(Profile::answers_queries)
    }

    /// Returns whether the member responds to direct queries.
    pub(in crate::membership) fn answers_direct(self) -> bool {
        self.profile().is_some_and(Profile::answers_direct)
    }

    /// The ids of the keys that the member reads.
    pub(in crate::membership) fn key_ids(self) -> Option<KeyIds> {
        self.profile().map(Profile::key_ids)
    }

    /// The version of the roster that the member follows; 0 for none.
    pub(in crate::membership) fn roster(self) -> Option<u32> {
        self.profile().map(Profile::roster)
    }

    pub(in crate::membership) fn zone(self) -> Option<&'a str> {
        self.profile().map(Profile::zone)
    }

    /// The rank of the process that published the record.
    pub(in crate::membership) fn rank(self) -> Option<Rank> {
        self.parts().map(|parts| parts.rank)
    }

    /// The random number of the process that published the record.
    pub(in crate::membership) fn boot(self) -> Option<u64> {
        self.head.has(Flags::RECORD).then_some(self.head.boot)
    }

    /// The address in the record; also that of a Down member whose tombstone is held back.
    pub(in crate::membership) fn addr(self) -> Option<SocketAddr> {
        self.head.has(Flags::RECORD).then(|| self.rows.addr(self.head))
    }

    /// Whether the member has answered a probe from the address in its record.
    pub(in crate::membership) const fn has_answered(self) -> bool {
        self.head.has(Flags::ANSWERED)
    }

    /// How the member is reached.
    pub(in crate::membership) fn reach(self) -> Reach {
        self.rows.reach(self.head)
    }

    /// The address to which datagrams for the member are sent: that in its record, or its path while the
    /// former is silent.
    pub(in crate::membership) fn reached_at(self) -> Option<SocketAddr> {
        let Reach { path, uses_path, .. } = self.reach();
        path.filter(|_| uses_path).or_else(|| self.addr())
    }

    /// Whether the member has proven to be at this address.
    pub(in crate::membership) fn is_at(self, addr: SocketAddr) -> bool {
        self.addr() == Some(addr) || self.reach().path == Some(addr)
    }

    /// The boot of the process that was at the incarnation of this entry, if its record or its header has shown that; else 0.
    pub(in crate::membership) fn process(self) -> u64 {
        let Processes { record, heard, .. } = self.rows.processes(self.head);
        let is_current = self.has_record() && record >= self.incarnation().published();
        match heard {
            0 if is_current => self.head.boot,
            heard => heard,
        }
    }

    /// The process that the process `boot` must be told of: another one that was at this incarnation, if there was one (rule A1).
    pub(in crate::membership) fn process_beside(self, boot: u64) -> u64 {
        let (process, other) = (self.process(), self.rows.processes(self.head).other);
        if process == boot && other != 0 { other } else { process }
    }

    /// Whether the process `boot` is the only one that is known to have been at this incarnation.
    pub(in crate::membership) fn is_alone(self, boot: u64) -> bool {
        let has_other = || self.head.has(Flags::HAS_PROCESSES) && self.rows.processes(self.head).other != 0;
        self.head.has(Flags::RECORD) && self.head.boot == boot && !has_other()
    }

    /// Whether the record is missing, older than the incarnation at which the member is known, or of another process than
    /// the one that has shown that incarnation (rule B2).
    pub(in crate::membership) fn lacks_content(self) -> bool {
        // What is not kept aside says that the record is that of the process and of the incarnation.
        !self.has_record() || self.head.has(Flags::HAS_PROCESSES) && self.has_older_content()
    }

    fn has_older_content(self) -> bool {
        let Processes { record, heard, .. } = self.rows.processes(self.head);
        record < self.incarnation().published() || heard != 0 && heard != self.head.boot
    }
}
