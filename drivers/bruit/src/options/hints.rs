//! Suggests the option that a user has meant by an unknown flag, variable or key of the configuration file.

/// Options, each with the names that other tools or the manual's prose give it.
pub const SYNONYMS: [(&str, &[&str]); 16] = [
    ("join", &["seed", "seeds", "peer", "peers", "retry-join", "start-join", "initial-cluster"]),
    ("state", &["data", "data-dir", "datadir", "storage", "snapshot", "snapshot-path"]),
    ("bind", &["addr", "address", "host", "ip", "listen", "listen-peer-urls", "port"]),
    ("advertise", &["initial-advertise-peer-urls"]),
    ("name", &["hostname", "member", "node"]),
    ("cluster", &["initial-cluster-token"]),
    ("voters", &["bootstrap-expect"]),
    ("keyring", &["encrypt", "encrypt-key", "key", "keys", "secret", "token"]),
    ("zone", &["datacenter", "dc", "region"]),
    ("tag", &["label", "labels", "tags"]),
    ("control", &["rpc-addr", "socket"]),
    ("http", &["listen-metrics-urls", "metrics"]),
    ("on-event", &["event-handler"]),
    ("tls-ca-file", &["ca-file", "peer-trusted-ca-file", "tls-ca"]),
    ("tls-cert-file", &["cert-file", "peer-cert-file", "tls-cert"]),
    ("tls-key-file", &["peer-key-file", "tls-key"]),
];

/// Last words that only describe an option's value, as in `state-dir`.
const VALUE_WORDS: [&str; 8] = ["addr", "address", "dir", "file", "list", "name", "path", "port"];

/// A close name has one typing error for this many characters. Shorter names resemble too many unrelated ones.
const CHARS_PER_ERROR: usize = 4;

/// Returns a name in the spelling of a flag, without its leading dashes.
fn normalised(name: &str) -> String {
    name.to_lowercase().replace('_', "-")
}

/// Returns the option that has this name or synonym, in any letter case.
pub(super) fn equivalent_option<'a>(name: &str, options: &[&'a str]) -> Option<&'a str> {
    let name = normalised(name);
    let find = |wanted: &str| options.iter().copied().find(|option| normalised(option) == wanted);
    let synonym = SYNONYMS.iter().find(|(_, synonyms)| synonyms.contains(&name.as_str()));
    find(&name).or_else(|| find(synonym?.0))
}

/// Returns the one of `options` that `name` probably means: its equivalent, or else a close name.
#[must_use]
pub fn intended_option<'a>(name: &str, options: &[&'a str]) -> Option<&'a str> {
    let name = normalised(name);
    let stem = name.rsplit_once('-').filter(|(_, last)| VALUE_WORDS.contains(last)).map(|(stem, _)| stem);

    equivalent_option(&name, options)
        .or_else(|| equivalent_option(stem?, options))
        .or_else(|| close_option(&name, options))
}

fn close_option<'a>(name: &str, options: &[&'a str]) -> Option<&'a str> {
    let errors = |option: &str| strsim::osa_distance(&normalised(option), name);
    let closest = options.iter().copied().min_by_key(|option| errors(option))?;
    (errors(closest) <= name.len().max(closest.len()) / CHARS_PER_ERROR).then_some(closest)
}
