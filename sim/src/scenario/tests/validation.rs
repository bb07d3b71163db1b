//! Scenarios and fault plans refuse the same values, with the same message.

use crate::faults::Plan;
use crate::scenario::Scenario;

fn scenario(step: &str) -> Scenario {
    let text = format!("name = 'x'\nabout = 'y'\nnodes = 3\nfor = '9s'\nstep = [{{ at = '1s', {step} }}]");
    toml::from_str(&text).expect("the syntax is valid")
}

fn plan(scenario: &Scenario) -> Plan {
    Plan { nodes: scenario.nodes, acts: scenario.steps.clone(), stay_down: Vec::new(), ..Plan::draw(1) }
}

/// The test cases. Each has a scenario step with a `#` placeholder, a value at the limit, and a value beyond
/// it.
const LIMITS: &[(&str, i64, i64)] = &[
    ("op = 'spawn', count = #", 100_000, 100_001),
    ("op = 'heal', cut = #", 1, 0),
    ("op = 'set-meta', node = 'n1', bytes = #", 512, 513),
    ("op = 'broadcast', node = 'n1', bytes = #", 65_536, 4_000_000_000),
    ("op = 'broadcast', node = 'n1', count = #", 1_000_000, 1_000_001),
    ("op = 'kv', node = 'n1', key = 1, count = #", 2_048, 2_049),
    ("op = 'kv', node = 'n1', key = #", 4_294_967_294, 4_294_967_295),
    ("op = 'write', node = 'n1', key = 1, bytes = #", 65_536, 65_537),
    ("op = 'query', node = 'n1', within = '1s', bytes = #", 1_024, 1_025),
    ("op = 'query-to', node = 'n1', to = 'n2', within = '#s'", 3_600, 3_601),
    ("op = 'roster', node = 'n1', voters = #", 100_000, 100_001),
    ("op = 'voters', node = 'n1', voters = 1, first = 'n#'", 3, 4),
    ("op = 'name-voters', voters = #", 4_096, 4_097),
    ("op = 'open-shards', name = 's', count = #", 4_096, 4_097),
    ("op = 'open-shards', name = 's', count = #", 1, 0),
    ("op = 'key-file', keys = [#]", 3, 4),
    ("op = 'clock-rate', node = 'n1', ppm = #", -1_000_000, -1_000_001),
    ("op = 'partition', cut.bridge = { left = '', right = 'n#' }", 3, 4),
    (
        "op = 'partition', cut.isolate.nodes = 'n1', gray = { loss_ppm = #, delay = '0s' }",
        1_000_000,
        1_000_001,
    ),
    (
        "op = 'network', network.links = [{ from = 'n1', to = 'n2', link.corrupt_ppm = # }]",
        1_000_000,
        1_000_001,
    ),
    ("op = 'every', period = '1s', until = '5s', do = [{ op = 'replay', count = # }]", 1_000_000, 1_000_001),
];

#[test]
fn plans_and_scenarios_have_the_same_limits() {
    for (step, valid, invalid) in LIMITS {
        let accepted = scenario(&step.replace('#', &valid.to_string()));
        assert_eq!(accepted.validate(), Ok(()));
        assert_eq!(plan(&accepted).validate(), Ok(()));

        let refused = scenario(&step.replace('#', &invalid.to_string()));
        let error = refused.validate().expect_err(step).to_string();
        assert!(error.contains(&invalid.to_string()), "{error}");
        assert_eq!(plan(&refused).validate(), Err(error.replace("step 1", "act 1")));
    }
}

#[test]
fn a_step_must_follow_the_spawn_of_its_process() {
    let spawn = "op = 'spawn', count = 1";
    let crash = "op = 'crash', node = 'n4'";
    let validate = |first: &str, at: &str, second: &str| {
        scenario(&format!("{first} }}, {{ at = '{at}', {second}"))
            .validate()
            .map_err(|error| error.to_string())
    };

    assert_eq!(validate(spawn, "1s", crash), Ok(()));
    assert_eq!(validate(crash, "0s", spawn), Ok(()));
    assert_eq!(validate("op = 'spawn', count = 2, through = 'n4'", "1s", crash), Ok(()));
    for refused in [validate(crash, "1s", spawn), validate(spawn, "0s", crash)] {
        assert!(refused.is_err_and(|error| error.contains("(crash): names n4 before it starts")));
    }

    let every =
        format!("op = 'every', period = '2s', until = '8s', do = [{{ op = 'heal-all' }}, {{ {crash} }}]");
    assert_eq!(validate(&every, "2s", spawn), Ok(()));
    assert!(validate(&every, "4s", spawn).is_err());
    assert_eq!(validate("op = 'partition', partition.isolate.nodes = 'n4'", "2s", spawn), Ok(()));
}

#[test]
fn plan_with_loss_above_100_percent_is_rejected() {
    let mut plan = Plan::draw(1);
    plan.network.link = plan.network.link.with_loss(2_000_000);
    assert_eq!(plan.validate(), Err("`link.loss` is 2000000, and must be at most 1000000".into()));
}

#[test]
fn ttl_limit_depends_on_lease_setting() {
    let longer_lease = "at = '0s', op = 'set', setting = 'election.lease', value = '10s'";
    for op in ["op = 'toggle-lock', node = 'n1'", "op = 'open-shards', count = 8"] {
        let step = format!("{op}, name = 'x', ttl = '30s'");
        let error = scenario(&step).validate().expect_err(op).to_string();
        assert!(error.contains("`ttl` is 30s"), "{error}");
        assert_eq!(scenario(&format!("{step} }}, {{ {longer_lease}")).validate(), Ok(()));
    }
}
