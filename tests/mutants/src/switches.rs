//! Compiles many mutants into one build, in which an environment variable selects the active one.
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

/// A function body: its file, and its byte offset in that file.
type Position = (&'static str, usize);

/// The sources with a switch for each mutant that can have one.
pub(super) struct Switches {
    /// The switched mutants. A mutant's number is its index.
    names: Vec<&'static str>,
    /// The contents of the changed files.
    pub(super) files: BTreeMap<&'static str, String>,
}

impl Switches {
    pub(super) fn new(source: &Path, mutants: &[&Mutant]) -> Self {
        let mut names = Vec::new();
        let mut branches = BTreeMap::<Position, String>::new();
        for mutant in mutants {
            let Some(bodies) = patched_bodies(source, mutant) else { continue };
            for (position, body) in bodies {
                let branch = format!("if crate::is_mutant({}) {{ return {{ {body} }}; }}\n", names.len());
                branches.entry(position).or_default().push_str(&branch);
            }
            names.push(mutant.name);
        }
        let read = |file| fs::read_to_string(source.join(file)).expect("the sources can be read");
        let mut files = BTreeMap::from([(CRATE_ROOT, read(CRATE_ROOT) + &selector())]);
        // In reverse, so that an insertion does not move the remaining offsets.
        for ((file, offset), branch) in branches.into_iter().rev() {
            files.entry(file).or_insert_with(|| read(file)).insert_str(offset, &branch);
        }
        Self { names, files }
    }

    /// Returns the number that activates a mutant, or `None` if the mutant needs its own build.
    pub(super) fn number(&self, mutant: &Mutant) -> Option<usize> {
        self.names.iter().position(|name| *name == mutant.name)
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

/// Returns the function bodies with the mutant's patches, or `None` if a patch cannot be switched.
fn patched_bodies(source: &Path, mutant: &Mutant) -> Option<BTreeMap<Position, String>> {
    let mut bodies = BTreeMap::new();
    for &(file, from, to) in mutant.patches {
        let text = fs::read_to_string(source.join(file)).ok()?;
        let range = enclosing_body(&text, text.find(from)?)?;
        let body = bodies.entry((file, range.start)).or_insert_with(|| text[range].to_owned());
        if !file.starts_with("core/src/") || !body.contains(from) {
            return None;
        }
        *body = body.replace(from, to);
    }
    Some(bodies)
}

/// Returns the body of the function around `offset`, if the function can branch at run time. A `const fn`
/// cannot, and neither can a function that returns `impl Trait`, because the branches would differ in type.
fn enclosing_body(text: &str, offset: usize) -> Option<Range<usize>> {
    let start = text[..text[..offset].rfind("fn ")?].rfind('\n')? + 1;
    let (signature, _) = text[start..].split_once("{\n")?;
    let indentation = &signature[..signature.len() - signature.trim_start().len()];
    let open = start + signature.len() + 1;
    let body = open..open + text[open..].find(&format!("\n{indentation}}}"))? + 1;
    let can_branch = !signature.contains("const fn") && !signature.contains("-> impl");
    (can_branch && body.contains(&offset)).then_some(body)
}
