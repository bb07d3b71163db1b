//! How a roster reaches the disk: first the slot that names its life, and then its own. So a crash between
//! the two loses neither (rule E17).

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::api::life::{Life, Lives};
use crate::api::roster::RosterVersion;
use crate::api::roster_ref::RosterRef;
use crate::base::id::Slot;
use crate::context::Ctx;

/// A version of the roster, and its life.
type Pair = (RosterVersion, Life);

/// What is being written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    Rest,
    /// The life of this version, beside that of the version on the disk.
    Life(Pair),
    /// The roster itself.
    Roster(Pair),
}

/// The rosters on the disk. One write is under way at a time; what changes meanwhile follows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Disk {
    /// The name of this member.
    name: String,
    /// What is on the disk.
    durable: Pair,
    step: Step,
    /// The content of the slot of the roster that follows its life.
    roster: Vec<u8>,
    /// The number of the latest write.
    serial: u64,
    /// The write of the map that must be durable first, or keys of another cluster would come back.
    map: Option<u64>,
    /// Whether the disk records which cluster its slots belong to.
    has_owner: bool,
}

impl Disk {
    /// That of the member with this name, on which an earlier process has written `held`.
    pub(super) fn new(name: String, held: RosterRef, has_owner: bool) -> Self {
        let durable = (held.version, held.known_life());
        Self { name, durable, step: Step::Rest, roster: Vec::new(), serial: 0, map: None, has_owner }
    }

    /// Records the cluster on a new disk, so that no node of a different cluster restores its slots. It must
    /// precede all other writes.
    pub(crate) fn write_owner(&mut self, cx: &mut Ctx<'_>) {
        if !core::mem::replace(&mut self.has_owner, true) {
            let (cluster, name) = (cx.config.cluster.clone(), self.name.clone());
            self.serial += 1;
            cx.out.store(Slot::Life, self.serial, &Lives { cluster, name, ..Lives::default() }.bytes());
        }
    }

    /// Treats the disk like a release without generations, which never writes [`Slot::Life`].
    pub(super) fn restore(&mut self, held: RosterRef) {
        self.has_owner = true;
        self.durable = (held.version, held.known_life());
    }

    /// Whether this version is on the disk.
    pub(super) fn has(&self, version: RosterVersion) -> bool {
        self.durable.0 == version
    }

    /// Waits for this write of the map before it writes anything else.
    pub(crate) const fn await_map(&mut self, serial: u64) {
        self.map = Some(serial);
    }

    /// Begins to write the roster with these bytes, unless it is on the disk or another write is under way.
    pub(super) fn write(&mut self, held: RosterRef, bytes: &[u8], cx: &mut Ctx<'_>) {
        if self.step == Step::Rest && self.map.is_none() && self.has_changed(held) {
            self.write_life(held, bytes, cx);
        }
    }

    /// Writes all at once, as a node that stops gets no confirmation. Drivers write the slots in this order.
    pub(super) fn finish(&mut self, held: RosterRef, bytes: &[u8], cx: &mut Ctx<'_>) {
        if self.has_changed(held) {
            self.write_life(held, bytes, cx);
            self.write_roster(cx);
        }
    }

    fn has_changed(&self, held: RosterRef) -> bool {
        held.is_some() && (held.version, held.known_life()) != self.durable
    }

    fn write_life(&mut self, held: RosterRef, bytes: &[u8], cx: &mut Ctx<'_>) {
        let next = (held.version, held.known_life());
        let mut rosters = vec![next];
        if self.durable.0 != next.0 && self.durable.0 != RosterVersion::NONE {
            rosters.insert(0, self.durable);
        }
        let (map, cluster, name) = (next.1, cx.config.cluster.clone(), self.name.clone());
        self.step = Step::Life(next);
        self.roster = [&next.0.bits().to_le_bytes(), bytes].concat();
        if held.life.is_none() {
            return self.write_roster(cx);
        }
        self.serial += 1;
        cx.out.store(Slot::Life, self.serial, &Lives { map, rosters, cluster, name }.bytes());
    }

    /// Writes the roster whose life was written last, unless only its life has changed.
    fn write_roster(&mut self, cx: &mut Ctx<'_>) {
        let Step::Life(next) = self.step else { return };
        let roster = core::mem::take(&mut self.roster);
        if next.0 == self.durable.0 {
            (self.step, self.durable) = (Step::Rest, next);
        } else {
            self.step = Step::Roster(next);
            self.serial += 1;
            cx.out.store(Slot::Roster, self.serial, &roster);
        }
    }

    /// Handles the confirmation of a write.
    pub(super) fn on_stored(&mut self, slot: Slot, serial: u64, cx: &mut Ctx<'_>) {
        match (slot, self.step) {
            (Slot::Map, _) => self.map = self.map.filter(|awaited| serial < *awaited),
            (Slot::Life, Step::Life(_)) if serial == self.serial => self.write_roster(cx),
            (Slot::Roster, Step::Roster(next)) if serial == self.serial => {
                (self.step, self.durable) = (Step::Rest, next);
            }
            _ => {}
        }
    }
}
