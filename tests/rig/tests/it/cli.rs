//! Tests of the `bruit-rig` command.

use crate::program::{assert_usage_error, run, temp_path};

#[test]
fn usage_error_includes_its_cause() {
    assert_usage_error(
        &["sweep", "--plans", "deep"],
        "use mixed, small, restarts, procedures, age, layers, basic, wide, elections",
    );
    assert_usage_error(&["bench", "--nodes", "0"], "0 is not in 1..");
    assert_usage_error(&["replay"], "SEED");
    assert_usage_error(&["replay", "--from", "nowhere.json"], "nowhere.json");
    assert_usage_error(&["shrink", "nowhere.json"], "nowhere.json");
}

#[test]
#[ignore = "long"]
fn sweep_output_is_independent_of_thread_count() {
    let sweep = |jobs| run(&["sweep", "--plans", "wide", "--seeds", "0..30", "-j", jobs]);
    let one = sweep("1");
    let three = sweep("3");
    assert_eq!(String::from_utf8_lossy(&one.stdout), String::from_utf8_lossy(&three.stdout));
    assert_eq!(one.status.code(), three.status.code());
}

#[test]
#[ignore = "long"]
fn replay_reproduces_trace() {
    let output = run(&["replay", "5"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("second run: identical trace"), "{text}");
    assert_ne!(output.status.code(), Some(4));
}

#[test]
#[ignore = "long"]
fn saved_plan_produces_the_same_run_as_its_seed() {
    let printed = run(&["replay", "11", "--plan"]);
    let file = std::env::temp_dir().join(format!("bruit-sim-plan-{}.json", std::process::id()));
    std::fs::write(&file, &printed.stdout).expect("the file is written");
    let path = file.to_str().expect("the path is UTF-8");

    let generated = run(&["replay", "11"]);
    let read = run(&["replay", "--from", path]);
    assert_eq!(String::from_utf8_lossy(&generated.stdout), String::from_utf8_lossy(&read.stdout));
    assert_eq!(generated.status.code(), read.status.code());
    assert_eq!(run(&["run", path]).stdout, run(&["run", "11"]).stdout);

    let text = String::from_utf8(printed.stdout).expect("the text is UTF-8");
    let mut plan: serde_json::Value = serde_json::from_str(&text).expect("a plan");
    plan["stay_down"] = "n999".into();
    std::fs::write(&file, plan.to_string()).expect("the file is written");
    assert_usage_error(&["replay", "--from", path], "`stay_down` is n999, and must be n1 to n");
    std::fs::remove_file(&file).expect("the file exists");
}

#[test]
#[ignore = "long"]
fn sweep_prints_a_coverage_table() {
    let output = run(&["sweep", "--seeds", "0..6", "--failures", "0"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains("6 seeds, "), "{text}");
    for part in
        ["kind of fault", "snapshots", "operation", "remove-peer", "membership.tombstones_max", "effect"]
    {
        assert!(text.contains(part), "{part}: {text}");
    }

    let output = run(&["sweep", "--seeds", "0..2", "--plans", "basic", "--json"]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let parsed = text.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let rows = parsed.filter_map(|line| line["coverage"].as_array().map(Vec::len)).next_back();
    assert!(rows.is_some_and(|rows| rows > 100), "{text}");
}

#[test]
#[ignore = "long"]
fn misses_of_several_graded_sweeps_count_together() {
    let sweep = run(&["sweep", "--graded", "--plans", "basic", "--seeds", "0..3", "--json"]);
    let text = String::from_utf8(sweep.stdout).expect("the text is UTF-8");
    let path = temp_path("graded");
    let with_miss = text.replacen(r#""misses":{}"#, r#""misses":{"CM6":"CM6 at 1s: late"}"#, 1);
    std::fs::write(&path, with_miss).expect("the file is written");

    let merged = run(&["merge", "--plans", "basic", &path]);
    let listed = "seed 0: miss of CM6 at 1s: late\n    bruit-rig replay 0 --plans basic --graded\n";
    assert!(String::from_utf8_lossy(&merged.stdout).contains(listed));
    assert_ne!(merged.status.code(), Some(1));

    assert_eq!(run(&["rates", &path]).status.code(), Some(0));
    let twice = run(&["rates", &path, &path]);
    assert!(String::from_utf8_lossy(&twice.stdout).contains("CM6: missed in 2 of 6 runs; at most 1 may"));
    assert_eq!(twice.status.code(), Some(1));
    std::fs::remove_file(&path).expect("the file exists");
}

#[test]
#[ignore = "long"]
fn merging_partial_sweeps_gives_the_output_of_the_whole_sweep() {
    let sweep = ["sweep", "--plans", "basic", "--seeds", "0..23", "--failures", "0", "--json"];
    let whole = run(&sweep);
    let parts: Vec<String> = (1..=3).map(|part| temp_path(&format!("part-{part}"))).collect();
    for (number, file) in (1..).zip(&parts) {
        let output = run(&[&sweep[..], &["--shard", &format!("{number}/3")]].concat());
        std::fs::write(file, output.stdout).expect("the file is written");
    }

    // The order of the files must not matter.
    let merged = run(&["merge", "--json", &parts[2], &parts[0], &parts[1]]);
    assert_eq!(String::from_utf8_lossy(&merged.stderr), "");
    assert_eq!(String::from_utf8_lossy(&merged.stdout), String::from_utf8_lossy(&whole.stdout));
    assert_eq!(merged.status.code(), whole.status.code());

    let text = run(&["merge", "--plans", "basic", &parts[0], &parts[1], &parts[2]]);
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
fn paper_subcommand_supports_every_output_format() {
    let figure = std::env::temp_dir().join(format!("bruit-sim-{}.svg", std::process::id()));
    let path = figure.to_str().expect("the path is UTF-8");
    let small = ["paper", "bimodal", "--members", "8", "--broadcasts", "16", "--svg", path];
    let table = run(&small);
    assert!(String::from_utf8_lossy(&table.stdout).contains("3 rounds alone"));

    let svg = std::fs::read_to_string(&figure).expect("the figure was written");
    std::fs::remove_file(&figure).expect("the file exists");
    assert!(svg.contains("recurrence"));

    let output = run(&["paper", "bimodal", "--members", "8", "--broadcasts", "16", "--json"]);
    let numbers: serde_json::Value = serde_json::from_slice(&output.stdout).expect("one object");
    assert_eq!(numbers["rows"].as_array().map(Vec::len), Some(3));

    assert_usage_error(&["paper", "rapid", "--json"], "no numbers");
    assert_usage_error(&["paper", "broadcast", "--svg", "nowhere.svg"], "no figure");
    assert_usage_error(&["paper", "nothing"], "there are lifeguard");
}

#[test]
#[ignore = "long"]
fn replay_command_can_write_an_html_report() {
    let file = temp_path("replay.html");
    let output = run(&["replay", "5", "--report", &file]);
    core::assert_matches!(output.status.code(), Some(0 | 2), "{output:?}");
    let page = std::fs::read_to_string(&file).expect("the page was written");
    std::fs::remove_file(&file).expect("the file exists");
    assert!(page.contains("bruit-rig replay 5 --plans mixed") && page.len() < 10_000_000);
}
