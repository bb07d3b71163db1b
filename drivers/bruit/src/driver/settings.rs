//! The settings of a node, and its startup: opens the directories, persists the epoch and creates the node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bruit_core::{Boot, Config, Layers, Node, NodeId, Slot, Time, broadcast::PersistSeen};

use super::Driver;
use super::recorder::Recorder;
use crate::base::trouble::Trouble;
use crate::disk::journal::{self, JournalError, JournalSettings, PendingJournal};
use crate::disk::state::{Restored, StateDir, StateError, may_skip_epoch_write, next_epoch};
use crate::error::StartError;
use crate::platform::runtime::{Environment, Runtime};
use crate::subscriptions::notices::Notices;

/// Everything that a driver needs to start a node, except a socket.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// The member's id, unique in the cluster.
    pub id: NodeId,
    /// The member's human-readable name.
    pub name: String,
    /// The advertised address. If it is a wildcard address, the member learns its address from the others.
    pub addr: SocketAddr,
    /// The failure zone; empty for none.
    pub zone: String,
    /// Application metadata, visible to all members.
    pub meta: Vec<u8>,
    /// Tags such as `role=db`, visible to all members. See [`Tags`](bruit_core::Tags) for the limits.
    pub tags: BTreeMap<String, String>,
    /// The settings that all members share.
    pub config: Config,
    /// The layers that the node runs.
    pub layers: Layers,
    /// Whether the member refuses a vote unless it has a state directory.
    pub votes_only_with_disk: bool,
    /// Whether the socket sends each datagram above the setting `mtu` whole or not at all.
    pub forbids_fragmentation: bool,
    /// The directory that persists state across restarts. Without one, nothing is persisted.
    pub state_dir: Option<PathBuf>,
    /// The settings of the journal, which records every event. If `None`, no event is recorded.
    pub journal: Option<JournalSettings>,
    /// The capacity of a notice queue. Without one, broadcasts are limited only by their bytes.
    pub notices_max: Option<usize>,
}

impl Settings {
    /// Creates the settings for a node. The id is derived from the name, and all optional features are off.
    #[must_use]
    pub(crate) fn new(name: impl Into<String>, addr: SocketAddr, config: Config) -> Self {
        let name = name.into();
        Self {
            id: NodeId::from_name(&name),
            name,
            addr,
            zone: String::new(),
            meta: Vec::new(),
            tags: BTreeMap::new(),
            config,
            layers: Layers::ALL,
            votes_only_with_disk: false,
            forbids_fragmentation: false,
            state_dir: None,
            journal: None,
            notices_max: None,
        }
    }

    /// Opens the state directory, persists a new epoch (a number that increases with each restart), and
    /// creates the node.
    ///
    /// A member that has run before can start even if the disk is full. Failed writes are reported as
    /// notices.
    ///
    /// # Errors
    ///
    /// Fails if a setting is out of range, a directory is unusable, or no random bytes are available.
    pub(crate) fn start(mut self, runtime: Option<Arc<dyn Runtime>>) -> Result<Started, StartError> {
        let layers = self.layers;
        let notices_max = self.notices_max;
        let environment = Environment(runtime);
        self.config.validate()?;

        // These settings make the node wait for disk writes. Without a state directory, it would wait
        // forever.
        let needs_disk =
            self.config.broadcast.persist_seen != PersistSeen::Never || self.config.election.durable;
        if self.state_dir.is_none() && needs_disk {
            return Err(StartError::NoStateDir);
        }

        let mut boot = Boot::new(self.id, self.name.clone(), self.addr, 0, environment.seed()?);
        boot.zone = self.zone;
        boot.meta = self.meta;
        boot.tags = self.tags;
        boot.votes_only_with_disk = self.votes_only_with_disk;
        boot.forbids_fragmentation = self.forbids_fragmentation;

        // Validate the settings with a throwaway node before touching the disk.
        Node::with_layers(layers, boot.clone(), self.config.clone(), Time::ZERO)?;

        // A simulation must not use real directories, because all simulated hosts would share them.
        let mut simulated_slots = None;
        if let Some(simulator) = environment.simulator() {
            simulated_slots = self.state_dir.take().map(|_| simulator.open_state_dir());
            self.journal = None;
        }

        if let Some(dir) = self.state_dir.as_ref().filter(|dir| journal::exists_in(dir)) {
            return Err(StateError::HoldsJournal(dir.clone()).into());
        }
        let mut state = self.state_dir.map(|path| StateDir::open(path, self.id)).transpose()?;
        if let (Some(state), Some(JournalSettings { dir, .. })) = (&state, &self.journal)
            && state.is_at(dir)
        {
            return Err(JournalError::StateDir(dir.clone()).into());
        }

        let restored = state.as_mut().map(|state| state.take_over(&self.config.cluster, &self.name));
        let Restored { mut slots, archive_report, mut damaged, mut write_error } =
            restored.transpose()?.unwrap_or_default();
        damaged.extend(state.as_ref().and_then(|state| state.discard_used_votes(&mut slots)));
        let has_disk = state.is_some() || simulated_slots.is_some();
        let slots = simulated_slots.unwrap_or(slots);

        let wall_nanos = environment.calendar_nanos();
        boot.epoch = next_epoch(&slots, wall_nanos).ok_or(StartError::EpochEnd(wall_nanos))?;
        let may_start = may_skip_epoch_write(&slots, wall_nanos);
        if has_disk {
            let mut slots = slots;
            boot.restore(|slot| {
                let index = slots.iter().position(|(restored, _)| *restored == slot)?;
                Some(slots.swap_remove(index).1)
            });
        }
        if state.as_ref().is_some_and(StateDir::has_damaged_registers) {
            boot.mark_registers_damaged();
        }

        let clock = environment.start_clock();
        let now = clock.now();
        let wall_clock = super::WallClockWatch::new(boot.epoch, wall_nanos, now);
        // The restored slots can be large, so only a journal gets a copy.
        let journal = self.journal.map(|settings| (settings, boot.clone()));
        let node = Node::with_layers(layers, boot, self.config, now)?;
        if let Some(state) = &mut state {
            let epoch_error = write_epoch(state, node.incarnation().epoch, may_start)?;
            write_error = write_error.or(epoch_error);
        }

        let (recorder, journal_error) = match journal {
            Some((settings, boot)) => {
                Recorder::start(PendingJournal::new(settings, boot, &node, now), &node, now)?
            }
            None => (Recorder::Off, None),
        };

        let write_error = write_error.map(|error| Trouble::write_failure(&error));
        let mut driver = Driver::new(node, clock, environment, recorder, notices_max);
        driver.wall_clock = wall_clock;
        driver.monitoring.name = self.name;
        let notices = driver.notices();

        let troubles =
            damaged.into_iter().chain([archive_report, write_error, journal_error].into_iter().flatten());
        for trouble in troubles {
            driver.report_trouble(trouble);
        }
        Ok(Started { driver, notices, state })
    }
}

/// Persists the epoch before any other member can see it, because an epoch must not be reused (rule A1). If
/// the write fails and `may_start` is set, queues a retry and returns the error as `Ok(Some(_))`.
fn write_epoch(state: &mut StateDir, epoch: u64, may_start: bool) -> Result<Option<StateError>, StateError> {
    let epoch = epoch.to_le_bytes();
    match state.write(Slot::Epoch, &epoch) {
        Err(error @ StateError::Io { .. }) if may_start => {
            state.write_later(Slot::Epoch, &epoch);
            Ok(Some(error))
        }
        written => written.map(|()| None),
    }
}

/// The parts of a node that is ready for its first event.
#[derive(Debug)]
pub(crate) struct Started {
    /// The node with its driver.
    pub driver: Driver,
    /// The first subscription to the node's notices.
    pub notices: Notices,
    /// The open state directory, to be passed to [`Driver::keep_slots_in`].
    pub state: Option<StateDir>,
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::subscriptions::notices::DriverNotice;

    fn settings() -> Settings {
        Settings::new("one", "127.0.0.1:7000".parse().expect("an address"), Config::local("test"))
    }

    #[test]
    fn each_start_persists_a_higher_epoch() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut epochs = Vec::new();
        for _ in 0..3 {
            let started = Settings { state_dir: Some(dir.path().to_owned()), ..settings() }
                .start(None)
                .expect("starts");
            epochs.push(started.driver.node().incarnation().epoch);
            let state = started.state.expect("open");
            let restored = state.restore().expect("readable");
            assert_eq!(next_epoch(&restored, 0), epochs.last().map(|epoch| epoch + 1));
        }
        assert!(epochs.is_sorted_by(|a, b| a < b), "{epochs:?}");
    }

    #[test]
    fn the_persist_seen_setting_requires_a_state_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        for persist in [PersistSeen::Every(Duration::from_secs(1)), PersistSeen::BeforeDelivery] {
            let mut persistent = settings();
            persistent.config.broadcast.persist_seen = persist;
            std::assert_matches!(persistent.clone().start(None), Err(StartError::NoStateDir));
            persistent.state_dir = Some(dir.path().to_owned());
            persistent.start(None).expect("starts");
        }
    }

    #[test]
    fn invalid_setting_is_rejected_before_touching_the_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("state");
        let mut invalid = Settings { state_dir: Some(path.clone()), ..settings() };
        invalid.config.mtu = 9;
        let error = invalid.start(None).expect_err("refused").to_string();
        assert!(error.contains("mtu is 9") && error.contains("1200"), "{error}");
        assert!(!path.exists());
    }

    #[test]
    fn start_in_another_cluster_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let persistent = Settings { name: "a".to_owned(), id: NodeId::from_name("a"), ..settings() };
        let persistent = Settings { state_dir: Some(dir.path().to_owned()), ..persistent };
        for file in std::fs::read_dir("tests/fixtures/7517a0c/state-a").expect("listed") {
            let file = file.expect("a file");
            std::fs::copy(file.path(), dir.path().join(file.file_name())).expect("copied");
        }

        let mut started = persistent.clone().start(None).expect("starts");
        assert_eq!(started.notices.try_recv(), None);
        assert!(started.driver.node().quorum().roster().is_some());
        drop(started);

        let other_cluster = Settings { config: Config::local("prod"), ..persistent };
        let error = other_cluster.start(None).expect_err("refused").to_string();
        assert!(error.contains("not of prod. Start with --cluster "), "{error}");
    }

    #[test]
    fn journal_and_state_cannot_share_a_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let journal = Some(JournalSettings::new(dir.path().join(".")));
        let shared = Settings { state_dir: Some(dir.path().to_owned()), journal, ..settings() };
        let error = shared.start(None).expect_err("refused").to_string();
        assert!(error.contains("state directory") && !error.contains("process"), "{error}");
    }

    #[test]
    fn a_journal_cannot_use_another_members_state_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let [state, journal] = ["state", "journal"].map(|name| dir.path().join(name));
        let one = Settings {
            state_dir: Some(state.clone()),
            journal: Some(JournalSettings::new(&journal)),
            ..settings()
        };
        drop(one.start(None).expect("starts"));

        let two = Settings { name: "two".to_owned(), id: NodeId::from_name("two"), ..settings() };
        let start = |dir| Settings { journal: Some(JournalSettings::new(dir)), ..two.clone() }.start(None);
        let error = start(&state).expect_err("refused").to_string();
        assert!(error.ends_with("is a state directory: use a separate directory for the journal"), "{error}");
        assert!(!state.join("journal-000001.bruit").exists());

        drop(start(&journal).expect("a recreated container has a different name"));
        assert_eq!(journal::replay(&journal, |_| {}).expect("it is read").boots, 2);
    }

    #[test]
    fn journal_directory_is_rejected_as_state_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let journal = Some(JournalSettings::new(dir.path()));
        drop(Settings { journal, ..settings() }.start(None).expect("starts"));
        let before = std::fs::read_dir(dir.path()).expect("listed").count();

        let persistent = Settings { state_dir: Some(dir.path().to_owned()), ..settings() };
        let error = persistent.start(None).expect_err("refused").to_string();
        assert!(
            error.contains("contains a journal") && error.contains("a separate state directory"),
            "{error}"
        );
        assert_eq!(std::fs::read_dir(dir.path()).expect("listed").count(), before, "nothing is touched");
    }

    /// A directory at the path of the temporary file makes the epoch write fail.
    #[test]
    fn failing_to_write_the_epoch_is_fatal_only_at_the_first_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let persistent = Settings { state_dir: Some(dir.path().to_owned()), ..settings() };
        let obstacle = dir.path().join("epoch.new");
        std::fs::create_dir(&obstacle).expect("created");
        std::assert_matches!(persistent.clone().start(None), Err(StartError::State(StateError::Io { .. })));

        std::fs::remove_dir(&obstacle).expect("removed");
        drop(persistent.clone().start(None).expect("starts"));
        std::fs::create_dir(&obstacle).expect("created");
        std::thread::sleep(Duration::from_millis(20));

        let mut started = persistent.start(None).expect("starts");
        let notice = started.notices.try_recv();
        let Some(DriverNotice::Trouble(Trouble::Store { error })) = notice else { panic!("{notice:?}") };
        assert!(error.contains("epoch.slot"), "{error}");
    }
}
