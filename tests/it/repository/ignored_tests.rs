//! Checks that a step of `.ci/run` runs every ignored test, and that the gate compiles no slow scenario.

use std::path::{Path, PathBuf};

use super::documents::{collect, read, root};

/// Returns the name of the package that contains a source file.
fn package_of(file: &Path) -> String {
    let mut manifests = file.ancestors().map(|directory| directory.join("Cargo.toml"));
    let manifest = read(&manifests.find(|path| path.exists()).expect("the file is in a package"));
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = "));
    name.expect("the package has a name").trim_matches('"').to_owned()
}

/// Returns the packages whose ignored tests the step `long` runs.
fn packages_of_long_step() -> Vec<String> {
    let script = read(&root().join(".ci/run"));
    let (_, rest) =
        script.split_once("--profile long --package=bruit{").expect("the step names its packages");
    let (names, _) = rest.split_once('}').expect("the list ends");

    // The step runs the agent's tests with a command of their own.
    names.split(',').chain(["-agent"]).map(|suffix| format!("bruit{suffix}")).collect()
}

#[test]
fn every_ignored_test_belongs_to_a_step() {
    let mut files: Vec<PathBuf> = Vec::new();
    collect(&root(), "rs", &mut files);
    let packages = packages_of_long_step();

    let mut orphans = Vec::new();
    for file in files {
        let source = read(&file);
        for attribute in source.lines().filter_map(|line| line.trim_start().strip_prefix("#[ignore")) {
            let has_step = if file.components().any(|part| part.as_os_str() == "it") {
                ["long", "deep", "run by another test"]
                    .contains(&attribute.trim_matches([' ', '=', '"', ']']))
            } else {
                packages.contains(&package_of(&file))
            };
            if !has_step {
                orphans.push(format!("{}: #[ignore{attribute}", file.display()));
            }
        }
    }
    assert!(orphans.is_empty(), "no step runs these tests:\n{}", orphans.join("\n"));
}

#[test]
#[cfg(debug_assertions)]
fn unoptimised_build_contains_no_slow_scenario() {
    // With `--bench` the harness runs no test, and prints each one with the reason of its `#[ignore]`.
    let mut harness = std::process::Command::new(std::env::current_exe().expect("the test has a path"));
    let output = harness.args(["--bench", "--format", "pretty", "--color", "never"]).output();
    let list = String::from_utf8(output.expect("the harness starts").stdout).expect("names are UTF-8");
    assert!(list.contains("unoptimised_build_contains_no_slow_scenario"), "{list}");

    let slow: Vec<_> =
        list.lines().filter(|line| line.ends_with(", long") || line.ends_with(", deep")).collect();
    assert!(slow.is_empty(), "add `#[cfg(any(clippy, not(debug_assertions)))]` to:\n{}", slow.join("\n"));
}
