//! The files with golden hashes.

use std::fs;
use std::path::Path;

/// Compares the hashes with those pinned in `file`. With `BRUIT_GOLDEN=write`, rewrites the file instead.
pub(crate) fn compare_or_write(file: &str, hashes: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    if std::env::var_os("BRUIT_GOLDEN").is_some_and(|mode| mode == "write") {
        fs::write(path, hashes).expect("the file can be written");
        return;
    }
    let pinned = fs::read_to_string(path).expect("the file is part of the repository");
    assert!(
        hashes.lines().eq(pinned.lines()),
        "trace hashes differ from {file}:\n{hashes}If the behaviour changed on purpose, rerun with BRUIT_GOLDEN=write."
    );
}
