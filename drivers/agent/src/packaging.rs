//! Tests that the files in `packaging` use only commands and variables that exist.

use std::path::Path;

use clap::CommandFactory;

use crate::cli::Cli;
use crate::config::variables;

/// Returns the name and the contents of each packaging file.
fn files() -> Vec<(String, String)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging");
    let names = ["bruit.service", "Dockerfile", "kubernetes/bruit.yaml"];
    let read = |name: &str| {
        std::fs::read_to_string(dir.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    };
    names.map(|name| (name.to_owned(), read(name))).into()
}

/// Extracts the invocations of `bruit` from a line in shell, systemd or JSON array syntax.
fn invocations(line: &str) -> Vec<Vec<String>> {
    if let Some(start) = line.find("[\"bruit\"") {
        let end = line[start..].find(']').expect("the list ends") + start;
        return vec![serde_json::from_str(&line[start..=end]).expect("a list of strings")];
    }

    let text = line.trim_start_matches('#').trim_start();
    let parts = text.split([';', '|', '>', '`']).flat_map(|part| part.split("&&"));
    let words = parts.map(|part| part.split_whitespace().collect::<Vec<_>>());
    let is_program = |word: &&str| *word == "bruit" || word.ends_with("=/usr/local/bin/bruit");
    let call = |words: Vec<&str>| {
        // Only variable assignments, a Dockerfile's `CMD`, or `--` may precede the program name.
        let index = words.iter().position(is_program)?;
        let is_call = words[..index].iter().all(|word| word.starts_with("BRUIT_") || *word == "CMD")
            || words[..index].ends_with(&["--"]);
        is_call.then(|| words[index..].iter().map(|word| (*word).to_owned()).collect())
    };
    words.filter_map(call).collect()
}

#[test]
fn packaging_files_contain_only_valid_command_lines() {
    let mut seen = Vec::new();
    for (file, text) in files() {
        for words in text.lines().flat_map(invocations).filter(|words| words.len() > 1) {
            let words: Vec<_> =
                std::iter::once("bruit").chain(words[1..].iter().map(String::as_str)).collect();
            let parsed = Cli::command().try_get_matches_from(&words);
            assert!(parsed.is_ok(), "{file}: {words:?}: {}", parsed.expect_err("refused"));
            seen.push(format!("{file} {}", words[1]));
        }
    }

    for call in
        ["bruit.service agent", "bruit.service reload", "Dockerfile health", "kubernetes/bruit.yaml health"]
    {
        assert!(seen.iter().any(|seen| seen == call), "{call} is not found in {seen:?}");
    }
}

#[test]
fn packaging_files_set_only_known_variables() {
    let known = variables();
    for (file, text) in files() {
        let is_name = |ch: char| ch.is_ascii_uppercase() || ch == '_';
        let names = text.split(|ch| !is_name(ch)).filter(|word| word.starts_with("BRUIT_"));
        let names: Vec<_> = names.collect();
        assert!(!names.is_empty(), "{file} sets none");
        assert_eq!(names.iter().find(|name| !known.contains(&(**name).to_owned())), None, "{file}");
    }
}

#[test]
fn kubernetes_voters_are_the_pods_of_the_stateful_set() {
    let manifest = include_str!("../packaging/kubernetes/bruit.yaml");
    let field = |kind: &str, start: &str| {
        let object =
            manifest.split("---").find(|object| object.contains(&format!("kind: {kind}\n"))).expect(kind);
        object.lines().find_map(|line| line.trim().strip_prefix(start)).expect(start)
    };
    let replicas: u32 = field("StatefulSet", "replicas: ").parse().expect("a number");
    let pods: Vec<_> =
        (0..replicas).map(|index| format!("{}-{index}", field("StatefulSet", "name: "))).collect();

    for kind in ["StatefulSet", "Deployment"] {
        assert_eq!(field(kind, "- { name: BRUIT_VOTERS, value: "), format!("\"{}\" }}", pods.join(",")));
        assert_eq!(field(kind, "- { name: BRUIT_CONFIRM_ROSTER, value: "), "\"true\" }");
    }
    assert_eq!(field("StatefulSet", "podManagementPolicy: "), "Parallel");

    let budget = field("PodDisruptionBudget", "matchLabels: ");
    assert_eq!(budget, field("StatefulSet", "matchLabels: "));
    assert_ne!(budget, field("Deployment", "matchLabels: "));
}
