//! Joining: passes the seeds, the resolved DNS names and the peers file to the node.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bruit_core::quorum::QuorumState;
use bruit_core::sorted::SortedSet;
use bruit_core::{Command, Outbox};

use super::{Shared, WakeUp, lock};
use crate::base::seed::Seed;
use crate::base::trouble::Trouble;
use crate::discovery::dns::Connectivity;
use crate::discovery::sources::{Feed, Source, Sources};
use crate::driver::Driver;
use crate::error::JoinError;
use crate::platform::runtime::look_up;
use crate::socket::put_default_route_first;

impl<W: WakeUp> Shared<W> {
    /// Reports each peer whose addresses all belong to a family that the socket cannot reach.
    fn report_unreachable(&self, peers: impl IntoIterator<Item = Source>) {
        for Source { text: peer, addrs } in peers {
            if !addrs.is_empty() && !addrs.iter().any(|addr| self.socket.reaches(*addr)) {
                self.report_once(Trouble::OtherFamily { peer, bound: self.local_addr() });
            }
        }
    }

    /// Joins through these seeds, once their DNS names are resolved and the peers file is read.
    ///
    /// # Errors
    /// A seed is not `host:port`, there are too many, or the node is leaving or has stopped.
    pub(crate) fn join(
        self: &Arc<Self>,
        seeds: impl IntoIterator<Item = impl ToString>,
    ) -> Result<(), JoinError> {
        let parsed: Result<Vec<Seed>, _> = seeds.into_iter().map(|seed| seed.to_string().parse()).collect();
        let mut addrs = Vec::new();
        let mut names = Vec::new();
        let runtime = self.lock().runtime().cloned();
        for seed in parsed? {
            match (seed, &runtime) {
                (Seed::Addr(addr), _) => addrs.push(addr),
                // Resolve the name here: a custom runtime does not block, and must not be called from the
                // resolver thread.
                (Seed::Name(name), Some(runtime)) => {
                    addrs.extend(look_up(&name, &**runtime).map_err(JoinError::Names)?);
                }
                (Seed::Name(name), None) => names.push(name),
            }
        }

        if runtime.is_none() {
            put_default_route_first(&mut addrs);
        }
        if !names.is_empty() {
            self.start_resolver_thread(None).map_err(JoinError::Names)?;
        }
        let given: Vec<_> =
            addrs.iter().map(|addr| Source { text: addr.to_string(), addrs: vec![*addr] }).collect();

        let joined = self.change(|driver, out| {
            if !names.is_empty() {
                driver.look_for_peers();
            }
            let joined = Self::command_locked(driver, Command::Join { seeds: addrs }, out);
            if joined.is_ok() {
                self.with_resolver(|sources| sources.add_names(names));
            }
            self.finish_lookup(driver, out);
            joined
        });
        joined?;

        self.report_unreachable(given);
        Ok(())
    }

    /// Starts to poll the peers file.
    pub(crate) fn read_peers_file(self: &Arc<Self>, path: PathBuf) -> io::Result<()> {
        self.lock().look_for_peers();
        self.start_resolver_thread(Some(path))
    }

    /// Starts the thread that resolves names and reads the peers file, unless it is already running.
    fn start_resolver_thread(self: &Arc<Self>, peers_file: Option<PathBuf>) -> io::Result<()> {
        let mut sources = lock(&self.sources);
        if sources.is_none() {
            let weak = Arc::downgrade(self);
            let for_feed = Arc::downgrade(self);
            let connectivity =
                move || weak.upgrade().map_or(Connectivity::Connected, |shared| shared.connectivity());
            let started = Sources::start(peers_file, connectivity, move |feed| {
                if let Some(shared) = for_feed.upgrade() {
                    shared.on_resolver_event(feed);
                }
            })?;
            *sources = Some(started);
        }
        Ok(())
    }

    pub(super) fn with_resolver<R>(&self, with: impl FnOnce(&Sources) -> R) -> Option<R> {
        lock(&self.sources).as_ref().map(with)
    }

    /// Returns the DNS names and peers file entries, with their resolved addresses.
    pub(crate) fn sources(&self) -> Vec<Source> {
        self.with_resolver(Sources::shown).unwrap_or_default()
    }

    fn connectivity(&self) -> Connectivity {
        let driver = self.lock();
        let node = driver.node();
        if node.quorum().roster().is_some() && node.quorum().quorum_state() != QuorumState::Up {
            Connectivity::NoQuorum
        } else if !node.is_joined() || node.member_count() <= 1 {
            Connectivity::Alone
        } else {
            Connectivity::Connected
        }
    }

    fn on_resolver_event(&self, feed: Feed) {
        match feed {
            Feed::Trouble(trouble) => self.report_trouble(trouble),
            // IPv4 or IPv6 is chosen for each host.
            Feed::Peers => {
                let chosen =
                    self.sources().into_iter().flat_map(|source| self.socket.select_addrs(source.addrs));
                let mut peers: Vec<_> = chosen.collect::<SortedSet<_>>().into_iter().collect();
                put_default_route_first(&mut peers);
                let previous = lock(&self.current_peers).replace(peers.clone());
                if previous.as_ref() != Some(&peers) {
                    self.change(|driver, out| driver.set_peers(peers, out));
                }

                self.change(|driver, out| self.report_discovery_state(driver, out));
                self.report_unreachable(self.sources());
            }
            Feed::LookedUp => self.change(|driver, out| self.finish_lookup(driver, out)),
        }
    }

    /// Reports that the initial lookup has completed, unless some names are still unresolved.
    fn finish_lookup(&self, driver: &mut Driver, out: &mut Outbox) {
        if self.with_resolver(Sources::are_looked_up) == Some(true) {
            driver.end_first_lookup(self.with_resolver(Sources::have_answered) != Some(false), out);
            self.report_discovery_state(driver, out);
        }
    }

    fn report_discovery_state(&self, driver: &mut Driver, out: &mut Outbox) {
        if let Some(errors) = self.with_resolver(Sources::errors) {
            driver.monitoring.warnings.set_discovery_errors(&errors);
        }
        if let Some(have_answered) = self.with_resolver(Sources::have_answered) {
            driver.set_answered(have_answered, out);
        }
    }
}
