//! Roster files: the TOML that `bruit roster` and `bruit archived` print, and the other accepted formats.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;

use bruit::core::NodeId;
use bruit::core::limits::NAME_BYTES_MAX;
use bruit::core::quorum::{Roster, Rule, Seat};
use bruit::internal::options::plain_name;
use serde::de::{Error as _, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::base::label::quoted;

/// The prefix of the heading of each archive in the output of `bruit archived`.
pub(crate) const ARCHIVE_HEADING_PREFIX: &str = "# ";

/// A roster in its user-editable form.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct RosterFile {
    /// How the quorum is formed: majority, active-domains or always.
    #[serde(deserialize_with = "deserialize_rule")]
    rule: Rule,
    /// Whether to hide the members that are not in the roster.
    closed: bool,
    /// The domains that are inactive.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    inactive: BTreeSet<String>,
    /// The nodes, by name.
    #[serde(deserialize_with = "deserialize_unique_nodes")]
    nodes: BTreeMap<String, NodeFile>,
}

/// Accepts the name of a rule in any letter case.
fn deserialize_rule<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Rule, D::Error> {
    Rule::deserialize(String::deserialize(deserializer)?.to_ascii_lowercase().into_deserializer())
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct NodeFile {
    voter: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    domain: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    addr: Option<SocketAddr>,
    /// The member id, or `None` if the id is derived from the name.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
}

/// Deserialises the nodes, and rejects duplicate names. In JSON, the last duplicate would silently win.
fn deserialize_unique_nodes<'de, D: Deserializer<'de>>(
    nodes: D,
) -> Result<BTreeMap<String, NodeFile>, D::Error> {
    struct Nodes;

    impl<'de> Visitor<'de> for Nodes {
        type Value = BTreeMap<String, NodeFile>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a table of nodes keyed by name")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut nodes = BTreeMap::new();
            while let Some(name) = map.next_key::<String>()? {
                if nodes.contains_key(&name) {
                    return Err(A::Error::custom(format_args!(
                        "duplicate node {}; remove one entry",
                        quoted(&name)
                    )));
                }
                nodes.insert(name, map.next_value()?);
            }
            Ok(nodes)
        }
    }

    nodes.deserialize_map(Nodes)
}

/// The output of `bruit roster show --json`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ShowOutput {
    roster: RosterFile,
}

impl NodeFile {
    fn id(&self, name: &str) -> NodeId {
        self.id.map_or_else(|| NodeId::from_name(name), NodeId)
    }
}

impl RosterFile {
    /// Reads a roster from TOML, from the JSON of `bruit roster show --json`, or from a list of the voters'
    /// names.
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        if let [first, _, ..] = archived_roster_labels(text).as_slice() {
            return Err(multiple_rosters_error(first));
        }
        let is_empty = |line: &str| line.trim().is_empty() || line.trim_start().starts_with('#');
        if text.lines().all(is_empty) {
            return Err("no nodes are listed; list the voter names, one per line".to_owned());
        }

        let roster = if text.trim_start().starts_with('{') {
            from_json(text).map_err(|error| error.to_string())?
        } else if let Some(names) = parse_name_list(text) {
            Self::from_voters(names?)
        } else {
            toml::from_str(text)
                .map_err(|error| dotted_name_hint(text).unwrap_or_else(|| toml_error_with_hint(&error)))?
        };

        if roster.rule != Rule::Always && !roster.nodes.values().any(|node| node.voter) {
            let text =
                "no node is a voter, so a quorum is impossible; set voter = true, or rule = \"always\"";
            return Err(text.to_owned());
        }
        if let Some(name) = roster.nodes.keys().find(|name| name.len() > NAME_BYTES_MAX) {
            let len = name.len();
            return Err(format!("name {} is too long: {len} bytes, maximum {NAME_BYTES_MAX}", quoted(name)));
        }

        let ids: BTreeSet<NodeId> = roster.nodes.iter().map(|(name, node)| node.id(name)).collect();
        if ids.len() < roster.nodes.len() {
            return Err("two nodes have the same id".to_owned());
        }
        Ok(roster)
    }

    fn from_voters(names: Vec<String>) -> Self {
        let voter = || NodeFile { voter: true, ..NodeFile::default() };
        Self { nodes: names.into_iter().map(|name| (name, voter())).collect(), ..Self::default() }
    }

    pub(crate) fn of(roster: &Roster) -> Self {
        let node = |(id, seat): (&NodeId, &Seat)| {
            let Seat { name, voter, domain, addr, removed } = seat.clone();
            let id = (*id != NodeId::from_name(&name)).then_some(id.0);
            (name, NodeFile { voter, domain, addr, id, removed })
        };
        let Roster { rule, closed, inactive, .. } = roster.clone();
        Self { rule, closed, inactive, nodes: roster.nodes.iter().map(node).collect() }
    }

    pub(crate) fn roster(self) -> Roster {
        let seat = |(name, node): (String, NodeFile)| {
            let id = node.id(&name);
            let NodeFile { voter, domain, addr, removed, .. } = node;
            (id, Seat { name, voter, domain, addr, removed })
        };
        let Self { rule, closed, inactive, nodes } = self;
        Roster { rule, closed, inactive, nodes: nodes.into_iter().map(seat).collect(), ..Roster::default() }
    }

    /// Returns the total length of the node names.
    pub(crate) fn name_bytes(&self) -> usize {
        self.nodes.keys().map(String::len).sum()
    }

    pub(crate) fn text(&self) -> String {
        toml::to_string(self).unwrap_or_else(|error| format!("# {error}\n"))
    }
}

/// Returns the error message for input with several rosters. `cluster` is used as an example.
fn multiple_rosters_error(cluster: &str) -> String {
    format!(
        "the input contains the rosters of several clusters; select one with `bruit archived --state DIR \
         --cluster {cluster}`"
    )
}

/// Parses a bare JSON roster, or the output of `bruit roster show --json` or `bruit archived --json`.
fn from_json(text: &str) -> serde_json::Result<RosterFile> {
    let json: serde_json::Value = serde_json::from_str(text)?;
    if let Some(listed) = json.get("aside").and_then(serde_json::Value::as_array) {
        let rosters: Vec<_> = listed.iter().filter(|aside| aside["roster"].is_object()).collect();
        return match rosters.as_slice() {
            [] => Err(serde_json::Error::custom("the input contains no archived roster")),
            [first] => RosterFile::deserialize(&first["roster"]),
            [first, ..] => {
                let label = first["cluster"].as_str().or(first["mark"].as_str()).unwrap_or_default();
                Err(serde_json::Error::custom(multiple_rosters_error(label)))
            }
        };
    }

    // The text is parsed again, because `Value` has already dropped duplicate names.
    if json.get("roster").is_some() {
        serde_json::from_str(text).map(|ShowOutput { roster }| roster)
    } else {
        serde_json::from_str(text)
    }
}

/// Parses a list of names separated by newlines or commas. Returns `None` if the text has another format.
fn parse_name_list(text: &str) -> Option<Result<Vec<String>, String>> {
    if let Ok(mut names) = serde_json::from_str::<Vec<String>>(text) {
        names.retain(|name| !name.is_empty());
        return Some(Ok(names));
    }

    let lines = || text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    if lines().any(|line| line.contains('=') || line.starts_with('[')) {
        return None;
    }

    let names = lines()
        .enumerate()
        .flat_map(|(index, line)| line.split(',').map(move |name| (index + 1, name.trim())));
    let names = names.filter(|(_, name)| !name.trim_matches(['"', '\'']).is_empty());
    Some(
        names
            .map(|(line, name)| {
                plain_name(name)
                    .map_err(|error| format!("line {line}: {error}, or write nodes.\"NAME\".voter = true"))
            })
            .collect(),
    )
}

/// Formats a TOML error, with a hint if a name needs quotes.
fn toml_error_with_hint(error: &toml::de::Error) -> String {
    let advice = if error.message().contains("unquoted key") {
        "; put the name in quotes, as in nodes.\"NAME\".voter = true"
    } else {
        ""
    };
    format!("{}{advice}", error.to_string().trim_end())
}

/// Returns a hint if an unquoted name with dots was parsed as nested tables, as in `nodes.a.b.voter`.
fn dotted_name_hint(text: &str) -> Option<String> {
    let file: toml::Table = text.parse().ok()?;
    let name = file.get("nodes")?.as_table()?.iter().find_map(|(first, node)| {
        let mut name = first.clone();
        let mut node = node.as_table()?;
        while let Some((part, inner)) = node.iter().find_map(|(part, value)| Some((part, value.as_table()?)))
        {
            name = format!("{name}.{part}");
            node = inner;
        }
        (name != *first).then_some(name)
    })?;
    Some(format!("a name with dots needs quotes: nodes.\"{name}\".voter = true"))
}

/// Returns the `--cluster` argument for each roster, if the text is the output of `bruit archived`.
fn archived_roster_labels(text: &str) -> Vec<String> {
    let mut labels = Vec::new();
    let mut last = None;
    for line in text.lines() {
        let head = line
            .strip_prefix(ARCHIVE_HEADING_PREFIX)
            .filter(|head| head.starts_with("of-") || head.starts_with("life-"));
        if let Some(head) = head {
            last = Some(head.split_once(": of cluster ").map_or(head, |(_, cluster)| cluster));
        } else if line.starts_with("rule = ") {
            labels.extend(last.take().map(str::to_owned));
        }
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_name_in_a_list_adds_no_voter() {
        for text in [r#""a","b","""#, r#"["a","","b"]"#, "a,'',b,"] {
            assert_eq!(parse_name_list(text), Some(Ok(vec!["a".to_owned(), "b".to_owned()])), "{text}");
        }
    }

    #[test]
    fn roster_is_parsed_from_toml_json_and_plain_lists() {
        let toml = "nodes.one.voter = true\nnodes.\"a.b\".voter = true\n";
        let expected = RosterFile::read(toml).expect("valid").text();
        let json = "{\"nodes\":{\"one\":{\"voter\":true},\"a.b\":{\"voter\":true}}}";
        let shown = format!("{{\"roster\":{json}}}");

        for text in
            ["one\na.b\n", "one, a.b", "# ours\n\"one\",\n a.b,\n", "[\"one\", \"a.b\"]", json, &shown]
        {
            assert_eq!(RosterFile::read(text).expect(text).text(), expected, "{text}");
        }
    }

    #[test]
    fn invalid_roster_is_rejected_with_a_hint() {
        let refused = |text: &str| RosterFile::read(text).expect_err(text);
        let quoted = "nodes.\"ip-10-0-0-1.ec2.internal\".voter";
        assert!(
            refused("nodes.one.voter = true\nnodes.ip-10-0-0-1.ec2.internal.voter = true").contains(quoted)
        );
        assert!(refused("[nodes.ip-10-0-0-1.ec2.internal]\nvoter = true").contains(quoted));
        assert!(refused("nodes.büro.voter = true").contains("put the name in quotes"));

        assert!(refused("one two").contains("comma"));
        assert!(
            refused("```\n{\"nodes\":{\"one\":{\"voter\":true}}}\n```").contains("not valid in a plain list")
        );

        assert!(refused("nodes.one = {}").contains("no node is a voter"));
        assert!(
            ["", "\n", "# no archived state in state\n"]
                .iter()
                .all(|text| refused(text).contains("no nodes are listed"))
        );
        assert!(refused("nodes.one.vote = true").contains("unknown field `vote`"));
    }

    #[test]
    fn invalid_character_in_a_voter_list_is_reported_with_its_line() {
        let invalid = [
            ("db-1:7946", "remove the ':' and everything"),
            ("- db-1", "remove the leading '-'"),
            ("“db-1”", "remove the '“'"),
            ("db-1 db-2", "separate names with commas"),
            ("db-1;db-2", "separate names with commas"),
        ];

        for (name, advice) in invalid {
            let error = RosterFile::read(&format!("# ours\ndb-0\n{name}\n")).expect_err(name);
            assert!(error.starts_with(&format!("line 3: {name:?} is not valid")), "{error}");
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn oversized_node_name_is_rejected() {
        let [fits, long] = [64, 65].map(|len| "n".repeat(len));
        RosterFile::read(&fits).expect("64 bytes are allowed");
        for text in [long.clone(), format!("nodes.{long}.voter = true")] {
            let error = RosterFile::read(&text).expect_err("too long");
            assert!(error.contains("65 bytes, maximum 64"), "{error}");
        }
    }

    #[test]
    fn duplicate_node_name_in_json_is_rejected() {
        let json = r#"{"nodes":{"db-1":{"voter":true},"db-2":{"voter":true},"db-1":{"voter":false}}}"#;
        for text in [json.to_owned(), format!("{{\"roster\":{json}}}")] {
            let error = RosterFile::read(&text).expect_err("db-1 is a duplicate");
            assert!(error.contains("duplicate node \"db-1\"") && error.contains("line 1"), "{error}");
        }
    }
}
