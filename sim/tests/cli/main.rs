//! Tests of the `bruit-sim` command: exit codes, error messages and deterministic output.

mod program;
mod report;

use program::{assert_usage_error, command, run, temp_path};

const PROGRAM: &str = env!("CARGO_BIN_EXE_bruit-sim");

/// Runs the tour with `seed` and returns its piped output.
fn tour(seed: &str) -> String {
    String::from_utf8(run(&["--seed", seed]).stdout).expect("the text is UTF-8")
}

#[test]
fn rejected_scenario_step_is_reported_to_the_user() {
    // The lock step is rejected, because this scenario does not enable leases.
    let path = temp_path("rejected.toml");
    let step = "[[step]]\nat = '1s'\nop = 'toggle-lock'\nnode = 'n2'\nname = 'job'\n";
    std::fs::write(&path, format!("name = 'x'\nabout = 'y'\nnodes = 2\nfor = '2s'\n{step}{step}"))
        .expect("the file is written");

    let text = run(&["run", &path]).stdout;
    let json = run(&["run", &path, "--json"]).stdout;
    let sweep = run(&["sweep", "--scenario", &path, "--seeds", "0..2"]).stderr;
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
    assert_usage_error(&["sweep", "--scenario", "pair", "--seeds", "5..5"], "not a range of seeds");
    assert_usage_error(&["run", "nowhere.toml"], "nowhere.toml");
    assert_usage_error(&["--checks", "run", "tour"], "only to the tour");
    assert_usage_error(&["run", "tour", "--nodes", "0"], "`nodes` is 0");
    assert_usage_error(&["run", "--nodes", "5"], "SCENARIO");
    assert_usage_error(&["run", "playground.html#nodes=8&9s=fly:n1"], "use crash:n4");
    assert_usage_error(&["run", "nodes=8&9s=crash:n8", "--nodes", "7"], "there is no n8, only n1 to n7");
}

#[test]
#[ignore = "long"]
fn similar_lines_are_collapsed_only_in_text_output() {
    let starts = |extra_args: &[&str]| {
        let output = run(&[&["run", "many", "--nodes", "150", "--no-checks"], extra_args].concat());
        let text = String::from_utf8(output.stdout).expect("the text is UTF-8");
        let starts = text
            .split(|letter: char| !letter.is_alphabetic() && letter != '_')
            .filter(|word| *word == "starts");
        (starts.count(), text.contains("and 148 similar lines"))
    };
    assert_eq!((starts(&[]), starts(&["--json"])), ((2, true), (150, false)));
}

#[test]
fn the_command_of_a_paused_playground_prints_the_trace_of_the_page() {
    let sessions: [&[&str]; 3] = [
        &["open nodes=5&seed=7", "click crash:n1", "run 2000", "click start:n1", "run 6000"],
        &["open nodes=3&seed=7&shards=4", "run 7000", "click join", "click say:n2:it%27s", "run 9500"],
        // After a rewind, the page is paused before the last action.
        &["open nodes=3&seed=7", "run 2000", "click cut:n3", "run 5000", "click heal", "run 3999"],
    ];

    for requests in sessions {
        let mut playground = bruit_sim::playground::Playground::default();
        let mut frame = serde_json::Value::Null;
        for request in requests {
            frame = serde_json::from_str(&playground.ask(request)).expect("the response is JSON");
        }
        let text = |field: &str| frame[field].as_str().expect("the field is a string");
        let at = frame["at"].as_u64().expect("the time is a number");

        let output = run(&["run", &format!("{}&until={at}ms", text("address"))]);

        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(0), "{printed}");
        assert!(printed.contains(&format!("trace {} at {} s,", text("trace"), at / 1000)), "{printed}");
    }
}

#[test]
fn help_is_not_an_error() {
    let output = run(&["--help"]);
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
    let listed = String::from_utf8(run(&["--checks"]).stdout).expect("the text is UTF-8");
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

#[test]
#[ignore = "long"]
fn same_seed_produces_the_same_self_contained_svg() {
    let file = temp_path("cut.svg");
    let draw = || {
        assert_eq!(run(&["--svg", &file]).status.code(), Some(0));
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
    let output = run(&["run", "partition-heals", "--svg", &file]);
    assert_eq!(output.status.code(), Some(0));
    let svg = std::fs::read_to_string(&file).expect("the picture was written");
    std::fs::remove_file(&file).expect("the file exists");
    assert_well_formed(&svg);
    assert!(svg.contains("n9 to n16 see"), "{svg}");
}

#[test]
fn disabling_the_checks_changes_only_the_verdict_line() {
    let run = |extra_args: &[&str]| {
        let output = run(&[&["run", "many", "--nodes", "5"], extra_args].concat());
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
fn scenario_file_may_use_bom_crlf_or_utf16() {
    let file = temp_path("saved.toml");
    let text = "name = \"saved\"\nabout = \"Three members.\"\nnodes = 3\nfor = \"5s\"\n";
    let run = |bytes: &[u8]| {
        std::fs::write(&file, bytes).expect("the file is written");
        let output = run(&["run", &file]);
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

    let output = run(&["shrink", &file, "--out", &small]);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("\nbefore: 9 members, 3 operations, 1 setting, "), "{text}");
    assert!(text.contains("\nafter:  2 members, 1 operation, "), "{text}");
    assert!(text.contains("nothing more can be removed"), "{text}");

    let written = std::fs::read_to_string(&small).expect("the file is written");
    assert!(written.contains("op = \"leave\"") && !written.contains("[network"), "{written}");
    assert_eq!(run(&["run", &small]).status.code(), Some(1), "it still fails");

    let output = run(&["explain", &small]);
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
        let output = run(&[command, "pair"]);
        assert_eq!(output.status.code(), Some(0));
        assert!(String::from_utf8_lossy(&output.stdout).starts_with("all checks passed"));
    }
    assert_usage_error(&["shrink", "nowhere"], "there is no file nowhere");
    assert_usage_error(&["shrink", "nowhere.json"], "nowhere.json");
    assert_usage_error(&["explain", "pair", "--limit", "long"], "is not a duration: give a number and");
}

#[test]
#[ignore = "long"]
fn json_output_has_one_object_per_line() {
    let output = run(&["run", "one-way", "--json"]);
    let text = String::from_utf8(output.stdout).expect("the text is UTF-8");
    let objects = text.lines().map(serde_json::from_str::<serde_json::Value>);
    let objects: Vec<_> = objects.map(|object| object.expect("each line is an object")).collect();
    assert!(objects.last().is_some_and(|last| last["summary"]["hash"].is_string()));
}

#[test]
#[ignore = "long"]
fn data_crosses_a_healed_partition_within_three_seconds() {
    let text = include_str!("../../scenarios/heal.toml");
    let file = temp_path("heal.toml");
    for nodes in [32, 128] {
        // Raise the limit on false positives, because each member marks the other half of the cluster down.
        let text = text.replace("false_downs_max = 1000", &format!("false_downs_max = {}", nodes * nodes));
        let text = text.replace("nodes = 32", &format!("nodes = {nodes}"));
        std::fs::write(&file, text.replace("n1..n16", &format!("n1..n{}", nodes / 2)))
            .expect("the file is written");

        let output = run(&["run", &file]);
        assert!(output.status.success(), "{nodes} members: {}", String::from_utf8_lossy(&output.stdout));
    }
    std::fs::remove_file(&file).expect("the file exists");
}

#[test]
fn sweep_names_each_failing_seed_of_a_scenario() {
    let file = temp_path("swept.toml");
    std::fs::write(&file, FAILING_SCENARIO).expect("the file is written");
    let output = run(&["sweep", "--scenario", &file, "--seeds", "3..9", "--failures", "2", "-j", "3"]);
    std::fs::remove_file(&file).expect("the file exists");

    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(
        text.starts_with("seed 3: ") && text.contains(&format!("bruit-sim run {file} --seed 4\n2 seeds, ")),
        "{text}"
    );
    assert!(run(&["sweep", "--scenario", "pair", "--seeds", "0..2"]).status.success());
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
