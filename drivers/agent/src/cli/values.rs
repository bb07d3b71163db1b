//! How the values of arguments are read.

use std::net::{IpAddr, SocketAddr};

use bruit_driver::{BadSeed, Seed};
use bruit_udp::core::Version;
use bruit_udp::core::wire::Kind;

pub(super) fn kinds(word: &str) -> Result<Kinds, String> {
    if word == "all" {
        return Ok(Kinds(Kind::ALL.to_vec()));
    }
    let known = || Kind::ALL.map(Kind::name).join(", ");
    let kind = Kind::ALL.into_iter().find(|kind| kind.name() == word);
    kind.map(|kind| Kinds(vec![kind]))
        .ok_or_else(|| format!("unknown message kind {word:?}; choose from all, {}", known()))
}

/// An id, also as the agent prints it.
pub(super) fn id(text: &str) -> Result<u64, String> {
    let number = text.strip_prefix('n').unwrap_or(text).parse().ok();
    number
        .filter(|id| *id > 0)
        .ok_or_else(|| "an id must be a positive integer, such as 42 or n42".to_owned())
}

pub(super) fn nodes(text: &str) -> Result<u32, String> {
    text.parse().ok().filter(|nodes| *nodes > 0).ok_or_else(|| "must be a positive integer".to_owned())
}

pub(super) fn priority(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| {
        "a priority must be a non-negative integer, such as 10; the highest priority wins".to_owned()
    })
}

/// How many to list. None at all would look as if there were none.
pub(super) fn count(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|count| *count > 0).ok_or_else(|| "must be a positive integer".to_owned())
}

/// A key to write. An empty one is a variable of a script that has no value.
pub(super) fn key(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("the key is empty".to_owned()) } else { Ok(text.to_owned()) }
}

/// A version as it is printed: epoch and number.
pub(crate) fn version(text: &str) -> Result<Version, String> {
    let wrong = || {
        format!(
            "invalid version {text:?}: expected a value such as 1790000000000000000.7, as shown by `bruit \
             kv get --json` and `bruit get --all`"
        )
    };
    let (epoch, number) = text.split_once('.').ok_or_else(wrong)?;
    Ok(Version { epoch: epoch.parse().map_err(|_| wrong())?, number: number.parse().map_err(|_| wrong())? })
}

pub(super) fn tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not KEY=VALUE"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

pub(super) fn tag_filter(text: &str) -> Result<(String, Option<String>), String> {
    Ok(tag(text).map_or_else(|_| (text.trim().to_owned(), None), |(key, value)| (key, Some(value))))
}

/// A text without the spaces and line ends around it, which scripts and templates leave there.
#[expect(clippy::unnecessary_wraps, reason = "it is what clap calls")]
pub(super) fn trimmed(text: &str) -> Result<String, String> {
    Ok(text.trim().to_owned())
}

/// An address with its port.
pub(super) fn addr(text: &str) -> Result<SocketAddr, String> {
    if let Ok(addr) = text.trim().parse() {
        return Ok(addr);
    }
    match text.parse() {
        Ok(Seed::Addr(addr)) => Ok(addr),
        Ok(Seed::Name(_)) => Err("must be an IP address, not a host name".to_owned()),
        Err(error) => Err(error.reason.to_owned()),
    }
}

/// An address of one member.
pub(super) fn own_addr(text: &str) -> Result<SocketAddr, String> {
    let addr = addr(text)?;
    let is_broadcast = matches!(addr, SocketAddr::V4(v4) if v4.ip().is_broadcast());
    if is_broadcast || addr.ip().is_multicast() { Err(GROUP.to_owned()) } else { Ok(addr) }
}

/// A member to join through.
///
/// # Errors
/// It is neither an address nor `host:port`, or it is the address of a group.
pub(crate) fn seed(text: &str) -> Result<String, BadSeed> {
    let ip = match text.parse()? {
        Seed::Addr(addr) => Some(addr.ip()),
        // The address of a group on an interface, such as `[ff02::1%eth0]:7946`.
        Seed::Name(name) => {
            name.strip_prefix('[').and_then(|name| name.split('%').next()).and_then(|ip| ip.parse().ok())
        }
    };
    let is_group = ip.is_some_and(|ip: IpAddr| ip.is_multicast());
    if is_group { Err(BadSeed { text: text.to_owned(), reason: GROUP }) } else { Ok(text.to_owned()) }
}

/// The error message for a multicast address where a unicast address is expected.
const GROUP: &str = "it is a multicast address; see --multicast";

/// One word of `--trace`: a kind, or `all` for every kind.
#[derive(Clone, Debug)]
pub(crate) struct Kinds(pub(crate) Vec<Kind>);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser;

    #[test]
    fn the_address_of_a_group_is_refused_as_that_of_a_member() {
        for group in ["239.1.2.3:7000", "[ff02::1]:7000", "255.255.255.255:7000"] {
            assert_eq!(own_addr(group), Err(GROUP.to_owned()), "{group}");
        }
        for group in ["239.1.2.3:7000", "[ff02::1]:7000", "[ff02::1%eth0]:7000"] {
            assert_eq!(seed(group).expect_err(group).reason, GROUP);
        }
        for member in ["10.0.0.1:7000", "[fe80::1%eth0]:7000", "web:7000"] {
            assert_eq!(seed(member).expect(member), member);
        }
        assert!(own_addr("10.0.0.1:7000").is_ok());
    }

    #[test]
    fn values_are_read_as_people_type_them() {
        assert_eq!(tag("role = web"), Ok(("role".to_owned(), "web".to_owned())));
        assert_eq!(tag_filter(" role "), Ok(("role".to_owned(), None)));
        let put = |words: &[&str]| Cli::try_parse_from([&["bruit", "put", "key"], words].concat()).is_ok();
        assert!(put(&["-5"]) && put(&["-0.5"]) && put(&["-"]) && put(&["--ttl", "5s", "-5"]));
        assert!(!put(&["--tll", "5s"]), "a mistyped option is no value");
        assert!(!put(&["--ttl", "0s", "x"]) && !put(&["--ttl", "1us", "x"]), "the value would end at once");
        assert!(
            Cli::try_parse_from(["bruit", "put", "", "x"])
                .is_err_and(|it| it.to_string().contains("is empty"))
        );
        assert_eq!(addr(" 10.0.0.1:7946"), Ok(SocketAddr::from(([10, 0, 0, 1], 7_946))));
        assert!(addr("10.0.0.1").is_err_and(|error| error.contains("port is missing")));
        assert!(addr("web-1:7946").is_err_and(|error| error.contains("not a host name")));
    }
}
