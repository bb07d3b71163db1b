//! State machines with a bug that needs a second fault, a rare result, a new member or many requests.

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::registers::{RegisterError, RegisterRequest, RegisterResponse, RequestId};
use bruit_core::store::Cursor;
use bruit_core::{NodeId, Notice, Rejected, Write};
use bruit_sim::faults::Kind;
use bruit_sim::testing::Test;
use bruit_sim::{App, Context, check, check_with};

use crate::applications::aimed::bugs::{Fake, Version};
use crate::support::millis;

#[derive(Debug, Default)]
struct Deliveries {
    acknowledged: BTreeSet<u8>,
    shipped: BTreeSet<u8>,
}

/// Journals each parcel before it acknowledges it, and ships it afterwards. After a restart, the buggy
/// version empties the journal before it has shipped the parcels in there.
#[derive(Debug)]
pub(super) struct Depot {
    version: Version,
    deliveries: Fake<Deliveries>,
    unshipped: Vec<u8>,
}

impl App for Depot {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.unshipped = cx.read("journal").unwrap_or_default().to_vec();
        if self.version == Version::Buggy {
            cx.write("journal", []);
        }
        cx.wake_in(millis(20));
    }

    fn written(&mut self, file: &str, cx: &mut Context<'_>) {
        self.deliveries.get().acknowledged.extend(cx.read(file).unwrap_or_default());
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        self.deliveries.get().shipped.extend(self.unshipped.drain(..));
        cx.write("journal", []);
    }
}

pub(super) fn journal_emptied_early(version: Version) -> Test<Depot> {
    check_with(Fake::default, move |deliveries| Depot { version, deliveries, unshipped: Vec::new() })
        .workload(|depot, cx| {
            depot.unshipped.push(cx.random().next_u64().to_le_bytes()[0]);
            cx.write("journal", depot.unshipped.clone());
            cx.wake_in(millis(20));
        })
        .finally("each acknowledged parcel is shipped", |run| {
            let deliveries = Fake::<Deliveries>::of(run);
            deliveries.acknowledged.is_subset(&deliveries.shipped)
        })
}

/// Mirrors the load that each member publishes in its map. The buggy version skips the changes that it cannot
/// get.
#[derive(Debug)]
pub(super) struct Balancer {
    version: Version,
    cursor: Option<Cursor>,
    loads: BTreeMap<NodeId, Vec<u8>>,
}

impl App for Balancer {
    fn start(&mut self, cx: &mut Context<'_>) {
        let maps = cx.node().store();
        self.cursor = Some(maps.cursor());
        self.loads = maps.values("load").map(|load| (load.owner, load.bytes.into_owned())).collect();
    }

    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        let maps = cx.node().store();
        let Some(since) = self.cursor.filter(|_| notice == Notice::StoreChanged) else { return };
        self.cursor = Some(maps.cursor());

        match maps.changes("load", since) {
            Ok(changes) => {
                let loads = changes
                    .into_iter()
                    .filter_map(|change| Some((change.owner, change.value?.bytes.into_owned())));
                self.loads.extend(loads);
            }
            Err(_) if self.version == Version::Correct => self.start(cx),
            Err(_) => {}
        }
    }
}

pub(super) fn skipped_map_changes(version: Version) -> Test<Balancer> {
    check(move || Balancer { version, cursor: None, loads: BTreeMap::new() })
        .workload(|_, cx| {
            let load = cx.random().below(100).to_string();
            drop(cx.put("load", load));
        })
        .finally("each mirror is current", |run| {
            run.nodes().all(|(index, node)| {
                let mirrored = |owner| run.app(index).and_then(|balancer| balancer.loads.get(&owner));
                node.store()
                    .values("load")
                    .all(|load| mirrored(load.owner).is_some_and(|value| **value == *load.bytes))
            })
        })
}

/// Caches one KV key. The buggy version ignores the error that demands a reload.
#[derive(Debug)]
pub(super) struct Throttle {
    version: Version,
    limit: Option<Vec<u8>>,
}

impl App for Throttle {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.limit = cx.node().kv().get("limit").map(Vec::from);
    }

    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        let reloads = self.version == Version::Correct;
        if notice == Notice::KvChanged && cx.kv_changes().map_or(reloads, |changes| !changes.is_empty()) {
            self.start(cx);
        }
    }
}

pub(super) fn skipped_kv_changes(version: Version) -> Test<Throttle> {
    check(move || Throttle { version, limit: None })
        .lose_a_member()
        .workload(|_, cx| {
            let limit = cx.random().below(1_000).to_string();
            drop(cx.kv([Write::put("limit", limit)]));
        })
        .finally("all have one limit", |run| run.apps().all(|a| run.apps().all(|b| a.limit == b.limit)))
}

/// Books seats in the registers, and refunds a booking that has failed. It then reads the seat, like an
/// auditor. The buggy version does not wait for that read after an unknown outcome.
#[derive(Debug)]
pub(super) struct BoxOffice {
    version: Version,
    bookings: BTreeMap<RequestId, String>,
    /// The pending reads, with whether their seat is refunded.
    audits: BTreeMap<RequestId, bool>,
}

impl App for BoxOffice {
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        let Notice::Register { id, result } = notice else { return };
        if self.audits.remove(&id) == Some(true) {
            assert!(!matches!(result, Ok(RegisterResponse::Value(Some(_)))), "a refunded seat is booked");
        }

        if let (Some(seat), Err(error)) = (self.bookings.remove(&id), result) {
            let is_refunded = self.version == Version::Buggy || error != RegisterError::Unknown;
            self.audits.extend(cx.register(RegisterRequest::get(seat)).map(|id| (id, is_refunded)));
        }
    }
}

pub(super) fn unknown_taken_for_failure(version: Version) -> Test<BoxOffice> {
    check(move || BoxOffice { version, bookings: BTreeMap::new(), audits: BTreeMap::new() })
        .voters(3)
        .workload(|office, cx| {
            let seat = format!("seat/{}", cx.random().next_u64());
            let booking = cx.register(RegisterRequest::put(seat.clone(), "booked"));
            office.bookings.extend(booking.map(|id| (id, seat)));
        })
}

/// Broadcasts each revoked session. The buggy version expects a broadcast to fail only before the join.
#[derive(Debug)]
pub(super) struct Gateway {
    version: Version,
    revoked: Fake<u64>,
    unsent: u64,
    received: u64,
}

impl App for Gateway {
    fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
        self.received += u64::from(matches!(notice, Notice::Delivered { .. }));
    }

    fn wake(&mut self, cx: &mut Context<'_>) {
        while self.unsent > 0 {
            match cx.broadcast("revoke", "") {
                Err(error) if error == Rejected::NotJoined || self.version == Version::Correct => {
                    return cx.wake_in(millis(100));
                }
                Ok(_) | Err(_) => self.unsent -= 1,
            }
        }
    }
}

pub(super) fn ignored_back_pressure(version: Version) -> Test<Gateway> {
    check_with(Fake::default, move |revoked| Gateway { version, revoked, unsent: 0, received: 0 })
        .without(Kind::Crashes) // the sessions are kept only in memory
        .workload(|gateway, cx| {
            *gateway.revoked.get() += 1;
            gateway.unsent += 1;
            gateway.wake(cx);
        })
        .finally("all know each revocation", |run| {
            run.apps().all(|gateway| gateway.received == *Fake::<u64>::of(run))
        })
}

/// Keeps a price in the KV store, and stores a default if there is none. The buggy version decides that as
/// soon as it has joined, when its replica can still be empty.
#[derive(Debug)]
pub(super) struct Shop {
    version: Version,
    has_seen_price: bool,
}

impl App for Shop {
    fn notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_>) {
        let price = cx.node().kv().get("price");
        let has_price = price.is_some_and(|price| price != b"default");
        assert!(has_price || !self.has_seen_price, "the default has replaced a price");
        self.has_seen_price = has_price;

        let is_new = matches!(notice, Notice::Joined { .. }) && cx.read("installed").is_none();
        if self.version == Version::Buggy && is_new && cx.node().kv().get("price").is_none() {
            drop(cx.kv([Write::put("price", "default")]));
            cx.write("installed", []);
        }
    }
}

pub(super) fn default_on_empty_replica(version: Version) -> Test<Shop> {
    check(move || Shop { version, has_seen_price: false })
        .workload(|_, cx| drop(cx.kv([Write::put("price", "7")])))
}

/// The number of entries after which a meter compacts its log.
const LOG_ENTRIES_MAX: usize = 32;

/// Counts requests in a file with a total and a log. The buggy version omits the entry that triggers a
/// compaction, which shows only after a restart.
#[derive(Debug)]
pub(super) struct Meter {
    version: Version,
    /// The count of each member that is on its disk.
    billed: Fake<BTreeMap<usize, usize>>,
    count: usize,
    compactions: usize,
    log: usize,
    unconfirmed: Vec<usize>,
}

impl Meter {
    fn record(&mut self, cx: &mut Context<'_>) {
        self.count += 1;
        self.log += 1;
        if self.log > LOG_ENTRIES_MAX {
            self.compactions += 1;
            self.log = usize::from(self.version == Version::Correct);
        }

        let byte = |number: usize| u8::try_from(number).expect("a run has a few hundred requests");
        cx.write("meter", [byte(self.compactions), byte(self.log)]);
        self.unconfirmed.push(self.count);
    }
}

impl App for Meter {
    fn start(&mut self, cx: &mut Context<'_>) {
        if let Some(&[compactions, log]) = cx.read("meter") {
            self.compactions = compactions.into();
            self.log = log.into();
            self.count = self.compactions * LOG_ENTRIES_MAX + self.log;
        }

        let billed = self.billed.get().get(&cx.index().get()).copied().unwrap_or(0);
        assert!(self.count >= billed, "the meter has run backwards");
    }

    fn written(&mut self, _: &str, cx: &mut Context<'_>) {
        self.billed.get().insert(cx.index().get(), self.unconfirmed.remove(0));
    }
}

pub(super) fn lossy_compaction(version: Version) -> Test<Meter> {
    let new =
        move |billed| Meter { version, billed, count: 0, compactions: 0, log: 0, unconfirmed: Vec::new() };
    check_with(Fake::default, new).workload(Meter::record)
}
