//! Parses seeds, and schedules DNS lookups.
//!
//! A name is resolved again every [`RESOLVE_INTERVAL`], because its addresses may change. A failed lookup
//! keeps the previous addresses, and is retried with exponential backoff from one second up to that interval.
//! The backoff also applies while no member responds at any resolved address. A node that loses its last peer
//! resolves all names within ten seconds (rule D16).

use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs};
use std::str::FromStr;
use std::time::Duration;
use std::{fmt, io};

use bruit_core::Time;

use crate::flaw::{Flaw, is_quote};

/// The interval at which a successfully resolved DNS name is resolved again.
pub const RESOLVE_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of addresses kept for one name. The node tries a subset at a time.
const ADDRESSES_MAX: usize = 4_096;

/// A member to join through, given as an address or as a name with a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Seed {
    /// An address.
    Addr(SocketAddr),
    /// A host name and a port, `host:port`.
    Name(String),
}

/// The error for a string that is neither a socket address nor `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadSeed {
    /// The invalid string.
    pub text: String,
    /// The reason.
    pub reason: &'static str,
}

impl fmt::Display for BadSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} is not host:port: {}", self.text, self.reason)
    }
}

impl std::error::Error for BadSeed {}

impl From<SocketAddr> for Seed {
    fn from(addr: SocketAddr) -> Self {
        Self::Addr(addr)
    }
}

impl FromStr for Seed {
    type Err = BadSeed;

    fn from_str(text: &str) -> Result<Self, BadSeed> {
        let text = text.trim();
        let bad = |reason| BadSeed { text: text.to_owned(), reason };
        if text.is_empty() {
            return Err(bad("it is empty"));
        }
        if text.parse::<Ipv6Addr>().is_ok() {
            return Err(bad("an IPv6 address needs brackets and a port, such as [::1]:7946"));
        }

        if let Ok(addr) = text.parse::<SocketAddr>() {
            return match addr {
                _ if addr.port() == 0 => Err(bad(PORT_ZERO_REASON)),
                SocketAddr::V4(v4) if v4.ip().is_broadcast() => {
                    Err(bad("this is a broadcast address, not a host; use multicast instead"))
                }
                SocketAddr::V6(v6) if v6.ip().is_unicast_link_local() && v6.scope_id() == 0 => {
                    Err(bad("the network interface is missing, as in [fe80::1%eth0]:7946"))
                }
                SocketAddr::V4(_) | SocketAddr::V6(_) => Ok(Self::Addr(strip_unneeded_zone(addr))),
            };
        }

        if text.contains(is_quote) {
            return Err(bad(Flaw::Quotes.remedy()));
        }
        if text.contains("//") {
            return Err(bad("remove the URL scheme and any /"));
        }
        if text.contains('/') {
            return Err(bad("remove the / and everything after it"));
        }

        let missing = || bad("the port is missing, such as :7946");
        if text.ends_with(']') {
            return Err(missing());
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(missing)?;
        let port: u16 = port.parse().map_err(|_| bad("the port must be a number from 1 to 65535"))?;
        if port == 0 {
            return Err(bad(PORT_ZERO_REASON));
        }

        if host.is_empty() {
            return Err(bad("the host is missing"));
        }
        if host.len() > 253 {
            return Err(bad("a host name has at most 253 bytes"));
        }

        if let Some(host) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            let (ip, zone) = host.split_once('%').unwrap_or((host, ""));
            let ip: Ipv6Addr = ip.parse().map_err(|_| bad("the brackets must hold an IPv6 address"))?;
            return match (needs_zone(ip), zone) {
                (false, _) => Ok(Self::Addr((ip, port).into())),
                (true, "") => Err(bad("the network interface is missing after %")),
                // Treat an address with an interface name like a DNS name, which is resolved repeatedly. The
                // interface may appear later or change its index.
                (true, _) => Ok(Self::Name(text.to_owned())),
            };
        }

        if host.contains(|c: char| c.is_whitespace() || matches!(c, ':' | '[' | ']')) {
            return Err(bad("the host is neither a name nor an address; an IPv6 address needs brackets"));
        }
        // Reject a host name that ends in a number. No real domain does, and a resolver would misread the
        // name as an IPv4 address.
        let is_number = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_digit());
        if host.rsplit_once('.').is_some_and(|(_, last)| is_number(last)) {
            return Err(bad("an IPv4 address has four numbers from 0 to 255, without leading zeros"));
        }
        if host.contains('\u{fffd}') {
            return Err(bad("a character is not UTF-8; save the file as UTF-8"));
        }
        if host.contains(|c: char| c.escape_debug().len() > 1) {
            return Err(bad("the host name contains an invalid character, which may be invisible"));
        }

        Ok(Self::Name(text.to_owned()))
    }
}

const PORT_ZERO_REASON: &str = "port 0 cannot be reached";

/// Splits a list of seeds at commas, semicolons and spaces, and skips empty items.
pub fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';')).filter(|part| !part.is_empty())
}

/// Returns whether an address is specific to a network interface, and so needs an IPv6 zone such as `%eth0`.
const fn needs_zone(ip: Ipv6Addr) -> bool {
    ip.is_unicast_link_local() || ip.is_multicast()
}

/// Removes an unnecessary IPv6 zone (scope id) from a peer's address. Otherwise, the address would not match
/// the source address of that peer's datagrams.
fn strip_unneeded_zone(addr: SocketAddr) -> SocketAddr {
    match addr {
        SocketAddr::V6(v6) if !needs_zone(*v6.ip()) => SocketAddrV6::new(*v6.ip(), v6.port(), 0, 0).into(),
        SocketAddr::V4(_) | SocketAddr::V6(_) => addr,
    }
}

/// Resolves `host:port`. The host may also be an IPv6 address with a zone, such as `[fe80::1%eth0]`.
pub(crate) fn look_up(name: &str) -> io::Result<Vec<SocketAddr>> {
    let zoned = name.strip_prefix('[').and_then(|name| name.split_once('%'));
    let Some((ip, (zone, port))) = zoned.and_then(|(ip, rest)| Some((ip, rest.split_once("]:")?))) else {
        return name.to_socket_addrs().map(Iterator::collect);
    };
    if ip.parse().is_ok_and(|ip| !needs_zone(ip)) {
        return format!("[{ip}]:{port}").to_socket_addrs().map(Iterator::collect);
    }

    // The system resolver accepts zones, but not brackets.
    let found = format!("{ip}%{zone}:{port}").to_socket_addrs().map(Iterator::collect);
    found.map_err(|error| io::Error::new(error.kind(), format!("this host has no network interface {zone}")))
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Addr(addr) => write!(f, "{addr}"),
            Self::Name(name) => f.write_str(name),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Entry {
    addrs: Vec<SocketAddr>,
    due: Time,
    failures: u32,
    /// Whether the last lookup had a definite result, which includes "no such name".
    answered: bool,
    /// The number of consecutive successful lookups during which this node had no peer.
    isolated_lookups: u32,
}

/// Returns the delay before the next lookup, after `tries` consecutive lookups that found no peer.
fn backoff(tries: u32) -> Duration {
    Duration::from_secs(1 << tries.min(6)).min(RESOLVE_INTERVAL)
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
    entries: BTreeMap<String, Entry>,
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

    /// Schedules an immediate lookup of each name that is not backing off. An isolated node needs this,
    /// because all other members may have changed their addresses.
    pub(crate) fn refresh_now(&mut self, now: Time) {
        let healthy =
            self.entries.values_mut().filter(|entry| entry.failures == 0 && entry.isolated_lookups == 0);
        for entry in healthy {
            entry.due = entry.due.min(now);
        }
    }

    /// Records the result of a lookup. `is_alone` means that no member has responded at any address. Returns
    /// the error to report, unless the previous lookup of this name failed too.
    pub(crate) fn on_result(
        &mut self,
        name: &str,
        answer: Result<Vec<SocketAddr>, String>,
        is_alone: bool,
        now: Time,
    ) -> Option<String> {
        let entry = self.entries.get_mut(name)?;
        match answer {
            Ok(mut addrs) => {
                addrs.sort_unstable();
                addrs.dedup();
                addrs.truncate(ADDRESSES_MAX);

                let (delay, isolated_lookups) = if is_alone {
                    (backoff(entry.isolated_lookups + 1), entry.isolated_lookups + 1)
                } else {
                    (RESOLVE_INTERVAL, 0)
                };
                *entry = Entry { addrs, due: now + delay, failures: 0, answered: true, isolated_lookups };
                None
            }
            Err(error) => {
                entry.due = now + backoff(entry.failures);
                entry.failures += 1;
                entry.answered = is_not_found(&error);
                (entry.failures == 1).then_some(error)
            }
        }
    }

    /// Returns whether DNS answered the last lookup of every name, even if only with "no such name".
    pub(crate) fn have_answered(&self) -> bool {
        self.entries.values().all(|entry| entry.answered)
    }

    /// Iterates over the names, each with its most recently resolved addresses.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &[SocketAddr])> {
        self.entries.iter().map(|(name, entry)| (name.as_str(), entry.addrs.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_rejected(text: &str, reason: &str) {
        let error = text.parse::<Seed>().expect_err("refused").to_string();
        assert!(error.contains(reason) && error.contains(text), "{error}");
    }

    #[test]
    fn seeds_are_addresses_or_names_with_a_port() {
        assert!(matches!("[::1]:7000".parse(), Ok(Seed::Addr(_))));
        assert_eq!("web.example:7000".parse(), Ok(Seed::Name("web.example:7000".to_owned())));

        assert_rejected("web.example", "port is missing");
        assert_rejected("web:0", "port 0");
        assert_rejected("1.2.3.4:0", "port 0");
        assert_rejected("web:70000", "65535");
        assert_rejected(":7000", "host is missing");
        assert_rejected("::1:7000", "brackets");
        assert_rejected("[::1]", "port is missing");
        assert_rejected("[nonsense]:7000", "must hold an IPv6 address");
        assert_rejected("http://web:7000", "remove the URL scheme");
        for text in ["10.0.0.256:7000", "010.0.0.2:7000", "10.0.2:7000"] {
            assert_rejected(text, "four numbers from 0 to 255");
        }
        assert_rejected("255.255.255.255:7000", "a broadcast address");
        assert_rejected("[fe80::1]:7000", "interface is missing");

        assert_eq!("web.example.:7000".parse(), Ok(Seed::Name("web.example.:7000".to_owned())));
        assert_eq!(" web:7000\r".parse(), Ok(Seed::Name("web:7000".to_owned())));

        let invisible = "\u{feff}web:7000".parse::<Seed>().expect_err("refused").to_string();
        assert!(invisible.contains("\\u{feff}") && invisible.contains("invisible"), "{invisible}");
        assert!("".parse::<Seed>().expect_err("refused").to_string().contains("empty"));
    }

    #[test]
    fn a_seed_with_quotes_or_slashes_is_rejected_with_an_explanation() {
        for text in
            ["\"web:7000\"", "'web:7000'", "“web:7000”", "„web:7000“", "‘10.0.0.1:7000’", "web:7000\""]
        {
            let error = text.parse::<Seed>().expect_err(text).to_string();
            assert!(error.ends_with("remove the quotes"), "{error}");
        }

        assert_rejected("web:7000/", "remove the / and everything after it");
        assert_rejected("10.0.0.1:7000/path", "remove the / and everything after it");
        assert_rejected("http://web:7000/", "remove the URL scheme and any /");
        assert_rejected("web:http", "a number from 1 to 65535");
    }

    #[test]
    fn an_unknown_name_is_distinguished_from_a_dns_outage() {
        let mut names = DnsCache::default();
        names.set(["a:1", "b:1"].into_iter());
        let mut answer = |name, answer: Result<_, &str>| {
            names.on_result(name, answer.map_err(str::to_owned), true, Time::ZERO);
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
        names.on_result("a:1", Ok(vec![]), false, at(0));
        assert!(names.due(at(30)).is_empty());

        names.refresh_now(at(30));
        assert_eq!(names.due(at(30)), ["a:1"]);

        names.on_result("a:1", Ok(vec![]), true, at(30));
        names.refresh_now(at(31));
        assert!(names.due(at(31)).is_empty(), "the backoff still applies");
        assert_eq!(names.due(at(32)), ["a:1"]);
    }

    #[test]
    fn seed_list_accepts_spaces_and_trailing_comma() {
        let list = |text| split_list(text).collect::<Vec<_>>();
        assert_eq!(list("a:1, b:2"), ["a:1", "b:2"]);
        assert_eq!(list("a:1,"), ["a:1"]);
        assert_eq!(list("a:1 b:2;c:3\n"), ["a:1", "b:2", "c:3"]);
        assert_eq!(list(" "), [""; 0]);
    }

    #[test]
    fn ipv6_zone_is_kept_only_if_the_address_needs_it() {
        let plain = Ok(Seed::Addr("[::1]:7000".parse().expect("an address")));
        assert_eq!("[::1%lo]:7000".parse(), plain);
        assert_eq!("[::1%1]:7000".parse(), plain, "the zone is removed");

        let zoned = "[fe80::1%nosuch0]:7000";
        assert_eq!(zoned.parse(), Ok(Seed::Name(zoned.to_owned())));
        let error = look_up(zoned).expect_err("there is no such interface").to_string();
        assert_eq!(error, "this host has no network interface nosuch0");
        assert_rejected("[fe80::1%]:7000", "interface is missing");

        assert_eq!(look_up("[::1%lo]:0").expect("an address"), ["[::1]:0".parse().expect("an address")]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn interface_name_resolves_to_scope_id() {
        let found = look_up("[fe80::1%lo]:7000").expect("every machine has this interface");
        assert!(matches!(found.as_slice(), [SocketAddr::V6(addr)] if addr.scope_id() > 0), "{found:?}");
    }

    #[test]
    fn a_failed_lookup_is_repeated_sooner_than_a_successful_lookup() {
        let mut names = DnsCache::default();
        names.set(["a:1"].into_iter());
        let second = Time::from_secs;
        assert_eq!(names.due(second(0)), ["a:1"]);

        assert!(names.on_result("a:1", Err("no".to_owned()), false, second(0)).is_some());
        assert_eq!(names.next_due(), Some(second(1)));
        assert!(names.on_result("a:1", Err("no".to_owned()), false, second(1)).is_none(), "reported once");
        assert_eq!(names.next_due(), Some(second(3)));

        let addr = "10.0.0.1:1".parse().expect("an address");
        names.on_result("a:1", Ok(vec![addr]), false, second(3));
        assert_eq!(names.next_due(), Some(second(63)));

        assert!(names.on_result("a:1", Err("no".to_owned()), false, second(63)).is_some());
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
        for is_alone in [true, true, true, true, true, true, false, true] {
            names.on_result("a:1", Ok(vec![]), is_alone, now);
            let due = names.next_due().expect("a lookup is scheduled");
            delays.push(due.since(now).as_secs());
            now = due;
        }

        assert_eq!(delays, [2, 4, 8, 16, 32, 60, 60, 2]);
    }
}
