//! Checks that the paths, links and rules that the documents refer to exist.
//!
//! The tests cover each path in backticks and each link, including its anchor, in README.md, CONTRIBUTING.md,
//! CHANGELOG.md, SECURITY.md and `docs/`. They also cover each rule that a source comment cites.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The top-level directories. A path in backticks starts with one of them, or is relative to `core/src` or to the folder of a layer.
const DIRECTORIES: [&str; 7] = [".ci", "core", "docs", "drivers", "fuzz", "sim", "tests"];

#[test]
fn documented_paths_exist() {
    let mut errors = Vec::new();
    for document in documents() {
        for (line, span) in code_spans(&prose(&document)) {
            let missing = expand(&span).into_iter().filter(|path| is_path(path) && find(path).is_none());
            errors.extend(missing.map(|path| format!("{document}:{line}: there is no {path}")));
        }
    }
    assert_no_errors(&errors);
}

#[test]
fn document_links_resolve() {
    let mut errors = Vec::new();
    for document in documents() {
        for (line, target) in links(&prose(&document)) {
            if let Err(error) = check_link(&document, &target) {
                errors.push(format!("{document}:{line}: {target}: {error}"));
            }
        }
    }
    assert_no_errors(&errors);
}

#[test]
#[cfg(unix)]
fn rule_citations_in_code_and_tests_match_the_documented_rules() {
    let output =
        std::process::Command::new("bash").arg(".ci/rules").current_dir(root()).output().expect("bash runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn published_crate_includes_every_documentation_page() {
    for document in
        documents().iter().filter(|path| !["README.md", "CONTRIBUTING.md"].contains(&path.as_str()))
    {
        let link = root().join("drivers/bruit/guides").join(Path::new(document).file_name().expect("a file"));
        assert!(link.exists(), "add a symbolic link to {document} in drivers/bruit/guides");

        // The folders share one namespace there. A checkout on Windows may have no symbolic links.
        if link.is_symlink() {
            assert!(read(&link) == read(&root().join(document)), "another page has the name of {document}");
        }
    }
}

#[test]
#[cfg(unix)]
fn guides_of_moved_pages_lead_to_existing_guides() {
    for entry in fs::read_dir(root().join("drivers/bruit/guides")).expect("the directory exists") {
        let path = entry.expect("an entry").path();
        assert!(path.exists(), "{} has lost its page; replace it with a link to the new one", path.display());
        if path.is_symlink() {
            continue;
        }

        let guide = path.to_str().expect("a UTF-8 path");
        for (_, target) in links(&read(&path)) {
            assert_eq!(check_link(guide, &target), Ok(()), "{guide}: {target}");
        }
    }
}

#[test]
fn index_of_the_rules_lists_every_rule() {
    let index = prose("docs/internals/rules.md");
    let mut errors = Vec::new();
    for part in documents().iter().filter(|path| path.starts_with("docs/internals/rules/")) {
        for title in prose(part).lines().filter_map(|line| line.strip_prefix("## ")) {
            let is_rule = title.chars().nth(1).is_some_and(|c| c.is_ascii_digit());
            if is_rule && !index.contains(&format!("- [{title}](")) {
                errors.push(format!("{part}: docs/internals/rules.md does not list {title}"));
            }
        }
    }
    assert_no_errors(&errors);
}

#[test]
fn anchors_are_derived_from_headings() {
    let page = "# `core/src`: a *map*\n## Twice\n```text\n## not a heading\n```\n## Twice\n";
    assert_eq!(anchors(&without_fences(page)), ["coresrc-a-map", "twice", "twice-1"]);
}

#[track_caller]
fn assert_no_errors(errors: &[String]) {
    assert!(errors.is_empty(), "{} broken references:\n{}", errors.len(), errors.join("\n"));
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the tests are in the repository")
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// Returns the paths of all documents, relative to the repository root.
fn documents() -> Vec<String> {
    let mut found =
        ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"].map(String::from).to_vec();
    for directory in ["docs", "docs/internals", "docs/internals/rules"] {
        let pages = fs::read_dir(root().join(directory)).expect("the directory exists");
        let names =
            pages.map(|page| page.expect("an entry").file_name().into_string().expect("a UTF-8 name"));
        found.extend(names.filter(|name| name.ends_with(".md")).map(|name| format!("{directory}/{name}")));
    }
    found.sort();
    found
}

/// Returns the text of a document, with code blocks replaced by empty lines.
fn prose(document: &str) -> String {
    without_fences(&read(&root().join(document)))
}

fn without_fences(text: &str) -> String {
    let mut is_code = false;
    let lines = text.lines().map(|line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        if is_code || is_fence { "\n".into() } else { format!("{line}\n") }
    });
    lines.collect()
}

/// Returns the inline code spans with their line numbers.
fn code_spans(text: &str) -> Vec<(usize, String)> {
    let mut line = 1;
    let pieces = text.split('`').enumerate().map(|(i, piece)| {
        let at = line;
        line += piece.matches('\n').count();
        (i, at, piece)
    });
    pieces.filter(|(i, ..)| i % 2 == 1).map(|(_, at, piece)| (at, piece.to_owned())).collect()
}

/// Returns the targets of relative links with their line numbers.
fn links(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (i, line) in text.lines().enumerate() {
        let targets = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        let relative = targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:"));
        found.extend(relative.map(|target| (i + 1, target.to_owned())));
    }
    found
}

/// Checks that the file and the optional anchor of a link exist.
fn check_link(document: &str, target: &str) -> Result<(), &'static str> {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let from = root().join(document);
    let file = if path.is_empty() { from } else { from.with_file_name("").join(path) };

    if !file.exists() {
        return Err("there is no such file");
    }
    if !anchor.is_empty() && !anchors(&without_fences(&read(&file))).iter().any(|known| known == anchor) {
        return Err("the page has no such heading");
    }
    Ok(())
}

/// The anchors that GitHub gives the headings of a page.
fn anchors(text: &str) -> Vec<String> {
    let mut counts = BTreeMap::new();
    let headings = text.lines().filter(|line| line.starts_with('#')).map(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase();
        let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        let anchor = kept.collect::<String>().replace(' ', "-");

        let count = counts.entry(anchor.clone()).or_insert(0);
        *count += 1;
        if *count == 1 { anchor } else { format!("{anchor}-{}", *count - 1) }
    });
    headings.collect()
}

/// Returns whether `text` looks like a repository path. Paths in `src/` refer to the reader's project.
fn is_path(text: &str) -> bool {
    let has_extension = [".rs", ".md"].iter().any(|end| text.ends_with(end) && text.len() > end.len());
    let directory = text.split_once('/').is_some_and(|(first, _)| DIRECTORIES.contains(&first));
    let is_user_path = text.starts_with("src/");
    (has_extension || directory)
        && !is_user_path
        && text.chars().all(|c| c.is_alphanumeric() || "/_-.".contains(c))
}

fn find(path: &str) -> Option<PathBuf> {
    [
        "",
        "core",
        "core/src",
        "core/src/base",
        "core/src/api",
        "core/src/transport",
        "core/src/membership",
        "core/src/data",
        "core/src/coordination",
    ]
    .map(|directory| root().join(directory).join(path))
    .into_iter()
    .find(|file| file.exists())
}

/// Expands braces: `a/{b,c}.rs` becomes `a/b.rs` and `a/c.rs`.
fn expand(path: &str) -> Vec<String> {
    let parts = path.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)));
    let Some((before, (names, after))) = parts else { return vec![path.into()] };
    names.split(',').map(|name| format!("{before}{name}{after}")).collect()
}
