//! The reserve for the records of schedules (rule I19).

use core::time::Duration;
use std::string::ToString as _;
use std::vec::Vec;

use super::Cluster;
use super::retries::with_env;
use crate::api::config::RegistersConfig;
use crate::api::error::Rejected;
use crate::api::write::Write;
use crate::base::id::NodeId;
use crate::base::limits::{FENCES_MAX, REGISTERS_RESERVE_BYTES};
use crate::coordination::registers::env::{Directory, Env, Limits, Output};
use crate::coordination::registers::message::{Change, Entry, Stamp};
use crate::coordination::registers::quota::{Purpose, check_quota};
use crate::coordination::registers::replica::Replica;
use crate::coordination::registers::table::TABLE_BYTES_MAX;
use crate::coordination::registers::table::{ROW_BYTES, Table};
use crate::coordination::registers::transfer::BLOB_BYTES_MAX;
use crate::coordination::registers::{Fence, RegisterError, RegisterRequest};

const QUOTA: usize = 4 << 20;
const RESERVE: usize = REGISTERS_RESERVE_BYTES as usize;

/// Returns the write with which the holder of a schedule stores a record.
fn record(name: &str, bytes: usize) -> RegisterRequest {
    RegisterRequest::put(format!("bruit.schedule/{name}"), vec![0; bytes]).fenced(Fence::lock(name, 1))
}

/// A leader's copy, and what the leader knows about the release of the other voters.
struct Registers {
    replica: Replica,
    has_reserve: Option<bool>,
    quota: u32,
}

impl Directory for Option<bool> {
    fn has_reserve(&self, _: NodeId) -> Option<bool> {
        *self
    }

    fn live_boot(&self, _: NodeId) -> Option<u64> {
        None
    }

    fn unloaded_round_trip(&self, _: NodeId) -> Option<Duration> {
        None
    }

    fn table_holders(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn candidate_priority(&self, _: NodeId) -> Option<u32> {
        None
    }

    fn gives_up_vote(&self, _: NodeId) -> bool {
        false
    }

    fn has_current_roster(&self, _: NodeId) -> bool {
        true
    }

    fn last_token(&self, lease: u64) -> u64 {
        lease
    }
}

impl Registers {
    /// Returns registers that an application has filled to the last byte.
    fn full(has_reserve: Option<bool>) -> Self {
        Self::full_with_quota(has_reserve, 4 << 20)
    }

    fn full_with_quota(has_reserve: Option<bool>, quota: u32) -> Self {
        let mut registers = Self { replica: Replica::default(), has_reserve, quota };
        registers.fill(|name| RegisterRequest::put(name, vec![0; 60_000]));

        let mut last = 0;
        for bit in (0..16).rev() {
            if registers.write(&RegisterRequest::put("last", vec![0; last + (1 << bit)])) {
                last += 1 << bit;
            }
        }
        registers
    }

    fn bytes(&self) -> usize {
        self.replica.table.bytes()
    }

    /// Executes a write, and returns whether it fits.
    fn write(&mut self, request: &RegisterRequest) -> bool {
        let row = |(key, value, _): (&str, Option<&[u8]>, _)| Change::Row {
            key: key.into(),
            value: value.map(Vec::from),
        };
        let changes: Vec<Change> = request.changes().map(row).collect();

        let table = &self.replica.table;
        let mut fits = false;
        with_env(0, |env| {
            let env = Env {
                directory: &self.has_reserve,
                settings: &RegistersConfig { quota_bytes: self.quota, ..RegistersConfig::default() },
                prior_use: &mut *env.prior_use,
                rng: &mut *env.rng,
                out: Output::default(),
                ..*env
            };
            fits = check_quota(Purpose::of(request, table), &changes, table, &env).is_ok();
        });

        if fits {
            let stamp = Stamp { index: table.stamp.index + 1, ..table.stamp };
            self.replica.apply(Entry { previous: table.stamp, stamp, changes }, &Limits::DEFAULT);
            assert_eq!(self.replica.table.stamp, stamp, "a replica applies every write that fits");
        }
        fits
    }

    /// Executes writes for numbered names until one is refused. Returns how many have fitted.
    fn fill(&mut self, request: impl Fn(&str) -> RegisterRequest) -> usize {
        (0..10_000_u32)
            .position(|number| !self.write(&request(&number.to_string())))
            .expect("there is a limit")
    }
}

// Rule I19.
#[test]
fn schedule_stores_its_records_in_full_registers() {
    let mut cluster = Cluster::unused(|lan| lan.configure(|config| config.registers.quota_bytes = 32));
    cluster.put("first");

    let request = RegisterRequest::put("bruit.run-now/job", "now");
    for write in [record("job", 200), record("job", 300), request] {
        assert!(cluster.request(write).is_ok());
    }

    let result = cluster.request(RegisterRequest::put("key", "second"));
    assert_eq!(result, Err(RegisterError::Rejected(Rejected::OverQuota { bytes: 33, max: 32 })));
    cluster.put("third");
}

// Rule I19.
#[test]
fn applications_cannot_use_up_the_reserve() {
    let mut registers = Registers::full(Some(true));
    assert_eq!(registers.bytes(), QUOTA);
    assert!(!registers.write(&RegisterRequest::put("bruit.other", "")));
    assert!(registers.write(&record("job", 200)));

    let swap = RegisterRequest::write([Write::delete("bruit.schedule/job"), Write::put("data", "")]);
    assert!(!registers.write(&swap));

    // These have the keys of records, but do not come from a schedule.
    registers.fill(|name| RegisterRequest { fence: None, ..record(name, 900) });
    registers.fill(|name| record(&format!("other lock {name}"), 900).fenced(Fence::lock("job", 1)));
    registers.fill(|name| record(&format!("long {name}"), 1_000));
    registers.fill(|name| RegisterRequest::put(format!("bruit.run-now/unknown {name}"), vec![0; 900]));

    assert!(registers.bytes() <= QUOTA + RESERVE / 3);
    assert!(registers.write(&record("clean-up", 900)));
}

// Rule I19.
#[test]
fn new_schedules_leave_room_for_the_results_of_the_others() {
    let mut registers = Registers::full(Some(true));
    let count = registers.fill(|name| record(name, 600));
    assert!(count > 400, "{count}");

    for number in 0..count {
        assert!(registers.write(&record(&number.to_string(), 800)), "{number}");
    }
    assert!(registers.fill(|name| record(name, 940)) < count);
    assert!(registers.bytes() <= QUOTA + RESERVE);
}

// Rule I19.
#[test]
fn quota_and_reserve_stay_within_4_mib_beside_an_outdated_voter() {
    let mut registers = Registers::full(Some(false));
    assert_eq!(registers.bytes(), QUOTA - RESERVE);
    assert!(registers.write(&record("job", 200)));

    // A leader of 0.2.0 has left no room.
    let mut registers = Registers { has_reserve: Some(false), ..Registers::full(Some(true)) };
    assert!(!registers.write(&record("job", 200)));
    assert!(registers.write(&RegisterRequest::delete("0")));
    assert!(registers.write(&record("job", 200)));
}

// Rule I19.
#[test]
fn voter_without_a_record_keeps_the_table_within_4_mib_but_lowers_no_quota() {
    let mut registers = Registers::full(None);
    assert_eq!(registers.bytes(), QUOTA);
    assert!(!registers.write(&record("job", 200)));

    registers.has_reserve = Some(true);
    assert!(registers.write(&record("job", 200)));
    registers.has_reserve = None;
    assert!(registers.write(&record("job", 300)));
}

// Rule I19.
#[test]
fn larger_quota_applies_only_without_an_outdated_voter() {
    let bytes =
        [Some(false), None, Some(true)].map(|support| Registers::full_with_quota(support, 5 << 20).bytes());
    assert_eq!(bytes, [QUOTA - RESERVE, QUOTA, 5 << 20]);
}

#[test]
fn largest_table_fits_one_transfer() {
    let value_bytes = 20_000;
    let row = |number| Change::Row { key: format!("{number:05}"), value: Some(vec![0; value_bytes]) };
    let rows = (0..TABLE_BYTES_MAX.div_ceil(ROW_BYTES + 5 + value_bytes)).map(row);
    let fences = (0..FENCES_MAX as u64).map(|lock| Change::Fence(Fence { lock: !lock, token: u64::MAX }));

    let mut table = Table::default();
    let stamp = Stamp { index: 1 << 61, ..Stamp::default() };
    table.apply(Entry { previous: table.stamp, stamp, changes: rows.chain(fences).collect() });
    assert!(table.freeze().len() < BLOB_BYTES_MAX);
}
