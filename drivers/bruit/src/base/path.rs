//! Paths that a member keeps for later use.

use std::path::{Path, PathBuf};

/// Makes a path absolute, so that it names the same file after the process has changed its working directory.
///
/// Symbolic links stay unresolved, because Kubernetes updates a mounted file by replacing a link.
#[must_use]
pub fn anchored(path: &Path) -> PathBuf {
    // This fails only if the working directory is unknown. The first use of the path then reports any error.
    std::path::absolute(Path::new(".").join(path)).unwrap_or_else(|_| path.to_owned())
}
