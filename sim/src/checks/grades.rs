//! The grades of the checks in a graded run. A check that is not listed here fails
//! the run.

/// The checks with a deadline that correct code misses now and then.
pub const TIMED: [&str; 8] = ["CM2", "CM6", "CM12", "CB6", "CK8", "CE8", "CE10", "CR3"];

/// The checks that have both exact and timed clauses. A timed clause reports with `CheckContext::miss`.
pub const PARTLY_TIMED: [&str; 5] = ["CM8", "CM9", "CB3", "CB12", "CR4"];

/// The checks that need a calm cluster, and therefore run only in directed scenarios.
pub const DIRECTED: [&str; 6] = ["CM16", "CM18", "CM19", "CE9", "CH5", "CF4"];
