//! The releases of bruit. Only the release that wrote a journal can replay it.

/// The released commits of each earlier version. A release cannot contain its own commit hash, so **each
/// release must add the row for the previous release**.
const RELEASES: [(&str, &str); 12] = [
    ("0.1.0", "7517a0c"),
    ("0.1.1", "1d98d4a or 2e71a09"),
    ("0.1.2", "44b95e9"),
    ("0.1.3", "ba185bb"),
    ("0.1.4", "79abdd6"),
    ("0.1.5", "6a0ba5b"),
    ("0.1.6", "714179a"),
    ("0.1.7", "21a4de4"),
    ("0.1.8", "93b9ac2"),
    ("0.1.9", "33a2d63"),
    ("0.1.10", "e35868b"),
    ("0.2.0", "c49e410"),
];

/// Returns the commit of an earlier version, or its commits joined by "or".
pub(super) fn commit(version: &str) -> Option<&'static str> {
    RELEASES.iter().find(|(release, _)| *release == version).map(|(_, commit)| *commit)
}

#[cfg(test)]
mod tests {
    use crate::disk::journal::JournalError;

    #[test]
    fn a_version_mismatch_error_lists_every_commit_of_the_release() {
        let error = JournalError::Version { path: "j".into(), found: "0.1.1".into(), ours: "0.1.2" };
        assert_eq!(
            error.to_string(),
            "j was written by bruit 0.1.1: replay it with commit 1d98d4a or 2e71a09"
        );
    }
}
