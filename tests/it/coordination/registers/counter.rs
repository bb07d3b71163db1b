//! "Lock, read, add one, write, unlock" on five members. An update is lost if its number is issued twice.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use bruit_core::locks::LockState;
use bruit_core::registers::{Fence, RegisterError, RegisterRequest, RegisterResponse, RequestId};
use bruit_core::{Notice, Write};
use bruit_sim::{App, Context};

use crate::support::millis;

const COUNTER: &str = "counter";

#[derive(Clone, Copy, Debug)]
enum Storage {
    Registers,
    Kv,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Idle,
    Locking,
    Reading { request: RequestId, fence: Fence },
    Writing { request: RequestId, number: u64 },
}

/// Notes each number that it has issued, and each error.
#[derive(Debug)]
struct Counter {
    storage: Storage,
    step: Step,
}

fn next_number(stored: Option<&[u8]>) -> u64 {
    stored.map_or(0, |bytes| u64::from_le_bytes(bytes.try_into().expect("a counter has eight bytes"))) + 1
}

fn unlock(cx: &mut Context<'_>) -> Step {
    // The lock may already be lost.
    drop(cx.unlock(COUNTER));
    Step::Idle
}

impl Counter {
    fn on_locked(&self, token: u64, cx: &mut Context<'_>) -> Step {
        if let Storage::Registers = self.storage {
            let fence = Fence::lock(COUNTER, token);
            let read = cx.register(RegisterRequest::get(COUNTER).fenced(fence));
            return read.map_or_else(|_| unlock(cx), |request| Step::Reading { request, fence });
        }

        let kv = cx.node().kv();
        let number = next_number(kv.get(COUNTER));
        let write = Write::put(COUNTER, number.to_le_bytes()).expect(kv.entry(COUNTER).into());
        if cx.kv([write]).is_ok() {
            cx.note(number.to_string());
        }
        unlock(cx)
    }

    fn on_result(&self, result: Result<RegisterResponse, RegisterError>, cx: &mut Context<'_>) -> Step {
        match (self.step, result) {
            (Step::Reading { fence, .. }, Ok(RegisterResponse::Value(stored))) => {
                let number = next_number(stored.as_ref().map(|register| &register.value[..]));
                if let Ok(request) =
                    cx.register(RegisterRequest::put(COUNTER, number.to_le_bytes()).fenced(fence))
                {
                    return Step::Writing { request, number };
                }
            }
            (Step::Writing { number, .. }, Ok(_)) => cx.note(number.to_string()),
            (_, result) => cx.note(format!("{result:?}")),
        }
        unlock(cx)
    }
}

impl App for Counter {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(millis(100));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        if matches!(self.step, Step::Idle) && cx.random().chance(300_000) && cx.lock(COUNTER).is_ok() {
            self.step = Step::Locking;
        }
        cx.wake_in(millis(100));
    }

    // The counter ignores the loss of its lock, so that only the fence protects it from a stale holder.
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        self.step = match (notice, self.step) {
            (Notice::Lock { state: LockState::Held { token }, .. }, Step::Locking) => {
                self.on_locked(token, cx)
            }
            (
                Notice::Register { id, result },
                Step::Reading { request, .. } | Step::Writing { request, .. },
            ) if id == request => self.on_result(result, cx),
            _ => self.step,
        };
    }
}

#[derive(Debug, Default)]
struct Tally {
    updates: usize,
    lost: usize,
    errors: usize,
}

/// Runs the counter under the default faults. Each run continues until it has issued a number.
fn count(storage: Storage, seeds: Range<u64>) -> Tally {
    let mut tally = Tally::default();

    for seed in seeds {
        let notes: Arc<Mutex<Vec<Option<u64>>>> = Arc::default();
        let collected = Arc::clone(&notes);
        bruit_sim::check(move || Counter { storage, step: Step::Idle })
            .nodes(5..=5)
            .voters(3)
            .seeds(seed..seed + 1)
            .without_aimed_runs()
            .shrink_for(Duration::ZERO)
            .finally("the counter has advanced", move |cluster| {
                let mut notes = collected.lock().expect("no holder panics");
                *notes = cluster.notes().iter().map(|note| note.text.parse().ok()).collect();
                notes.iter().any(Option::is_some)
            })
            .run();

        let notes = notes.lock().expect("no holder panics");
        let updates = notes.iter().flatten().count();
        tally.updates += updates;
        tally.lost += updates - notes.iter().flatten().collect::<BTreeSet<_>>().len();
        tally.errors += notes.len() - updates;
    }

    println!("{storage:?}: {tally:?}");
    tally
}

#[test]
#[ignore = "long"]
fn counter_in_a_register_loses_no_update() {
    assert_eq!(count(Storage::Registers, 0..8).lost, 0);
}

#[test]
#[ignore = "deep"]
fn counter_in_a_register_loses_no_update_in_300_seeds() {
    assert_eq!(count(Storage::Registers, 0..300).lost, 0);
}

#[test]
#[ignore = "long"]
fn counter_in_the_kv_store_loses_updates() {
    assert!(count(Storage::Kv, 0..8).lost > 0);
}
