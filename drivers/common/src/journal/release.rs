//! The releases of bruit. Only the release that wrote a journal can replay it.

/// Each earlier version with the commits that were released under it. A release cannot name its own commit,
/// so **each release adds the row of the one before it**.
const RELEASES: [(&str, &str); 3] =
    [("0.1.0", "7517a0c"), ("0.1.1", "1d98d4a or 2e71a09"), ("0.1.2", "44b95e9")];

/// Returns the commit of an earlier version, or its commits joined by "or".
pub(super) fn commit(version: &str) -> Option<&'static str> {
    RELEASES.iter().find(|(release, _)| *release == version).map(|(_, commit)| *commit)
}

#[cfg(test)]
mod tests {
    use crate::journal::JournalError;

    #[test]
    fn version_error_names_both_commits_of_0_1_1() {
        let error = JournalError::Version { path: "j".into(), found: "0.1.1".into(), ours: "0.1.2" };
        assert_eq!(
            error.to_string(),
            "j was written by bruit 0.1.1: replay it with commit 1d98d4a or 2e71a09"
        );
    }
}
