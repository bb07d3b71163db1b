use bruit_core::wire::Kind;
use serde_json::json;

use super::*;
use crate::faults::{Act, Preset, trial};
use crate::kernel::Memory;
use crate::network::{Filter, NetworkConfig};

/// Runs the fault phase of three voters that have created the registers, and then suffer `faults`.
fn after_faults(faults: &[Op]) -> Result<(Oracle, Sim<Node>, Plan), Violation> {
    let acts = json!([
        { "at": "0s", "op": "set", "setting": "election.mode", "value": "lease" },
        { "at": "0s", "op": "set", "setting": "election.lease", "value": "2s" },
        { "at": "0s", "op": "name-voters", "voters": 3 },
        { "at": "9s", "op": "register", "node": "n1", "action": "put", "key": "k" },
    ]);
    let plan = Plan {
        nodes: 3,
        preset: Preset::Local,
        network: NetworkConfig::default(),
        acts: serde_json::from_value(acts).expect("the acts are valid"),
        ..Plan::draw(1)
    };

    let config = plan.config();
    let oracle = Oracle::new(Checks::new(&config, trial::ROUND_TRIP, 0).only(&["CM7"]), &config);
    let mut sim = trial::simulation(&plan);
    sim.check(oracle.clone());
    crate::faults::start::begin(&mut sim, &plan)?;
    sim.run_for(Duration::from_secs(12))?;
    faults.iter().try_for_each(|op| sim.apply(op.clone()))?;
    Ok((oracle, sim, plan))
}

#[test]
fn quorum_serves_while_a_failing_disk_stays() -> Result<(), Violation> {
    let (oracle, mut sim, plan) = after_faults(&[Op::Disk { node: Index(2), fails: true }])?;
    oracle.serve_with_quorum(&mut sim, &plan)?;

    let applied = oracle.add_to(sim.applied());
    assert_eq!(
        (applied.quorum_registers, applied.quorum_left_members_out, applied.forced_rosters),
        (1, 1, 0)
    );
    assert!(applied.refused_writes > 0);
    Ok(())
}

#[test]
fn operator_repairs_a_cluster_that_has_lost_its_majority() -> Result<(), Violation> {
    let (oracle, mut sim, plan) = after_faults(&[1, 2].map(|number| Op::Crash { node: Index(number) }))?;
    oracle.serve_with_quorum(&mut sim, &plan)?;
    assert_eq!(sim.applied().forced_rosters, 1);
    Ok(())
}

#[test]
fn operator_forces_a_roster_only_if_the_plan_explains_the_lost_majority() -> Result<(), Violation> {
    let wipe = |node| [Op::Crash { node }, Op::Restart { node, memory: Memory::Amnesia }];
    let wipes = [Index(1), Index(2)].map(wipe).concat();

    // With a current list, the wiped voters would need no operator.
    let outdated_list = Op::NameVoters { voters: 2 };
    let (oracle, mut sim, mut plan) = after_faults(&[vec![outdated_list.clone()], wipes.clone()].concat())?;
    plan.acts.retain(|act| !matches!(act.op, Op::NameVoters { .. }));
    plan.acts.push(Act { at: Duration::ZERO, op: outdated_list });

    let violation = oracle.serve_with_quorum(&mut sim, &plan).expect_err("the plan loses no disk");
    assert_eq!((violation.check, sim.applied().forced_rosters), ("CE6", 0));

    plan.acts.extend(wipes.into_iter().map(|op| Act { at: Duration::ZERO, op }));
    oracle.serve_with_quorum(&mut sim, &plan)?;
    assert_eq!(sim.applied().forced_rosters, 1);
    Ok(())
}

#[test]
fn quorum_that_commits_nothing_is_detected() -> Result<(), Violation> {
    let (oracle, mut sim, plan) = after_faults(&[])?;
    sim.set_filter(Some(Filter::without(&[Kind::RegisterBatch, Kind::Forward])));

    let violation = oracle.serve_with_quorum(&mut sim, &plan).expect_err("no replica responds");
    assert!(violation.text.contains("did not commit a register"), "{violation}");
    Ok(())
}

#[test]
fn owned_shard_that_does_not_answer_is_detected() -> Result<(), Violation> {
    let (oracle, mut sim, mut plan) = after_faults(&[])?;
    let acts = json!([
        { "at": "0s", "op": "open-shards", "name": "set", "count": 2 },
        { "at": "0s", "op": "shard-request", "node": "n1", "bytes": 8, "within": "1s" },
    ]);
    plan.acts = serde_json::from_value(acts).expect("the acts are valid");
    plan.acts.iter().try_for_each(|act| sim.apply(act.op.clone()))?;
    sim.run_for(Duration::from_secs(20))?;
    sim.set_filter(Some(Filter::without(&[Kind::ChannelFrame, Kind::Forward])));

    let violation = oracle.await_answers(&mut sim, &plan).expect_err("no request arrives");
    assert_eq!(violation.check, "CH9", "{violation}");
    Ok(())
}

#[test]
fn agreement_is_awaited_and_then_counted_once() -> Result<(), Violation> {
    let (oracle, mut sim, _) = after_faults(&[Op::Crash { node: Index(0) }])?;
    oracle.await_agreement(&mut sim)?;

    assert_eq!(sim.cluster().node(Index(1)).map(|node| node.live_members().count()), Some(2));
    assert_eq!(oracle.audit.of("CM7"), 2);
    Ok(())
}
