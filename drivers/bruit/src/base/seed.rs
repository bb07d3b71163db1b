//! Parses and resolves seeds: the addresses or names through which a member joins.

use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs};
use std::str::FromStr;
use std::{fmt, io};

use crate::base::flaw::{Flaw, is_quote};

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
        std::assert_matches!("[::1]:7000".parse(), Ok(Seed::Addr(_)));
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
        std::assert_matches!(found.as_slice(), [SocketAddr::V6(addr)] if addr.scope_id() > 0);
    }
}
