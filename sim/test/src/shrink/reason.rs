//! Decides whether two runs fail for the same reason.

use crate::kernel::Violation;

/// The number of leading words by which two violations are compared. The rest of the text is ignored, because
/// it contains member lists that vary.
const COMPARED_WORDS: usize = 16;

/// The signature of a violation, which identifies the same failure in different runs.
///
/// The signature has three parts: the id of the check, whether the violation concerns a single process, and
/// the words of the violation's text. Numbers are ignored, because they name processes, times and values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    check: &'static str,
    has_node: bool,
    words: Vec<String>,
}

impl Reason {
    /// Returns the signature of a violation.
    #[must_use]
    pub fn of(violation: &Violation) -> Self {
        let words = violation.text.split_whitespace();
        let words = words.filter(|word| !word.contains(|c: char| c.is_ascii_digit())).take(COMPARED_WORDS);
        Self {
            check: violation.check,
            has_node: violation.node.is_some(),
            words: words.map(str::to_owned).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Time;

    use super::*;
    use crate::base::Index;

    #[test]
    fn names_and_times_are_ignored_when_violations_are_compared() {
        let down = |node, text: &str| Violation::new("CM2", Time::from_secs(node), text);
        let reason = Reason::of(&down(3, "n3 holds n2@1.0 Down after 1.5s"));
        assert_eq!(reason, Reason::of(&down(9, "n7 holds n1@4.1 Down after 300ms")));
        assert_ne!(reason, Reason::of(&down(3, "n3 holds n2@1.0 Left after 1.5s")));
        assert_ne!(reason, Reason::of(&down(3, "n3 holds n2@1.0 Down after 1.5s").at_node(Index(2))));
    }
}
