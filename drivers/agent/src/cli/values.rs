//! Parsers for argument values.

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

/// Parses a member id, with or without the prefix `n` that the agent prints.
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

/// Parses the maximum length of a listing. Zero is rejected, because the empty listing would be misleading.
pub(super) fn count(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|count| *count > 0).ok_or_else(|| "must be a positive integer".to_owned())
}

/// Parses a key to write. An empty key is rejected, because it usually comes from an unset shell variable.
pub(super) fn key(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("the key is empty".to_owned()) } else { Ok(text.to_owned()) }
}

/// Parses a version in the form `EPOCH.NUMBER`.
pub(crate) fn version(text: &str) -> Result<Version, String> {
    let invalid = || {
        format!(
            "invalid version {text:?}: expected a value such as 1790000000000000000.7, as shown by `bruit \
             kv get --json`, `bruit register get --json` and `bruit get --all`"
        )
    };
    let (epoch, number) = text.split_once('.').ok_or_else(invalid)?;
    Ok(Version {
        epoch: epoch.parse().map_err(|_| invalid())?,
        number: number.parse().map_err(|_| invalid())?,
    })
}

pub(super) fn tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not KEY=VALUE"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

pub(super) fn tag_filter(text: &str) -> Result<(String, Option<String>), String> {
    Ok(tag(text).map_or_else(|_| (text.trim().to_owned(), None), |(key, value)| (key, Some(value))))
}

/// Trims the surrounding whitespace that scripts and templates often add.
#[expect(clippy::unnecessary_wraps, reason = "clap requires this signature")]
pub(super) fn trimmed(text: &str) -> Result<String, String> {
    Ok(text.trim().to_owned())
}

/// Parses an IP address with a port.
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

/// Parses a unicast address.
pub(super) fn unicast_addr(text: &str) -> Result<SocketAddr, String> {
    let addr = addr(text)?;
    let is_broadcast = matches!(addr, SocketAddr::V4(v4) if v4.ip().is_broadcast());
    if is_broadcast || addr.ip().is_multicast() { Err(MULTICAST_ERROR.to_owned()) } else { Ok(addr) }
}

/// Validates a seed address.
///
/// # Errors
/// Fails if the seed is not `host:port`, or is a multicast address.
pub(crate) fn seed(text: &str) -> Result<String, BadSeed> {
    let ip = match text.parse()? {
        Seed::Addr(addr) => Some(addr.ip()),
        // An IPv6 address with an interface name, such as `[ff02::1%eth0]:7946`, is parsed as a host name.
        Seed::Name(name) => {
            name.strip_prefix('[').and_then(|name| name.split('%').next()).and_then(|ip| ip.parse().ok())
        }
    };
    let is_multicast = ip.is_some_and(|ip: IpAddr| ip.is_multicast());
    if is_multicast {
        Err(BadSeed { text: text.to_owned(), reason: MULTICAST_ERROR })
    } else {
        Ok(text.to_owned())
    }
}

/// The error message for a multicast address where a unicast address is expected.
const MULTICAST_ERROR: &str = "it is a multicast address; see --multicast";

/// One value of `--trace`: a single message kind, or every kind for `all`.
#[derive(Clone, Debug)]
pub(crate) struct Kinds(pub(crate) Vec<Kind>);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser;

    #[test]
    fn multicast_address_is_rejected_as_member_or_seed_address() {
        for group in ["239.1.2.3:7000", "[ff02::1]:7000", "255.255.255.255:7000"] {
            assert_eq!(unicast_addr(group), Err(MULTICAST_ERROR.to_owned()), "{group}");
        }
        for group in ["239.1.2.3:7000", "[ff02::1]:7000", "[ff02::1%eth0]:7000"] {
            assert_eq!(seed(group).expect_err(group).reason, MULTICAST_ERROR);
        }
        for member in ["10.0.0.1:7000", "[fe80::1%eth0]:7000", "web:7000"] {
            assert_eq!(seed(member).expect(member), member);
        }
        assert!(unicast_addr("10.0.0.1:7000").is_ok());
    }

    #[test]
    fn option_values_are_accepted_only_if_well_formed() {
        assert_eq!(tag("role = web"), Ok(("role".to_owned(), "web".to_owned())));
        assert_eq!(tag_filter(" role "), Ok(("role".to_owned(), None)));

        let put = |args: &[&str]| Cli::try_parse_from([&["bruit", "put", "key"], args].concat()).is_ok();
        assert!(put(&["-5"]) && put(&["-0.5"]) && put(&["-"]) && put(&["--ttl", "5s", "-5"]));
        assert!(!put(&["--tll", "5s"]), "a mistyped option is not a value");
        assert!(
            !put(&["--ttl", "0s", "x"]) && !put(&["--ttl", "1us", "x"]),
            "the value would expire immediately"
        );
        assert!(
            Cli::try_parse_from(["bruit", "put", "", "x"])
                .is_err_and(|error| error.to_string().contains("is empty"))
        );

        assert_eq!(addr(" 10.0.0.1:7946"), Ok(SocketAddr::from(([10, 0, 0, 1], 7_946))));
        assert!(addr("10.0.0.1").is_err_and(|error| error.contains("port is missing")));
        assert!(addr("web-1:7946").is_err_and(|error| error.contains("not a host name")));
    }
}
