//! A fixed sample of the generated networks, whose broadcasts must meet their targets.

#[test]
#[ignore = "long"]
fn generated_networks_meet_their_targets() {
    let mut benchmark = std::process::Command::new(env!("CARGO_BIN_EXE_networks"));
    let output = benchmark.args(["0..6", "--light"]).output().expect("the benchmark starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

// Rules C7, C16 and C17.
#[test]
#[ignore = "long"]
fn difficult_networks_meet_their_targets() {
    let networks = [
        (957_001, "anti-entropy fetches the KV writes of the outage"),
        (957_106, "the markers of the outage do not limit the rate"),
        (957_181, "long KV payloads do not overflow a short queue"),
        (959_372, "the usual loss of a link does not limit the rate"),
        (959_538, "the copies of a KV payload do not overflow the sender's queue"),
        (959_543, "the repair stays with the member that delivers"),
    ];

    for (seed, rule) in networks {
        let mut benchmark = std::process::Command::new(env!("CARGO_BIN_EXE_networks"));
        let output = benchmark.arg(format!("{seed}..{}", seed + 1)).output().expect("the benchmark starts");
        assert!(output.status.success(), "{rule}: {}", String::from_utf8_lossy(&output.stdout));
    }
}

// Rule C13. The member still misses its target for the delay, because its first turn as a delegate fills its uplink.
#[test]
#[ignore = "long"]
fn member_with_a_thin_uplink_is_not_starved_by_forwarding() {
    let mut benchmark = std::process::Command::new(env!("CARGO_BIN_EXE_networks"));
    let output = benchmark.arg("975206..975207").output().expect("the benchmark starts");

    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(", 0 starved a member, 0 collapsed"), "{report}");
}
