//! The maps of the repository are true: what a document names or links to exists.
//!
//! In README.md, CONTRIBUTING.md, CHANGELOG.md, SECURITY.md and every page of `docs/`: each path between backticks, and each
//! link with its anchor. In the sources: each rule that a comment names, and each file that the header of a module of the core lists.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The folders of the repository. A path between backticks begins with one of them, or lies in `core/src`.
const FOLDERS: [&str; 7] = [".ci", "core", "docs", "drivers", "fuzz", "sim", "tests"];

#[test]
fn every_path_in_the_documents_exists() {
    let mut wrong = Vec::new();
    for document in documents() {
        for (line, span) in code_spans(&prose(&document)) {
            let missing = expand(&span).into_iter().filter(|path| is_path(path) && find(path).is_none());
            wrong.extend(missing.map(|path| format!("{document}:{line}: there is no {path}")));
        }
    }
    report(&wrong);
}

#[test]
fn every_link_in_the_documents_leads_somewhere() {
    let mut wrong = Vec::new();
    for document in documents() {
        for (line, target) in links(&prose(&document)) {
            if let Err(error) = follow(&document, &target) {
                wrong.push(format!("{document}:{line}: {target}: {error}"));
            }
        }
    }
    report(&wrong);
}

#[test]
fn every_rule_is_kept_and_tested_and_no_comment_names_another_one() {
    let output = Command::new("bash").arg("tests/rules").current_dir(root()).output().expect("bash runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn every_file_that_a_module_lists_exists() {
    let mut wrong = Vec::new();
    for file in sources().iter().filter(|file| file.starts_with(root().join("core/src"))) {
        let text = read(file);
        let header: Vec<&str> = text.lines().map_while(|line| line.strip_prefix("//!")).collect();
        let header = header.join(" ");
        let Some((_, list)) = header.split_once("Files: ") else { continue };
        for name in list.split('`').skip(1).step_by(2).filter(|name| is_ident(name)) {
            let below = file.with_extension("").join(format!("{name}.rs"));
            if name.starts_with(char::is_lowercase) && !below.exists() {
                wrong.push(format!("{}: its header lists {name}, which is no file", shown(file)));
            }
        }
    }
    report(&wrong);
}

#[test]
fn the_crate_ships_every_page() {
    for document in
        documents().iter().filter(|path| !["README.md", "CONTRIBUTING.md"].contains(&path.as_str()))
    {
        let link = root().join("drivers/bruit/guides").join(Path::new(document).file_name().expect("a file"));
        assert!(link.exists(), "add a symbolic link to {document} in drivers/bruit/guides");
    }
}

#[test]
fn anchors_are_those_of_the_headings() {
    let page = "# `core/src`: a *map*\n## Twice\n```text\n## not a heading\n```\n## Twice\n";
    assert_eq!(anchors(&without_fences(page)), ["coresrc-a-map", "twice", "twice-1"]);
}

#[track_caller]
fn report(wrong: &[String]) {
    assert!(wrong.is_empty(), "{} of the names in the maps are wrong:\n{}", wrong.len(), wrong.join("\n"));
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests lie in the repository")
}

/// The path of a file in the repository, for messages.
fn shown(file: &Path) -> std::path::Display<'_> {
    file.strip_prefix(root()).unwrap_or(file).display()
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// All documents, each by its path in the repository.
fn documents() -> Vec<String> {
    let mut found =
        ["README.md", "CONTRIBUTING.md", "CHANGELOG.md", "SECURITY.md"].map(String::from).to_vec();
    for directory in ["docs", "docs/internals"] {
        let pages = fs::read_dir(root().join(directory)).expect("the directory exists");
        let names =
            pages.map(|page| page.expect("an entry").file_name().into_string().expect("a UTF-8 name"));
        found.extend(names.filter(|name| name.ends_with(".md")).map(|name| format!("{directory}/{name}")));
    }
    found.sort();
    found
}

/// The sources of all folders.
fn sources() -> Vec<PathBuf> {
    let mut files = Vec::new();
    FOLDERS.iter().for_each(|folder| collect(&root().join(folder), &mut files));
    files
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder of the repository").flatten() {
        let path = entry.path();
        if path.is_dir() && !path.ends_with("target") {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// The text of a document with its blocks of code left empty.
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

/// What stands between backticks, each with its line.
fn code_spans(text: &str) -> Vec<(usize, String)> {
    let mut line = 1;
    let pieces = text.split('`').enumerate().map(|(i, piece)| {
        let at = line;
        line += piece.matches('\n').count();
        (i, at, piece)
    });
    pieces.filter(|(i, ..)| i % 2 == 1).map(|(_, at, piece)| (at, piece.to_owned())).collect()
}

/// The targets of the links within the repository, each with its line.
fn links(text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (i, line) in text.lines().enumerate() {
        let targets = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        let within = targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:"));
        found.extend(within.map(|target| (i + 1, target.to_owned())));
    }
    found
}

/// Whether a link in this document leads to a file, and to a heading in it if it names one.
fn follow(document: &str, target: &str) -> Result<(), &'static str> {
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

/// A file of source or prose, or something in a folder of the repository. `src/main.rs` is the reader's own.
fn is_path(text: &str) -> bool {
    let named = [".rs", ".md"].iter().any(|end| text.ends_with(end) && text.len() > end.len());
    let folder = text.split_once('/').is_some_and(|(first, _)| FOLDERS.contains(&first));
    let is_own = text.starts_with("src/");
    (named || folder) && !is_own && text.chars().all(|c| c.is_alphanumeric() || "/_-.".contains(c))
}

fn find(path: &str) -> Option<PathBuf> {
    ["", "core", "core/src"]
        .map(|folder| root().join(folder).join(path))
        .into_iter()
        .find(|file| file.exists())
}

/// `a/{b,c}.rs` is two paths.
fn expand(path: &str) -> Vec<String> {
    let parts = path.split_once('{').and_then(|(before, rest)| Some((before, rest.split_once('}')?)));
    let Some((before, (names, after))) = parts else { return vec![path.into()] };
    names.split(',').map(|name| format!("{before}{name}{after}")).collect()
}

fn is_ident(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c == '_')
}
