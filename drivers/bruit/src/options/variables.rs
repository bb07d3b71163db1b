//! The names of bruit's environment variables.

use std::collections::BTreeMap;

use super::hints::{equivalent_option, intended_option};
use super::{FILE_VARIABLE, TEXT_VARIABLE};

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

/// The variables of a process, by name.
type Environment = BTreeMap<String, String>;

/// Checks that each `BRUIT_` variable of this process has a meaning. A misspelt one would leave its option at the
/// default, which for `BRUIT_STATE` loses the data.
///
/// # Errors
/// The message names the variable, and the option that it probably means.
pub fn check_environment() -> Result<(), String> {
    let variables = std::env::vars_os().map(|(name, value)| {
        let name = name.to_string_lossy();
        // Windows ignores the letter case of a name.
        let name = if cfg!(windows) { name.to_uppercase() } else { name.into_owned() };
        (name, value.to_string_lossy().into_owned())
    });
    check(&variables.collect())
}

fn check(environment: &Environment) -> Result<(), String> {
    let variables = [&MEMBER_VARIABLES[..], &AGENT_VARIABLES, &CLIENT_VARIABLES].concat();
    let options: Vec<&str> = variables.iter().map(|name| &name[PREFIX.len()..]).collect();

    for (name, value) in environment.iter().filter(|(_, value)| !value.trim().is_empty()) {
        if let Some(suffix) = name.strip_prefix(PREFIX) {
            if !options.contains(&suffix) && !is_exempt(suffix, value, environment) {
                return Err(unknown(name, intended_option(suffix, &options)));
            }
        } else if let Some(option) = disguised_option(name, &options)
            && !environment.contains_key(&format!("{PREFIX}{option}"))
        {
            return Err(unknown(name, Some(option)));
        }
    }
    Ok(())
}

fn unknown(name: &str, option: Option<&str>) -> String {
    let hint = option.map(|option| format!(" (did you mean {PREFIX}{option}?)")).unwrap_or_default();
    format!(
        "unknown variable {}{hint}; correct or unset it, because the prefix {PREFIX} is reserved for options",
        name.escape_debug()
    )
}

/// Returns the option that a name without the prefix spells with other letter case, with dashes, or behind an
/// invisible character, such as a file's byte-order mark.
fn disguised_option<'a>(name: &str, options: &[&'a str]) -> Option<&'a str> {
    let visible = name.trim_matches(|char: char| !char.is_ascii_graphic());
    equivalent_option(visible.to_ascii_uppercase().replace('-', "_").strip_prefix(PREFIX)?, options)
}

/// Returns whether a variable that is no option has the form and the context in which bruit, a test or Kubernetes
/// sets it. Elsewhere, a name such as `BRUIT_SEED` or `BRUIT_ADDR` is meant as an option.
fn is_exempt(suffix: &str, value: &str, environment: &Environment) -> bool {
    let has = |name: &str| environment.contains_key(name);
    let is_job = has("BRUIT_LOCK") && has("BRUIT_TOKEN");
    let is_event_hook = environment.get("BRUIT_EVENT").is_some_and(|event| is_event(event));
    let is_query_hook = has("BRUIT_QUERY") && has("BRUIT_FROM");

    match suffix {
        "LOCK" => is_job,
        // A hook inherits these, but not `BRUIT_LOCK`, from an agent that runs as a job.
        "TOKEN" | "LOCK_TOKENS" | "LOCK_AGENT" | "DUE" | "SINCE" | "ATTEMPT" => {
            is_job || is_event_hook || is_query_hook
        }
        "EVENT" | "AGENT" | "TIME" | "MEMBER" | "ADDR" | "LEADER" | "TOPIC" => is_event_hook,
        "QUERY" => is_query_hook,
        "FROM" => is_event_hook || is_query_hook,
        "SEED" => value.splitn(2, "..").all(|bound| bound.trim().parse::<u64>().is_ok()),
        // The other variables of tests, and the release that a script installs, resemble no option.
        "INPUT" | "SIM" | "SIM_OPT_LEVEL" | "NO_SKIP" | "GOLDEN" | "WRITE" | "MUTANT" | "SECONDS"
        | "VERSION" => true,
        _ => is_from_kubernetes(suffix, value),
    }
}

/// Returns whether a value is the name of an event, and not the command that `BRUIT_ON_EVENT` takes.
fn is_event(value: &str) -> bool {
    !value.is_empty() && value.chars().all(|char| char.is_ascii_lowercase() || matches!(char, '-' | '_'))
}

/// Returns whether Kubernetes may have set the variable for a service whose name starts with `bruit`.
fn is_from_kubernetes(suffix: &str, value: &str) -> bool {
    const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];

    let words: Vec<&str> = suffix.split('_').collect();
    let is_port = |text: &str| text.parse::<u16>().is_ok();
    let is_url =
        value.split_once("://").is_some_and(|(scheme, _)| PROTOCOLS.contains(&&*scheme.to_uppercase()));

    (0..words.len()).any(|start| match words[start..] {
        ["SERVICE", "HOST"] => true,
        ["SERVICE", "PORT", ..] => is_port(value),
        ["PORT"] => is_url,
        ["PORT", port, protocol] | ["PORT", port, protocol, "PROTO" | "PORT" | "ADDR"] => {
            is_port(port) && PROTOCOLS.contains(&protocol)
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks an environment with these assignments, which spaces separate.
    fn check_all(variables: &str) -> Result<(), String> {
        let pairs = variables.split(' ').map(|variable| variable.split_once('=').expect("an assignment"));
        check(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn misspelt_variable_is_refused_with_the_intended_option() {
        for (variable, option) in [
            ("BRUIT_STATE_DIR=/data", "STATE"),
            ("BRUIT_DATA_DIR=/data", "STATE"),
            ("bruit_state=/data", "STATE"),
            ("BRUIT_state=/data", "STATE"),
            ("BRUIT-STATE=/data", "STATE"),
            ("\u{feff}BRUIT_STATE=/data", "STATE"),
            ("BRUIT_BNID=:1", "BIND"),
            ("BRUIT_VOTER=a", "VOTERS"),
            ("BRUIT_SEEDS=a:1", "JOIN"),
            ("BRUIT_HTTP_PORT=7947", "HTTP"),
            ("BRUIT_HTTP_PORT=:7947", "HTTP"),
            ("BRUIT_PORT=7946\r", "BIND"),
            ("BRUIT_PORT=7946/udp", "BIND"),
            ("BRUIT_SEED=a:1", "JOIN"),
            ("BRUIT_SEED=10.0.0.1", "JOIN"),
            ("BRUIT_ADDR=a:1", "BIND"),
            ("BRUIT_MEMBER=a", "NAME"),
            ("BRUIT_TOKEN=secret", "KEYRING"),
        ] {
            let error = check_all(variable).expect_err(variable);
            assert!(error.contains(&format!("did you mean BRUIT_{option}?")), "{error}");
            assert!(error.is_ascii(), "an invisible character must show: {error}");
        }
    }

    #[test]
    fn unrelated_variable_is_refused_without_a_hint() {
        for variable in [
            "BRUIT_MTU=1400",
            "BRUIT_CONFIRM_ROSTER=1",
            "BRUIT_IMAGE=bruit",
            "BRUIT_SERVICE_NAME=shop",
            "BRUIT_PORT_1=7946",
            "BRUIT_LOCK=job",
            "BRUIT_EVENT=./hook.sh",
            "BRUIT_QUERY=disk=df",
        ] {
            let error = check_all(variable).expect_err(variable);
            assert!(!error.contains("did you mean"), "{error}");
        }
    }

    #[test]
    fn variables_are_accepted_in_their_real_form_and_context() {
        for variables in [
            "PATH=/bin BRUIT_BIND=:1 BRUIT_VERSION=0.2 bruit_image=bruit",
            "BRUIT_IMAGE= BRUIT_SEED= bruit_state=",
            "bruit_state=/data BRUIT_STATE=/data",
            "BRUIT_LOCK=job BRUIT_TOKEN=1 BRUIT_LOCK_TOKENS=1 BRUIT_DUE=1 _BRUIT_LOCK_CLUSTER=null",
            "BRUIT_EVENT=up BRUIT_AGENT=a BRUIT_TIME=1 BRUIT_MEMBER=b BRUIT_ADDR=b:1",
            "BRUIT_EVENT=leader BRUIT_LEADER=a BRUIT_TOKEN=1",
            "BRUIT_QUERY=disk BRUIT_FROM= BRUIT_LOCK_TOKENS=1",
            "BRUIT_SEED=17",
            "BRUIT_SEED=0..1000",
            "BRUIT_PORT=udp://10.0.0.1:7946 BRUIT_PORT_7946_UDP_PORT=7946 BRUIT_HTTP_PORT=tcp://10.0.0.1:80",
            "BRUIT_MEMBERS_SERVICE_HOST=10.0.0.1 BRUIT_SERVICE_PORT_GOSSIP=7946",
        ] {
            assert_eq!(check_all(variables), Ok(()));
        }
    }
}
