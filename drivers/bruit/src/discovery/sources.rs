//! Peer discovery from DNS seeds and the peers file. A dedicated thread resolves the names, because a lookup
//! may take many seconds. The node only sees addresses.
//!
//! The thread publishes the complete set of addresses whenever that set changes.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};

use bruit_core::Time;

use crate::base::clock::Clock;
use crate::base::path::anchored;
use crate::base::seed::{self, Seed};
use crate::base::trouble::Trouble;
use crate::discovery::dns::{Connectivity, DnsCache};
use crate::discovery::peers_file::PeersFile;

/// The interval at which the peers file is checked for changes.
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest that the resolver thread sleeps. After the host resumes from suspension, the thread wakes
/// within this time.
const SLEEP_MAX: Duration = Duration::from_secs(60);
/// The interval at which the thread checks whether the node is missing members and needs fresh addresses.
const ISOLATION_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of concurrent lookups.
const CONCURRENT_LOOKUPS_MAX: usize = 16;

/// The result of one DNS lookup.
type LookupResult = io::Result<Vec<SocketAddr>>;

/// A message from the resolver thread.
#[derive(Debug)]
pub(crate) enum Feed {
    /// The set of peers may have changed. [`Sources::shown`] returns it.
    Peers,
    /// The first attempt to resolve each name and to read the peers file has completed.
    LookedUp,
    /// A DNS lookup failed, or the peers file is invalid.
    Trouble(Trouble),
}

/// A DNS name or a peers file entry, with its resolved addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The name or the address, as it was given.
    pub text: String,
    /// The resolved addresses.
    pub addrs: Vec<SocketAddr>,
}

#[derive(Debug, Default)]
struct ResolverState {
    names: Vec<String>,
    changed: bool,
    /// Whether to publish the peers even if they are unchanged.
    republish: bool,
    /// Whether the first attempt to resolve each name and to read the peers file has completed.
    looked_up: bool,
    /// Whether DNS answered the last lookup of every name, and the last read of the peers file succeeded.
    answered: bool,
    stop: bool,
    shown: Vec<Source>,
    errors: Vec<Trouble>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<ResolverState>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, ResolverState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle to the resolver thread. After the handle is dropped, the thread exits when its current lookup
/// returns.
#[derive(Debug)]
pub(crate) struct Sources {
    shared: Arc<Shared>,
}

impl Sources {
    /// Starts the thread, which calls `feed`. Names are resolved more often while the node has no peer or no quorum.
    pub(crate) fn start(
        peers_file: Option<PathBuf>,
        connectivity: impl Fn() -> Connectivity + Send + 'static,
        feed: impl FnMut(Feed) + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let worker = Worker {
            shared: Arc::clone(&shared),
            clock: Clock::start(),
            names: DnsCache::default(),
            file: peers_file.map(|path| PeersFile::new(anchored(&path))),
            published: Vec::new(),
            connectivity,
            feed,
        };

        thread::Builder::new().name("bruit-names".to_owned()).spawn(move || worker.run())?;
        Ok(Self { shared })
    }

    /// Adds DNS names to resolve. Duplicates are ignored.
    pub(crate) fn add_names(&self, names: impl IntoIterator<Item = String>) {
        let mut state = self.shared.lock();
        for name in names {
            if !state.names.contains(&name) {
                state.names.push(name);
                state.changed = true;
                state.looked_up = false;
            }
        }
        self.shared.changed.notify_one();
    }

    /// Makes the thread send [`Feed::Peers`] again. Call it when the set of usable addresses may have
    /// changed.
    pub(crate) fn tell_again(&self) {
        self.shared.lock().republish = true;
        self.shared.changed.notify_one();
    }

    /// Returns whether the first attempt to resolve each name and to read the peers file has completed.
    /// [`Feed::LookedUp`] reports the same.
    #[must_use]
    pub(crate) fn are_looked_up(&self) -> bool {
        self.shared.lock().looked_up
    }

    /// Returns whether every DNS name and the peers file have produced a definite result, even an empty one.
    /// [`Feed::Peers`] is sent again when the return value changes.
    #[must_use]
    pub(crate) fn have_answered(&self) -> bool {
        self.shared.lock().answered
    }

    /// Returns the errors of DNS and the peers file that still apply. [`Feed::Peers`] is sent again when they change.
    pub(crate) fn errors(&self) -> Vec<Trouble> {
        self.shared.lock().errors.clone()
    }

    /// Returns the sources in use, with their addresses.
    #[must_use]
    pub(crate) fn shown(&self) -> Vec<Source> {
        self.shared.lock().shown.clone()
    }
}

impl Drop for Sources {
    fn drop(&mut self) {
        self.shared.lock().stop = true;
        self.shared.changed.notify_one();
    }
}

#[derive(Debug)]
struct Worker<A, F> {
    shared: Arc<Shared>,
    clock: Clock,
    names: DnsCache,
    file: Option<PeersFile>,
    published: Vec<SocketAddr>,
    connectivity: A,
    feed: F,
}

impl<A: Fn() -> Connectivity, F: FnMut(Feed)> Worker<A, F> {
    fn run(mut self) {
        while !self.shared.lock().stop {
            self.read_file();
            self.update_names();
            self.publish_peers();
            self.look_up();
            self.report_initial_lookup();
            self.sleep();
        }
    }

    fn read_file(&mut self) {
        let troubles = self.file.as_mut().map(PeersFile::refresh).unwrap_or_default();
        for trouble in troubles {
            (self.feed)(Feed::Trouble(trouble));
        }
    }

    fn update_names(&mut self) {
        let mut state = self.shared.lock();
        state.changed = false;
        let listed = self.file.iter().flat_map(|file| &file.peers).filter_map(|seed| match seed {
            Seed::Name(name) => Some(name.as_str()),
            Seed::Addr(_) => None,
        });
        self.names.set(state.names.iter().map(String::as_str).chain(listed));
    }

    /// Resolves the names that are due. The lookups run concurrently, because any of them may take many
    /// seconds.
    fn look_up(&mut self) {
        if self.names.next_due().is_some() {
            self.names.adapt_to((self.connectivity)(), self.clock.now());
        }

        for names in self.names.due(self.clock.now()).chunks(CONCURRENT_LOOKUPS_MAX) {
            let (sender, results) = channel();
            for name in names {
                look_up(name.clone(), sender.clone());
            }
            drop(sender);

            for (name, result) in results {
                let result = result.map_err(|error| error.to_string());
                let connectivity = (self.connectivity)();
                if let Some(error) = self.names.on_result(&name, result, connectivity, self.clock.now()) {
                    (self.feed)(Feed::Trouble(Trouble::Unresolved { name, error }));
                }

                self.publish_peers();
                if self.shared.lock().stop {
                    return;
                }
            }
        }
    }

    fn publish_peers(&mut self) {
        let shown = self.current();
        let mut addrs: Vec<_> = shown.iter().flat_map(|source| source.addrs.iter().copied()).collect();
        addrs.sort_unstable();
        addrs.dedup();
        let unresolved = self.names.errors().map(|(name, error)| Trouble::Unresolved { name, error });
        let errors: Vec<_> =
            self.file.iter().flat_map(|file| file.errors.clone()).chain(unresolved).collect();

        let mut state = self.shared.lock();
        state.shown = shown;
        let answered =
            self.names.have_answered() && self.file.as_ref().is_none_or(PeersFile::last_read_succeeded);
        // The initial lookup does not count as a change, because `Feed::LookedUp` reports it.
        let has_changed = state.looked_up && (answered != state.answered || errors != state.errors);
        let republish = std::mem::take(&mut state.republish) || has_changed;
        state.answered = answered;
        state.errors = errors;
        drop(state);

        if republish || addrs != self.published {
            self.published = addrs;
            (self.feed)(Feed::Peers);
        }
    }

    /// Reports that the initial lookup has completed, unless names were added in the meantime.
    fn report_initial_lookup(&mut self) {
        let mut state = self.shared.lock();
        let is_complete = !state.changed && !state.looked_up;
        state.looked_up |= is_complete;
        drop(state);
        if is_complete {
            (self.feed)(Feed::LookedUp);
        }
    }

    fn current(&self) -> Vec<Source> {
        let listed = self.file.iter().flat_map(|file| &file.peers).filter_map(|seed| match seed {
            Seed::Addr(addr) => Some(Source { text: addr.to_string(), addrs: vec![*addr] }),
            Seed::Name(_) => None,
        });
        let named =
            self.names.iter().map(|(name, addrs)| Source { text: name.to_owned(), addrs: addrs.to_vec() });
        listed.chain(named).collect()
    }

    fn sleep(&self) {
        let until = self.names.next_due().map_or(SLEEP_MAX, |due: Time| due.since(self.clock.now()));
        let file = if self.file.is_some() { FILE_POLL_INTERVAL } else { SLEEP_MAX };
        let alone = if self.names.next_due().is_some() { ISOLATION_CHECK_INTERVAL } else { SLEEP_MAX };
        let idle = |state: &mut ResolverState| !state.changed && !state.republish && !state.stop;
        drop(self.shared.changed.wait_timeout_while(self.shared.lock(), until.min(file).min(alone), idle));
    }
}

/// Resolves a name on a new thread, which sends the result to `results`.
fn look_up(name: String, results: Sender<(String, LookupResult)>) {
    let host = name.clone();
    let sender = results.clone();
    let resolve = move || {
        let result = seed::look_up(&host);
        drop(sender.send((host, result)));
    };
    if let Err(error) = thread::Builder::new().name("bruit-name".to_owned()).spawn(resolve) {
        drop(results.send((name, Err(error))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_from_dns_are_merged_with_those_from_the_peers_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("peers");
        std::fs::write(&path, "127.0.0.9:7000\n").expect("written");
        let (sender, receiver) = channel();
        let sources = Sources::start(
            Some(path.clone()),
            || Connectivity::Connected,
            move |feed| drop(sender.send(feed)),
        )
        .expect("a thread");
        let addr_count = || {
            sources
                .shown()
                .iter()
                .flat_map(|source| source.addrs.clone())
                .collect::<std::collections::BTreeSet<_>>()
                .len()
        };

        let timeout = Duration::from_secs(10);
        assert!(matches!(receiver.recv_timeout(timeout), Ok(Feed::Peers)) && addr_count() == 1);
        assert!(matches!(receiver.recv_timeout(timeout), Ok(Feed::LookedUp)) && sources.are_looked_up());

        sources.add_names(["127.0.0.8:7000".to_owned()]);
        assert!(matches!(receiver.recv_timeout(timeout), Ok(Feed::Peers)) && addr_count() == 2);
        std::assert_matches!(receiver.recv_timeout(timeout), Ok(Feed::LookedUp));

        std::fs::write(&path, "127.0.0.9:7000\n127.0.0.7:7000\nnonsense\n").expect("written");
        std::assert_matches!(receiver.recv_timeout(timeout), Ok(Feed::Trouble(Trouble::PeersLine(_))));
        assert!(matches!(receiver.recv_timeout(timeout), Ok(Feed::Peers)) && addr_count() == 3);
        assert_eq!(sources.shown().len(), 3);

        sources.tell_again();
        assert!(matches!(receiver.recv_timeout(timeout), Ok(Feed::Peers)) && addr_count() == 3);

        drop(sources);
        assert!(receiver.recv_timeout(timeout).is_err(), "the thread ends");
    }
}
