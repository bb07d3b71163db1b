//! Tests that the files in `packaging` use only commands and variables that exist, and fit together.

use std::path::Path;

use bruit::internal::options::MEMBER_VARIABLES;
use clap::CommandFactory;

use crate::cli::Cli;
use crate::config::variables;

const MANIFEST: &str = include_str!("../../packaging/kubernetes/bruit.yaml");
const LIBRARY_MANIFEST: &str = include_str!("../../packaging/kubernetes/ledger.yaml");

/// Returns the name and the contents of each packaging file.
fn files() -> Vec<(String, String)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging");
    let names = [
        "bruit.service",
        "bruit-schedule.service",
        "Dockerfile",
        "kubernetes/bruit.yaml",
        "kubernetes/ledger.yaml",
    ];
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

/// Returns the first object of this kind in a manifest.
fn object<'a>(manifest: &'a str, kind: &str) -> &'a str {
    manifest.split("---").find(|object| object.contains(&format!("kind: {kind}\n"))).expect(kind)
}

/// Returns the rest of the first line that begins with `start`.
fn field<'a>(object: &'a str, start: &str) -> &'a str {
    object.lines().find_map(|line| line.trim().strip_prefix(start)).expect(start)
}

#[test]
fn kubernetes_voters_are_the_pods_of_the_stateful_set() {
    let voters = object(MANIFEST, "StatefulSet");
    let replicas: u32 = field(voters, "replicas: ").parse().expect("a number");
    let pods: Vec<_> = (0..replicas).map(|index| format!("{}-{index}", field(voters, "name: "))).collect();

    for member in [voters, object(MANIFEST, "Deployment"), LIBRARY_MANIFEST] {
        assert_eq!(field(member, "- { name: BRUIT_VOTERS, value: "), format!("\"{}\" }}", pods.join(",")));
        for shared in ["- { name: BRUIT_CLUSTER, ", "- { name: BRUIT_JOIN, ", "secret: "] {
            assert_eq!(field(member, shared), field(voters, shared));
        }
    }
}

#[test]
fn kubernetes_seed_name_lists_every_member() {
    let label = field(object(MANIFEST, "Service"), "selector: ").trim_matches(['{', '}', ' ']);
    for member in [object(MANIFEST, "StatefulSet"), object(MANIFEST, "Deployment"), LIBRARY_MANIFEST] {
        let labels = field(member, "labels: ").trim_matches(['{', '}', ' ']);
        assert!(labels.split(", ").any(|other| other == label), "{labels}");
    }
}

#[test]
fn kubernetes_voters_start_together_and_stop_only_within_their_budget() {
    let voters = object(MANIFEST, "StatefulSet");
    assert_eq!(field(voters, "podManagementPolicy: "), "Parallel");
    assert!(field(voters, "updateStrategy: ").contains("type: OnDelete"));

    let budget = field(object(MANIFEST, "PodDisruptionBudget"), "matchLabels: ");
    assert_eq!(budget, field(voters, "matchLabels: "));
    assert_ne!(budget, field(object(MANIFEST, "Deployment"), "matchLabels: "));
    assert_ne!(budget, field(LIBRARY_MANIFEST, "matchLabels: "));
}

#[test]
fn kubernetes_worker_has_a_sidecar_that_keeps_its_state_and_starts_without_a_quorum() {
    let (_, all) = object(MANIFEST, "Deployment").split_once(" initContainers:").expect("a sidecar");
    let (sidecar, application) = all.split_once(" containers:").expect("an application");
    assert_eq!(field(sidecar, "restartPolicy: "), "Always");
    assert_eq!(field(sidecar, "- { name: BRUIT_STATE, value: "), "/var/lib/bruit/state }");
    assert_eq!(field(sidecar, "- { name: state, "), "mountPath: /var/lib/bruit }");

    let (_, probe) = sidecar.split_once("startupProbe:").expect("a startup probe");
    assert_eq!(field(probe, "exec: "), r#"{ command: ["bruit", "info"] }"#);

    for shared in ["- { name: BRUIT_CONTROL, ", "- { name: run, "] {
        assert_eq!(field(application, shared), field(sidecar, shared));
    }
}

#[test]
fn kubernetes_library_member_gets_only_variables_that_it_supports() {
    let names = LIBRARY_MANIFEST.split("name: ").filter_map(|rest| rest.split([',', '\n']).next());
    for name in names.filter(|name| name.starts_with("BRUIT_")) {
        assert!(MEMBER_VARIABLES.contains(&name), "{name}");
    }
}

#[test]
fn image_is_built_and_used_with_the_tag_of_this_version() {
    let image = concat!("bruit:", env!("CARGO_PKG_VERSION"));
    assert!(include_str!("../../packaging/Dockerfile").contains(&format!(" -t {image} ")));
    assert!(MANIFEST.contains(&format!("COPY --from={image} ")));

    for used in MANIFEST.lines().filter_map(|line| line.trim().strip_prefix("image: ")) {
        assert_eq!(used, image);
    }
}

#[test]
fn kubernetes_state_of_workers_does_not_block_the_autoscaler() {
    for worker in [object(MANIFEST, "Deployment"), LIBRARY_MANIFEST] {
        assert_eq!(field(worker, "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: "), "state");
    }
}
