//! Checks that code fragments in the documents match compiled sources. Complete programs are doctests
//! (`tests/documents.rs`).

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in the repository").into()
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn collect(directory: &Path, extension: &str, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("the directory exists").flatten() {
        let path = entry.path();
        if path.is_dir() && !path.ends_with("target") {
            collect(&path, extension, files);
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
}

/// Returns the fenced code blocks whose info string is `opening`.
fn blocks<'a>(text: &'a str, opening: &str) -> Vec<&'a str> {
    let opening = format!("```{opening}\n");
    text.split(opening.as_str()).skip(1).map(|rest| rest.split("\n```").next().unwrap_or(rest)).collect()
}

#[test]
fn readme_program_matches_example() {
    let example = read(&root().join("drivers/bruit/examples/first.rs"));
    let readme = read(&root().join("README.md"));
    let program = blocks(&readme, "rust,no_run");
    assert_eq!(program.len(), 1, "one program");
    assert!(
        example.contains(program[0]),
        "README.md shows another program than drivers/bruit/examples/first.rs"
    );
}

/// Each driver has its own copy of the flag service, because a published example cannot include a file from
/// another package.
#[test]
fn flag_service_example_is_identical_in_both_drivers() {
    let [udp, tokio] = ["udp/examples/flags", "tokio/examples/flags_tokio"]
        .map(|example| read(&root().join("drivers").join(example).join("service.rs")));
    assert_eq!(udp, tokio);
}

#[test]
fn code_fragments_in_the_docs_appear_in_the_sources() {
    let mut documents = vec![root().join("README.md")];
    let mut sources = Vec::new();
    collect(&root().join("docs"), "md", &mut documents);
    for directory in ["core", "docs", "drivers", "fuzz", "sim", "tests"] {
        collect(&root().join(directory), "rs", &mut sources);
    }
    let sources: Vec<String> = sources.iter().map(|path| read(path)).collect();

    for document in documents {
        for fragment in blocks(&read(&document), "rust,ignore") {
            let found = sources.iter().any(|source| source.contains(fragment));
            assert!(found, "{}: no source has this fragment:\n{fragment}", document.display());
        }
    }
}

/// Each tutorial step ends with a link to its complete program. The code blocks before that link must contain
/// every line of the program, and no other code.
#[test]
fn tutorial_steps_match_their_programs() {
    let service = root().join("docs/examples/service");
    let page = read(&root().join("docs/tutorial.md"));
    let library = read(&service.join("src/lib.rs"));

    let mut shown = String::new();
    let mut rest = page.as_str();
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
