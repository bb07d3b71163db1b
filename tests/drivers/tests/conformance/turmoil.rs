//! Runs an unmodified application on turmoil's simulated network. Equal seeds give equal runs.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bruit::diagnostics::Time;
use bruit::tokio::{Bruit, Lock, Runtime, use_runtime};
use bruit::transport::{MemoryNetwork, Socket, Waiting};
use bruit::{Config, Notice};

const HOSTS: [&str; 4] = ["one", "two", "three", "four"];
const PORT: u16 = 7_000;

thread_local! {
    static IS_CRASHING: Cell<bool> = const { Cell::new(false) };
}

/// Crashes a host. Sending is disabled while turmoil drops the host's tasks, because their destructors would
/// otherwise release the host's locks gracefully.
fn crash(sim: &mut turmoil::Sim<'_>, host: &str) {
    IS_CRASHING.set(true);
    sim.crash(host);
    IS_CRASHING.set(false);
}

/// A [`Runtime`] that is backed by turmoil.
#[derive(Debug)]
struct TurmoilRuntime {
    /// A counter from which each starting node derives its random bytes.
    seed: AtomicU64,
}

#[derive(Debug)]
struct SimulatedSocket(turmoil::net::UdpSocket);

impl Runtime for TurmoilRuntime {
    fn clock(&self) -> fn() -> Duration {
        || turmoil::sim_elapsed().unwrap_or_default()
    }

    fn calendar(&self) -> SystemTime {
        UNIX_EPOCH + turmoil::since_epoch().unwrap_or_default()
    }

    fn random(&self) -> io::Result<[u8; 32]> {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&self.seed.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        Ok(bytes)
    }

    fn look_up(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec![turmoil::lookup(host)])
    }

    fn bind(&self, addr: SocketAddr) -> Waiting<'_, Arc<dyn Socket>> {
        Box::pin(async move {
            let socket = turmoil::net::UdpSocket::bind(addr).await?;
            Ok(Arc::new(SimulatedSocket(socket)) as Arc<dyn Socket>)
        })
    }
}

impl Socket for SimulatedSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        if IS_CRASHING.get() { Ok(bytes.len()) } else { self.0.try_send_to(bytes, to) }
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buffer)
    }

    fn readable(&self) -> Waiting<'_, ()> {
        Box::pin(self.0.readable())
    }
}

/// The notices of all members in order, as time, member name and text.
type Log = Rc<RefCell<Vec<(Time, &'static str, String)>>>;

/// The application under test: it joins the cluster, writes a key, and logs its notices.
async fn application(name: &'static str, log: Log) -> turmoil::Result {
    let (bruit, mut notices) = Bruit::bind(format!("0.0.0.0:{PORT}"), name, Config::lan("simulated")).await?;
    bruit.join(HOSTS.map(|host| format!("{host}:{PORT}")))?;
    if bruit.joined(Duration::from_secs(10)).await {
        bruit.kv().put(name, "started")?;
    }

    while let Some(notice) = notices.recv().await {
        let text = match notice.node() {
            Some(Notice::Member { change, member }) => format!("{change:?} {}", member.name),
            _ => format!("{notice:?}"),
        };
        log.borrow_mut().push((bruit.clock().now(), name, text));
    }
    Ok(())
}

/// Runs four members for two minutes. One member is partitioned from the others for half a minute.
fn run(seed: u64) -> Vec<(Time, &'static str, String)> {
    let _guard = use_runtime(Arc::new(TurmoilRuntime { seed: AtomicU64::new(seed << 32) }));
    let log = Log::default();
    let mut sim = turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_800_000_000))
        .simulation_duration(Duration::from_secs(300))
        .tick_duration(Duration::from_millis(5))
        .max_message_latency(Duration::from_millis(20))
        .udp_capacity(1_000)
        .build();

    for name in HOSTS {
        let log = Rc::clone(&log);
        sim.host(name, move || application(name, Rc::clone(&log)));
    }
    sim.client("operator", async {
        tokio::time::sleep(Duration::from_secs(30)).await;
        for host in &HOSTS[..3] {
            turmoil::partition(*host, HOSTS[3]);
        }
        tokio::time::sleep(Duration::from_secs(30)).await;
        for host in &HOSTS[..3] {
            turmoil::repair(*host, HOSTS[3]);
        }
        tokio::time::sleep(Duration::from_secs(60)).await;
        Ok(())
    });

    sim.run().expect("no host fails");
    drop(sim);
    log.take()
}

#[test]
#[ignore = "long"]
fn an_application_runs_deterministically_through_a_partition() {
    let log = run(1);
    let has_logged = |by: &str, expected: &str, from: u64, until: u64| {
        let within = Time::from_secs(from)..Time::from_secs(until);
        log.iter().any(|(at, name, text)| within.contains(at) && *name == by && text == expected)
    };

    for member in &HOSTS[..3] {
        assert!(has_logged(member, "Up four", 0, 10), "{log:#?}");
        assert!(has_logged(member, "Down four", 30, 60), "{log:#?}");
        let is_back =
            ["Up", "Refuted"].iter().any(|change| has_logged(member, &format!("{change} four"), 60, 120));
        assert!(is_back, "{log:#?}");
    }

    assert_eq!(log, run(1));
    assert_ne!(log, run(2), "another seed gives another run");
}

#[test]
fn a_node_with_a_custom_socket_still_uses_the_clock_of_its_runtime() -> turmoil::Result {
    let _runtime = use_runtime(Arc::new(TurmoilRuntime { seed: AtomicU64::new(1) }));
    let mut sim = turmoil::Builder::new().simulation_duration(Duration::from_secs(60)).build();
    sim.client("host", async {
        let socket = MemoryNetwork::new().socket();
        let builder = Bruit::builder("a", Config::lan("memory")).socket(Arc::clone(&socket));
        let (bruit, _notices) = builder.start_anywhere().await?;
        assert_eq!(bruit.local_addr(), socket.local_addr()?);

        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(bruit.clock().now() >= Time::ZERO + Duration::from_secs(9));
        Ok(())
    });
    sim.run()
}

/// Acquires a lock, records this host in `held_by`, and never releases the lock. The first host, which is the
/// voter, delays its request until the second host holds the lock.
async fn hold_lock_forever(name: &'static str, held_by: Rc<Cell<&'static str>>) -> turmoil::Result {
    let builder = Bruit::builder(name, Config::local("simulated")).voters([HOSTS[0]]).new_cluster();
    let (bruit, _) = builder.start_on_port(PORT).await?;
    bruit.join([format!("{}:{PORT}", HOSTS[0])])?;
    while name == HOSTS[0] && held_by.get().is_empty() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    let lock = bruit.acquire("job", Duration::MAX).await?;
    held_by.set(name);

    // Tokio drops tasks in an arbitrary order. Share the lock among many tasks, so that one of them is likely
    // to release it before the node's task is dropped.
    let lock = Arc::new(Mutex::new(Some(lock)));
    for _ in 0..16 {
        let release = ReleaseOnDrop(Arc::clone(&lock));
        tokio::spawn(async move {
            let _release = release;
            std::future::pending::<()>().await;
        });
    }
    std::future::pending().await
}

struct ReleaseOnDrop(Arc<Mutex<Option<Lock>>>);

impl Drop for ReleaseOnDrop {
    fn drop(&mut self) {
        drop(self.0.lock().expect("no task panics").take());
    }
}

#[test]
fn lock_of_crashed_host_is_released_only_by_expiry() -> turmoil::Result {
    let _runtime = use_runtime(Arc::new(TurmoilRuntime { seed: AtomicU64::new(1) }));
    let mut sim = turmoil::Builder::new().rng_seed(1).tick_duration(Duration::from_millis(5)).build();
    let held_by = Rc::new(Cell::new(""));
    for name in [HOSTS[0], HOSTS[1]] {
        let held_by = Rc::clone(&held_by);
        sim.host(name, move || hold_lock_forever(name, Rc::clone(&held_by)));
    }

    let await_holder = |sim: &mut turmoil::Sim<'_>, name| -> turmoil::Result<Duration> {
        while held_by.get() != name {
            assert!(sim.elapsed() < Duration::from_secs(60), "{name} does not get the lock");
            sim.step()?;
        }
        Ok(sim.elapsed())
    };

    let crashed_at = await_holder(&mut sim, HOSTS[1])?;
    crash(&mut sim, HOSTS[1]);
    let failover = await_holder(&mut sim, HOSTS[0])? - crashed_at;
    assert!(failover > Config::local("simulated").election.lease, "{failover:?}");
    Ok(())
}

/// Lets three hosts contend for one register. Returns when each update has succeeded, with its new value.
fn run_contended_updates() -> Vec<(Time, &'static str, String)> {
    let _runtime = use_runtime(Arc::new(TurmoilRuntime { seed: AtomicU64::new(1) }));
    let log = Log::default();
    let mut sim = turmoil::Builder::new()
        .rng_seed(1)
        .epoch(UNIX_EPOCH + Duration::from_secs(1_800_000_000))
        .max_message_latency(Duration::from_millis(5))
        .build();

    for name in HOSTS.into_iter().take(3) {
        let log = Rc::clone(&log);
        sim.client(name, async move {
            let builder = Bruit::builder(name, Config::local("simulated")).voters(HOSTS.into_iter().take(3));
            let (bruit, _) = builder.new_cluster().start_on_port(PORT).await?;
            bruit.join([format!("{}:{PORT}", HOSTS[0])])?;

            for _ in 0..5 {
                let value =
                    bruit.registers().update("k", |old| "x".repeat(old.map_or(0, <[u8]>::len) + 1)).await?;
                log.borrow_mut().push((bruit.clock().now(), name, value));
            }
            while log.borrow().len() < 15 {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        });
    }

    sim.run().expect("no host fails");
    log.take()
}

#[test]
fn contended_register_updates_run_deterministically() {
    let log = run_contended_updates();
    assert_eq!(log.iter().map(|(.., value)| value.len()).max(), Some(15));
    assert_eq!(log, run_contended_updates());
}
