//! Writes to the stores and broadcasts, and watches when they arrive. Each payload starts with its time.

use std::collections::BTreeMap;

use bruit_core::{Broadcast, Command, Node, Write};

use super::{Context, STALL_TIME, Timer};
use crate::cluster::{Cluster, id};
use crate::situations::load::{Load, LoadKind};
use crate::situations::meter::Meter;
use crate::situations::symptom::{Subject, Symptom};

/// The time between two watched writes to a store. Watching all of them would take most of the CPU time.
const SAMPLE_INTERVAL: f64 = 0.15;
/// A watched write is looked up again after this share of its age.
const LOOKUP_BACKOFF: f64 = 0.125;

pub(super) fn start(load: &Load, cx: &mut Context<'_, '_>) {
    cx.set_first_turn(1.0 / load.rate_per_member(), Timer::Write(load.kind));
}

pub(super) fn on_turn(kind: LoadKind, cx: &mut Context<'_, '_>) {
    let load = cx.load(kind);
    cx.set_next_turn(1.0 / load.rate_per_member(), Timer::Write(kind));

    let mut payload = cx.now().to_le_bytes().to_vec();
    payload.resize(load.bytes, 0);
    if kind == LoadKind::Broadcasts {
        expect_at_other_members(kind, cx);
        cx.submit(Command::Broadcast(Broadcast::new("load", payload)));
    } else {
        write(load, payload, cx);
    }
}

fn write(load: &Load, value: Vec<u8>, cx: &mut Context<'_, '_>) {
    let now = cx.now();
    let number = cx.random.below(load.keys.div_ceil(load.members.len()));
    let key = format!("{:?}/{}/{number}", load.kind, cx.member);
    let is_delete = cx.random.chance(load.deletes);

    let writes = vec![if is_delete { Write::delete(key.clone()) } else { Write::put(key.clone(), value) }];
    let command = if load.kind == LoadKind::Kv { Command::Kv(writes) } else { Command::Write(writes) };
    let is_accepted = cx.submit(command).is_some();
    if is_accepted && is_delete {
        cx.samples.deleted_at.insert(key.clone(), now);
    }

    let next_sample_at = &mut cx.samples.next_sample_at[load.kind as usize];
    if now < *next_sample_at {
        return;
    }
    *next_sample_at = now + SAMPLE_INTERVAL;

    // A rejected write is due like any other, and never arrives.
    let readers = expect_at_other_members(load.kind, cx);
    if is_accepted {
        let sample = Sample { kind: load.kind, writer: cx.member, key, at: now, next_lookup: now, readers };
        cx.samples.pending.push(sample);
    }
}

/// Counts an operation as due at all other members, and returns them.
fn expect_at_other_members(kind: LoadKind, cx: &mut Context<'_, '_>) -> Vec<usize> {
    let others: Vec<usize> = cx.running.iter().copied().filter(|member| *member != cx.member).collect();
    for member in &others {
        cx.meter.on_due(*member, kind);
    }
    others
}

pub(super) fn on_delivered(payload: &[u8], cx: &mut Context<'_, '_>) {
    cx.meter.on_completed(cx.member, LoadKind::Broadcasts, cx.now() - time_of(payload));
}

fn time_of(payload: &[u8]) -> f64 {
    f64::from_le_bytes(*payload.first_chunk().expect("a payload starts with a time"))
}

/// A watched write.
struct Sample {
    kind: LoadKind,
    writer: usize,
    key: String,
    at: f64,
    next_lookup: f64,
    /// The members that show neither this write nor a later one yet.
    readers: Vec<usize>,
}

impl Sample {
    /// Returns the time of the value that a member shows.
    fn look_up(&self, node: &Node) -> Option<f64> {
        if self.kind == LoadKind::Kv {
            node.kv().get(&self.key).map(time_of)
        } else {
            node.store().get(id(self.writer), &self.key).map(|value| time_of(&value.bytes))
        }
    }
}

/// The watched writes of all members.
#[derive(Default)]
pub(crate) struct Samples {
    /// In the order of their times.
    pending: Vec<Sample>,
    next_sample_at: [f64; LoadKind::ALL.len()],
    deleted_at: BTreeMap<String, f64>,
}

impl Samples {
    /// Stops expecting anything of a process that ends. Its last writes may end with it.
    pub(crate) fn forget(&mut self, member: usize) {
        self.pending.retain_mut(|sample| {
            sample.readers.retain(|reader| *reader != member);
            sample.writer != member && !sample.readers.is_empty()
        });
    }

    /// Records the writes that have arrived.
    pub(crate) fn poll(&mut self, cluster: &Cluster<'_, Timer>, meter: &mut Meter) {
        let now = cluster.now();
        for sample in self.pending.iter_mut().filter(|sample| sample.next_lookup <= now) {
            sample.next_lookup = now + (now - sample.at) * LOOKUP_BACKOFF;

            let deleted_at = self.deleted_at.get(&sample.key).copied();
            for reader in core::mem::take(&mut sample.readers) {
                if sample.look_up(cluster.node(reader)).or(deleted_at).is_some_and(|at| at >= sample.at) {
                    meter.on_completed(reader, sample.kind, now - sample.at);
                } else {
                    sample.readers.push(reader);
                }
            }
        }
        self.pending.retain(|sample| !sample.readers.is_empty());
    }

    pub(crate) fn find_stall(&self, now: f64) -> Option<Symptom> {
        let oldest = self.pending.first().filter(|sample| now - sample.at > STALL_TIME)?;
        let Sample { writer, at, readers, .. } = oldest;
        let text = format!("m{} lacks a write of m{writer} after {:.0} s", readers[0], now - at);
        Some(Symptom::new(Subject::Load(oldest.kind), text))
    }
}
