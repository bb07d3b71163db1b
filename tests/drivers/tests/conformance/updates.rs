//! The combined updates of a register. The tests poll their futures by hand, and so choose the order.

use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::thread::sleep;
use std::time::Duration;

use bruit::data::Fence;
use bruit::errors::RegisterErrorKind;
use bruit::tokio::Registers;

use crate::support::{DriverKind, Node, Options, TIMEOUT, until};

type Outcome = Result<Vec<u8>, Box<dyn Error>>;
type Update = Pin<Box<dyn Future<Output = Outcome>>>;

/// A sole voter, whose register `k` is empty.
struct Voter {
    node: Node,
    registers: Registers,
}

impl Voter {
    fn start() -> Self {
        let options = Options {
            voters: Some((vec!["a"], Duration::from_secs(2))),
            new_cluster: true,
            register_timeout: Some(TIMEOUT),
            ..Options::default()
        };
        let node = DriverKind::TokioMany.start_with("a", options);
        node.start().expect("starts");

        let Node::Tokio { bruit, .. } = &node else { unreachable!() };
        let voter = Self { registers: bruit.registers(), node };
        voter.block_on(voter.registers.put("k", "")).expect("written");
        voter
    }

    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let Node::Tokio { host, .. } = &self.node else { unreachable!() };
        host.handle.block_on(future)
    }

    fn value(&self) -> Vec<u8> {
        self.block_on(self.registers.get("k")).expect("read").expect("a value").value
    }

    /// Starts these updates while another one has the turn, so that all wait for the same read.
    fn start_together<const N: usize>(&self, mut updates: [Update; N]) -> [Update; N] {
        let blocker = self.registers.try_update("k", |_| {
            for update in &mut updates {
                // On a busy host, the turn can end early.
                if let Poll::Ready(outcome) = poll(update) {
                    *update = Box::pin(std::future::ready(outcome));
                }
            }
            Outcome::Err("no change".into())
        });

        self.block_on(blocker).expect_err("the change has failed");
        updates
    }
}

fn update(registers: &Registers, change: impl Fn(&[u8]) -> Outcome + 'static) -> Update {
    let registers = registers.clone();
    Box::pin(async move { registers.try_update("k", |value| change(value.unwrap_or_default())).await })
}

fn append(registers: &Registers, byte: u8) -> Update {
    update(registers, move |value| Ok([value, &[byte]].concat()))
}

fn poll(update: &mut Update) -> Poll<Outcome> {
    let poll = AssertUnwindSafe(|| update.as_mut().poll(&mut Context::from_waker(Waker::noop())));
    catch_unwind(poll).unwrap_or_else(|_| Poll::Ready(Err("panic".into())))
}

/// Polls the updates in turn until all have ended. Returns each new value as text, or else the error.
fn finish<const N: usize>(updates: [Update; N]) -> [String; N] {
    let mut running = updates.map(Some);
    let mut results = [const { String::new() }; N];
    until("all updates have ended", || {
        for (slot, result) in running.iter_mut().zip(&mut results) {
            let Some(update) = slot else { continue };
            let Poll::Ready(outcome) = poll(update) else { continue };
            *result = outcome
                .map_or_else(|error| error.to_string(), |value| String::from_utf8(value).expect("text"));
            *slot = None;
        }
        running.iter().all(Option::is_none)
    });
    results
}

#[test]
fn a_failing_panicking_or_oversized_change_fails_alone() {
    let voter = Voter::start();
    let registers = &voter.registers;
    let [first, failed, panicked, oversized, last] = finish(voter.start_together([
        append(registers, b'a'),
        update(registers, |_| Err("refused".into())),
        update(registers, |_| panic!("a test has injected this panic")),
        update(registers, |_| Ok(vec![0; 1 << 20])),
        append(registers, b'a'),
    ]));

    assert_eq!([first.len() + last.len(), voter.value().len()], [3, 2]);
    assert_eq!([failed, panicked], ["refused", "panic"]);
    assert!(oversized.contains("bytes"), "{oversized}");
}

#[test]
fn a_dropped_or_unpolled_update_blocks_nobody() {
    let voter = Voter::start();
    let [unpolled, dropped, polled] = voter.start_together(b"udp".map(|byte| append(&voter.registers, byte)));
    drop(dropped);

    assert_eq!(finish([polled]), ["p"]);
    assert_eq!(finish([unpolled]), ["pu"]);
}

#[test]
fn a_write_is_not_withdrawn_with_the_first_of_its_callers() {
    let voter = Voter::start();
    let (sender, changes) = std::sync::mpsc::channel();
    let first = update(&voter.registers, move |_| Ok(sender.send(()).map(|()| b"a".to_vec())?));
    let [mut first, second] = voter.start_together([first, append(&voter.registers, b'b')]);

    until("the first change has run", || poll(&mut first).is_ready() || changes.try_recv().is_ok());
    drop(first);

    // On a busy host, the first change can miss its turn.
    let [result] = finish([second]);
    assert!(result.ends_with('b') && result.as_bytes() == voter.value(), "{result}");
}

#[test]
fn a_slow_change_succeeds_beside_quick_ones() {
    let voter = Voter::start();
    let slow = |_: Option<&[u8]>| {
        sleep(Duration::from_millis(60));
        "s"
    };

    std::thread::scope(|scope| {
        let slow = scope.spawn(|| voter.block_on(voter.registers.update("k", slow)));
        while !slow.is_finished() {
            voter
                .block_on(voter.registers.update("k", |value| value.unwrap_or_default().to_vec()))
                .expect("updated");
        }
        slow.join().expect("no panic").expect("updated");
    });
    assert_eq!(voter.value(), b"s");
}

#[test]
fn changes_that_outlast_their_turns_do_not_displace_each_other() {
    let voter = Voter::start();
    let registers = voter.registers.within(Duration::from_secs(2));
    let slow = |value: Option<&[u8]>| {
        sleep(Duration::from_millis(400));
        [value.unwrap_or_default(), b"s"].concat()
    };

    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| voter.block_on(registers.update("k", slow)).expect("updated"));
            sleep(Duration::from_millis(200));
        }
    });
    assert_eq!(voter.value(), b"ss");
}

#[test]
fn a_dropped_update_does_not_overwrite_a_later_write() {
    let voter = Voter::start();
    voter.block_on(voter.registers.delete("k")).expect("deleted");
    let (sender, changes) = std::sync::mpsc::channel();
    let first = update(&voter.registers, move |_| Ok(sender.send(()).map(|()| b"a".to_vec())?));
    let [mut first, unpolled] = voter.start_together([first, append(&voter.registers, b'b')]);

    while poll(&mut first).is_pending() && changes.try_recv().is_err() {
        std::thread::yield_now();
    }
    drop(first);
    let second = append(&voter.registers, b'c');
    voter.block_on(voter.registers.delete("k")).expect("deleted");

    drop(unpolled);
    assert_eq!(finish([second]), ["c"]);
}

#[test]
fn updates_with_different_fences_share_no_write() {
    let voter = Voter::start();
    let [stale, current] = [1, 2].map(|token| voter.registers.fenced(Fence::lock("job", token)));
    voter.block_on(current.get("k")).expect("the fence is recorded");

    let updates = [append(&current, b'c'), append(&stale, b's'), append(&voter.registers, b'u')];
    let [_, stale, _] = finish(voter.start_together(updates));
    assert!(stale.starts_with("fenced"), "{stale}");
    assert_eq!(voter.value().len(), 2);
}

#[test]
fn updates_with_different_timeouts_share_their_writes() {
    let voter = Voter::start();
    let version = || voter.block_on(voter.registers.get("k")).expect("read").expect("a value").version.number;
    let before = version();

    let within = |index| voter.registers.within(TIMEOUT - Duration::from_millis(index as u64));
    finish(voter.start_together::<50>(std::array::from_fn(|index| append(&within(index), b'a'))));
    assert_eq!(voter.value().len(), 50);
    assert!(version() - before < 25, "{} writes", version() - before);
}

#[test]
fn an_update_ends_with_its_own_timeout_behind_a_stalled_one() {
    let options =
        Options { voters: Some((vec!["a", "absent"], Duration::from_secs(2))), ..Options::default() };
    let node =
        DriverKind::TokioMany.start_with("a", Options { register_timeout: Some(TIMEOUT * 2), ..options });
    node.start().expect("starts");
    let Node::Tokio { bruit, host, .. } = &node else { unreachable!() };

    let mut stalled = append(&bruit.registers(), b'a');
    assert!(poll(&mut stalled).is_pending());
    let hurried = bruit.registers().within(Duration::from_millis(50));
    let error = host.handle.block_on(hurried.update("k", |_| "b")).expect_err("there is no leader");
    std::assert_matches!(error.kind(), RegisterErrorKind::Unavailable(_), "{error}");
    assert!(poll(&mut stalled).is_pending());

    node.stop();
    std::assert_matches!(poll(&mut stalled), Poll::Ready(Err(_)));
}

#[test]
fn update_json_writes_nothing_that_it_could_not_read() {
    let voter = Voter::start();
    let update = |value: f64| voter.block_on(voter.registers.update_json("mean", |_: Option<f64>| value));
    update(1.5).expect("updated");

    update(f64::NAN).expect_err("NaN has no JSON form");
    assert_eq!(voter.block_on(voter.registers.get_json("mean")).expect("read"), Some(1.5));
}
