//! Breaks the core on purpose, once for each check, to show that the check notices. See README.md.

mod age;
mod broadcast;
mod catch_up;
mod election;
mod fixes;
mod identity;
mod kv;
mod locks;
mod paths;
mod procedures;
mod quorum;
mod registers;
mod restarts;
mod seal;
mod shards;
mod store;
mod switches;
mod workshop;

use std::env;
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use switches::Switches;
use workshop::Workshop;

/// A bug: replacements of texts that each occur once in their file.
struct Mutant {
    name: &'static str,
    /// The mutant is caught if any of these checks notices it.
    checks: &'static [&'static str],
    patches: &'static [(&'static str, &'static str, &'static str)],
    by: By,
}

enum By {
    /// A seed of a graded sweep, or a rate over all its seeds.
    Sweep,
    /// The same with wide plans: only these write to the store.
    WideSweep,
    /// The same with plans that hit the leader.
    ElectionSweep,
    /// The same with plans of several lives of the cluster.
    LivesSweep,
    /// The same with plans of roads: members that others reach elsewhere, or not at all.
    RoadsSweep,
    /// The same with plans of ordinary operations that can lose KV keys.
    StoreSweep,
    /// The same with plans of elections in which members hold named locks.
    LocksSweep,
    /// The same with mixed plans.
    MixedSweep,
    /// The same with small mixed plans.
    SmallSweep,
    /// The same with plans of quick restarts.
    RestartsSweep,
    /// The same with plans of the voters' procedures.
    ProceduresSweep,
    /// The same with plans of long churn.
    AgeSweep,
    /// A plan in `tests/rig/plans` under the grades, with its own seed or one of a few others.
    Plan(&'static str),
    /// A test of `tests/it` or `tests/networks`.
    Scenario(&'static str),
    /// An exhaustive check in the core, which takes too long without optimisation.
    Model(&'static str),
    /// A unit test in the core, for a bug that the seeds of a sweep do not reach.
    Unit(&'static str),
}

const RULES: &str = "core/src/membership/swim/rules.rs";
const IDENTITY: &str = "core/src/membership/swim/id_claim/identity.rs";
const LOCAL: &str = "core/src/membership/swim/lifecycle/local.rs";
const SUSPICION: &str = "core/src/membership/swim/detector/suspicion.rs";
const JOIN: &str = "core/src/membership/swim/lifecycle/join.rs";
const HEAL: &str = "core/src/membership/swim/lifecycle/heal.rs";
const LEAVE: &str = "core/src/membership/swim/lifecycle/leave.rs";

const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "no-verdict",
        checks: &["CM1", "CM6", "CM7"],
        patches: &[(
            SUSPICION,
            "            members.declare_down(id, cx);",
            "            members.deadlines.arm(Timer::Suspicion(id), cx.now + Duration::from_secs(100_000), cx.now);",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "hearsay-at-its-word",
        checks: &["CM2"],
        patches: &[(RULES, "stored_is_live && evidence == DownEvidence::Nothing", "stored_is_live && false")],
        by: By::Sweep,
    },
    Mutant {
        name: "down-members-return-at-the-same-incarnation",
        checks: &["CM3", "CM11"],
        patches: &[(
            RULES,
            "MemberState::Alive if received.incarnation > stored.incarnation =>",
            "MemberState::Alive if received.incarnation > stored.incarnation || received.incarnation == stored.incarnation && !stored_is_live =>",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-bump-for-every-old-accusation",
        checks: &["CM4"],
        patches: &[(
            IDENTITY,
            "} else if state != MemberState::Alive && incarnation == self.incarnation {",
            "} else if state != MemberState::Alive {",
        )],
        by: By::Unit(
            "membership::swim::id_claim::identity::tests::accusation_that_names_the_process_is_refuted_only_once",
        ),
    },
    Mutant {
        name: "the-last-record-wins",
        checks: &["CM5"],
        patches: &[(
            RULES,
            "(version(received), received) > (version(stored), stored)",
            "received != stored",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "no-refutation",
        checks: &["CM2", "CM6"],
        patches: &[(
            LOCAL,
            "self.detector.health.worsen(1);\n                self.members.refute(cx);",
            "self.detector.health.worsen(1);",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "no-healing",
        checks: &["CM7", "CM10"],
        patches: &[
            (HEAL, "self.healing.select(&self.members.table)", "Vec::<NodeId>::new()"),
            (
                HEAL,
                "if let Some(join_target) = unconnected.get(round % unconnected.len().max(1))",
                "if let Some(join_target) = unconnected.get(round % unconnected.len().max(1)).filter(|_| false)",
            ),
        ],
        by: By::Sweep,
    },
    Mutant {
        name: "a-leaver-says-that-it-is-down",
        checks: &["CM8"],
        patches: &[
            (
                LEAVE,
                "state: MemberState::Left, removed: false, age: 0, author: id }",
                "state: MemberState::Down, removed: false, age: 0, author: id }",
            ),
            (LEAVE, "        self.members.table.enqueue(self.members.local.id, Update::Verdict);\n", ""),
        ],
        by: By::Scenario("members::membership::consecutive_leaves_are_acknowledged"),
    },
    Mutant {
        name: "gossip-without-limit",
        checks: &["CM9"],
        patches: &[(
            "core/src/membership/swim/table/queue.rs",
            "PackResult::Packed if transmissions < limit",
            "PackResult::Packed if transmissions < 8 * limit",
        )],
        by: By::Scenario("members::traffic::update_is_gossiped_a_limited_number_of_times"),
    },
    Mutant {
        name: "datagrams-above-the-mtu",
        checks: &["CM9"],
        patches: &[(
            "core/src/transport/link/writer.rs",
            "let end = start + usize::from(mtu) -",
            "let end = start + 2 * usize::from(mtu) -",
        )],
        by: By::Scenario("members::cluster::one_thousand_nodes_join_through_one_seed_within_10_s"),
    },
    Mutant {
        name: "any-cluster-will-do",
        checks: &["CM10"],
        patches: &[
            (
                "core/src/wire/envelope.rs",
                "if cluster.is_some_and(|cluster| header.cluster != cluster) {",
                "if cluster == Some(1) {",
            ),
            (JOIN, "if join.cluster != cx.config.cluster {", "if join.cluster.is_empty() {"),
        ],
        by: By::Scenario("members::membership::clusters_with_different_names_do_not_merge"),
    },
    Mutant {
        name: "a-cleared-suspect-is-new",
        checks: &["CM11"],
        patches: &[(
            RULES,
            "MemberState::Alive if before == MemberState::Suspect => &[MemberChange::Refuted],",
            "MemberState::Alive if before == MemberState::Suspect => &[MemberChange::Up],",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "no-twin-yields",
        checks: &["CM7", "CM13"],
        patches: &[(
            IDENTITY,
            "return Reaction::Stop { duplicate: rank.boot };",
            "return matched.map_or(Reaction::Nothing, |challenge| Reaction::Jump(challenge.reported));",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-twin-stops-without-a-word",
        checks: &["CM13", "CM14"],
        patches: &[(
            LOCAL,
            "                cx.out.notify(Notice::IdentityConflict { other: duplicate, stopped: true });\n",
            "",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "a-dead-life-is-taken-for-a-twin",
        checks: &["CM14"],
        patches: &[(
            IDENTITY,
            "        self.start_challenge(boot, incarnation, route, now);\n",
            "        if self.rank.boot > 0 {\n            return Reaction::Stop { duplicate: boot };\n        }\n        self.start_challenge(boot, incarnation, route, now);\n",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "healing-is-ten-times-as-rare",
        checks: &["CM7", "CM10"],
        patches: &[(
            HEAL,
            "let interval = cx.config.membership.heal_interval;",
            "let interval = cx.config.membership.heal_interval * 10;",
        )],
        by: By::Sweep,
    },
    Mutant {
        name: "entries-are-not-counted",
        checks: &["CS10"],
        patches: &[("core/src/membership/swim/table.rs", "self.departures.insert(head);", "")],
        by: By::Sweep,
    },
];

fn main() -> ExitCode {
    let mut asked: Vec<String> = env::args().skip(1).collect();
    let only_check = asked.iter().any(|word| word == "--check");
    let stores_plans = asked.iter().any(|word| word == "--store-plans");
    asked.retain(|word| word != "--check" && word != "--store-plans");
    let jobs = match asked.iter().position(|word| word == "-j") {
        Some(at) => asked.drain(at..asked.len().min(at + 2)).nth(1).unwrap_or_else(|| "1".to_owned()),
        None => "2".to_owned(),
    };
    let all: Vec<&Mutant> = [
        MUTANTS,
        age::MUTANTS,
        broadcast::MUTANTS,
        catch_up::MUTANTS,
        election::MUTANTS,
        fixes::MUTANTS,
        identity::MUTANTS,
        kv::MUTANTS,
        locks::MUTANTS,
        paths::MUTANTS,
        procedures::MUTANTS,
        quorum::MUTANTS,
        registers::MUTANTS,
        restarts::MUTANTS,
        seal::MUTANTS,
        shards::MUTANTS,
        store::MUTANTS,
    ]
    .into_iter()
    .flatten()
    .collect();
    if let Some(name) = asked.iter().find(|name| all.iter().all(|mutant| mutant.name != *name)) {
        eprintln!("unknown mutant {name:?}; the names are in tests/mutants/src");
        return ExitCode::from(2);
    }
    let chosen: Vec<&Mutant> = all
        .iter()
        .copied()
        .filter(|mutant| asked.is_empty() || asked.iter().any(|name| name == mutant.name))
        .collect();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if only_check {
        return check(&source, &chosen);
    }

    eprintln!("building the workspace");
    match Workshop::new(&source, Switches::new(&source, &all), jobs) {
        Ok(mut workshop) => {
            workshop.stores_plans = stores_plans;
            run(&workshop, &chosen)
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

/// Runs mutants, and prints what catches each.
fn run(workshop: &Workshop, chosen: &[&Mutant]) -> ExitCode {
    let start = Instant::now();
    println!("{:<52} {:<12} {:<8} {:>6}  seed or test", "mutant", "expected", "caught", "time");
    let (mut survivors, mut stale) = (0, 0);
    for (number, mutant) in (1..).zip(chosen) {
        let started = Instant::now();
        eprintln!("{number} of {}, after {} s: {}", chosen.len(), start.elapsed().as_secs(), mutant.name);
        let (caught, place) = match workshop.run(mutant) {
            Ok(Some(catch)) => catch,
            Ok(None) => {
                survivors += 1;
                ("NO".to_owned(), String::new())
            }
            Err(error) => {
                stale += 1;
                ("STALE".to_owned(), error)
            }
        };
        let (expected, seconds) = (mutant.checks.join(" "), started.elapsed().as_secs());
        println!("{:<52} {expected:<12} {caught:<8} {seconds:>4} s  {place}", mutant.name);
    }
    println!("{} mutants, {survivors} not caught, {stale} stale", chosen.len());
    ExitCode::from(if stale > 0 { 2 } else { u8::from(survivors > 0) })
}

/// Says which mutants do not fit the sources any more.
fn check(source: &Path, chosen: &[&Mutant]) -> ExitCode {
    let mut stale = 0;
    for mutant in chosen {
        if let Err(error) = workshop::check_fit(source, mutant) {
            stale += 1;
            println!("{:<52} STALE {error}", mutant.name);
        }
    }
    println!("{} mutants, {stale} stale", chosen.len());
    ExitCode::from(if stale > 0 { 2 } else { 0 })
}
