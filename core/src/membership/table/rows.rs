//! The heads of all entries, and the texts of their records.
//!
//! A record is kept in parts, from which its bytes can be written again: numbers in the head, the name in one long text of all
//! members, and its *profile* once for all members that have the same one. Nothing is allocated for a single member.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::grow;
use super::head::{self, Flags, Head, Processes};
use super::heads::Heads;
use super::profiles::Profiles;
use super::reach::{Reach, Reaches};
use crate::base::id::{NodeId, Rank};
use crate::wire::{Profile, RECORD_FIXED_BYTES, Record, RecordParts};

/// The entries by their places.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Rows {
    heads: Heads,
    vacant: Vec<u32>,
    /// For each record: the rank, an IPv6 address, the length of the name, the name, and a profile that nobody shares; the first
    /// two and the last one only if the head says so. From the address on they are as they stand in the record.
    texts: Vec<u8>,
    /// The number of bytes in `texts` that are not used any more.
    unused: usize,
    profiles: Profiles,
    /// The processes of entries with [`Flags::HAS_PROCESSES`].
    aside: BTreeMap<NodeId, Processes>,
    /// How the members with [`Flags::HAS_REACH`] are reached.
    reaches: Reaches,
}

/// Fewer unused bytes than a quarter of this are not worth the work.
const UNUSED_MIN: usize = 4_096;
/// The seniority and the draws of a rank.
const RANK_BYTES: usize = 8 + 2;

impl Rows {
    pub(super) fn insert(&mut self, head: Head) -> u32 {
        if let Some(row) = self.vacant.pop() {
            *self.heads.get_mut(row) = head;
            return row;
        }
        self.heads.push(head)
    }

    pub(super) fn remove(&mut self, row: u32) {
        self.drop_record(row);
        self.set_reach(row, Reach::default());
        self.heads.get_mut(row).id = NodeId::NOBODY;
        self.vacant.push(row);
    }

    /// Whether the entry at a place has this id.
    #[inline(always)]
    pub(super) fn has(&self, row: u32, id: NodeId) -> bool {
        self.head(row).id == id && id != NodeId::NOBODY
    }

    #[inline(always)]
    pub(super) fn head(&self, row: u32) -> &Head {
        self.heads.get(row)
    }

    #[inline(always)]
    pub(super) fn head_mut(&mut self, row: u32) -> &mut Head {
        self.heads.get_mut(row)
    }

    /// The places that are not vacant.
    pub(super) fn places(&self) -> impl Iterator<Item = u32> {
        (0..self.heads.len()).filter(|row| self.head(*row).id != NodeId::NOBODY)
    }

    /// Some byte of the texts of a record.
    #[inline(always)]
    pub(super) fn first_byte(&self, head: &Head) -> u8 {
        self.texts.get(head.text as usize).copied().unwrap_or(0)
    }

    /// The processes that were at the incarnation of an entry.
    pub(super) fn processes(&self, head: &Head) -> Processes {
        if head.has(Flags::HAS_PROCESSES) {
            return *self.aside.get(&head.id).expect("what is marked is kept aside");
        }
        let heard = if head.has(Flags::HEARD) { head.boot } else { 0 };
        Processes { record: head.incarnation().published(), heard, other: 0 }
    }

    pub(super) fn set_processes(&mut self, row: u32, processes: Processes) {
        let head = self.heads.get_mut(row);
        let Processes { record, heard, other } = processes;
        let has_record = head.has(Flags::RECORD);
        let is_current = !has_record || record == head.incarnation().published();
        let is_plain = is_current && other == 0 && (heard == 0 || has_record && heard == head.boot);
        if is_plain {
            if head.has(Flags::HAS_PROCESSES) {
                self.aside.remove(&head.id);
            }
        } else {
            self.aside.insert(head.id, processes);
        }
        head.set(Flags::HAS_PROCESSES, !is_plain);
        head.set(Flags::HEARD, is_plain && heard != 0);
    }

    /// How the member is reached.
    pub(super) fn reach(&self, head: &Head) -> Reach {
        if head.has(Flags::HAS_REACH) { self.reaches[&head.id] } else { Reach::default() }
    }

    pub(super) fn are_any_astray(&self) -> bool {
        !self.reaches.is_empty()
    }

    /// The number of members that have not answered the last probes of this node.
    pub(super) fn silent(&self) -> usize {
        self.reaches.values().filter(|reach| reach.silent > 1).count()
    }

    pub(super) fn depends_on_paths(&self) -> bool {
        self.reaches.values().any(|reach| reach.uses_path && reach.missed > 0 && reach.silent == 0)
    }

    pub(super) fn set_reach(&mut self, row: u32, reach: Reach) {
        let head = self.heads.get_mut(row);
        let is_plain = reach == Reach::default();
        if !is_plain {
            self.reaches.insert(head.id, reach);
        } else if head.has(Flags::HAS_REACH) {
            self.reaches.remove(&head.id);
        }
        head.set(Flags::HAS_REACH, !is_plain);
    }

    /// The texts of a record, from their first byte on.
    fn text(&self, head: &Head) -> &[u8] {
        &self.texts[head.text as usize..]
    }

    pub(super) fn addr(&self, head: &Head) -> SocketAddr {
        head::addr(head, if head.has(Flags::IPV6) { &self.text(head)[rank_len(head)..] } else { &[] })
    }

    pub(super) fn profile(&self, head: &Head) -> Profile<'_> {
        match self.profiles.get(head.profile) {
            Some(profile) => profile,
            None => {
                let text = &self.text(head)[name_place(head)..];
                own_profile(&text[1 + usize::from(text[0])..])
            }
        }
    }

    /// The record of an entry that has one.
    #[inline(always)]
    pub(super) fn parts(&self, head: &Head) -> RecordParts<'_> {
        let incarnation = self.processes(head).record;
        let (front, text) = self.text(head).split_at(name_place(head));
        let (name, behind) = text[1..].split_at(text[0].into());
        RecordParts {
            id: head.id,
            incarnation,
            rank: rank(head, incarnation.epoch, front),
            addr: head::addr(head, &front[rank_len(head)..]),
            name,
            profile: self.profiles.get(head.profile).unwrap_or_else(|| own_profile(behind)),
        }
    }

    /// Whether these bytes are the record of an entry with this profile, but for the number in its incarnation. If so, they need no further
    /// check. It is asked only if [`Processes`] has nothing of the entry.
    #[inline(always)]
    pub(super) fn says_as_much_as(&self, head: &Head, profile: Profile<'_>, record: &[u8]) -> bool {
        let Some((fixed, addr)) = record.split_first_chunk::<RECORD_FIXED_BYTES>() else { return false };
        let Some(([family, low, high], behind)) = addr.split_first_chunk() else { return false };
        let text = self.text(head);
        let (family_is, behind) = if head.has(Flags::IPV6) {
            (6, Some(behind))
        } else {
            (4, behind.strip_prefix(&head.ip.to_be_bytes()))
        };
        let name = name_place(head);
        let as_written = &text[rank_len(head)..name + 1 + usize::from(text[name])];
        let theirs = Record::trusted(fixed);
        *family == family_is
            && u16::from_le_bytes([*low, *high]) == head.port
            && (theirs.id(), theirs.incarnation().epoch, theirs.rank())
                == (head.id, head.epoch, rank(head, head.epoch, text))
            && theirs.fixed_profile() == profile.fixed()
            && behind.and_then(|behind| behind.strip_prefix(as_written)) == Some(profile.rest())
    }

    /// Replaces the record of an entry, but for its incarnation, which [`set_processes`](Self::set_processes) takes.
    pub(super) fn set_record(&mut self, row: u32, record: &RecordParts<'_>) {
        let mut new = *self.heads.get(row);
        let held = if new.has(Flags::RECORD) { self.text_len(&new) } else { 0 };
        let RecordParts { rank, addr, name, profile, incarnation, .. } = *record;
        (new.boot, new.port) = (rank.boot, addr.port());
        new.profile = self.profiles.take(new.profile, profile);
        new.set(Flags::RECORD, true);
        new.set(Flags::RANKED, (rank.seniority, rank.draws) != (incarnation.epoch, 0));
        new.set(Flags::IPV6, addr.is_ipv6());
        let own_profile = if new.profile == 0 { 2 + profile.len() } else { 0 };
        let len = name_place(&new) + 1 + name.len() + own_profile;
        if len != held {
            self.unused += held;
            self.heads.get_mut(row).set(Flags::RECORD, false);
            self.sweep(len);
            grow(&mut self.texts, len);
            new.text = u32::try_from(self.texts.len()).expect("records of 700 bytes, below 2²¹ of them");
            self.texts.resize(self.texts.len() + len, 0);
        }
        let mut text = &mut self.texts[new.text as usize..][..len];
        if new.has(Flags::RANKED) {
            put(&mut text, &rank.seniority.to_le_bytes());
            put(&mut text, &rank.draws.to_le_bytes());
        }
        match addr.ip() {
            IpAddr::V4(ip) => new.ip = ip.to_bits(),
            IpAddr::V6(ip) => put(&mut text, &ip.octets()),
        }
        put(&mut text, &[u8::try_from(name.len()).expect("a name was checked when it was read")]);
        put(&mut text, name);
        if new.profile == 0 {
            put(&mut text, &u16::try_from(profile.len()).expect("a record was checked").to_le_bytes());
            profile.parts().into_iter().for_each(|part| put(&mut text, part));
        }
        *self.heads.get_mut(row) = new;
    }

    /// Keeps of a record only its address and its process.
    pub(super) fn strip_record(&mut self, row: u32) {
        let RecordParts { id, incarnation, rank, addr, .. } = self.parts(self.head(row));
        let bare = RecordParts { id, incarnation, rank, addr, name: &[], profile: Profile::EMPTY };
        self.set_record(row, &bare);
    }

    /// Gives the record of an entry up.
    pub(super) fn drop_record(&mut self, row: u32) {
        let head = *self.heads.get(row);
        if head.has(Flags::RECORD) {
            self.unused += self.text_len(&head);
            self.profiles.release(head.profile);
        }
        if head.has(Flags::HAS_PROCESSES) {
            self.aside.remove(&head.id);
        }
        let head = self.heads.get_mut(row);
        (head.boot, head.ip, head.port, head.text, head.profile) = (0, 0, 0, 0, 0);
        for mark in [Flags::RECORD, Flags::RANKED, Flags::IPV6, Flags::HEARD, Flags::HAS_PROCESSES] {
            head.set(mark, false);
        }
    }

    fn text_len(&self, head: &Head) -> usize {
        let name = name_place(head);
        let text = &self.text(head)[name..];
        let end = 1 + usize::from(text[0]);
        let own_profile = if head.profile == 0 { 2 + own_profile(&text[end..]).len() } else { 0 };
        name + end + own_profile
    }

    /// Compacts the strings once a quarter of them are unused, and makes room for `len` more. The timing must
    /// not depend on reserved capacity, because a cloned node must behave like the original (check CS6).
    fn sweep(&mut self, len: usize) {
        if self.unused * 4 <= self.texts.len() + UNUSED_MIN {
            return;
        }
        let mut texts = Vec::with_capacity(self.texts.len() - self.unused + len);
        for row in 0..self.heads.len() {
            let head = *self.heads.get(row);
            if head.has(Flags::RECORD) {
                let to = u32::try_from(texts.len()).expect("they become fewer");
                texts.extend_from_slice(&self.text(&head)[..self.text_len(&head)]);
                self.heads.get_mut(row).text = to;
            }
        }
        (self.texts, self.unused) = (texts, 0);
    }
}

/// The length of the rank in the texts of a record.
#[inline(always)]
const fn rank_len(head: &Head) -> usize {
    if head.has(Flags::RANKED) { RANK_BYTES } else { 0 }
}

/// The place of the length of the name in the texts of a record.
#[inline(always)]
const fn name_place(head: &Head) -> usize {
    rank_len(head) + if head.has(Flags::IPV6) { 16 } else { 0 }
}

/// The rank in a record of this epoch, whose texts begin with it if it is marked. Else it is that of a process that has found its id
/// unused.
#[inline(always)]
fn rank(head: &Head, epoch: u64, text: &[u8]) -> Rank {
    let Some(rank) = text.first_chunk::<RANK_BYTES>().filter(|_| head.has(Flags::RANKED)) else {
        return Rank { seniority: epoch, draws: 0, boot: head.boot };
    };
    let [seniority @ .., low, high] = *rank;
    Rank { seniority: u64::from_le_bytes(seniority), draws: u16::from_le_bytes([low, high]), boot: head.boot }
}

/// The profile that stands behind a name with its length.
fn own_profile(text: &[u8]) -> Profile<'_> {
    let (len, text) = text.split_first_chunk().expect("a profile that nobody shares stands with the texts");
    Profile::trusted(&text[..usize::from(u16::from_le_bytes(*len))])
}

/// Writes bytes to the front of a slice, and moves the slice behind them.
fn put(to: &mut &mut [u8], bytes: &[u8]) {
    let (front, rest) = core::mem::take(to).split_at_mut(bytes.len());
    front.copy_from_slice(bytes);
    *to = rest;
}
