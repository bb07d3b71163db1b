//! Checks that code fragments in the documents match compiled sources. Complete programs are doctests
//! (`tests/it/manual.rs`).

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the tests are in the repository").into()
}

pub(crate) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(crate) fn collect(directory: &Path, extension: &str, files: &mut Vec<PathBuf>) {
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

/// A reader who copies the code blocks of the page gets the complete program and its test.
#[test]
fn tutorial_shows_the_whole_service() {
    let service = root().join("docs/examples/service");
    let source = read(&service.join("src/main.rs"));
    let lines = |text: &str| -> Vec<String> {
        text.lines().filter(|line| !line.is_empty()).map(String::from).collect()
    };

    let tutorial = read(&root().join("docs/tutorial.md"));
    assert_eq!(lines(&blocks(&tutorial, "rust,ignore").join("\n")), lines(&source));
    assert_eq!(blocks(&tutorial, "ini"), [read(&service.join("orders@.service")).trim_end()]);
}

/// At its prompt, zsh passes a pasted comment to the command as arguments.
#[test]
fn shell_blocks_have_no_comments() {
    let mut documents = Vec::new();
    collect(&root(), "md", &mut documents);

    let mut comments = Vec::new();
    for document in documents {
        let mut is_shell = false;
        for (number, line) in (1..).zip(read(&document).lines()) {
            if let Some(language) = line.trim().strip_prefix("```") {
                is_shell = language == "sh";
            } else if is_shell && line.split_whitespace().any(|word| word.starts_with('#')) {
                comments.push(format!("{}:{number}: {line}", document.display()));
            }
        }
    }
    assert!(comments.is_empty(), "move these comments into the prose:\n{}", comments.join("\n"));
}

#[test]
fn the_first_example_stays_short() {
    for (file, lines_max) in
        [("src/lib.rs", 100), ("src/main.rs", 40), ("tests/sim.rs", 25), ("fuzz/clients.rs", 5)]
    {
        assert!(read(&root().join("docs/examples/lobby").join(file)).lines().count() <= lines_max, "{file}");
    }
}
