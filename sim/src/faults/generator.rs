//! The choice of plans for a sweep.

use core::fmt;
use core::str::FromStr;

use super::{Plan, Plans, mixed};

/// Generates the fault plan of a seed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Generator {
    /// The seed turns each feature, fault and load on or off independently, so that a sweep tests them in
    /// combination.
    #[default]
    Mixed,
    /// Plans that focus on one feature, without sustained load, tiny limits or full caches.
    Only(Plans),
}

impl Generator {
    /// Generates the plan of a seed.
    #[must_use]
    pub fn plan(self, seed: u64) -> Plan {
        match self {
            Self::Mixed => mixed::plan(seed),
            Self::Only(plans) => plans.draw(seed),
        }
    }
}

impl From<Plans> for Generator {
    fn from(plans: Plans) -> Self {
        Self::Only(plans)
    }
}

impl FromStr for Generator {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "mixed" {
            return Ok(Self::Mixed);
        }
        text.parse().map(Self::Only).map_err(|_| {
            format!("unknown plans `{text}`; use mixed, basic, wide, elections, generations, topology, store or locks")
        })
    }
}

impl fmt::Display for Generator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mixed => f.write_str("mixed"),
            Self::Only(plans) => plans.fmt(f),
        }
    }
}
