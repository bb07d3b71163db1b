//! The defaults and the parsers of a member's options. The agent's flags and `Builder::from_env` share them.
//!
//! An error is a message without the option's name, which the caller adds.

use std::ffi::OsString;
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process;
use std::time::Duration;

use bruit_core::limits::NAME_BYTES_MAX;
use bruit_core::{Config, Keyring};

use crate::base::seed::{BadSeed, Seed, split_list};
use crate::base::text::{shortened, span};
use crate::disk::keyring::Keys;

mod choices;
mod dev_cluster;
mod hints;
mod spelling;
mod transport;
mod variables;

pub use crate::base::flaw::plain_name;
pub use choices::{Choices, Naming};
pub use dev_cluster::{DevCluster, DevSeat, dev_voters};
pub use hints::{SYNONYMS, intended_option};
pub use spelling::{Spelling, trim_variable, voter_list_flaw};
pub use transport::{Protocol, Transport, transport};
pub use variables::{AGENT_VARIABLES, CLIENT_VARIABLES, MEMBER_VARIABLES, check_environment};

/// The default port. Docker Swarm uses the same port.
pub const DEFAULT_PORT: u16 = 7_946;
/// The environment variable with the path of the key file.
pub const FILE_VARIABLE: &str = "BRUIT_KEYRING";
/// The environment variable with the keys themselves.
pub const TEXT_VARIABLE: &str = "BRUIT_KEYRING_TEXT";
/// The default name of a member for development, and the start of its cluster's name.
pub const DEV_NAME: &str = "dev";

/// Returns the settings of the preset with this name, in any letter case.
pub fn preset(name: &str, cluster: &str) -> Result<Config, String> {
    match name.to_ascii_lowercase().as_str() {
        "lan" => Ok(Config::lan(cluster)),
        "fast" => Ok(Config::fast(cluster)),
        "wan" => Ok(Config::wan(cluster)),
        "local" => Ok(Config::local(cluster)),
        "memberlist-lan" => Ok(Config::memberlist_lan(cluster)),
        "memberlist-wan" => Ok(Config::memberlist_wan(cluster)),
        _ => Err("must be one of lan, fast, wan, local, memberlist-lan, memberlist-wan".to_owned()),
    }
}

/// Returns a warning if the lease is so long that it is probably mistyped.
#[must_use]
pub fn lease_warning(config: &Config) -> Option<String> {
    /// Four times the longest lease of a preset.
    const PLAUSIBLE_LEASE_MAX: Duration = Duration::from_secs(60);

    let lease = config.election.lease;
    (lease > PLAUSIBLE_LEASE_MAX).then(|| {
        format!(
            "long lease: `election.lease` is {}, so a start of all voters or a later reduction can block locks for {} \
             or more; if it is mistyped, follow docs/operations.md#reduce-the-lease-duration",
            span(lease),
            span(lease.saturating_mul(5))
        )
    })
}

/// Parses the term of lease renewals: a duration, or `off` for the default.
pub fn lease_term(text: &str) -> Result<Option<Duration>, String> {
    if text.trim().eq_ignore_ascii_case("off") {
        Ok(None)
    } else {
        crate::base::text::duration(text.trim()).map(Some)
    }
}

/// Parses the value of a variable that turns an option on or off.
pub fn switch(text: &str) -> Result<bool, String> {
    match text.trim().to_lowercase().as_str() {
        "true" | "1" | "yes" | "on" => Ok(true),
        "false" | "0" | "no" | "off" => Ok(false),
        _ => Err(format!("{text:?} is neither true nor false")),
    }
}

/// Splits and validates a list of voter names.
pub fn voters(text: &str) -> Result<Vec<String>, String> {
    let check = |name: &str| match name.len() {
        _ if name.contains(':') => {
            Err(format!("{name} is an address; pass member names, as set by --name or BRUIT_NAME"))
        }
        len if len > NAME_BYTES_MAX => Err(format!("name too long: {len} bytes, maximum {NAME_BYTES_MAX}")),
        _ => Ok(name.to_owned()),
    };
    split_list(text).map(check).collect()
}

/// Returns a random name for a development cluster, so that no earlier process can hold one of its locks.
#[must_use]
pub fn dev_cluster() -> String {
    // The operating system seeds `RandomState`.
    format!("{DEV_NAME}-{:016x}", RandomState::new().hash_one(()))
}

/// Returns the loopback address that a member for development binds, or `None` if `requested` is not one.
#[must_use]
pub fn dev_bind_address(requested: &str) -> Option<String> {
    let addr = if requested.is_empty() { "127.0.0.1:0" } else { requested };
    let addr = addr.replace("localhost:", "127.0.0.1:");
    addr.parse::<SocketAddr>().is_ok_and(|addr| addr.ip().is_loopback()).then_some(addr)
}

/// Returns the name of this host.
#[must_use]
pub fn host_name() -> String {
    #[cfg(unix)]
    return rustix::system::uname().nodename().to_string_lossy().into_owned();
    #[cfg(not(unix))]
    return std::env::var("COMPUTERNAME").unwrap_or_default().to_lowercase();
}

/// Parses a member id, with or without the prefix `n` that the agent prints.
pub fn id(text: &str) -> Result<u64, String> {
    let text = text.trim();
    let number = text.strip_prefix('n').unwrap_or(text).parse().ok();
    number
        .filter(|id| *id > 0)
        .ok_or_else(|| "an id must be a positive integer, such as 42 or n42".to_owned())
}

/// Parses an election priority.
pub fn priority(text: &str) -> Result<u32, String> {
    text.trim().parse().map_err(|_| {
        format!("a priority must be an integer from 0 to {}, such as 10; the highest priority wins", u32::MAX)
    })
}

/// Parses `KEY=VALUE`.
pub fn tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or_else(|| format!("{text:?} is not KEY=VALUE"))?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// Returns a warning if the value of a tag looks like further tags.
#[must_use]
pub fn tag_warning(key: &str, value: &str) -> Option<String> {
    (split_pairs(&format!("{key}={value}")).len() > 1).then(|| {
        format!(
            "the tag {} has the single value {}; to set several tags, give each as a separate KEY=VALUE",
            bruit_core::text::quoted(key),
            bruit_core::text::quoted(value)
        )
    })
}

/// Parses an IP address with a port.
pub fn addr(text: &str) -> Result<SocketAddr, String> {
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
pub fn unicast_addr(text: &str) -> Result<SocketAddr, String> {
    let addr = addr(text)?;
    let is_broadcast = matches!(addr, SocketAddr::V4(v4) if v4.ip().is_broadcast());
    if is_broadcast || addr.ip().is_multicast() { Err(MULTICAST_ERROR.to_owned()) } else { Ok(addr) }
}

/// Validates a seed, which must be a unicast `host:port`.
pub fn seed(text: &str) -> Result<String, BadSeed> {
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
pub const MULTICAST_ERROR: &str = "it is a multicast address; see --multicast or BRUIT_MULTICAST";

/// Splits a list of `KEY=VALUE` pairs. Values may contain commas, so a comma separates pairs only if the next
/// part contains `=`.
#[must_use]
pub fn split_pairs(text: &str) -> Vec<String> {
    let mut pairs: Vec<String> = Vec::new();
    for part in text.split(',') {
        match pairs.last_mut() {
            Some(last) if !part.contains('=') => *last += &format!(",{part}"),
            _ => pairs.push(part.trim().to_owned()),
        }
    }
    pairs
}

/// Returns the host name followed by the port, so that agents on the same host get different names.
#[must_use]
pub fn default_name(host: &str, bind: &str) -> String {
    let suffix = match bind.rsplit_once(':') {
        _ if bind.is_empty() => format!("-{DEFAULT_PORT}"),
        Some((_, port)) if port != "0" => format!("-{port}"),
        _ => format!("-{}", process::id()),
    };
    shortened(host, NAME_BYTES_MAX.saturating_sub(suffix.len())) + &suffix
}

/// Expands `--bind` to a full address. Returns `None` to bind the default port on all IPv4 and IPv6
/// addresses. The host defaults to the IPv4 wildcard if only a port is given, or if the multicast group is
/// IPv4.
#[must_use]
pub fn full_bind_address(bind: &str, group: Option<SocketAddr>) -> Option<String> {
    match bind {
        "" => group.filter(SocketAddr::is_ipv4).map(|_| format!("0.0.0.0:{DEFAULT_PORT}")),
        port if port.starts_with(':') && !port.starts_with("::") => Some(format!("0.0.0.0{port}")),
        bind => Some(bind.to_owned()),
    }
}

/// Rejects an encryption key that was passed where the path of a key file is expected.
pub fn reject_key_as_path(path: &Path) -> Result<(), String> {
    let is_key = path.to_str().is_some_and(|text| text.parse::<Keyring>().is_ok());
    if is_key {
        return Err(format!(
            "expected the path of a key file, but found a key; use {TEXT_VARIABLE} to pass keys directly"
        ));
    }
    Ok(())
}

/// Selects the source of the keys, and returns them with the name of that source. A variable that is set must
/// provide keys, so that a member with a missing secret never runs unencrypted.
pub fn select_keys(
    option: Option<PathBuf>,
    file: Option<OsString>,
    text: Option<OsString>,
) -> Result<Option<(Keys, String)>, String> {
    let from = if option.is_some() { "--keyring" } else { FILE_VARIABLE };
    match (option.or(file.map(PathBuf::from)), text) {
        (Some(_), Some(_)) => Err(format!("{from} and {TEXT_VARIABLE} are both set; remove one")),
        (Some(path), None) if path.as_os_str().is_empty() => {
            Err(format!("{from} is empty; set it to a key file, or omit it to run without encryption"))
        }
        (Some(path), None) => {
            reject_key_as_path(&path)?;
            Ok(Some((Keys::File(path.clone()), path.display().to_string())))
        }
        (None, Some(text)) => {
            let text = text.into_string().map_err(|_| format!("{TEXT_VARIABLE} is not valid UTF-8"))?;
            let keyring = text.parse().map_err(|error| format!("{TEXT_VARIABLE}: {error}"))?;
            Ok(Some((Keys::Given(keyring), TEXT_VARIABLE.to_owned())))
        }
        (None, None) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::entropy::new_key;

    fn selected(
        option: Option<&str>,
        file: Option<&str>,
        text: Option<&str>,
    ) -> Result<Option<String>, String> {
        let selected =
            select_keys(option.map(PathBuf::from), file.map(OsString::from), text.map(OsString::from));
        selected.map(|keys| keys.map(|(_, from)| from))
    }

    #[test]
    fn key_passed_as_a_path_is_rejected_without_being_printed() {
        let key = new_key().expect("a key").reveal();
        let error = selected(None, Some(&key), None).expect_err("refused");
        assert!(error.contains(TEXT_VARIABLE) && !error.contains(&key), "{error}");
    }

    #[test]
    fn empty_or_conflicting_key_sources_are_rejected() {
        let key = new_key().expect("a key").reveal();
        assert_eq!(selected(None, None, None), Ok(None));
        assert_eq!(selected(Some("a"), Some("b"), None), Ok(Some("a".to_owned())), "the option wins");
        assert_eq!(selected(None, None, Some(&key)), Ok(Some(TEXT_VARIABLE.to_owned())));

        let refused = |option, file, text| selected(option, file, text).expect_err("refused");
        assert!(refused(None, Some(""), None).starts_with("BRUIT_KEYRING is empty"));
        assert!(refused(None, None, Some("")).contains("there is no key"));
        assert!(refused(Some("a"), None, Some(&key)).contains("both set"));
        assert!(!refused(None, None, Some(&key[1..])).contains(&key[1..9]));
    }

    #[test]
    fn preset_in_another_letter_case_has_the_same_settings() {
        assert_eq!(preset("Fast", "shop"), Ok(Config::fast("shop")));
    }

    #[test]
    fn shortened_host_names_stay_unique() {
        assert_eq!(default_name("web-1", "0.0.0.0:7946"), "web-1-7946");
        assert_eq!(default_name("web-1", ""), "web-1-7946");

        let pod = |suffix| format!("payments-api-5d9c7b6f4d-x2x9k.payments.svc.cluster.local.eu-{suffix}");
        let [one, two] = ["1", "2"].map(|suffix| default_name(&pod(suffix), "0.0.0.0:7946"));
        assert!(one.len() <= NAME_BYTES_MAX && one.starts_with("payments-api-5d9c7b6f4d"), "{one}");
        assert!(one != two && one.ends_with("-7946"), "{one} {two}");
        assert!(shortened(&"ü".repeat(60), 64).len() <= 64);
    }
}
