//! Schedules DNS lookups, and keeps their results.
//!
//! A name is resolved again every [`RESOLVE_INTERVAL`], because its addresses may change. A failed lookup
//! keeps the previous addresses, and is retried with exponential backoff from one second up to that interval.
//! The backoff also applies while no member responds at any resolved address (rule D16), and with a lower limit
//! while the node has no quorum. Voters that return without their disks must soon meet a member that remembers the
//! cluster, or they found another one.

use std::net::SocketAddr;
use std::time::Duration;

use bruit_core::Backoff;
use bruit_core::Time;
use bruit_core::sorted::SortedMap;

/// The interval at which a successfully resolved DNS name is resolved again.
pub(crate) const RESOLVE_INTERVAL: Duration = Duration::from_secs(60);

/// The longest interval without a quorum. It is well below the start-up wait of voters that are not persistent.
const NO_QUORUM_INTERVAL: Duration = Duration::from_secs(4);

/// The maximum number of addresses kept for one name. The node tries a subset at a time.
const ADDRESSES_MAX: usize = 4_096;

#[derive(Clone, Debug, Default)]
struct Entry {
    addrs: Vec<SocketAddr>,
    due: Time,
    failures: u32,
    /// The first error since the last successful lookup.
    error: Option<String>,
    /// Whether the last lookup had a definite result, which includes "no such name".
    answered: bool,
    /// The number of consecutive successful lookups during which this node had no peer or no quorum.
    isolated_lookups: u32,
}

/// Which members the node reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Connectivity {
    /// The node has a peer, and a quorum if there is a roster.
    Connected,
    /// No member has responded at any address.
    Alone,
    /// The node has a roster, but does not see a majority of its voters.
    NoQuorum,
}

impl Connectivity {
    /// Returns the delay before the next lookup, after `tries` consecutive lookups that did not help.
    fn backoff(self, tries: u32) -> Duration {
        let max = if self == Self::NoQuorum { NO_QUORUM_INTERVAL } else { RESOLVE_INTERVAL };
        Backoff::new(Duration::from_secs(1), max).nth(tries)
    }
}

/// Returns whether a lookup error means that the name has no address, as opposed to a DNS outage. It matches
/// on the error text, because the standard library exposes nothing else.
fn is_not_found(error: &str) -> bool {
    let texts = [
        "Name or service not known",           // glibc
        "No address associated with hostname", // glibc
        "Name does not resolve",               // musl
        "Name has no usable address",          // musl
        "nor servname provided, or not known", // macOS and the BSDs
        "No address associated with nodename", // macOS
        "(os error 11001)",                    // Windows
        "(os error 11004)",                    // Windows
    ];
    texts.iter().any(|text| error.contains(text))
}

/// The DNS names in use, each with its latest addresses and the time of its next lookup.
#[derive(Clone, Debug, Default)]
pub(crate) struct DnsCache {
    entries: SortedMap<String, Entry>,
}

impl DnsCache {
    /// Replaces the set of names. New names are due immediately. Existing names keep their addresses and
    /// schedule.
    pub(crate) fn set<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        let mut before = std::mem::take(&mut self.entries);
        self.entries = names.map(|name| (name.to_owned(), before.remove(name).unwrap_or_default())).collect();
    }

    /// Returns the time of the next lookup.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.entries.values().map(|entry| entry.due).min()
    }

    /// Returns the names whose lookup is due.
    pub(crate) fn due(&self, now: Time) -> Vec<String> {
        self.entries.iter().filter(|(_, entry)| entry.due <= now).map(|(name, _)| name.clone()).collect()
    }

    /// Advances the lookups of a node that is missing members, because they may have changed their addresses. A
    /// name that is not backing off is due immediately.
    pub(crate) fn adapt_to(&mut self, connectivity: Connectivity, now: Time) {
        if connectivity == Connectivity::Connected {
            return;
        }

        for entry in self.entries.values_mut() {
            let tries = entry.failures.max(entry.isolated_lookups);
            let delay = if tries == 0 { Duration::ZERO } else { connectivity.backoff(tries) };
            entry.due = entry.due.min(now + delay);
        }
    }

    /// Records the result of a lookup. Returns the error to report, unless the previous lookup of this name failed
    /// too.
    pub(crate) fn on_result(
        &mut self,
        name: &str,
        answer: Result<Vec<SocketAddr>, String>,
        connectivity: Connectivity,
        now: Time,
    ) -> Option<String> {
        let entry = self.entries.get_mut(name)?;
        match answer {
            Ok(mut addrs) => {
                addrs.sort_unstable();
                addrs.dedup();
                addrs.truncate(ADDRESSES_MAX);

                let (delay, isolated_lookups) = if connectivity == Connectivity::Connected {
                    (RESOLVE_INTERVAL, 0)
                } else {
                    (connectivity.backoff(entry.isolated_lookups + 1), entry.isolated_lookups + 1)
                };
                *entry = Entry {
                    addrs,
                    due: now + delay,
                    failures: 0,
                    error: None,
                    answered: true,
                    isolated_lookups,
                };
                None
            }
            Err(error) => {
                entry.due = now + connectivity.backoff(entry.failures);
                entry.failures += 1;
                entry.answered = is_not_found(&error);
                entry.error.get_or_insert_with(|| error.clone());
                (entry.failures == 1).then_some(error)
            }
        }
    }

    /// Returns whether DNS answered the last lookup of every name, even if only with "no such name".
    pub(crate) fn have_answered(&self) -> bool {
        self.entries.values().all(|entry| entry.answered)
    }

    /// Iterates over the names whose last lookup has failed, each with its error.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (String, String)> {
        self.entries.iter().filter_map(|(name, entry)| entry.error.clone().map(|error| (name.clone(), error)))
    }

    /// Iterates over the names, each with its most recently resolved addresses.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &[SocketAddr])> {
        self.entries.iter().map(|(name, entry)| (name.as_str(), entry.addrs.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::Connectivity::{Alone, Connected, NoQuorum};
    use super::*;

    #[test]
    fn an_unknown_name_is_distinguished_from_a_dns_outage() {
        let mut names = DnsCache::default();
        names.set(["a:1", "b:1"].into_iter());
        let mut answer = |name, answer: Result<_, &str>| {
            names.on_result(name, answer.map_err(str::to_owned), Alone, Time::ZERO);
            names.have_answered()
        };

        let failed = "failed to lookup address information: ";
        assert!(!answer("a:1", Ok(vec![])), "b was not looked up");
        assert!(!answer("b:1", Err(&format!("{failed}Temporary failure in name resolution"))));
        assert!(answer("b:1", Err(&format!("{failed}Name or service not known"))));
    }

    #[test]
    fn isolated_node_resolves_seeds_with_backoff() {
        let mut names = DnsCache::default();
        let at = |seconds| Time::ZERO + Duration::from_secs(seconds);
        names.set(["a:1"].into_iter());
        names.on_result("a:1", Ok(vec![]), Connected, at(0));
        assert!(names.due(at(30)).is_empty());

        names.adapt_to(Alone, at(30));
        assert_eq!(names.due(at(30)), ["a:1"]);

        names.on_result("a:1", Ok(vec![]), Alone, at(30));
        names.adapt_to(Alone, at(31));
        assert!(names.due(at(31)).is_empty(), "the backoff still applies");
        assert_eq!(names.due(at(32)), ["a:1"]);
    }

    #[test]
    fn a_failed_lookup_is_repeated_sooner_than_a_successful_lookup() {
        let mut names = DnsCache::default();
        names.set(["a:1"].into_iter());
        let second = Time::from_secs;
        assert_eq!(names.due(second(0)), ["a:1"]);

        assert!(names.on_result("a:1", Err("no".to_owned()), Connected, second(0)).is_some());
        assert_eq!(names.next_due(), Some(second(1)));
        assert!(
            names.on_result("a:1", Err("no".to_owned()), Connected, second(1)).is_none(),
            "reported once"
        );
        assert_eq!(names.next_due(), Some(second(3)));

        let addr = "10.0.0.1:1".parse().expect("an address");
        names.on_result("a:1", Ok(vec![addr]), Connected, second(3));
        assert_eq!(names.next_due(), Some(second(63)));

        assert!(names.on_result("a:1", Err("no".to_owned()), Connected, second(63)).is_some());
        assert_eq!(names.iter().collect::<Vec<_>>(), [("a:1", [addr].as_slice())], "the last answer stays");

        names.set(["a:1", "b:2"].into_iter());
        assert_eq!(names.due(second(63)), ["b:2"]);
    }

    #[test]
    fn the_dns_lookup_interval_grows_while_no_peer_responds() {
        let mut names = DnsCache::default();
        names.set(["a:1"].into_iter());

        let mut now = Time::ZERO;
        let mut delays = Vec::new();
        for connectivity in [Alone, Alone, Alone, Alone, Alone, Alone, Connected, Alone] {
            names.on_result("a:1", Ok(vec![]), connectivity, now);
            let due = names.next_due().expect("a lookup is scheduled");
            delays.push(due.since(now).as_secs());
            now = due;
        }

        assert_eq!(delays, [2, 4, 8, 16, 32, 60, 60, 2]);
    }

    #[test]
    fn lookups_stay_frequent_without_a_quorum_whatever_their_history() {
        for answer in [Ok(vec![]), Err("no".to_owned())] {
            for before in [Connected, Alone] {
                let mut names = DnsCache::default();
                names.set(["a:1"].into_iter());
                for _ in 0..10 {
                    names.on_result("a:1", answer.clone(), before, Time::ZERO);
                }

                let mut now = Time::ZERO;
                names.adapt_to(NoQuorum, now);
                for _ in 0..10 {
                    now = now + NO_QUORUM_INTERVAL;
                    assert_eq!(names.due(now), ["a:1"]);
                    names.on_result("a:1", answer.clone(), NoQuorum, now);
                    names.adapt_to(NoQuorum, now);
                    assert!(names.due(now).is_empty());
                }
            }
        }
    }
}
