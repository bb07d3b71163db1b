//! Writes the data at rest, which every member must have.

use bruit_core::{Command, Node, Write};

use super::{Context, Timer};
use crate::cluster::{Cluster, id};
use crate::situations::load::LoadKind;
use crate::situations::situation::{STOCK_VALUE_BYTES, Stock};
use crate::situations::symptom::{Subject, Symptom};

/// The member that writes the KV store's data at rest.
const KV_WRITER: usize = 0;
const BATCH_KEYS: usize = 10;
const BATCH_INTERVAL: f64 = 0.1;
/// The number of KV keys that a check looks up at each member.
const CHECKED_KEYS: usize = 16;

fn key(number: usize) -> String {
    format!("stock/{number}")
}

pub(super) fn start(cx: &mut Context<'_, '_>) {
    if cx.member == KV_WRITER {
        cx.set_timer(0.0, Timer::Stock(LoadKind::Kv, 0));
    }
    cx.set_timer(0.0, Timer::Stock(LoadKind::Maps, 0));
}

/// Writes the missing keys of one batch, and schedules the next one.
pub(super) fn write_batch(kind: LoadKind, first: usize, cx: &mut Context<'_, '_>) {
    let is_kv = kind == LoadKind::Kv;
    let count = if is_kv { cx.situation.stock.kv } else { cx.situation.stock.each_map };
    let end = count.min(first + BATCH_KEYS);
    if first == end {
        return;
    }

    // Before its initial sync has ended, a restarted writer would write the whole store again.
    let node = cx.node();
    if is_kv && !node.kv().is_complete() {
        return cx.set_timer(BATCH_INTERVAL, Timer::Stock(kind, first));
    }

    let is_missing = |key: &String| {
        if is_kv { node.kv().get(key).is_none() } else { node.store().get(id(cx.member), key).is_none() }
    };
    let missing = (first..end).map(key).filter(is_missing);
    let writes: Vec<Write> = missing.map(|key| Write::put(key, vec![1; STOCK_VALUE_BYTES])).collect();

    let is_done = writes.is_empty()
        || cx.submit(if is_kv { Command::Kv(writes) } else { Command::Write(writes) }).is_some();
    cx.set_timer(BATCH_INTERVAL, Timer::Stock(kind, if is_done { end } else { first }));
}

/// Looks for a member that lacks some data at rest.
pub(crate) fn find_missing_stock(
    stock: Stock,
    cluster: &Cluster<'_, Timer>,
    members: &[usize],
) -> Option<Symptom> {
    let kv_keys: Vec<String> = (0..stock.kv).rev().step_by(stock.kv / CHECKED_KEYS + 1).map(key).collect();
    // Readers see a map's writes in order, so the last key stands for all.
    let map_key = stock.each_map.checked_sub(1).map(key);
    let missing_map = |node: &Node| {
        let key = map_key.as_ref()?;
        members.iter().find(|owner| node.store().get(id(**owner), key).is_none())
    };

    members.iter().find_map(|member| {
        let node = cluster.node(*member);
        let text = if kv_keys.iter().any(|key| node.kv().get(key).is_none()) {
            format!("m{member} lacks KV keys")
        } else {
            format!("m{member} lacks the map of m{}", missing_map(node)?)
        };
        Some(Symptom::new(Subject::Stock, text))
    })
}
