//! Applications with a classic bug in a gap of a few milliseconds. Each also has a correct version.

use core::future::pending;
use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use bruit_core::Notice;
use bruit_sim::faults::Kind;
use bruit_sim::testing::Test;
use bruit_sim::tokio::Host;
use bruit_sim::{App, Cluster, Context, Port, Process, check, check_with};
use tokio::time::sleep;

use crate::support::{millis, secs};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Buggy,
    Correct,
}

/// A fake external system, which outlives the processes.
#[derive(Debug, Default)]
pub(crate) struct Fake<T>(Arc<Mutex<T>>);

impl<T> Clone for Fake<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: 'static> Fake<T> {
    pub(crate) fn get(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("no application panics")
    }

    pub(crate) fn of<P: Process>(run: &Cluster<P>) -> MutexGuard<'_, T> {
        run.shared::<Self>().get()
    }
}

#[derive(Debug, Default)]
struct Catalogue {
    rows: u64,
    indexed: u64,
}

/// Commits a row, and then updates a search index. Only the correct version catches up after a restart.
#[derive(Debug)]
pub(super) struct Indexer(Version, Fake<Catalogue>);

impl App for Indexer {
    fn start(&mut self, cx: &mut Context<'_>) {
        if self.0 == Version::Correct {
            self.wake(cx);
        }
    }

    fn wake(&mut self, _: &mut Context<'_>) {
        let mut catalogue = self.1.get();
        catalogue.indexed = catalogue.rows;
    }
}

pub(super) fn dual_write(version: Version) -> Test<Indexer> {
    check_with(Fake::default, move |catalogue| Indexer(version, catalogue))
        .workload(|indexer, cx| {
            indexer.1.get().rows += 1;
            cx.wake_in(millis(5));
        })
        .finally("all rows are indexed", |run| {
            let catalogue = Fake::<Catalogue>::of(run);
            catalogue.indexed == catalogue.rows
        })
}

fn read_number(cx: &Context<'_>, file: &str) -> u8 {
    cx.read(file).map_or(0, |bytes| bytes[0])
}

/// Counts on its disk. The buggy version acknowledges a count before it is durable.
#[derive(Debug)]
pub(super) struct Counter {
    count: u8,
    member: usize,
    acknowledged: Fake<[u8; 5]>,
}

impl App for Counter {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.member = cx.index().get();
        self.count = read_number(cx, "count");
        assert!(self.count >= self.acknowledged.get()[self.member], "an acknowledged count is lost");
    }

    fn written(&mut self, file: &str, cx: &mut Context<'_>) {
        self.acknowledged.get()[self.member] = read_number(cx, file);
    }
}

pub(super) fn early_acknowledgement(version: Version) -> Test<Counter> {
    let new = |acknowledged| Counter { count: 0, member: 0, acknowledged };
    check_with(Fake::default, new).workload(move |counter, cx| {
        counter.count += 1;
        cx.write("count", [counter.count]);
        if version == Version::Buggy {
            counter.acknowledged.get()[counter.member] = counter.count;
        }
    })
}

/// Writes a snapshot and a manifest that refers to it, one after the other.
#[derive(Debug)]
pub(super) struct Snapshots {
    files: [&'static str; 2],
    number: u8,
    writing: Option<&'static str>,
}

impl Snapshots {
    fn write(&mut self, file: &'static str, cx: &mut Context<'_>) {
        self.writing = Some(file);
        cx.write(file, [self.number]);
    }
}

impl App for Snapshots {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.number = read_number(cx, "snapshot");
        assert!(read_number(cx, "manifest") <= self.number, "the manifest refers to a missing snapshot");
    }

    fn written(&mut self, file: &str, cx: &mut Context<'_>) {
        self.writing = None;
        if file == self.files[0] {
            self.write(self.files[1], cx);
        }
    }
}

pub(super) fn wrong_write_order(version: Version) -> Test<Snapshots> {
    let files = if version == Version::Buggy { ["manifest", "snapshot"] } else { ["snapshot", "manifest"] };
    check(move || Snapshots { files, number: 0, writing: None }).workload(|snapshots, cx| {
        if snapshots.writing.is_none() {
            snapshots.number += 1;
            snapshots.write(snapshots.files[0], cx);
        }
    })
}

#[derive(Debug, Default)]
struct Account {
    balance: u64,
    deposits: u64,
}

/// Reads a balance, and writes it back with a deposit. Only the correct version compares and retries.
#[derive(Debug)]
pub(super) struct Teller {
    version: Version,
    account: Fake<Account>,
    read: Option<u64>,
}

impl Teller {
    fn deposit(&mut self, cx: &mut Context<'_>) {
        self.read = Some(self.account.get().balance);
        cx.wake_in(millis(1));
    }
}

impl App for Teller {
    fn wake(&mut self, cx: &mut Context<'_>) {
        let Some(read) = self.read.take() else { return };
        if self.version == Version::Correct && self.account.get().balance != read {
            return self.deposit(cx);
        }

        let mut account = self.account.get();
        account.balance = read + 1;
        account.deposits += 1;
    }
}

pub(super) fn lost_update(version: Version) -> Test<Teller> {
    check_with(Fake::default, move |account| Teller { version, account, read: None })
        .workload(Teller::deposit)
        .always("no deposit is lost", |run| {
            let account = Fake::<Account>::of(run);
            account.balance == account.deposits
        })
}

#[derive(Debug, Default)]
struct Payments {
    open: BTreeSet<(usize, u64)>,
    charged: Vec<(usize, u64)>,
}

/// Charges a card, and then closes the order. Only the correct version passes an idempotency key.
#[derive(Debug)]
pub(super) struct Cashier(Version, Fake<Payments>);

impl Cashier {
    fn charge(&self, order: (usize, u64), cx: &mut Context<'_>) {
        let mut payments = self.1.get();
        payments.open.insert(order);
        if self.0 == Version::Buggy || !payments.charged.contains(&order) {
            payments.charged.push(order);
        }
        cx.wake_in(millis(3));
    }
}

impl App for Cashier {
    fn start(&mut self, cx: &mut Context<'_>) {
        let member = cx.index().get();
        let open = self.1.get().open.clone();
        for order in open.into_iter().filter(|(owner, _)| *owner == member) {
            self.charge(order, cx);
        }
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.1.get().open.retain(|(owner, _)| *owner != cx.index().get());
    }
}

pub(super) fn repeated_side_effect(version: Version) -> Test<Cashier> {
    check_with(Fake::default, move |payments| Cashier(version, payments))
        .workload(|cashier, cx| cashier.charge((cx.index().get(), cx.random().next_u64()), cx))
        .finally("no order is charged twice", |run| {
            let payments = Fake::<Payments>::of(run);
            BTreeSet::from_iter(&payments.charged).len() == payments.charged.len()
        })
}

/// Checks every two seconds that it leads, and then writes. Only the correct version has the write fenced.
#[derive(Debug)]
pub(super) struct Reporter {
    version: Version,
    highest_token: Fake<u64>,
    checked: Option<u64>,
}

impl App for Reporter {
    fn start(&mut self, cx: &mut Context<'_>) {
        cx.wake_in(secs(2));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        let Some(token) = self.checked.take() else {
            self.checked = cx.leader_token();
            return cx.wake_in(if self.checked.is_some() { millis(1) } else { secs(2) });
        };

        let mut highest = self.highest_token.get();
        assert!(self.version == Version::Correct || token >= *highest, "a former leader overwrites a report");
        *highest = token.max(*highest);
        cx.wake_in(secs(2));
    }
}

pub(super) fn check_then_act(version: Version) -> Test<Reporter> {
    check_with(Fake::default, move |highest_token| Reporter { version, highest_token, checked: None })
        .voters(3)
}

/// The port on which the database's replies arrive.
const DATABASE: Port = Port(2);

/// Caches a value of a slow database. Only the correct version drops a reply that an invalidation has
/// overtaken.
#[derive(Debug)]
pub(super) struct Cache {
    version: Version,
    database: Fake<u8>,
    cached: Option<u8>,
    invalidations: u8,
}

impl App for Cache {
    fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
        if matches!(notice, Notice::Delivered { .. }) {
            self.cached = None;
            self.invalidations += 1;
        }
    }

    fn datagram(&mut self, _: SocketAddr, _: Port, reply: &[u8], _: &mut Context<'_>) {
        if self.version == Version::Buggy || reply[0] == self.invalidations {
            self.cached = Some(reply[1]);
        }
    }
}

pub(super) fn slow_read(version: Version) -> Test<Cache> {
    check_with(Fake::default, move |database| Cache { version, database, cached: None, invalidations: 0 })
        .without(Kind::Crashes) // a crash can lose an invalidation
        .workload(|cache, cx| {
            if cx.random().chance(500_000) {
                cx.send(DATABASE, cx.node().addr(), &[cache.invalidations, *cache.database.get()]);
            } else if cx.broadcast("invalidate", "").is_ok() {
                *cache.database.get() += 1;
            }
        })
        .finally("no cache is stale", |run| {
            run.apps().all(|cache| cache.cached.is_none_or(|value| value == *Fake::<u8>::of(run)))
        })
}

/// The money that has left one account of each member, and has not reached the other.
type InTransit = Fake<BTreeMap<usize, u64>>;

/// Transfers money three times. Only the correct version completes a transfer after a restart.
async fn transfer(version: Version, host: Host, in_transit: InTransit) {
    let member = host.index().get();
    if version == Version::Correct {
        in_transit.get().remove(&member);
    }

    for _ in 0..3 {
        sleep(millis(2_000 + host.random() % 4_000)).await;
        *in_transit.get().entry(member).or_default() += 1;
        sleep(millis(1)).await;
        *in_transit.get().entry(member).or_default() -= 1;
    }
    pending().await
}

pub(super) fn interrupted_transfer(version: Version) -> bruit_sim::tokio::Test<InTransit> {
    bruit_sim::tokio::check(Fake::default, move |host, in_transit| transfer(version, host, in_transit))
        .warm_up(secs(1))
        .finally("no money is missing", |run| run.state().get().values().all(|amount| *amount == 0))
}
