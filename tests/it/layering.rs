//! Checks the module layering of the core, the shared driver and the agent: each module may import only lower modules.
//!
//! Modules in an import cycle cannot be understood separately. Plain data that several subsystems use belongs
//! below those subsystems.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The folders of `core/src` with their subsystems, the lowest first. Code names a subsystem from the crate's root.
const CORE_LAYERS: [(&str, &[&str]); 6] = [
    (
        "base",
        &[
            "status",
            "wire",
            "error",
            "config",
            "api",
            "state_file",
            "link",
            "congestion",
            "context",
            "reconcile",
        ],
    ),
    ("membership", &["swim", "quorum", "placement"]),
    ("data", &["broadcast", "query", "store", "kv"]),
    ("coordination", &["election", "locks", "shards", "requests", "registers", "admin"]),
    ("node", &["subsystems"]),
    ("app", &[]),
];

/// The modules of `drivers/common`, the lowest first.
const DRIVER_LAYERS: [&str; 15] = [
    "base",
    "disk",
    "discovery",
    "error",
    "platform",
    "options",
    "schedule",
    "subscriptions",
    "monitoring",
    "driver",
    "socket",
    "handle",
    "setup",
    "host",
    "udp",
];

/// The modules of the agent, the lowest first.
const AGENT_LAYERS: [&str; 8] = ["base", "cli", "config", "protocol", "member", "client", "top", "offline"];

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

/// Returns the core's modules, the lowest first. The utilities in `base` precede its subsystems, and the rest of
/// `node` follows the router.
fn core_order() -> Vec<&'static str> {
    let subsystems = CORE_LAYERS.iter().flat_map(|(_, subsystems)| subsystems.iter().copied());
    ["base"].into_iter().chain(subsystems).chain(["node", "app"]).collect()
}

#[test]
fn core_subsystems_import_only_lower_ones() {
    let order = core_order();
    let root = source("core/src");
    let mut errors = Vec::new();

    let folders: BTreeSet<String> = modules(&code(&root.join("lib.rs"))).map(String::from).collect();
    assert_eq!(folders, CORE_LAYERS.map(|(folder, _)| folder.to_owned()).into());

    for (folder, subsystems) in CORE_LAYERS {
        for name in modules(&code(&root.join(folder).with_extension("rs"))) {
            let module = if subsystems.contains(&name) { name } else { folder };
            assert!(order.contains(&module), "{folder}/{name} is missing from the layer order");
            visit(&root.join(folder).join(name).with_extension("rs"), module, &order, &mut errors);
        }
    }
    assert!(errors.is_empty(), "{} layering violations:\n{}", errors.len(), errors.join("\n"));
}

#[test]
fn driver_and_agent_modules_import_only_lower_ones() {
    let mut errors = Vec::new();
    for (crate_root, order) in
        [("drivers/common/src/lib.rs", &DRIVER_LAYERS[..]), ("drivers/agent/src/main.rs", &AGENT_LAYERS)]
    {
        let crate_root = source(crate_root);
        let others = ["packaging", "unsupported"];
        let all = code(&crate_root);
        let new = modules(&all).filter(|name| layer(order, name).is_none() && !others.contains(name));
        errors.extend(new.map(|name| format!("{name} is missing from the layer order")));

        for module in order {
            visit(&crate_root.with_file_name(module).with_extension("rs"), module, order, &mut errors);
        }
    }

    assert!(errors.is_empty(), "{} layering violations:\n{}", errors.len(), errors.join("\n"));
}

#[test]
fn import_from_a_higher_layer_is_detected() {
    let source = "use crate::{id::NodeId, quorum::{Quorum, roster}};\nfn f() -> crate::node::Node { g() }";
    let imports = imports(source, "crate::");
    assert_eq!(imports, ["id", "node", "quorum"].map(String::from).into());
    assert!(layer(&core_order(), "locks") > layer(&core_order(), "kv"));
}

#[test]
fn files_within_module_have_no_import_cycles() {
    let mut cycles = Vec::new();
    for (root, modules) in [
        ("core/src", &CORE_LAYERS.map(|(folder, _)| folder)[..]),
        ("drivers/common/src", &DRIVER_LAYERS),
        ("drivers/agent/src", &AGENT_LAYERS),
    ] {
        for module in modules {
            find_cycles(&source(root).join(module).with_extension("rs"), &mut cycles);
        }
    }
    assert!(cycles.is_empty(), "{cycles:?}");
}

#[test]
fn simulator_modules_have_no_import_cycles() {
    let root = source("sim/src");
    let names: BTreeSet<String> = modules(&code(&root.join("lib.rs"))).map(String::from).collect();

    let mut cycles = Vec::new();
    let mut uses = BTreeMap::new();
    for name in &names {
        let file = root.join(name).with_extension("rs");
        let mut others = BTreeSet::new();
        collect_imports(&file, &mut others);
        others.retain(|other| other != name && names.contains(other));
        uses.insert(name.clone(), others);
        find_cycles(&file, &mut cycles);
    }

    cycles.extend(Some(cycle(uses)).filter(|cycle| !cycle.is_empty()));
    assert!(cycles.is_empty(), "{cycles:?}");
}

/// Collects the top-level modules that a file and its submodules import.
fn collect_imports(file: &Path, uses: &mut BTreeSet<String>) {
    let code = code(file);
    uses.extend(imports(&code, "crate::"));
    for name in modules(&code) {
        collect_imports(&file.with_extension("").join(name).with_extension("rs"), uses);
    }
}

#[test]
fn import_cycle_is_detected() {
    let uses =
        |file, others: &[&str]| (String::from(file), others.iter().copied().map(String::from).collect());
    assert!(cycle([uses("a", &["b"]), uses("b", &["c"]), uses("c", &[])].into()).is_empty());
    assert_eq!(cycle([uses("a", &["b"]), uses("b", &["a"]), uses("c", &[])].into()), ["a", "b"]);
}

/// Searches recursively for import cycles among the submodules of `file`.
fn find_cycles(file: &Path, cycles: &mut Vec<Vec<String>>) {
    let code = code(file);
    let path = |name: &str| file.with_extension("").join(name).with_extension("rs");

    // Resolves a re-exported name to the submodule that defines it.
    let exports = |name: &str| {
        let reexports =
            code.split("use ").skip(1).filter_map(|import| import.split_once(';')?.0.split_once("::"));
        let mut found =
            reexports.filter(|(_, names)| names.split([',', '{', '}', ' ']).any(|word| word == name));
        found.next().map(|(file, _)| String::from(file))
    };

    let names: BTreeSet<String> = modules(&code).map(String::from).collect();
    let mut uses = BTreeMap::new();
    for name in &names {
        let source = self::code(&path(name));
        let parent = file.file_stem().expect("the file has a name").to_string_lossy();
        let named = ["super::", &format!("crate::{parent}::")].map(|root| imports(&source, root));
        let others = named.into_iter().flatten().map(|word| exports(&word).unwrap_or(word));
        uses.insert(name.clone(), others.filter(|other| other != name && names.contains(other)).collect());
        find_cycles(&path(name), cycles);
    }

    cycles.extend(Some(cycle(uses)).filter(|cycle| !cycle.is_empty()));
}

/// Returns the files that are part of an import cycle or depend on one.
fn cycle(mut uses: BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    while let Some(leaf) = uses.iter().find(|(_, others)| others.is_empty()).map(|(file, _)| file.clone()) {
        uses.remove(&leaf);
        for others in uses.values_mut() {
            others.remove(&leaf);
        }
    }
    uses.into_keys().collect()
}

fn layer(order: &[&str], module: &str) -> Option<usize> {
    order.iter().position(|name| *name == module)
}

/// Checks the imports of a file and of its non-test submodules.
fn visit(file: &Path, module: &str, order: &[&str], errors: &mut Vec<String>) {
    // Exported macros name the public paths, and a visibility names the enclosing modules.
    let code = code(file).replace("$crate::", "").replace("pub(in crate::", "");
    let is_above =
        |other: &&String| layer(order, other).is_none_or(|other| Some(other) > layer(order, module));
    for other in imports(&code, "crate::").iter().filter(is_above) {
        errors.push(format!("{}: {module} uses {other}", file.display()));
    }
    for name in modules(&code) {
        visit(&file.with_extension("").join(name).with_extension("rs"), module, order, errors);
    }
}

/// Returns the source of `file` without comments and `#[cfg(test)]` items.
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

        // The item after the attribute is either a single line, or ends with a brace in the attribute's
        // column.
        let column = line.len() - line.trim_start().len();
        let item = lines.by_ref().find(|line| !line.trim_start().starts_with("#["));
        if item.is_some_and(|item| item.ends_with('{')) {
            lines.by_ref().find(|line| line.len() - line.trim_start().len() == column && line.trim() == "}");
        }
    }
    code
}

/// Returns the names of the `mod name;` declarations in `code`.
fn modules(code: &str) -> impl Iterator<Item = &str> {
    code.lines().filter_map(|line| {
        let (_, name) = line.strip_suffix(';')?.split_once("mod ")?;
        Some(name)
    })
}

/// Returns the module names that follow the path prefix `root`, such as `crate::`.
fn imports(code: &str, root: &str) -> BTreeSet<String> {
    let mut imports = BTreeSet::new();
    for path in code.split(root).skip(1) {
        let mut depth = 0;
        let mut word = String::new();
        let mut at_path_start = true;
        for c in path.chars() {
            if c.is_alphanumeric() || c == '_' {
                word.push(c);
                continue;
            }

            // Only the first segment of each top-level path is a module name.
            if !word.is_empty() && at_path_start && depth <= 1 {
                imports.insert(core::mem::take(&mut word));
            }
            word.clear();

            at_path_start =
                (c == ',' && depth == 1) || (at_path_start && c.is_whitespace()) || (c == '{' && depth == 0);
            depth += i32::from(c == '{') - i32::from(c == '}');
            if depth <= 0 && c != '{' {
                break;
            }
        }
    }
    imports
}
