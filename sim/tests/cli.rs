//! Tests of the `bruit-sim` command: exit codes, error messages and deterministic output.

use std::process::{Command, Output};

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bruit-sim"));
    command.args(arguments).env_remove("CLICOLOR_FORCE").env_remove("NO_COLOR");
    command
}

fn bruit_sim(arguments: &[&str]) -> Output {
    command(arguments).output().expect("the binary runs")
}

/// Runs the tour with `seed` and returns its piped output.
fn tour(seed: &str) -> String {
    String::from_utf8(bruit_sim(&["--seed", seed]).stdout).expect("the text is UTF-8")
}

/// Returns a temporary path that is unique to this test process.
fn temp_path(name: &str) -> String {
    let path = std::env::temp_dir().join(format!("bruit-sim-{}-{name}", std::process::id()));
    path.into_os_string().into_string().expect("the text is UTF-8")
}

#[track_caller]
fn assert_usage_error(arguments: &[&str], part: &str) {
    let output = bruit_sim(arguments);
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(3), "{text}");
    assert!(text.contains(part), "{text}");
}

#[test]
fn rejected_scenario_step_is_reported_to_the_user() {
    // The lock step is rejected, because this scenario does not enable leases.
    let path = temp_path("rejected.toml");
    let step = "[[step]]\nat = '1s'\nop = 'toggle-lock'\nnode = 'n2'\nname = 'job'\n";
    std::fs::write(&path, format!("name = 'x'\nabout = 'y'\nnodes = 2\nfor = '2s'\n{step}{step}"))
        .expect("the file is written");

    let text = bruit_sim(&["run", &path]).stdout;
    let json = bruit_sim(&["run", &path, "--json"]).stdout;
    let sweep = bruit_sim(&["sweep", "--scenario", &path, "--seeds", "0..2"]).stderr;
    std::fs::remove_file(&path).expect("the file exists");

    for output in [text, json, sweep] {
        let output = String::from_utf8_lossy(&output);
        assert_eq!(output.matches("and rejects it").count(), 1, "{output}");
        assert!(output.contains("job") && output.contains("(2 times in this run)"), "{output}");
    }
}

#[test]
fn usage_error_includes_its_cause() {
    assert_usage_error(&["fly"], "unrecognized subcommand");
    assert_usage_error(&["sweep", "--seeds", "5..5"], "not a range of seeds");
    assert_usage_error(&["run", "nowhere.toml"], "nowhere.toml");
    assert_usage_error(&["--checks", "run", "tour"], "only to the tour");
    assert_usage_error(&["run", "tour", "--nodes", "0"], "`nodes` is 0");
    assert_usage_error(&["run", "--nodes", "5"], "SCENARIO");
    assert_usage_error(&["run", "playground.html#nodes=8&9s=fly:n1"], "use crash:n4");
    assert_usage_error(&["run", "nodes=8&9s=crash:n8", "--nodes", "7"], "there is no n8, only n1 to n7");
    assert_usage_error(
        &["sweep", "--plans", "deep"],
        "use mixed, small, restarts, procedures, age, layers, basic, wide, elections",
    );
    assert_usage_error(&["bench", "--nodes", "0"], "0 is not in 1..");
    assert_usage_error(&["replay"], "SEED");
    assert_usage_error(&["replay", "--from", "nowhere.json"], "nowhere.json");
}

#[test]
#[ignore = "long"]
fn similar_lines_are_collapsed_only_in_text_output() {
    let starts = |extra_args: &[&str]| {
        let output = bruit_sim(&[&["run", "many", "--nodes", "150", "--no-checks"], extra_args].concat());
        let text = String::from_utf8(output.stdout).expect("the text is UTF-8");
        let starts = text
            .split(|letter: char| !letter.is_alphabetic() && letter != '_')
            .filter(|word| *word == "starts");
        (starts.count(), text.contains("and 148 similar lines"))
    };
    assert_eq!((starts(&[]), starts(&["--json"])), ((2, true), (150, false)));
}

#[test]
fn help_is_not_an_error() {
    let output = bruit_sim(&["--help"]);
    assert_eq!(output.status.code(), Some(0));
    assert!(String::from_utf8_lossy(&output.stdout).contains("Exit codes"));
}

#[test]
#[ignore = "long"]
fn tour_is_deterministic() {
    assert_eq!(tour("5"), tour("5"));
}

#[test]
#[ignore = "long"]
fn checks_are_listed_in_the_tour_only_on_request() {
    assert_eq!(tour("1").matches('✓').count(), 1);
    let listed = String::from_utf8(bruit_sim(&["--checks"]).stdout).expect("the text is UTF-8");
    assert!(bruit_sim::checks::promises().all(|(_, promise)| listed.contains(promise)), "{listed}");
}

/// Removes ANSI colour codes (`ESC [ ... m`).
fn without_colours(text: &str) -> String {
    let mut parts = text.split("\u{1b}[");
    let first = parts.next().unwrap_or_default().to_owned();
    first + &parts.filter_map(|part| part.split_once('m').map(|(_, text)| text)).collect::<String>()
}

#[test]
#[ignore = "long"]
fn tour_output_fits_in_80_columns_and_50_rows() {
    for seed in ["1", "2", "18446744073709551614"] {
        let plain = tour(seed);
        let wide: Vec<&str> = plain.lines().filter(|line| line.chars().count() > 80).collect();
        assert!(wide.is_empty(), "seed {seed}: {wide:#?}");
        assert!(plain.lines().count() <= 50, "{plain}");
        assert!(!plain.contains('\u{1b}'), "a pipe gets no colours");

        let coloured =
            command(&["--seed", seed]).env("CLICOLOR_FORCE", "1").output().expect("the binary runs");
        let coloured = String::from_utf8(coloured.stdout).expect("the text is UTF-8");
        assert_ne!(coloured, plain);
        assert_eq!(without_colours(&coloured), plain);
    }
}

#[test]
#[ignore = "long"]
fn broadcasts_in_the_tour_reach_all_members() {
    for seed in ["1", "2", "3", "4", "5"] {
        let text = tour(seed);
        for part in
            ["all 32 have it after", "the 16 in its half have it after", "reaches the other half after"]
        {
            assert!(text.contains(part), "seed {seed}: {part}\n{text}");
        }
        assert!(!text.contains("NOT"), "{text}");
    }
}

/// Asserts that each element is closed, and in the right order.
#[track_caller]
fn assert_well_formed(svg: &str) {
    let mut open = Vec::new();
    for tag in svg.split('<').skip(1) {
        let (tag, text) = tag.split_once('>').expect("each tag ends");
        assert!(!text.contains('>') && tag.matches('"').count() % 2 == 0, "{tag}");
        let name = tag.split_whitespace().next().expect("each tag has a name");
        if let Some(name) = name.strip_prefix('/') {
            assert_eq!(open.pop(), Some(name));
        } else if !tag.ends_with('/') {
            open.push(name);
        }
    }
    assert!(open.is_empty(), "{open:?}");
}

#[test]
#[ignore = "long"]
fn same_seed_produces_the_same_self_contained_svg() {
    let file = temp_path("cut.svg");
    let draw = || {
        assert_eq!(bruit_sim(&["--svg", &file]).status.code(), Some(0));
        std::fs::read_to_string(&file).expect("the picture was written")
    };

    let one = draw();
    let two = draw();
    std::fs::remove_file(&file).expect("the file exists");

    assert_eq!(one, two);
    assert_well_formed(&one);
    assert!(one.len() < 60_000 && !one.contains("<script") && !one.contains("href"), "{} bytes", one.len());
}

#[test]
#[ignore = "long"]
fn scenario_renders_as_svg() {
    let file = temp_path("scenario.svg");
    let output = bruit_sim(&["run", "partition-heals", "--svg", &file]);
    assert_eq!(output.status.code(), Some(0));
    let svg = std::fs::read_to_string(&file).expect("the picture was written");
    std::fs::remove_file(&file).expect("the file exists");
    assert_well_formed(&svg);
    assert!(svg.contains("n9 to n16 see"), "{svg}");
}

#[test]
fn disabling_the_checks_changes_only_the_verdict_line() {
    let run = |extra_args: &[&str]| {
        let output = bruit_sim(&[&["run", "many", "--nodes", "5"], extra_args].concat());
        assert_eq!(output.status.code(), Some(0));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let unchecked = run(&[]).replace("all checks passed", "all expectations met; checks were skipped");
    assert_eq!(run(&["--no-checks"]), unchecked);
    assert_usage_error(&["run", "nodes=8", "--no-checks"], "is for a scenario");
}

#[test]
fn error_for_an_unwritable_svg_includes_the_file_name() {
    assert_usage_error(&["--svg", "nowhere/cut.svg"], "cannot write nowhere/cut.svg: ");
    assert_usage_error(&["run", "tour", "--svg", "nowhere/cut.svg"], "cannot write nowhere/cut.svg: ");
    assert_usage_error(&["--svg", "cut.svg", "run", "tour"], "after the command");
}

#[test]
#[ignore = "long"]
fn sweep_output_is_independent_of_thread_count() {
    let sweep = |jobs| bruit_sim(&["sweep", "--plans", "wide", "--seeds", "0..30", "-j", jobs]);
    let one = sweep("1");
    let three = sweep("3");
    assert_eq!(String::from_utf8_lossy(&one.stdout), String::from_utf8_lossy(&three.stdout));
    assert_eq!(one.status.code(), three.status.code());
}

#[test]
#[ignore = "long"]
fn replay_reproduces_trace() {
    let output = bruit_sim(&["replay", "5"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("second run: identical trace"), "{text}");
    assert_ne!(output.status.code(), Some(4));
}

#[test]
#[ignore = "long"]
fn saved_plan_produces_the_same_run_as_its_seed() {
    let printed = bruit_sim(&["replay", "11", "--plan"]);
    let file = std::env::temp_dir().join(format!("bruit-sim-plan-{}.json", std::process::id()));
    std::fs::write(&file, &printed.stdout).expect("the file is written");
    let path = file.to_str().expect("the path is UTF-8");

    let generated = bruit_sim(&["replay", "11"]);
    let read = bruit_sim(&["replay", "--from", path]);
    assert_eq!(String::from_utf8_lossy(&generated.stdout), String::from_utf8_lossy(&read.stdout));
    assert_eq!(generated.status.code(), read.status.code());
    assert_eq!(bruit_sim(&["run", path]).stdout, bruit_sim(&["run", "--seed", "11"]).stdout);

    let text = String::from_utf8(printed.stdout).expect("the text is UTF-8");
    let mut plan: serde_json::Value = serde_json::from_str(&text).expect("a plan");
    plan["stay_down"] = "n999".into();
    std::fs::write(&file, plan.to_string()).expect("the file is written");
    assert_usage_error(&["replay", "--from", path], "`stay_down` is n999, and must be n1 to n");
    std::fs::remove_file(&file).expect("the file exists");
}

#[test]
fn scenario_file_may_use_bom_crlf_or_utf16() {
    let file = temp_path("saved.toml");
    let text = "name = \"saved\"\nabout = \"Three members.\"\nnodes = 3\nfor = \"5s\"\n";
    let run = |bytes: &[u8]| {
        std::fs::write(&file, bytes).expect("the file is written");
        let output = bruit_sim(&["run", &file]);
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };

    let expected = run(text.as_bytes());
    assert_eq!(expected.0, Some(0), "{}", expected.1);

    let with_bom = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(run(with_bom.as_bytes()), expected);
    assert_eq!(run(&utf16), expected);

    std::fs::write(&file, &utf16[2..]).expect("the file is written");
    assert_usage_error(&["run", &file], "save it as UTF-8");
    std::fs::remove_file(&file).expect("the file exists");
}

#[test]
#[ignore = "long"]
fn sweep_prints_a_coverage_table() {
    let output = bruit_sim(&["sweep", "--seeds", "0..6", "--failures", "0"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("6 seeds, "), "{text}");
    for part in
        ["kind of fault", "snapshots", "operation", "remove-peer", "membership.tombstones_max", "effect"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }

    let output = bruit_sim(&["sweep", "--seeds", "0..2", "--plans", "basic", "--json"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let parsed = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let rows = parsed.filter_map(|line| line["coverage"].as_array().map(Vec::len)).next_back();
    assert!(rows.is_some_and(|rows| rows > 100), "{text}");
}

/// A scenario that fails because it expects a departed member to be alive. Its other faults are irrelevant.
const FAILING_SCENARIO: &str = r#"
name = "wrong"
about = "It expects a member that has left."
nodes = 9
for = "1m"
network.link.loss.independent.ppm = 50000

[[step]]
at = "5s"
op = "crash"
node = "n7"

[[step]]
at = "10s"
op = "leave"
node = "n3"
within = "5s"

[[step]]
at = "12s"
op = "partition"
cut = { isolate = { nodes = "n4, n5" } }
for = "5s"

[[expect]]
after = "20s"
within = "10s"
that = { held-alive = "n3" }
"#;

#[test]
#[ignore = "long"]
fn failing_scenario_is_reduced_to_the_cause_of_its_failure() {
    let file = temp_path("wrong.toml");
    let small = temp_path("small.toml");
    std::fs::write(&file, FAILING_SCENARIO).expect("the file is written");

    let output = bruit_sim(&["shrink", &file, "--out", &small]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("\nbefore: 9 members, 3 operations, 1 setting, "), "{text}");
    assert!(text.contains("\nafter:  2 members, 1 operation, "), "{text}");
    assert!(text.contains("nothing more can be removed"), "{text}");

    let written = std::fs::read_to_string(&small).expect("the file is written");
    assert!(written.contains("op = \"leave\"") && !written.contains("[network"), "{written}");
    assert_eq!(bruit_sim(&["run", &small]).status.code(), Some(1), "it still fails");

    let output = bruit_sim(&["explain", &small]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("  n1    sees n2 leave: n2 reported at "), "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");

    for path in [file, small] {
        std::fs::remove_file(path).expect("the file exists");
    }
}

#[test]
fn passing_run_is_not_shrunk() {
    for command in ["shrink", "explain"] {
        let output = bruit_sim(&[command, "pair"]);
        assert_eq!(output.status.code(), Some(0));
        assert!(String::from_utf8_lossy(&output.stdout).starts_with("all checks passed"));
    }
    assert_usage_error(&["shrink", "nowhere"], "there is no file nowhere");
    assert_usage_error(&["shrink", "nowhere.json"], "nowhere.json");
    assert_usage_error(&["explain", "5", "--limit", "long"], "is not a duration: give a number and");
}

#[test]
#[ignore = "long"]
fn misses_of_several_graded_sweeps_count_together() {
    let sweep = bruit_sim(&["sweep", "--graded", "--plans", "basic", "--seeds", "0..3", "--json"]);
    let text = String::from_utf8(sweep.stdout).expect("the text is UTF-8");
    let path = temp_path("graded");
    let with_miss = text.replacen(r#""misses":{}"#, r#""misses":{"CM6":"CM6 at 1s: late"}"#, 1);
    std::fs::write(&path, with_miss).expect("the file is written");

    let merged = bruit_sim(&["merge", "--plans", "basic", &path]);
    let listed = "seed 0: miss of CM6 at 1s: late\n    bruit-sim replay 0 --plans basic --graded\n";
    assert!(String::from_utf8_lossy(&merged.stdout).contains(listed));
    assert_ne!(merged.status.code(), Some(1));

    assert_eq!(bruit_sim(&["rates", &path]).status.code(), Some(0));
    let twice = bruit_sim(&["rates", &path, &path]);
    assert!(String::from_utf8_lossy(&twice.stdout).contains("CM6: missed in 2 of 6 runs; at most 1 may"));
    assert_eq!(twice.status.code(), Some(1));
    std::fs::remove_file(&path).expect("the file exists");
}

#[test]
#[ignore = "long"]
fn merging_partial_sweeps_gives_the_output_of_the_whole_sweep() {
    let sweep = ["sweep", "--plans", "basic", "--seeds", "0..23", "--failures", "0", "--json"];
    let whole = bruit_sim(&sweep);
    let parts: Vec<String> = (1..=3).map(|part| temp_path(&format!("part-{part}"))).collect();
    for (number, file) in (1..).zip(&parts) {
        let output = bruit_sim(&[&sweep[..], &["--shard", &format!("{number}/3")]].concat());
        std::fs::write(file, output.stdout).expect("the file is written");
    }

    // The order of the files must not matter.
    let merged = bruit_sim(&["merge", "--json", &parts[2], &parts[0], &parts[1]]);
    assert_eq!(String::from_utf8_lossy(&merged.stderr), "");
    assert_eq!(String::from_utf8_lossy(&merged.stdout), String::from_utf8_lossy(&whole.stdout));
    assert_eq!(merged.status.code(), whole.status.code());

    let text = bruit_sim(&["merge", "--plans", "basic", &parts[0], &parts[1], &parts[2]]);
    assert!(String::from_utf8_lossy(&text.stdout).contains("\n23 seeds, "));

    assert_usage_error(&["merge", &parts[0], &parts[2]], "the seeds 7..15 are missing");
    assert_usage_error(&["merge", &parts[0], &parts[0]], "appears twice");
    assert_usage_error(&["sweep", "--shard", "4/3"], "use for example 1/8");
    for file in &parts {
        std::fs::remove_file(file).expect("the file exists");
    }
}

#[test]
#[ignore = "long"]
fn json_output_has_one_object_per_line() {
    let output = bruit_sim(&["run", "one-way", "--json"]);
    let text = String::from_utf8(output.stdout).expect("the text is UTF-8");
    let objects = text.lines().map(serde_json::from_str::<serde_json::Value>);
    let objects: Vec<_> = objects.map(|object| object.expect("each line is an object")).collect();
    assert!(objects.last().is_some_and(|last| last["summary"]["hash"].is_string()));
}

#[test]
#[ignore = "long"]
fn paper_subcommand_supports_every_output_format() {
    let figure = std::env::temp_dir().join(format!("bruit-sim-{}.svg", std::process::id()));
    let path = figure.to_str().expect("the path is UTF-8");
    let small = ["paper", "bimodal", "--members", "8", "--broadcasts", "16", "--svg", path];
    let table = bruit_sim(&small);
    assert!(String::from_utf8_lossy(&table.stdout).contains("3 rounds alone"));

    let svg = std::fs::read_to_string(&figure).expect("the figure was written");
    std::fs::remove_file(&figure).expect("the file exists");
    assert!(svg.contains("recurrence"));

    let output = bruit_sim(&["paper", "bimodal", "--members", "8", "--broadcasts", "16", "--json"]);
    let numbers: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one object");
    assert_eq!(numbers["rows"].as_array().map(Vec::len), Some(3));

    assert_usage_error(&["paper", "rapid", "--json"], "no numbers");
    assert_usage_error(&["paper", "broadcast", "--svg", "nowhere.svg"], "no figure");
    assert_usage_error(&["paper", "nothing"], "there are lifeguard");
}

#[test]
#[ignore = "long"]
fn data_crosses_a_healed_partition_within_three_seconds() {
    let text = include_str!("../scenarios/heal.toml");
    let file = temp_path("heal.toml");
    for nodes in [32, 128] {
        // Raise the limit on false positives, because each member marks the other half of the cluster down.
        let text = text.replace("false_downs_max = 1000", &format!("false_downs_max = {}", nodes * nodes));
        let text = text.replace("nodes = 32", &format!("nodes = {nodes}"));
        std::fs::write(&file, text.replace("n1..n16", &format!("n1..n{}", nodes / 2)))
            .expect("the file is written");

        let output = bruit_sim(&["run", &file]);
        assert!(output.status.success(), "{nodes} members: {}", String::from_utf8_lossy(&output.stdout));
    }
    std::fs::remove_file(&file).expect("the file exists");
}
