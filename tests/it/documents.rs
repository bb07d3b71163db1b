//! The documents show code that is compiled: programs as doctests (`tests/documents.rs`), and fragments that stand in a source.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests lie in the repository").into()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn collect(folder: &Path, extension: &str, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder of the repository").flatten() {
        let path = entry.path();
        if path.is_dir() && !path.ends_with("target") {
            collect(&path, extension, files);
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
}

/// The code of the blocks that begin with one of these lines.
fn blocks<'a>(text: &'a str, opening: &str) -> Vec<&'a str> {
    let opening = format!("```{opening}\n");
    text.split(opening.as_str()).skip(1).map(|rest| rest.split("\n```").next().unwrap_or(rest)).collect()
}

#[test]
fn the_program_of_the_readme_is_the_example() {
    let example = read(&root().join("drivers/bruit/examples/first.rs"));
    let readme = read(&root().join("README.md"));
    let program = blocks(&readme, "rust,no_run");
    assert_eq!(program.len(), 1, "one program");
    assert!(
        example.contains(program[0]),
        "README.md shows another program than drivers/bruit/examples/first.rs"
    );
}

/// Each package has a copy of the file, because a packed example cannot include a file of another package.
#[test]
fn both_drivers_show_the_same_flag_service() {
    let [udp, tokio] = ["udp/examples/flags", "tokio/examples/flags_tokio"]
        .map(|example| read(&root().join("drivers").join(example).join("service.rs")));
    assert_eq!(udp, tokio);
}

#[test]
fn fragments_of_the_documents_stand_in_a_source() {
    let (mut documents, mut sources) = (vec![root().join("README.md")], Vec::new());
    collect(&root().join("docs"), "md", &mut documents);
    for folder in ["core", "docs", "drivers", "fuzz", "sim", "tests"] {
        collect(&root().join(folder), "rs", &mut sources);
    }
    let sources: Vec<String> = sources.iter().map(|path| read(path)).collect();
    for document in documents {
        for fragment in blocks(&read(&document), "rust,ignore") {
            let found = sources.iter().any(|source| source.contains(fragment));
            assert!(found, "{}: no source has this fragment:\n{fragment}", document.display());
        }
    }
}

/// A step of the tutorial ends with a link to its program. The page has shown every line of it by then, and no other line.
#[test]
fn the_tutorial_builds_its_program_step_by_step() {
    let service = root().join("docs/examples/service");
    let page = read(&root().join("docs/tutorial.md"));
    let library = read(&service.join("src/lib.rs"));
    let (mut shown, mut rest) = (String::new(), page.as_str());
    for program in ["examples/member.rs", "examples/flag.rs", "examples/lock.rs", "src/main.rs"] {
        let (step, later) = rest.split_once(&format!("](examples/service/{program})")).expect("a link");
        let source = read(&service.join(program));
        for block in blocks(step, "rust,ignore") {
            assert!(source.contains(block) || library.contains(block), "{program} lacks this:\n{block}");
            shown += block;
            shown.push('\n');
        }
        for line in source.lines().filter(|line| !line.starts_with("//!")) {
            assert!(
                shown.lines().any(|known| known == line),
                "the page does not show this line of {program}:\n{line}"
            );
        }
        rest = later;
    }
    assert!(library.lines().all(|line| shown.lines().any(|known| known == line)), "src/lib.rs");
    assert_eq!(blocks(&page, "ini"), [read(&service.join("orders@.service")).trim_end()]);
}
