//! Tables that are larger than one write or one step (rules I4 and I10).

use super::*;
use crate::api::action::Destination;
use crate::api::slot_write::{MemorySlots, SlotWrite};
use crate::coordination::registers::disk::Disk;
use crate::coordination::registers::env::{Env, Limits, Output};
use crate::coordination::registers::log::LogHeader;
use crate::coordination::registers::message::{Ack, Ballot, Change, Entry, Message, Stamp};
use crate::coordination::registers::replica::Replica;
use crate::coordination::registers::table::Table;

use super::retries::with_env;
use crate::base::rng::{Rng, Stream};

const BALLOT: Ballot = Ballot { round: 1, boot: 1 };
const DISK_ID: u64 = 7;
const LIMITS: Limits = Limits { parts_max: 1_000, ..Limits::TINY };

/// A replica whose disk completes one write at a time.
#[derive(Default)]
struct Host {
    replica: Replica,
    slots: MemorySlots,
    writing: Option<SlotWrite>,
    /// The table after each entry.
    history: Vec<Table>,
    acknowledged: u64,
    drafted_parts: usize,
    commits_during_drafts: usize,
}

impl Host {
    fn step(&mut self, input: impl Fn(&mut Disk, &mut Env<'_>)) {
        let Replica { table, disk, .. } = &mut self.replica;
        let disk = disk.get_or_insert_default();
        let header =
            LogHeader { disk_id: DISK_ID, promised: BALLOT, stamp: table.stamp, ..LogHeader::default() };

        let mut out = Output::default();
        with_env(0, |env| {
            let (prior_use, rng) = (&mut *env.prior_use, &mut *env.rng);
            let mut env = Env { limits: &LIMITS, prior_use, rng, out: Output::default(), ..*env };
            input(disk, &mut env);
            if disk.is_write_due() {
                disk.start_write(header, table, &mut env);
            }
            out = env.out;
        });

        self.writing = out.write.or(self.writing.take());
        for (_, message, _) in out.messages {
            let Message::Ack(ack) = message else { panic!("a disk sends only responses") };
            self.acknowledged = self.acknowledged.max(ack.status.stamp.index);
        }
    }

    fn accept(&mut self, change: Change) {
        let previous = self.replica.table.stamp;
        let stamp = Stamp { ballot: BALLOT, index: previous.index + 1, ..previous };
        self.replica.disk.get_or_insert_default();
        self.replica.apply(Entry { previous, stamp, changes: vec![change] }, &LIMITS);
        self.history.truncate(usize::try_from(previous.index).expect("the history is short"));
        self.history.push(self.replica.table.clone());

        let ack =
            Ack { ballot: BALLOT, ticket: 1, status: self.replica.status(), sets: Vec::new(), table_id: 0 };
        self.step(|disk, env| disk.send_when_durable(NodeId(9), ack.clone(), env));
    }

    fn complete_write(&mut self) {
        let Some(write @ SlotWrite { slot, serial, append, .. }) = self.writing.take() else { return };
        self.slots.write(write);
        self.assert_restorable();
        self.step(|disk, env| disk.on_stored(slot, serial, env));

        let is_part = |append| matches!(append, Some((Destination::Draft, _)));
        let is_commit_next =
            self.writing.as_ref().is_some_and(|next| matches!(next.append, Some((Destination::Slot, _))));
        self.drafted_parts += usize::from(is_part(append));
        self.commits_during_drafts += usize::from(is_part(append) && is_commit_next);
    }

    fn restored(&self) -> Replica {
        let slot = |slot| self.slots.slots.get(&slot).map_or(&[][..], Vec::as_slice);
        Replica::restore(slot(Slot::Registers), slot(Slot::RegistersLog), 99).expect("the slots are valid")
    }

    fn assert_restorable(&self) {
        let Replica { table, process, .. } = self.restored();
        assert!(table.stamp.index >= self.acknowledged, "an acknowledged entry is lost");
        assert!(self.acknowledged == 0 || process.disk == DISK_ID, "a crash counts as a wipe");

        let index = usize::try_from(table.stamp.index).expect("the history is short");
        assert!(index == 0 || table.rows() == self.history[index - 1].rows(), "the table is torn");
    }
}

// Rule I4.
#[test]
fn crash_after_any_part_or_commit_restores_a_whole_table_with_all_acknowledged_entries() {
    let mut rng = Rng::new([1; 32], Stream::Registers);
    let mut host = Host::default();

    for step in 0..3_000_usize {
        // The disk is quick at first, and then so slow that entries are dropped in favour of snapshots.
        for _ in 0..rng.below(if step / 500 % 2 == 0 { 2 } else { 12 }) {
            let value = (rng.below(8) > 0).then(|| step.to_le_bytes().repeat(rng.below(20)));
            host.accept(Change::Row { key: format!("{}", rng.below(40)), value });
        }
        host.complete_write();

        if rng.below(100) == 0 {
            host.replica = host.restored();
            host.writing = None;
        }
    }

    assert!(
        host.drafted_parts > 500 && host.commits_during_drafts > 50,
        "commits continue between the parts"
    );
    assert!(host.acknowledged + 500 > host.replica.table.stamp.index, "a slow disk still responds");
}

impl Cluster {
    fn put_megabytes(&mut self, prefix: &str, megabytes: usize) {
        for number in 0..megabytes * 16 {
            let put = RegisterRequest::put(format!("{prefix}/{number:03}"), vec![7; 64 << 10]);
            self.request(put).expect("the write fits");
        }
    }

    fn snapshots_of(&self, id: u64) -> usize {
        self.lan.stored.iter().filter(|write| (write.0, write.1) == (id, Slot::Registers)).count()
    }
}

// Rules I6 and I10.
#[test]
#[ignore = "long"]
fn large_table_is_listed_and_copied_and_a_returning_voter_fetches_only_what_it_has_missed() {
    let mut cluster = Cluster::new();
    cluster.put_megabytes("a", 12);
    for member in [3, 4] {
        let id = cluster.submit(member, Command::Register(RegisterRequest::snapshot("a/")));
        core::assert_matches!(cluster.await_result(member, id), Ok(RegisterResponse::Snapshot(rows)) if rows.len() == 192);
    }

    // That is more than one transfer of entries.
    cluster.lan.side.insert(1, 1);
    let snapshots = cluster.snapshots_of(1);
    cluster.put_megabytes("b", 6);
    cluster.lan.side.clear();
    cluster.lan.run(30_000);
    assert_eq!((cluster.lan.nodes[&1].registers().keys(), cluster.snapshots_of(1)), (289, snapshots));

    cluster.roll_back_registers(&[2], 0);
    cluster.restart(&[2]);
    cluster.restart(&[1, 2, 3]);
    assert!((1..=3).all(|id| cluster.lan.nodes[&id].registers().keys() == 289));
}
