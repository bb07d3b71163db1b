//! The names of bruit's environment variables.

use std::ffi::OsStr;

use super::{FILE_VARIABLE, TEXT_VARIABLE};
use crate::base::text::harmless;

const PREFIX: &str = "BRUIT_";

/// The variables that a library member honours.
pub const MEMBER_VARIABLES: [&str; 30] = [
    "BRUIT_CLUSTER",
    "BRUIT_PRESET",
    "BRUIT_DEV",
    "BRUIT_BIND",
    "BRUIT_NAME",
    "BRUIT_ID",
    "BRUIT_JOIN",
    "BRUIT_STATE",
    "BRUIT_ADVERTISE",
    "BRUIT_MULTICAST",
    "BRUIT_INTERFACE",
    "BRUIT_ELECT",
    "BRUIT_VOTERS",
    "BRUIT_PERSISTENT_VOTERS",
    "BRUIT_LEASE_TERM",
    "BRUIT_PRIORITY",
    "BRUIT_ZONE",
    "BRUIT_META",
    "BRUIT_TAG",
    "BRUIT_PEERS_FILE",
    FILE_VARIABLE,
    TEXT_VARIABLE,
    "BRUIT_JOURNAL",
    "BRUIT_NO_GSO",
    "BRUIT_TRANSPORT",
    "BRUIT_ALSO_ACCEPT",
    "BRUIT_TLS_CA_FILE",
    "BRUIT_TLS_CERT_FILE",
    "BRUIT_TLS_KEY_FILE",
    "BRUIT_TLS_SERVER_NAME",
];
/// The variables that only the agent can honour.
pub const AGENT_VARIABLES: [&str; 7] = [
    "BRUIT_CONFIG",
    "BRUIT_CONTROL_GROUP",
    "BRUIT_ON_QUERY",
    "BRUIT_ON_EVENT",
    "BRUIT_HTTP",
    "BRUIT_LOG_LEVEL",
    "BRUIT_TRACE",
];
/// The variables that the client commands read too, so that they may be set beside any member.
pub const CLIENT_VARIABLES: [&str; 2] = ["BRUIT_CONTROL", "BRUIT_JSON"];

/// The variables that are no options, without the prefix: those that jobs and hooks receive, those of tests, and the
/// release that a script installs.
const OTHER_VARIABLES: &str = "\
    LOCK TOKEN LOCK_TOKENS LOCK_AGENT DUE SINCE ATTEMPT \
    AGENT TIME EVENT MEMBER ADDR LEADER FROM TOPIC QUERY \
    SEED INPUT SIM SIM_OPT_LEVEL NO_SKIP GOLDEN WRITE MUTANT SECONDS \
    VERSION";

/// Checks that each `BRUIT_` variable of this process has a meaning. A misspelt one would leave its option at the
/// default, which for `BRUIT_STATE` loses the data.
///
/// # Errors
/// The message names the variable, and the most similar option.
pub fn check_environment() -> Result<(), String> {
    std::env::vars_os().try_for_each(|(name, value)| check_variable(&name.to_string_lossy(), &value))
}

fn check_variable(name: &str, value: &OsStr) -> Result<(), String> {
    let Some(suffix) = name.strip_prefix(PREFIX) else { return Ok(()) };
    let options = [&MEMBER_VARIABLES[..], &AGENT_VARIABLES, &CLIENT_VARIABLES].concat();
    let is_known = options.contains(&name) || OTHER_VARIABLES.split(' ').any(|other| other == suffix);
    if is_known || is_from_kubernetes(name, &value.to_string_lossy()) {
        return Ok(());
    }

    let similarity = |option: &str| strsim::jaro_winkler(&option[PREFIX.len()..], suffix);
    let nearest = options.into_iter().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    Err(format!(
        "unknown variable {} (did you mean {}?); correct or unset it, because the prefix {PREFIX} is reserved for options",
        harmless(name),
        nearest.expect("there are options")
    ))
}

/// Returns whether Kubernetes may have set the variable for a service whose name starts with `bruit`.
fn is_from_kubernetes(name: &str, value: &str) -> bool {
    let has_port_number =
        name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));

    // Kubernetes sets `NAME_PORT` to a URL. With a bare number, the user expects an option.
    let has_url = name.ends_with("_PORT") && value.parse::<u16>().is_err();
    name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT") || has_port_number || has_url
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(variable: &str) -> Result<(), String> {
        let (name, value) = variable.split_once('=').expect("an assignment");
        check_variable(name, value.as_ref())
    }

    #[test]
    fn misspelt_variable_is_refused_with_the_nearest_name() {
        let cases = [
            ("BRUIT_STATE_DIR=/data", "BRUIT_STATE"),
            ("BRUIT_BNID=:1", "BRUIT_BIND"),
            ("BRUIT_VOTER=a", "BRUIT_VOTERS"),
            ("BRUIT_HTTP_PORT=7947", "BRUIT_HTTP"),
        ];
        for (variable, nearest) in cases {
            let error = check(variable).expect_err(variable);
            assert!(error.contains(&format!("did you mean {nearest}?")), "{error}");
        }
    }

    #[test]
    fn variables_of_jobs_and_of_kubernetes_are_accepted() {
        let variables = [
            "PATH=/bin",
            "BRUIT_BIND=:1",
            "BRUIT_TOKEN=1",
            "BRUIT_VERSION=0.2",
            "BRUIT_PORT=udp://10.0.0.1:7946",
            "BRUIT_PORT_7946_UDP_PORT=7946",
            "BRUIT_MEMBERS_SERVICE_HOST=10.0.0.1",
            "BRUIT_SERVICE_PORT_GOSSIP=7946",
        ];
        for variable in variables {
            assert_eq!(check(variable), Ok(()));
        }
    }
}
