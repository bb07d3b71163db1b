use core::time::Duration;

use bruit_core::{Config, Time};

use super::*;
use crate::base::Index;
use crate::kernel::{LeaderFault, Op, Violation};
use crate::network::{InFlight, Partition};
use bruit_core::broadcast::{FirstPhase, Order, PersistSeen, Repair};

#[test]
#[ignore = "long"]
fn generated_plans_are_valid() {
    let generations = (0..200).map(|seed| Generator::Generations.plan(seed));
    let topology = (0..200).map(|seed| Generator::Topology.plan(seed));
    let wide = (0..600).map(|seed| Generator::Wide.plan(seed));
    let mixed = (0..400).flat_map(|seed| {
        [
            Generator::Mixed,
            Generator::Small,
            Generator::Restarts,
            Generator::Layers,
            Generator::Procedures,
            Generator::Age,
        ]
        .map(|generator| generator.plan(seed))
    });

    for plan in (0..200).map(Plan::draw).chain(wide).chain(generations).chain(topology).chain(mixed) {
        let seed = plan.seed;
        let text = serde_json::to_string(&plan).expect("a plan can be serialized");
        assert_eq!(serde_json::from_str::<Plan>(&text).expect("a serialized plan can be parsed"), plan);
        assert!(plan.acts.is_sorted_by_key(|act| act.at));
        assert!(plan.acts.iter().all(|act| act.at < plan.safety), "seed {seed}");
        assert_eq!(plan.validate(), Ok(()), "seed {seed}");
    }
}

#[test]
fn spawn_times_in_a_plan_are_distinct() {
    for seed in 0..2_000 {
        let plan = Generator::Wide.plan(seed);
        let spawn_times = plan.acts.iter().filter(|act| act.op.births() > 0).map(|act| act.at);
        let spawn_times: Vec<Duration> = spawn_times.collect();
        assert!(spawn_times.is_sorted_by(|previous, next| previous < next), "seed {seed}: {spawn_times:?}");
    }
}

/// If this hash changes, recorded seeds no longer produce the same plans.
#[test]
fn basic_plan_of_a_seed_never_changes() {
    let text: String = (0..50)
        .map(|seed| serde_json::to_string(&Plan::draw(seed).acts).expect("acts can be serialized"))
        .collect();
    assert_eq!(crate::base::hash_bytes(text.as_bytes()), 17_979_272_224_291_315_745);
}

#[test]
fn plan_with_unknown_process_is_rejected() {
    let mut plan = Plan::draw(1);
    plan.nodes = 16;
    plan.acts = vec![Act { at: Duration::ZERO, op: Op::Crash { node: Index(998) } }];
    assert_eq!(plan.validate(), Err("act 1 (crash): names n999, and must name n1 to n16".into()));
    plan.acts = vec![Act { at: Duration::ZERO, op: Op::Replace { former: Index(16) } }];
    assert_eq!(plan.validate(), Ok(()), "n17 is started by this act");
}

#[test]
fn lease_that_a_member_or_the_checks_cannot_use_is_rejected() {
    for (millis, is_valid) in [(0, true), (1, false), (2_000, true), (6_000, false)] {
        let op = Op::SetLease { nodes: vec![Index(0)], lease: Duration::from_millis(millis) };
        let plan = Plan { acts: vec![Act { at: Duration::ZERO, op }], ..Generator::Procedures.plan(0) };
        assert_eq!(plan.validate().is_ok(), is_valid, "{millis} ms");
    }
}

#[test]
fn long_lease_must_be_corrected_later_in_time_whatever_the_order_of_the_acts() {
    let set_lease = |at, lease| Act {
        at: Duration::from_secs(at),
        op: Op::SetLease { nodes: vec![Index(0)], lease: Duration::from_secs(lease) },
    };
    let is_valid = |acts| Plan { acts, ..Generator::Procedures.plan(0) }.validate().is_ok();

    assert!(is_valid(vec![set_lease(2, 2), set_lease(1, 6)]));
    assert!(!is_valid(vec![set_lease(2, 6), set_lease(1, 2)]));
}

#[test]
fn crash_at_a_write_keeps_exactly_the_earlier_writes() -> Result<(), Violation> {
    for (skip, stored, all) in [(0, false, false), (0, true, true), (1, false, true), (1, true, false)] {
        let mut sim = trial::nodes(1, Config::lan("sim"));
        let nodes = vec![Index(0), Index(1)];
        let down = Duration::from_secs(2);
        sim.apply(Op::CrashAtWrite { nodes, skip, stored, all, within: down, down })?;
        sim.spawn_many(2)?;
        while sim.applied().crashes == 0 && sim.step(Time::from_secs(1))? {}

        let slots: usize = sim.cluster().entries.iter().map(|entry| entry.host.disk.latest().len()).sum();
        assert_eq!(slots, skip as usize + usize::from(stored));
        assert_eq!(sim.cluster().running().count(), usize::from(!all));

        sim.run_for(down * 2)?;
        assert_eq!(sim.cluster().running().count(), 2);
    }
    Ok(())
}

#[test]
fn partition_of_a_leader_fault_is_not_taken_for_a_planned_one() -> Result<(), Violation> {
    let isolate = Op::Leader { fault: LeaderFault::Isolate, lasts: Duration::from_micros(1) };
    let cut = Partition::Split { groups: vec![vec![Index(0)]] };
    let split = Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts: None, gray: None };
    let acts = [(1, isolate), (2, split)].map(|(seconds, op)| Act { at: Duration::from_secs(seconds), op });
    let plan = Plan { nodes: 3, kinds: vec![Kind::Split], acts: acts.to_vec(), ..Plan::draw(1) };

    let mut sim = trial::nodes(1, plan.config());
    start::begin(&mut sim, &plan)?;
    sim.run_for(Duration::from_secs(5))?;
    assert_eq!(plan.idle_kinds(&sim.applied()), []);
    Ok(())
}

fn broadcasts(plan: &Plan) -> impl Iterator<Item = (u32, u32)> {
    plan.acts.iter().filter_map(|act| {
        let (Op::Broadcast { bytes, count, .. } | Op::Write { bytes, count, .. }) = act.op else {
            return None;
        };
        Some((bytes, count))
    })
}

type Feature = (&'static str, fn(&Plan) -> bool);

#[test]
fn generators_cover_all_fault_kinds_and_settings() {
    let basic: Vec<Plan> = (0..400).map(Plan::draw).collect();
    let wide: Vec<Plan> = (0..400).map(|seed| Generator::Wide.plan(seed)).collect();
    let generations: Vec<Plan> = (0..400).map(|seed| Generator::Generations.plan(seed)).collect();
    let topology: Vec<Plan> = (0..400).map(|seed| Generator::Topology.plan(seed)).collect();

    let all = [
        (&basic, &Kind::BASIC[..]),
        (&wide, &Kind::WIDE[..]),
        (&generations, &Kind::LIVES[..]),
        (&topology, &Kind::ROADS[..]),
    ];
    for (plans, kinds) in all {
        for kind in kinds {
            let matching = plans.iter().filter(|plan| plan.kinds.contains(kind)).count();
            assert!((10..350).contains(&matching), "{} of 400 plans have {}", matching, kind.name());
        }
    }

    let features: [Feature; 8] = [
        ("no broadcast", |plan| broadcasts(plan).count() == 0),
        ("a relay", |plan| matches!(plan.broadcast.first, FirstPhase::Relay { .. })),
        ("a group", |plan| matches!(plan.broadcast.first, FirstPhase::Multicast { group: Some(_) })),
        ("a pull", |plan| matches!(plan.broadcast.repair, Repair::Ask(_))),
        ("an order", |plan| plan.broadcast.order == Order::Origin),
        ("a disk", |plan| plan.broadcast.persist_seen == PersistSeen::BeforeDelivery),
        ("a burst", |plan| broadcasts(plan).any(|(_, count)| count > 10)),
        ("fragments", |plan| broadcasts(plan).any(|(bytes, _)| bytes > 10_000)),
    ];
    for (feature, has) in features {
        let matching = basic.iter().filter(|plan| has(plan)).count();
        assert!((20..350).contains(&matching), "{matching} of 400 plans have {feature}");
    }

    for plans in [&basic, &wide] {
        assert!(plans.iter().any(|plan| plan.kinds.len() <= 2));
        assert!(plans.iter().any(|plan| plan.kinds.len() >= 9));
    }

    for field in Field::ALL {
        let matching = wide.iter().filter(|plan| plan.settings.iter().any(|setting| setting.field == field));
        assert!((8..200).contains(&matching.count()), "{}", field.name());
    }
}

/// Fails if a check needs a frequent event, but is missing from the observers of that event.
#[test]
#[ignore = "long"]
fn dispatch_changes_only_the_evaluations_of_sampled_checks() {
    let mut unevaluated: std::collections::BTreeSet<&str> =
        crate::checks::promises().map(|(id, _)| id).collect();
    let count = unevaluated.len();

    for seed in 0..40 {
        let plan = Generator::Small.plan(seed);
        let full = trial::run(&plan, Vec::new());
        let sampled = trial::run_sampled(&plan);
        assert_eq!(full.trace.value(), sampled.trace.value(), "seed {seed}");
        assert_eq!(full.verdict, sampled.verdict, "seed {seed}");

        for ((id, expected), (_, sampled_count)) in full.judged.into_iter().zip(sampled.judged) {
            assert!(
                sampled_count == expected || crate::checks::SAMPLED.contains(&id),
                "seed {seed}, {id}: {sampled_count} of {expected}"
            );
            if sampled_count > 0 {
                unevaluated.remove(id);
            }
        }
    }

    assert!(unevaluated.len() <= count / 10, "too many checks were not compared: {unevaluated:?}");
}
