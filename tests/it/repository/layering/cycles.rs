//! Finds import cycles among all files of a crate, whichever folders they are in.
//!
//! A file may use the types of the modules that contain it, and those may use the file, so such imports are
//! ignored.

use std::collections::BTreeMap;
use std::path::Path;

use super::{code, cycle, modules};

/// The segments of a path, such as `["data", "kv"]`.
type Segments = Vec<String>;

/// The code of each file, by the path of its module.
type Files = BTreeMap<Segments, String>;

/// Reads the root of a crate and all its non-test modules.
pub(super) fn read_crate(root: &Path) -> Files {
    let mut files = Files::new();
    let mut pending = vec![(Segments::new(), root.to_owned())];

    while let Some((module, file)) = pending.pop() {
        // Exported macros name the public paths, and a visibility names the enclosing modules.
        let code = code(&file).replace("$crate::", "").replace("pub(in crate::", "");
        for name in modules(&code) {
            let child = [&module[..], &[name.to_owned()]].concat();
            let file = root.with_file_name(child.join("/")).with_extension("rs");
            pending.push((child, file));
        }
        files.insert(module, code);
    }
    files
}

/// Returns the files that are part of an import cycle.
pub(super) fn among_files(files: &Files) -> Vec<String> {
    let imports: BTreeMap<&Segments, Vec<Segments>> =
        files.iter().map(|(module, code)| (module, imported_paths(module, code))).collect();

    let mut uses = BTreeMap::new();
    for (module, paths) in &imports {
        let others = paths.iter().map(|path| defining_file(path, &imports));
        let unrelated = others.filter(|other| !module.starts_with(other) && !other.starts_with(module));
        uses.insert(module.join("::"), unrelated.map(|other| other.join("::")).collect());
    }
    cycle(uses)
}

/// Returns the file that defines the item at `path`. A module may have imported the item from a submodule.
fn defining_file<'a>(path: &'a [String], imports: &'a BTreeMap<&Segments, Vec<Segments>>) -> &'a [String] {
    let file = file_of(path, imports);
    let Some(name) = path.get(file.len()) else { return file };

    let is_in_submodule = |other: &Segments| other.starts_with(file) && file_of(other, imports) != file;
    let origin =
        imports[&file.to_vec()].iter().find(|other| other.last() == Some(name) && is_in_submodule(other));
    origin.map_or(file, |origin| defining_file(origin, imports))
}

/// Returns the longest prefix of `path` that is a file.
fn file_of<'a>(path: &'a [String], imports: &BTreeMap<&Segments, Vec<Segments>>) -> &'a [String] {
    let depth = (0..=path.len()).rfind(|depth| imports.contains_key(&path[..*depth].to_vec()));
    &path[..depth.expect("the root of the crate is a file")]
}

/// Returns the paths within the crate that the code of `module` names, each from the root of the crate.
fn imported_paths(module: &[String], code: &str) -> Vec<Segments> {
    let children = modules(code).map(|name| format!("use {name}::"));
    let mut paths = Vec::new();

    for start in ["crate::".to_owned(), "super::".to_owned()].into_iter().chain(children) {
        for (at, _) in code.match_indices(&start).filter(|(at, _)| !code[..*at].ends_with("::")) {
            expand(module.to_vec(), code[at..].trim_start_matches("use "), &mut paths);
        }
    }
    paths
}

/// Adds the path at the start of `text`, or each path of its groups, relative to `base`. Returns the rest of
/// the text.
fn expand<'a>(mut base: Segments, text: &'a str, paths: &mut Vec<Segments>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        while !rest.trim_start().starts_with('}') {
            // Skip an alias and the comma.
            rest = expand(base.clone(), rest, paths).trim_start_matches(|c| c != ',' && c != '}');
            rest = rest.trim_start_matches(',');
        }
        return &rest.trim_start()[1..];
    }

    let rest = text.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
    match &text[..text.len() - rest.len()] {
        "crate" => base.clear(),
        "super" => _ = base.pop(),
        "self" | "" => {}
        name => base.push(name.to_owned()),
    }

    if let Some(rest) = rest.strip_prefix("::") {
        return expand(base, rest, paths);
    }
    paths.push(base);
    rest
}

#[test]
fn import_cycle_between_folders_is_detected() {
    let cycle_with = |seeds| {
        let files = [
            ("", "mod swim;"),
            ("swim", "mod detector;\nmod lifecycle;\nmod peers;\nuse peers::Peers;"),
            ("swim/detector", "mod suspicion;"),
            ("swim/detector/suspicion", "use crate::swim::{Membership, Peers};"),
            ("swim/peers", "use super::{Membership, lifecycle::{self, seeds::Seeds as Own}};"),
            ("swim/lifecycle", "mod seeds;"),
            ("swim/lifecycle/seeds", seeds),
        ];
        let file = |(path, code): (&str, &str)| {
            (path.split_terminator('/').map(String::from).collect(), code.into())
        };
        among_files(&files.map(file).into())
    };

    assert!(cycle_with("use crate::swim::Membership;").is_empty());
    assert_eq!(
        cycle_with("use super::super::detector::suspicion::Suspicion;"),
        ["swim::detector::suspicion", "swim::lifecycle::seeds", "swim::peers"]
    );
}
