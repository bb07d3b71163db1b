//! Finds Cargo's output directory, and writes the HTML report of a failure there.

use std::path::{Path, PathBuf};
use std::{env, fs, process};

/// The files with which Cargo locks the directory of a profile. The layout below that directory is internal to
/// Cargo, and differs between its versions.
const LOCK_FILES: [&str; 2] = [".cargo-lock", ".cargo-build-lock"];

/// Returns the directory of the profile that has built this program, such as `target/debug`.
fn profile_dir() -> Option<PathBuf> {
    let program = env::current_exe().ok()?;
    let is_locked = |dir: &&Path| LOCK_FILES.iter().any(|file| dir.join(file).exists());
    program.ancestors().find(is_locked).map(Path::to_owned)
}

pub(super) fn is_release_build() -> bool {
    profile_dir().is_some_and(|dir| dir.ends_with("release"))
}

/// Writes a report to `bruit-reports` in the directory of the profile, or else below the temporary directory.
pub(super) fn write_report(test: &str, seed: u64, html: &str) -> Result<PathBuf, String> {
    // Other users share the temporary directory, and could not write to a directory that this user has created.
    let temporary = || env::temp_dir().join(format!("bruit-reports-{}", process::id()));
    let dir = profile_dir().map_or_else(temporary, |dir| dir.join("bruit-reports"));

    let name: String = test.chars().map(|c| if c.is_alphanumeric() || c == '_' { c } else { '-' }).collect();
    let name = if name.is_empty() { "test" } else { &name };
    let path = dir.join(format!("{name}-{seed}.html"));

    match fs::create_dir_all(&dir).and_then(|()| fs::write(&path, html)) {
        Ok(()) => Ok(path),
        Err(error) => Err(format!("cannot write {}: {error}", path.display())),
    }
}
