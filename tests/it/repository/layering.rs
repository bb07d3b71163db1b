//! Checks the module layering of the core, the shared driver and the agent: each module may import only lower modules.
//!
//! Modules in an import cycle cannot be understood separately. Plain data that several subsystems use belongs
//! below those subsystems.

mod cycles;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Stands for everything in a folder that its list does not name.
const REST: &str = "*";

/// The folders of `core/src` with their modules, the lowest first.
const CORE_LAYERS: [(&str, &[&str]); 9] = [
    ("base", &[REST]),
    ("wire", &[REST]),
    ("api", &["status", "error", "config", REST, "state_file"]),
    ("transport", &["congestion", "uplink", "link", "context", "reconcile"]),
    ("membership", &["swim", "quorum", "placement"]),
    ("data", &["startup", "source_trials", "durability", "change_log", "broadcast", "query", "store", "kv"]),
    ("coordination", &["election", "locks", "shards", "requests", "registers", "explain", "admin"]),
    ("node", &["subsystems", REST]),
    ("app", &[REST]),
];

/// The modules of `drivers/bruit`, the lowest first.
const DRIVER_LAYERS: [&str; 20] = [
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
    "connections",
    "handle",
    "setup",
    "host",
    "builder",
    "names",
    "udp",
    "tokio",
    "internal",
];

/// The modules of the agent, the lowest first.
const AGENT_LAYERS: [&str; 8] = ["base", "cli", "config", "protocol", "member", "client", "top", "offline"];

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// Returns the position of `crate::folder::name` in the core's order, or `None` if it has none.
fn core_rank(folder: &str, name: &str) -> Option<(usize, usize)> {
    let index = CORE_LAYERS.iter().position(|(known, _)| *known == folder)?;
    let (_, order) = CORE_LAYERS[index];
    Some((index, layer(order, name).or_else(|| layer(order, REST))?))
}

/// Returns the paths in `code` that a core module of this rank must not use.
fn forbidden_core_imports(code: &str, rank: (usize, usize)) -> Vec<String> {
    // A visibility names the enclosing modules.
    let code = code.replace("pub(in crate::", "");
    let mut forbidden = Vec::new();

    for path in code.split("crate::").skip(1) {
        let (folder, rest) =
            path.split_at(path.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(0));
        let mut names = rest.strip_prefix("::").map(first_segments).unwrap_or_default();

        // An import of a whole folder gives access to its highest module.
        if names.is_empty() || names.remove("self") {
            let order = CORE_LAYERS.iter().find(|(known, _)| *known == folder).map(|(_, order)| *order);
            names.insert(order.and_then(<[_]>::last).copied().unwrap_or(REST).into());
        }

        names.retain(|name| core_rank(folder, name).is_none_or(|other| other > rank));
        forbidden.extend(names.iter().map(|name| format!("{folder}::{name}")));
    }
    forbidden
}

/// Checks the imports of a file of the core and of its non-test submodules.
fn visit_core(file: &Path, folder: &str, module: &str, errors: &mut Vec<String>) {
    let rank = core_rank(folder, module)
        .unwrap_or_else(|| panic!("{folder}/{module} is missing from the layer order"));
    let code = code(file);
    for path in forbidden_core_imports(&code, rank) {
        errors.push(format!("{} uses {path}", file.display()));
    }
    for name in modules(&code) {
        visit_core(&file.with_extension("").join(name).with_extension("rs"), folder, module, errors);
    }
}

#[test]
fn core_subsystems_import_only_lower_ones() {
    let root = source("core/src");
    let mut errors = Vec::new();

    let folders: BTreeSet<String> = modules(&code(&root.join("lib.rs"))).map(String::from).collect();
    assert_eq!(folders, CORE_LAYERS.map(|(folder, _)| folder.to_owned()).into());

    for (index, (folder, order)) in CORE_LAYERS.into_iter().enumerate() {
        let top = code(&root.join(folder).with_extension("rs"));
        for path in forbidden_core_imports(&top, (index, order.len())) {
            errors.push(format!("{folder}.rs uses {path}"));
        }
        for name in modules(&top) {
            visit_core(&root.join(folder).join(name).with_extension("rs"), folder, name, &mut errors);
        }
    }
    assert!(errors.is_empty(), "{} layering violations:\n{}", errors.len(), errors.join("\n"));
}

#[test]
fn core_and_its_tests_use_no_alias() {
    let root = code(&source("core/src/lib.rs"));
    let is_alias = |line: &&str| line.starts_with("use ") || line.starts_with("pub(crate) use ");
    assert_eq!(root.lines().find(is_alias), None);

    let mut pending = vec![source("core/src")];
    while let Some(path) = pending.pop() {
        if let Ok(entries) = fs::read_dir(&path) {
            pending.extend(entries.map(|entry| entry.expect("the directory is readable").path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            // Links in comments name the public paths.
            let text = fs::read_to_string(&path).expect("the file is readable");
            let code: String = text.lines().filter_map(|line| line.split("//").next()).collect();

            let mut aliases = imports(&code, "crate::");
            aliases.retain(|name| name != "tests" && CORE_LAYERS.iter().all(|(folder, _)| folder != name));
            assert!(aliases.is_empty(), "{} must use the real paths of {aliases:?}", path.display());
        }
    }
}

#[test]
fn driver_and_agent_modules_import_only_lower_ones() {
    let mut errors = Vec::new();
    for (crate_root, order) in
        [("drivers/bruit/src/lib.rs", &DRIVER_LAYERS[..]), ("drivers/agent/src/main.rs", &AGENT_LAYERS)]
    {
        let crate_root = source(crate_root);
        let others = ["unsupported"];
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

    let rank = core_rank("data", "store").expect("the store is listed");
    let forbidden = |code| forbidden_core_imports(code, rank);
    assert_eq!(forbidden("use crate::data::{broadcast::Mark, kv}; use crate::wire;"), ["data::kv"]);
    assert_eq!(forbidden("use crate::coordination::locks::Locks;"), ["coordination::locks"]);
    assert_eq!(forbidden("use crate::data;"), ["data::kv"]);
    assert_eq!(forbidden("use crate::quorum::Roster; use crate::Time;"), ["quorum::Roster", "Time::*"]);
}

#[test]
fn files_have_no_import_cycles() {
    let mut errors = Vec::new();
    for root in [
        "core/src/lib.rs",
        "drivers/bruit/src/lib.rs",
        "drivers/agent/src/main.rs",
        "sim/src/lib.rs",
        "sim/test/src/lib.rs",
    ] {
        let cycle = cycles::among_files(&cycles::read_crate(&source(root)));
        if !cycle.is_empty() {
            errors.push(format!("{root}: {cycle:?}"));
        }
    }
    assert!(errors.is_empty(), "{errors:#?}");
}

#[test]
fn simulator_modules_have_no_import_cycles() {
    for root in ["sim/src", "sim/test/src"] {
        assert_no_import_cycles(&source(root));
    }
}

fn assert_no_import_cycles(root: &Path) {
    let names: BTreeSet<String> = modules(&code(&root.join("lib.rs"))).map(String::from).collect();

    let mut uses = BTreeMap::new();
    for name in &names {
        let file = root.join(name).with_extension("rs");
        let mut others = BTreeSet::new();
        collect_imports(&file, &mut others);
        others.retain(|other| other != name && names.contains(other));
        uses.insert(name.clone(), others);
    }

    let cycle = cycle(uses);
    assert!(cycle.is_empty(), "{cycle:?}");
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

/// Returns the modules that are part of an import cycle, or lie between two cycles.
fn cycle(mut uses: BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    loop {
        let used: BTreeSet<String> = uses.values().flatten().cloned().collect();
        let before = uses.clone();
        uses.retain(|name, others| {
            used.contains(name) && others.iter().any(|other| before.contains_key(other))
        });

        if uses.len() == before.len() {
            return uses.into_keys().collect();
        }
    }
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
        if line.trim() != "#[cfg(test)]" && !line.trim().starts_with("#[cfg(all(test,") {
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
        let (visibility, name) = line.trim_start().strip_suffix(';')?.split_once("mod ")?;
        (visibility.is_empty() || visibility.starts_with("pub")).then_some(name)
    })
}

/// Returns the module names that follow the path prefix `root`, such as `crate::`.
fn imports(code: &str, root: &str) -> BTreeSet<String> {
    code.split(root).skip(1).flat_map(first_segments).collect()
}

/// Returns the first segment of the path at the start of the text, or of each path in a group.
fn first_segments(path: &str) -> BTreeSet<String> {
    let mut imports = BTreeSet::new();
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
    imports
}
