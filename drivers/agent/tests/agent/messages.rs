//! Tests of the binary's messages for unusual input: a duplicate name, a trailing comma, a long name.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use crate::support::{
    Agent, JsonLines, KillOnDrop, bruit, cluster_name, signal, start_pair, start_trio, wait_until,
};

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn duplicate_name_is_logged_by_both_agents() {
    let [dir, other_dir] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let a = Agent::start(dir.path(), "a", &[]);
    let duplicate = Agent::start(other_dir.path(), "a", &[&a.addr]);
    duplicate.wait("the holder", |line| line["event"] == "held" && line["addr"] == a.addr.as_str());
    let logged = a.wait("the twin", |line| line["event"] == "trouble");
    let text = logged["text"].as_str().expect("a string");
    assert!(
        text.contains(&duplicate.addr) && text.contains("the name a") && text.contains("--name"),
        "{text}"
    );
    assert!(duplicate.cli_ok(&["members"]).contains("waiting for its name"), "there is no member to list");
}

#[test]
fn datagram_send_errors_are_logged_at_debug_level() {
    let dir = tempfile::tempdir().expect("a directory");
    let help = bruit().args(["agent", "--help"]).output().expect("the process runs");
    let help = String::from_utf8(help.stdout).expect("valid UTF-8");
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(help.contains("`debug` also logs datagram send errors to standard error"), "{help}");

    for (level, is_logged) in [("info", false), ("debug", true)] {
        let mut command = bruit();
        command.args(["agent", "--cluster", "test", "--preset", "local", "--bind", "127.0.0.1:0", "--json"]);
        // Sending to an IPv6 address from an IPv4 socket fails.
        command.args(["--join", "[::1]:9", "--log-level", level, "--control"]).arg(dir.path().join(level));
        let errors = dir.path().join(format!("{level}.errors"));
        command.stdout(Stdio::piped()).stderr(std::fs::File::create(&errors).expect("created"));
        let mut child = KillOnDrop(command.spawn().expect("the process starts"));

        // The agent logs `up` only after it has tried to join.
        JsonLines::of(&mut child.0).wait("up", |line| line["event"] == "up");
        signal(&child.0, "TERM");
        assert_eq!(child.0.wait().expect("the process exits").code(), Some(0));

        let logged = std::fs::read_to_string(errors).expect("valid UTF-8");
        assert_eq!(logged.contains("a datagram could not be sent"), is_logged, "{logged}");
    }
}

#[test]
fn unusable_seed_addresses_are_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let b = Agent::start(dir.path(), "b", &[&format!(" {}, [::1]:9,", a.addr)]);
    let logged = b.wait("the other family", |line| line["event"] == "trouble");
    let text = logged["text"].as_str().expect("a string");
    assert!(text.contains("[::1]:9 has only IPv6 addresses") && text.contains("bind [::]:"), "{text}");
    b.wait_member("up", "a");
    let peers = b.cli_ok(&["peers", "list"]);
    assert!(peers.contains("[::1]:9 (not reachable from this agent's address)"), "{peers}");

    let c = Agent::start(dir.path(), "c", &[""]);
    c.wait("an empty list", |line| line["event"] == "no-seed");
    assert!(c.cli_ok(&["broadcast", "hello"]).contains("this is currently the only member"));
    assert_eq!(c.cli_ok(&["join", &format!("{},", a.addr)]).lines().count(), 1);
    c.wait_member("up", "a");
    assert_eq!(c.cli(&["join", " ,"]).status.code(), Some(3));

    let output =
        bruit().args(["agent", "--cluster", "test", "--bind", "127.0.0.1:0", "--join", "web-1"]).output();
    let output = output.expect("the process runs");
    assert_eq!(
        (output.status.code(), output.stdout.as_slice()),
        (Some(3), &b""[..]),
        "the agent fails before it starts"
    );
    assert!(
        stderr(&output).contains("--join: \"web-1\" is not host:port: the port is missing"),
        "{}",
        stderr(&output)
    );
}

/// A command whose default sockets are in this directory.
fn with_runtime_dir(dir: &Path) -> Command {
    let mut command = bruit();
    command.env("XDG_RUNTIME_DIR", dir);
    command
}

#[test]
fn default_socket_is_found_by_member_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let pod = "payments-api-5d9c7b6f4d-x2x9k.payments.svc.cluster.local";
    let pairs =
        [("payments-production-eu-central-1", pod), ("shop", "eu-1"), ("shop-eu", "1"), ("depot", "eu-1")];
    let start = |(cluster, name)| {
        let mut agent = with_runtime_dir(dir.path());
        agent.args(["agent", "--bind", "127.0.0.1:0", "--json", "--cluster", cluster, "--name", name]);
        let mut child = agent.stdout(Stdio::piped()).spawn().expect("the process starts");
        let first = JsonLines::of(&mut child).wait("listening", |line| line["event"] == "listening");
        (child, first["control"].as_str().expect("a path").to_owned())
    };
    let mut agents = pairs.map(start);

    let members = |control: &str| {
        let output = with_runtime_dir(dir.path())
            .args(["members", "--control", control])
            .output()
            .expect("the process runs");
        String::from_utf8(output.stdout).expect("valid UTF-8")
    };
    for ((_, control), (_, name)) in agents.iter().zip(pairs) {
        assert!(members(control).contains(name), "{control}");
    }

    let by_name = |name: &str| {
        with_runtime_dir(dir.path()).args(["members", "--control", name]).output().expect("the process runs")
    };
    let ambiguous = by_name("eu-1");
    assert!(
        stderr(&ambiguous).contains("several agents have the name eu-1; select one with --control: "),
        "{ambiguous:?}"
    );

    let (depot, _) = &mut agents[3];
    depot.kill().and_then(|()| depot.wait()).expect("the process exits");
    assert!(String::from_utf8_lossy(&by_name("eu-1").stdout).contains("eu-1"), "the name is now unambiguous");
    let unknown = by_name("nobody");
    assert!(stderr(&unknown).contains("logs its socket path"), "{}", stderr(&unknown));

    let several = with_runtime_dir(dir.path()).arg("members").output().expect("the process runs");
    assert!(
        agents[..3].iter().all(|(_, control)| stderr(&several).contains(control)),
        "{}",
        stderr(&several)
    );

    for (child, _) in &mut agents {
        child.kill().and_then(|()| child.wait()).expect("the process exits");
    }
}

#[test]
fn socket_path_errors_mention_the_control_option() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("file");
    std::fs::write(&file, "").expect("written");
    let agent = ["agent", "--cluster", "test", "--bind", "127.0.0.1:0"];
    let nowhere = with_runtime_dir(&file).args(agent).output().expect("the process runs");
    assert!(stderr(&nowhere).contains("--control"), "{}", stderr(&nowhere));

    let long = dir.path().join("x".repeat(120));
    for args in [&agent[..], &["members"]] {
        let long = bruit().args(args).arg("--control").arg(&long).output().expect("the process runs");
        assert_eq!(long.status.code(), Some(3));
        assert!(stderr(&long).contains("socket path too long"), "{}", stderr(&long));
    }
}

#[test]
#[ignore = "long"]
fn request_to_a_suspended_agent_gets_a_readable_timeout_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b] = start_pair(dir.path());
    b.signal("STOP");
    let silent = stderr(&a.cli(&["ping", "b"]));
    assert!(silent.contains(&format!("b at {} did not respond", b.addr)), "{silent}");
    let frozen = stderr(&b.cli(&["members"]));
    assert!(frozen.contains("did not respond within 10.0s"), "{frozen}");
    b.signal("CONT");
}

#[test]
fn quorum_loss_message_lists_the_voters_that_have_left() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = start_trio(dir.path(), &["--elect", "lease"], "[election]\nlease = '1s'\n");
    let file = dir.path().join("voters");
    std::fs::write(&file, "a\nb\nc\n").expect("written");
    let set = ["roster", "set", file.to_str().expect("a UTF-8 path")];
    a.cli_ok(&set);
    let token = |agent: &Agent| agent.cli(&["leader", "--token"]).status.success();
    wait_until("a leader", || [&a, &b, &c].into_iter().any(token).then_some(()));

    let follower = [&a, &b, &c].into_iter().find(|agent| !token(agent)).expect("a follower exists");
    wait_until("the others know it", || follower.cli_ok(&["leader"]).contains("token").then_some(()));
    std::fs::write(&file, "a\n").expect("written");
    let refused = stderr(&follower.cli(&set));
    assert!(refused.contains("one voter"), "the leader's reason reaches the follower: {refused}");

    for agent in [&b, &c] {
        let left = agent.cli_ok(&["leave"]);
        assert!(
            left.contains(&format!("{} is still a voter: ", agent.name)) && left.contains("--permanent"),
            "{left}"
        );
    }

    wait_until("nobody leads", || a.cli_ok(&["leader"]).starts_with("none").then_some(()));
    let status = a.cli_ok(&["status"]);
    assert!(status.contains("b     left") && status.contains("b, c have left but still count"), "{status}");

    std::fs::write(&file, "a\n").expect("written");
    let refused = stderr(&a.cli(&set));
    assert!(
        refused
            .contains("no leader: 1 of 3 voters are up, and 2 must be; b and c have left. Start one of them")
            && refused.contains("permanently lost, run `bruit recover`"),
        "{refused}"
    );
    a.cli_ok(&[&set[..], &["--force"]].concat());
}

#[test]
fn unusual_valid_command_lines_succeed() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    assert_eq!(
        a.cli_ok(&["members", "--status", "down"]),
        "none of the 1 known members matches the filter\n"
    );
    assert!(a.cli_ok(&["members", "--status", "up"]).contains("this agent"));

    let settings = dir.path().join("settings.toml");
    std::fs::write(&settings, "\u{feff}[membership]\r\nprobe_interval = '1s'\r\n").expect("written");
    let estimate = bruit()
        .args(["estimate", "--nodes", "9", "--config"])
        .arg(&settings)
        .output()
        .expect("the process runs");
    assert_eq!(estimate.status.code(), Some(0), "{}", stderr(&estimate));
    assert!(bruit().args(["help", "put"]).output().expect("the process runs").status.success());
}

#[test]
fn recreated_container_takes_its_name_from_the_state_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut former = Agent::start(dir.path(), "old-host", &[]);
    former.cli_ok(&["leave"]);
    assert_eq!(former.wait_exit(), Some(0));

    let mut command = bruit();
    command.args(["agent", "--json", "--cluster", &cluster_name(), "--bind", "127.0.0.1:0", "--control"]);
    command.arg(dir.path().join("new.sock")).arg("--state").arg(dir.path().join("old-host"));
    let mut recreated = command.stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = JsonLines::of(&mut recreated);

    let named = lines.wait("the name", |line| line["event"] == "named");
    assert!(
        named["text"].as_str().is_some_and(|text| text.starts_with("using the name old-host from")),
        "{named}"
    );
    lines.wait("up", |line| line["event"] == "up" && line["member"]["name"] == "old-host");

    recreated.kill().expect("the process runs");
    recreated.wait().expect("the process exits");
}

#[test]
fn empty_key_and_zero_durations_are_usage_errors() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    for (args, reason) in [
        (&["put", "", "x"][..], "the key is empty"),
        (&["put", "k", "x", "--ttl", "0s"], "must be at least 1ms"),
        (&["broadcast", "--report", "0s", "x"], "must be at least 1ms"),
    ] {
        let refused = a.cli(args);
        assert_eq!((refused.status.code(), refused.stdout.as_slice()), (Some(3), &b""[..]), "{args:?}");
        assert!(stderr(&refused).contains(reason), "{args:?}: {}", stderr(&refused));
    }
    assert_eq!(a.cli(&["get", "k"]).status.code(), Some(1));
}

#[test]
fn archived_state_is_selected_by_cluster_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let voters = dir.path().join("voters");
    std::fs::write(&voters, "a\n").expect("written");
    let set = ["roster", "set", voters.to_str().expect("a UTF-8 path")];
    for cluster in ["staging", "test-2"] {
        let mut a = Agent::start_with(dir.path(), "a", &[], &["--cluster", cluster], "");
        a.cli_ok(&set);
        a.cli_ok(&["put", "both", &format!(" in {cluster}\n")]);
        a.cli_ok(&["put", &format!("only-{cluster}"), "x"]);
        a.signal("TERM");
        assert_eq!(a.wait_exit(), Some(0));

        // Releases before 0.2 archived the state like this, at a start in another cluster.
        let tag = bruit::core::wire::cluster_tag(cluster);
        for name in ["life", "roster", "map"] {
            let file = |suffix: &str| dir.path().join("a").join(format!("{name}.{suffix}"));
            std::fs::rename(file("slot"), file(&format!("of-{tag:016x}.slot"))).expect("renamed");
        }
    }

    let a = Agent::start_with(dir.path(), "a", &[], &["--cluster", "prod"], "");
    let archived = |args: &[&str]| {
        let output = bruit().args(["archived", "--state"]).arg(dir.path().join("a")).args(args).output();
        output.expect("the process runs")
    };
    let restore = |listed: &Output| {
        std::fs::write(&voters, &listed.stdout).expect("written");
        a.cli(&set)
    };

    for args in [&[][..], &["--json"]] {
        let refused = restore(&archived(args));
        assert_eq!(refused.status.code(), Some(3));
        assert!(
            stderr(&refused).contains("select one with `bruit archived --state DIR --cluster "),
            "{refused:?}"
        );
        let restored = restore(&archived(&[args, &["--cluster", "staging"]].concat()));
        assert_eq!(restored.status.code(), Some(0), "{}", stderr(&restored));
    }

    assert_eq!(
        archived(&["--key", "both", "--cluster", "staging"]).stdout,
        b" in staging\n",
        "byte for byte"
    );
    assert_eq!(archived(&["--key", "only-test-2"]).stdout, b"x");
    assert!(stderr(&archived(&["--key", "both"])).contains("select one with --cluster: "));
    assert!(stderr(&archived(&["--key", "other"])).contains("key \"other\" not found in the archived state"));

    let none = archived(&["--cluster", "stagin"]);
    assert_eq!(none.status.code(), Some(1));
    assert!(stderr(&none).contains("available: ") && stderr(&none).contains("staging"), "{}", stderr(&none));
}

#[test]
fn json_flag_overrides_other_output_formats() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let stats = a.cli_ok(&["--json", "stats", "--format", "prometheus"]);
    let stats: serde_json::Value = serde_json::from_str(&stats).expect("JSON");
    assert_eq!(stats["stats"]["name"], "a");
    // `aside` is the hidden alias of `archived`.
    let archived = bruit()
        .args(["--json", "archived", "--state"])
        .arg(dir.path().join("a"))
        .output()
        .expect("the process runs");
    let archived: serde_json::Value = serde_json::from_slice(&archived.stdout).expect("JSON");
    assert_eq!(archived, serde_json::json!({ "aside": [] }));
}

#[test]
fn invalid_numbers_and_long_names_get_readable_errors() {
    let agent = ["agent", "--cluster", "test", "--bind", "127.0.0.1:0"];
    for (args, reason) in [
        (&["--id", "0"][..], "an id must be a positive integer, such as 42 or n42"),
        (&["--id", "x"], "an id must be a positive integer, such as 42 or n42"),
        (&["--priority", "high"], "a priority must be an integer from 0 to 4294967295"),
        (&["--priority", "-1"], "a priority must be an integer from 0 to 4294967295"),
        (&["--name", &"x".repeat(65)], "--name has 65 bytes, but must have 0 to 64"),
    ] {
        let output = bruit().args(agent).args(args).output().expect("the process runs");
        assert!(stderr(&output).contains(reason), "{args:?}: {}", stderr(&output));
    }

    let long = bruit().args(["agent", "--cluster", &"x".repeat(65)]).output().expect("the process runs");
    assert!(stderr(&long).starts_with("bruit: --cluster has 65 bytes"), "{}", stderr(&long));
    let none = bruit().args(["estimate", "--nodes", "0"]).output().expect("the process runs");
    assert!(stderr(&none).contains("must be a positive integer"), "{}", stderr(&none));
}

#[test]
fn file_passed_as_a_directory_gets_a_readable_error() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    for option in ["--state", "--journal"] {
        let mut agent = bruit();
        agent.args(["agent", "--cluster", "test", "--bind", "127.0.0.1:0", option]).arg(file.path());
        let refused = agent.output().expect("the process runs");
        assert!(stderr(&refused).contains("it is a file, not a directory"), "{}", stderr(&refused));
    }
}

#[test]
fn agent_starts_despite_a_damaged_epoch_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut a = Agent::start(dir.path(), "a", &[]);
    a.cli_ok(&["put", "k", "v"]);
    a.signal("TERM");
    assert_eq!(a.wait_exit(), Some(0));

    std::fs::write(dir.path().join("a/epoch.slot"), "").expect("written");
    let a = Agent::start(dir.path(), "a", &[]);
    let logged = a.wait("the damage", |line| line["event"] == "trouble");
    let text = logged["text"].as_str().expect("a string");
    assert!(text.contains("epoch.slot is damaged") && text.ends_with("a/epoch.damaged.slot"), "{text}");
    assert_eq!(a.cli_ok(&["get", "k"]), "v\n");
}
