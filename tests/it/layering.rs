//! The modules of the core have an order, from plain values to the node, and each uses only those before it. So have those of the agent.
//!
//! A circle of modules can only be read as a whole. Plain data that several machines speak of lies below the machines.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// The modules of `core/src`, the lowest first.
const ORDER: [&str; 20] = [
    "base",
    "status",
    "wire",
    "error",
    "config",
    "api",
    "state_file",
    "link",
    "context",
    "reconcile",
    "membership",
    "broadcast",
    "query",
    "quorum",
    "store",
    "kv",
    "election",
    "locks",
    "placement",
    "shards",
];
/// What holds the machines together, above all of them.
const TOP: [&str; 4] = ["subsystems", "node", "explain", "readiness"];

/// The modules of the agent, the lowest first.
const AGENT: [&str; 8] = ["base", "cli", "config", "protocol", "member", "client", "top", "offline"];

#[test]
fn each_module_uses_only_those_below_it() {
    let core = [&ORDER[..], &TOP].concat();
    let mut wrong = Vec::new();
    for (root, whole, order) in [("core/src", "lib.rs", &core[..]), ("drivers/agent/src", "main.rs", &AGENT)]
    {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(root);
        let others = ["packaging", "unsupported"];
        let all = code(&root.join(whole));
        let new = modules(&all).filter(|name| place(order, name).is_none() && !others.contains(name));
        wrong.extend(new.map(|name| format!("{name} has no place in the order")));
        for module in order {
            visit(&root.join(module).with_extension("rs"), module, order, &mut wrong);
        }
    }
    assert!(wrong.is_empty(), "{} imports run up:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn an_import_that_runs_up_is_found() {
    let source = "use crate::{id::NodeId, quorum::{Quorum, roster}};\nfn f() -> crate::node::Node { g() }";
    let used = used(source, "crate::");
    assert_eq!(used, ["id", "node", "quorum"].map(String::from).into());
    assert!(place(&ORDER, "quorum") > place(&ORDER, "membership"));
}

#[test]
fn no_files_of_a_module_use_each_other_in_a_circle() {
    let mut circles = Vec::new();
    for (root, modules) in
        [("../core/src", &[&ORDER[..], &TOP].concat()[..]), ("../drivers/agent/src", &AGENT)]
    {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(root);
        modules.iter().for_each(|module| find_circles(&root.join(module).with_extension("rs"), &mut circles));
    }
    assert!(circles.is_empty(), "{circles:?}");
}

#[test]
fn no_modules_of_the_drivers_and_the_simulator_use_each_other_in_a_circle() {
    let mut circles = Vec::new();
    for root in ["../drivers/common/src", "../sim/src"] {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(root);
        let all = code(&root.join("lib.rs"));
        let names: BTreeSet<String> = modules(&all).map(String::from).collect();
        let mut uses = BTreeMap::new();
        for name in &names {
            let file = root.join(name).with_extension("rs");
            let mut others = BTreeSet::new();
            uses_below(&file, &mut others);
            others.retain(|other| other != name && names.contains(other));
            uses.insert(name.clone(), others);
            find_circles(&file, &mut circles);
        }
        circles.extend(Some(circle(uses)).filter(|circle| !circle.is_empty()));
    }
    assert!(circles.is_empty(), "{circles:?}");
}

/// The modules that a file and those below it use.
fn uses_below(file: &Path, uses: &mut BTreeSet<String>) {
    let code = code(file);
    uses.extend(used(&code, "crate::"));
    modules(&code)
        .for_each(|name| uses_below(&file.with_extension("").join(name).with_extension("rs"), uses));
}

#[test]
fn a_circle_of_files_is_found() {
    let uses =
        |file, others: &[&str]| (String::from(file), others.iter().copied().map(String::from).collect());
    assert!(circle([uses("a", &["b"]), uses("b", &["c"]), uses("c", &[])].into()).is_empty());
    assert_eq!(circle([uses("a", &["b"]), uses("b", &["a"]), uses("c", &[])].into()), ["a", "b"]);
}

/// Looks for circles among the files of a module's folder, and of the folders below it.
fn find_circles(file: &Path, circles: &mut Vec<Vec<String>>) {
    let code = code(file);
    let path = |name: &str| file.with_extension("").join(name).with_extension("rs");
    // What the module passes on from a file below it.
    let exports = |name: &str| {
        let passed_on =
            code.split("use ").skip(1).filter_map(|import| import.split_once(';')?.0.split_once("::"));
        let mut found =
            passed_on.filter(|(_, names)| names.split([',', '{', '}', ' ']).any(|word| word == name));
        found.next().map(|(file, _)| String::from(file))
    };
    let names: BTreeSet<String> = modules(&code).map(String::from).collect();
    let mut uses = BTreeMap::new();
    for name in &names {
        let source = self::code(&path(name));
        let own = file.file_stem().expect("it has a name").to_string_lossy();
        let named = ["super::", &format!("crate::{own}::")].map(|root| used(&source, root));
        let others = named.into_iter().flatten().map(|word| exports(&word).unwrap_or(word));
        uses.insert(name.clone(), others.filter(|other| other != name && names.contains(other)).collect());
        find_circles(&path(name), circles);
    }
    circles.extend(Some(circle(uses)).filter(|circle| !circle.is_empty()));
}

/// The files that are in a circle, or use one that is.
fn circle(mut uses: BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    while let Some(free) = uses.iter().find(|(_, others)| others.is_empty()).map(|(file, _)| file.clone()) {
        uses.remove(&free);
        uses.values_mut().for_each(|others| _ = others.remove(&free));
    }
    uses.into_keys().collect()
}

fn place(order: &[&str], module: &str) -> Option<usize> {
    order.iter().position(|name| *name == module)
}

/// Checks a file of a module, and the files below it that are not for tests.
fn visit(file: &Path, module: &str, order: &[&str], wrong: &mut Vec<String>) {
    let code = code(file);
    let is_above =
        |other: &&String| place(order, other).is_none_or(|other| Some(other) > place(order, module));
    for other in used(&code, "crate::").iter().filter(is_above) {
        wrong.push(format!("{}: {module} uses {other}", file.display()));
    }
    for name in modules(&code) {
        visit(&file.with_extension("").join(name).with_extension("rs"), module, order, wrong);
    }
}

/// The source without comments and without what is compiled for tests only.
fn code(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let mut code = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.trim() != "#[cfg(test)]" {
            code += line.split("//").next().unwrap_or_default();
            code.push('\n');
            continue;
        }
        // The item behind the attribute ends on its line, or with a brace in the attribute's column.
        let column = line.len() - line.trim_start().len();
        let item = lines.by_ref().find(|line| !line.trim_start().starts_with("#["));
        if item.is_some_and(|item| item.ends_with('{')) {
            lines.by_ref().find(|line| line.len() - line.trim_start().len() == column && line.trim() == "}");
        }
    }
    code
}

/// The modules with a file of their own that a source declares.
fn modules(code: &str) -> impl Iterator<Item = &str> {
    code.lines().filter_map(|line| {
        let (_, name) = line.strip_suffix(';')?.split_once("mod ")?;
        Some(name)
    })
}

/// The modules that a source names behind `root`, such as `crate::`.
fn used(code: &str, root: &str) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for path in code.split(root).skip(1) {
        let (mut depth, mut word, mut fresh) = (0, String::new(), true);
        for c in path.chars() {
            if c.is_alphanumeric() || c == '_' {
                word.push(c);
                continue;
            }
            // The first word of each path on the first level is a module.
            if !word.is_empty() && fresh && depth <= 1 {
                used.insert(core::mem::take(&mut word));
            }
            word.clear();
            fresh = (c == ',' && depth == 1) || (fresh && c.is_whitespace()) || (c == '{' && depth == 0);
            depth += i32::from(c == '{') - i32::from(c == '}');
            if depth <= 0 && c != '{' {
                break;
            }
        }
    }
    used
}
