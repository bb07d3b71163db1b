//! Parsers for argument values.

use bruit::core::Version;
use bruit::core::wire::Kind;
pub(crate) use bruit::internal::options::seed;
pub(super) use bruit::internal::options::{addr, id, priority, tag, unicast_addr};

pub(super) fn kinds(word: &str) -> Result<Kinds, String> {
    if word.eq_ignore_ascii_case("all") {
        return Ok(Kinds(Kind::ALL.to_vec()));
    }
    let known = || Kind::ALL.map(Kind::name).join(", ");
    let kind = Kind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(word));
    kind.map(|kind| Kinds(vec![kind]))
        .ok_or_else(|| format!("unknown message kind {word:?}; choose from all, {}", known()))
}

pub(super) fn nodes(text: &str) -> Result<u32, String> {
    text.parse().ok().filter(|nodes| *nodes > 0).ok_or_else(|| "must be a positive integer".to_owned())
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

pub(super) fn tag_filter(text: &str) -> Result<(String, Option<String>), String> {
    Ok(tag(text).map_or_else(|_| (text.trim().to_owned(), None), |(key, value)| (key, Some(value))))
}

/// Trims the surrounding whitespace that scripts and templates often add.
#[expect(clippy::unnecessary_wraps, reason = "clap requires this signature")]
pub(super) fn trimmed(text: &str) -> Result<String, String> {
    Ok(text.trim().to_owned())
}

/// One value of `--trace`: a single message kind, or every kind for `all`.
#[derive(Clone, Debug)]
pub(crate) struct Kinds(pub(crate) Vec<Kind>);

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use bruit::internal::options::MULTICAST_ERROR;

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
