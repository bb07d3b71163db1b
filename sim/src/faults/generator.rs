//! The choice of plans for a sweep.

use core::fmt;
use core::str::FromStr;

use super::basic::Size;
use super::mixed::Focus;
use super::{Plan, Plans, age, layers, mixed};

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
    /// [`Mixed`](Self::Mixed) plans with three to five initial members and a lighter load. They have the same
    /// faults, and take less CPU time.
    Small,
    /// Small plans with locks, in which voters trust their disks, and stop and start in quick succession.
    Restarts,
    /// Plans in which members that do not vote omit the coordination layer. Odd seeds give basic plans instead, in which all
    /// members run only membership.
    Layers,
    /// Plans without load, in which persistent voters crash at a write of their first start, a roster change
    /// or a force. They also change the lease, add voters that cannot vote, and start with wrong clocks.
    Procedures,
    /// Plans in which members come and go under new names, until small limits have been passed several times.
    /// The faults of a basic plan follow.
    Age,
}

impl Generator {
    /// Generates the plan of a seed.
    #[must_use]
    pub fn plan(self, seed: u64) -> Plan {
        match self {
            Self::Mixed => mixed::plan(seed, Size::Any, Focus::Nothing),
            Self::Small => mixed::plan(seed, Size::Small, Focus::Nothing),
            Self::Restarts => mixed::plan(seed, Size::Small, Focus::Restarts),
            Self::Procedures => mixed::procedures::plan(seed),
            Self::Age => age::plan(seed),
            Self::Layers if seed % 2 == 1 => layers::membership_only(Plan::draw(seed)),
            Self::Layers => [Self::Small, Self::Mixed, Self::Only(Plans::Store)]
                .into_iter()
                .find_map(|generator| layers::without_coordination(generator.plan(seed)))
                .unwrap_or_else(|| layers::membership_only(Plan::draw(seed))),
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
        match text.to_ascii_lowercase().as_str() {
            "mixed" => Ok(Self::Mixed),
            "small" => Ok(Self::Small),
            "restarts" => Ok(Self::Restarts),
            "procedures" => Ok(Self::Procedures),
            "age" => Ok(Self::Age),
            "layers" => Ok(Self::Layers),
            _ => text.parse().map(Self::Only).map_err(|_| {
                format!(
                    "unknown plans `{text}`; use mixed, small, restarts, procedures, age, layers, basic, wide, \
                     elections, generations, topology, store or locks"
                )
            }),
        }
    }
}

impl fmt::Display for Generator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mixed => f.write_str("mixed"),
            Self::Small => f.write_str("small"),
            Self::Restarts => f.write_str("restarts"),
            Self::Procedures => f.write_str("procedures"),
            Self::Age => f.write_str("age"),
            Self::Layers => f.write_str("layers"),
            Self::Only(plans) => plans.fmt(f),
        }
    }
}
