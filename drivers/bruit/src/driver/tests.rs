//! Tests of the driver as a custom event loop uses it.

use std::cell::Cell;
use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use bruit_core::quorum::{Roster, RosterChange};
use bruit_core::{Config, ElectionMode};

use super::*;
use crate::platform::runtime::{Socket, Waiting};

thread_local! {
    static ELAPSED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// A runtime on which only `run_until` advances the time.
#[derive(Debug)]
struct ManualClock;

impl Runtime for ManualClock {
    fn clock(&self) -> fn() -> Duration {
        || ELAPSED.get()
    }

    fn calendar(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(1_700_000_000) + ELAPSED.get()
    }

    fn random(&self) -> io::Result<[u8; 32]> {
        Ok([7; 32])
    }

    fn look_up(&self, _: &str) -> io::Result<Vec<IpAddr>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn bind(&self, _: SocketAddr) -> Waiting<'_, Arc<dyn Socket>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}

fn command(driver: &mut Driver, command: Command) {
    driver.step(Event::Command(command), &mut Outbox::new()).expect("an answer").expect("accepted");
}

#[track_caller]
fn run_until(driver: &mut Driver, condition: impl Fn(&Driver) -> bool) {
    let deadline = ELAPSED.get() + Duration::from_secs(60);
    while !condition(driver) {
        assert!(ELAPSED.get() < deadline, "the condition does not hold after a minute");
        ELAPSED.set(ELAPSED.get() + Duration::from_millis(20));
        driver.step(Event::Tick, &mut Outbox::new());
    }
}

fn sole_voter() -> Driver {
    let mut settings = settings();
    settings.config.election.mode = ElectionMode::Lease;
    let mut driver = settings.start(Some(Arc::new(ManualClock))).expect("starts").driver;

    command(&mut driver, Command::Join { seeds: vec![] });
    command(&mut driver, Command::ChangeRoster(RosterChange::Replace(Roster::of_voters(["one"]))));
    run_until(&mut driver, |driver| driver.node().election().token(driver.clock().now()).is_some());
    driver
}

fn settings() -> Settings {
    Settings::new("one", "127.0.0.1:7000".parse().expect("an address"), Config::local("test"))
}

#[test]
fn a_stopped_driver_rejects_commands() {
    let Started { mut driver, mut notices, .. } = settings().start(None).expect("starts");
    let mut out = Outbox::new();
    drop(driver.stop());

    let answer = driver.step(Event::Command(Command::Join { seeds: vec![] }), &mut out);
    assert_eq!(answer, Some(Err(Rejected::Stopped)));
    assert_eq!(driver.step(Event::Tick, &mut out), None);
    assert!(out.is_empty());
    assert_eq!(notices.recv(), None);
}

#[test]
fn local_users_hold_a_lock_in_turn_with_increasing_tokens() {
    let mut driver = sole_voter();
    let ttl = driver.node().config().election.lock_ttl();
    let [first, second] =
        [(); 2].map(|()| driver.begin_lock_for("job", ttl, &mut Outbox::new()).expect("accepted"));

    run_until(&mut driver, |driver| driver.lock_token("job", first).is_some());
    let token = driver.lock_token("job", first);
    assert_eq!(driver.lock_token("job", second), None);

    driver.end_lock("job", first, &mut Outbox::new());
    driver.flush_unlocks(&mut Outbox::new());
    run_until(&mut driver, |driver| driver.lock_token("job", second) > token);
    assert_eq!(driver.lock_token("job", first), None);
}
