//! The choice of plans for a sweep.

use core::fmt;
use core::str::FromStr;

use super::basic::Size;
use super::mixed::Focus;
use super::{Kind, Plan, age, basic, layers, mixed, wide};

/// Generates the fault plan of a seed. From [`Basic`](Self::Basic) on, the plans focus on one feature, and have no
/// sustained load, tiny limits or full caches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Generator {
    /// The seed turns each feature, fault and load on or off independently, so that a sweep tests them in
    /// combination.
    #[default]
    Mixed,
    /// [`Mixed`](Self::Mixed) plans with three to five initial members and a lighter load. They have the same
    /// faults, and take less CPU time.
    Small,
    /// Small plans with locks, in which voters trust their disks, and stop and start in quick succession.
    Restarts,
    /// Plans in which members that do not vote omit the coordination layer. Odd seeds give basic plans instead, in which all
    /// members run only membership.
    Layers,
    /// Plans without load, in which voters crash at a write of their first start, a roster change
    /// or a force. They also change the lease, add voters that cannot vote, and start with wrong clocks.
    Procedures,
    /// Plans in which members come and go under new names, until small limits have been passed several times.
    /// The faults of a basic plan follow.
    Age,
    /// Network, process and clock faults, with the settings of a preset.
    Basic,
    /// Plans that can contain every kind of fault, in addition to part of the basic plan of the same seed.
    /// Membership settings vary over their whole valid range.
    Wide,
    /// [`Wide`](Self::Wide) plans with a leader election and faults that target the leader.
    Elections,
    /// [`Wide`](Self::Wide) plans in which the cluster has several generations. A generation starts when a
    /// first roster (list of voters) is created. The plans create first rosters on both sides of a partition,
    /// force rosters, and stop the whole cluster. Members restart with stale or empty disks, or with disks
    /// from another cluster.
    Generations,
    /// Part of a [`Wide`](Self::Wide) plan, in a restricted network topology. Some members cannot reach each
    /// other at all, and some are unreachable at the addresses that other members know.
    Topology,
    /// Part of a [`Wide`](Self::Wide) plan, plus operational faults that put KV data at risk: slow DNS, hosts
    /// that disappear, and rolling replacement of all members.
    Store,
    /// Lease election plans with named locks.
    Locks,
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
            Self::Layers => [Self::Small, Self::Mixed, Self::Store]
                .into_iter()
                .find_map(|generator| layers::without_coordination(generator.plan(seed)))
                .unwrap_or_else(|| layers::membership_only(Plan::draw(seed))),
            Self::Basic => basic::generate(seed),
            Self::Wide => wide::plan(seed, &[]),
            Self::Elections => wide::plan(seed, &[Kind::Elections]),
            Self::Generations => wide::generations(seed),
            Self::Topology => wide::topology(seed),
            Self::Store => wide::store(seed),
            Self::Locks => wide::plan(seed, &[Kind::Elections, Kind::Locks]),
        }
    }
}

/// Each generator with its name on the command line.
const NAMES: [(Generator, &str); 13] = [
    (Generator::Mixed, "mixed"),
    (Generator::Small, "small"),
    (Generator::Restarts, "restarts"),
    (Generator::Procedures, "procedures"),
    (Generator::Age, "age"),
    (Generator::Layers, "layers"),
    (Generator::Basic, "basic"),
    (Generator::Wide, "wide"),
    (Generator::Elections, "elections"),
    (Generator::Generations, "generations"),
    (Generator::Topology, "topology"),
    (Generator::Store, "store"),
    (Generator::Locks, "locks"),
];

impl FromStr for Generator {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = NAMES.iter().find(|(_, name)| name.eq_ignore_ascii_case(text));
        found
            .map(|(generator, _)| *generator)
            .ok_or_else(|| format!("unknown plans `{text}`; use {}", NAMES.map(|(_, name)| name).join(", ")))
    }
}

impl fmt::Display for Generator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, name) =
            NAMES.iter().find(|(generator, _)| generator == self).expect("every generator has a name");
        f.write_str(name)
    }
}
