//! Compiles all mutants into one build, in which an environment variable selects the active one.
//!
//! Each patched function starts with a branch that runs its patched body. Functions are found by their
//! indentation, which rustfmt guarantees.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;

use super::Mutant;

/// The environment variable that holds the number of the active mutant.
pub(super) const VARIABLE: &str = "BRUIT_MUTANT";

const CRATE_ROOT: &str = "core/src/lib.rs";

/// A function whose body can be switched. The offsets count bytes in its file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Function {
    file: &'static str,
    signature: usize,
    body: usize,
}

/// The sources with a switch for each mutant.
pub(super) struct Switches {
    /// A mutant's number is its index.
    names: Vec<&'static str>,
    /// The contents of the changed files.
    pub(super) files: BTreeMap<&'static str, String>,
}

impl Switches {
    /// Adds the switches of all `mutants` that fit the sources.
    pub(super) fn new(source: &Path, mutants: &[&Mutant]) -> Self {
        let mut branches = BTreeMap::<Function, String>::new();
        for (number, mutant) in mutants.iter().enumerate() {
            for (function, body) in patched_bodies(source, mutant).unwrap_or_default() {
                let branch = format!("if crate::is_mutant({number}) {{ return {{ {body} }}; }}\n");
                branches.entry(function).or_default().push_str(&branch);
            }
        }

        let read = |file| fs::read_to_string(source.join(file)).expect("the sources can be read");
        let mut files = BTreeMap::from([(CRATE_ROOT, read(CRATE_ROOT) + &selector())]);
        // In reverse, so that a change does not move the remaining offsets.
        for (Function { file, signature, body }, branch) in branches.into_iter().rev() {
            let text = files.entry(file).or_insert_with(|| read(file));
            // A `const fn` could not read the environment.
            let head = text[signature..body].replace("const fn", "fn") + &branch;
            text.replace_range(signature..body, &head);
        }
        Self { names: mutants.iter().map(|mutant| mutant.name).collect(), files }
    }

    /// Returns the number that activates a mutant.
    pub(super) fn number(&self, mutant: &Mutant) -> usize {
        self.names.iter().position(|name| *name == mutant.name).expect("every mutant has a number")
    }
}

fn selector() -> String {
    format!(
        "fn is_mutant(number: usize) -> bool {{
            extern crate std;
            static ACTIVE: std::sync::LazyLock<Option<usize>> =
                std::sync::LazyLock::new(|| std::env::var({VARIABLE:?}).ok()?.parse().ok());
            *ACTIVE == Some(number)
        }}"
    )
}

/// Returns the function bodies with the mutant's patches, or the reason why a patch does not fit.
pub(super) fn patched_bodies(source: &Path, mutant: &Mutant) -> Result<BTreeMap<Function, String>, String> {
    let mut bodies = BTreeMap::new();
    for &(file, from, to) in mutant.patches {
        let text = fs::read_to_string(source.join(file)).map_err(|error| format!("{file}: {error}"))?;
        let offsets: Vec<usize> = text.match_indices(from).map(|(offset, _)| offset).collect();
        let [offset] = offsets[..] else {
            return Err(format!("the text to replace occurs {} times in {file}", offsets.len()));
        };

        let outside = || format!("the text to replace in {file} is not in a function that can be switched");
        let (signature, range) = enclosing_function(&text, offset).ok_or_else(outside)?;
        let function = Function { file, signature, body: range.start };
        let body = bodies.entry(function).or_insert_with(|| text[range].to_owned());
        if !file.starts_with("core/src/") || !body.contains(from) {
            return Err(outside());
        }
        *body = body.replace(from, to);
    }
    Ok(bodies)
}

/// Returns the start of the signature and the body of the function around `offset`. A function that returns
/// `impl Trait` does not count, because its branches would differ in type.
fn enclosing_function(text: &str, offset: usize) -> Option<(usize, Range<usize>)> {
    let start = text[..text[..offset].rfind("fn ")?].rfind('\n')? + 1;
    let (signature, _) = text[start..].split_once("{\n")?;
    let indentation = &signature[..signature.len() - signature.trim_start().len()];
    let open = start + signature.len() + 1;
    let body = open..open + text[open..].find(&format!("\n{indentation}}}"))? + 1;

    // After a trait's method without a body, the next block belongs to another item.
    let has_body = !signature.contains(";\n");
    (has_body && !signature.contains("-> impl") && body.contains(&offset)).then_some((start, body))
}
