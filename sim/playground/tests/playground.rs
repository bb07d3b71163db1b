//! The module from the present sources answers as a native build does, and the page that is committed runs in a browser.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use bruit_playground::{PAGE_MAX, pack};
use bruit_sim::playground::Playground;

const HERE: &str = env!("CARGO_MANIFEST_DIR");
const TARGET: &str = "wasm32-unknown-unknown";

/// Everything that somebody can do, and a way back.
const REQUESTS: [&str; 22] = [
    "open nodes=12&seed=12345678901234567890&8s=cut:n1..n4",
    "run 7333",
    "run 16000",
    "click say:n2:na%C3%AFve",
    "click write:n9:colour:blue",
    "click lock:n2:door",
    "click lock:n9:door",
    "run 21007",
    "click heal",
    "click crash:n5",
    "run 34000",
    "click start:n5",
    "click unlock:n2:door",
    "run 45000",
    "run 18000",
    "open nodes=6&seed=3&shards=12&12s=join",
    "run 25000",
    "click weight:n2:0",
    "click crash:n7",
    "run 50000",
    "click fly",
    "open nodes=0",
];

/// Reads the requests, a line each, and prints the answers in the same way.
const SCRIPT: &str = concat!(
    include_str!("../page/ask.js"),
    r#"
const fs = require("fs");
const module = new WebAssembly.Module(fs.readFileSync(process.argv[1]));
const simulator = new WebAssembly.Instance(module).exports;
const requests = fs.readFileSync(0, "utf8").split("\n");
process.stdout.write(requests.map((request) => askModule(simulator, request)).join("\n"));
"#
);

/// Builds the module without optimisation, which changes no answer.
fn module() -> PathBuf {
    let build = ["build", "--locked", "--example", "module", "--target", TARGET, "--target-dir"];
    let target =
        env::var_os("CARGO_TARGET_DIR").map_or_else(|| Path::new(HERE).join("target"), PathBuf::from);
    let status = Command::new(env!("CARGO")).args(build).arg(&target).current_dir(HERE).status();
    assert!(status.expect("cargo starts").success(), "rustup target add {TARGET}");
    target.join(TARGET).join("debug/examples/module.wasm")
}

/// What a script prints for this input.
fn node(script: &str, files: &[PathBuf], text: &str) -> Vec<u8> {
    let mut node = Command::new("node");
    node.args(["-e", script]).args(files).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut node = node.spawn().expect("node is installed");
    let mut input = node.stdin.take().expect("it is piped");
    input.write_all(text.as_bytes()).expect("node reads");
    drop(input);
    let output = node.wait_with_output().expect("node ends");
    assert!(output.status.success());
    output.stdout
}

#[test]
fn a_packed_module_is_unpacked_whole() {
    const UNPACK: &str = concat!(
        include_str!("../page/unpack.js"),
        r#"process.stdout.write(unpack(require("fs").readFileSync(0, "utf8")));"#
    );
    let program = fs::read(env::current_exe().expect("it runs")).expect("it can be read");
    let recent_and_escaped = b"!a b a aYZ[ Y ";
    for bytes in
        [&program[..1], b" ! ", recent_and_escaped, &program[..10], &program[program.len() / 4..][..300_000]]
    {
        let text = pack(bytes).expect("memory takes it");
        assert!(text.bytes().all(|letter| letter.is_ascii() && !b"\0\n\r<".contains(&letter)));
        assert!(node(UNPACK, &[], &text) == bytes, "{} bytes", bytes.len());
    }
}

#[test]
fn the_page_is_small() {
    assert!(include_bytes!("../../../docs/playground.html").len() <= PAGE_MAX);
}

#[test]
fn the_page_has_the_current_version() {
    let mut manifest = include_str!("../../../Cargo.toml").lines();
    let version = manifest.find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'));
    let sentence = format!("This page runs version {} ", version.expect("the workspace has a version"));
    assert!(include_str!("../../../docs/playground.html").contains(&sentence), "regenerate the page");
}

#[test]
fn the_module_answers_as_a_native_build() {
    let answers = node(SCRIPT, &[module()], &REQUESTS.join("\n"));
    let answers = String::from_utf8(answers).expect("it is text");
    let mut playground = Playground::default();
    let native = REQUESTS.map(|request| playground.ask(request));
    assert_eq!(answers.lines().collect::<Vec<_>>(), native);
}

#[test]
fn the_page_shows_a_run_in_a_browser() {
    let healed = verdict("nodes=8&seed=7&8s=cut:n1..n3&24s=heal&25s=crash:n8&until=50s");
    assert!(healed.contains("✓ All 7 members have a correct view"), "{healed}");
    let parted = verdict("nodes=8&seed=7&shards=16&2s=join&15s=cut:n7..n9&until=50s");
    for part in ["Network partition (n1 to n6 | n7 to n9)", "Each of the 16 shards has exactly one owner"] {
        assert!(parted.contains(part), "{parted}");
    }
}

/// Runs `page.test.mjs`, which operates the page with real mouse and keyboard events.
#[test]
fn the_page_responds_to_mouse_and_keyboard() {
    let output = Command::new("node").args(["--test", "tests/page.test.mjs"]).current_dir(HERE).output();
    let output = output.expect("node is installed");
    let report = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&report));
}

/// Opens a run in a browser, and returns the start of the page's summary.
fn verdict(run: &str) -> String {
    let profile = env::temp_dir().join(format!("bruit-playground-{}", std::process::id()));
    let page = Path::new(HERE).join("../../docs/playground.html").canonicalize().expect("it is committed");
    let mut browser = Command::new(env::var_os("CHROMIUM").unwrap_or_else(|| "chromium".into()));
    browser.args(["--headless", "--disable-gpu", "--no-first-run", "--disable-background-networking"]);
    browser.args([
        "--disable-component-update",
        "--disable-sync",
        "--virtual-time-budget=20000",
        "--dump-dom",
    ]);
    browser.arg(format!("--user-data-dir={}", profile.display()));
    // Chromium does not start as root with its sandbox.
    let id = Command::new("id").arg("-u").output();
    browser.args(id.is_ok_and(|id| id.stdout == b"0\n").then_some("--no-sandbox"));
    let output = browser.arg(format!("file://{}#{run}", page.display())).output().expect("Chromium starts");
    fs::remove_dir_all(&profile).expect("Chromium has made it");
    let shown = String::from_utf8_lossy(&output.stdout);
    let verdict =
        shown.split_once("id=\"verdict\"").map(|(_, rest)| rest.chars().take(400).collect::<String>());
    verdict.unwrap_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}
