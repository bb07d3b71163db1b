//! End-to-end tests of the HTML report: the command writes a page, and a headless browser renders it.

// The test that the playground page shows.
#[rustfmt::skip]
#[path = "../playground/example.rs"]
mod playground_example;

use std::path::PathBuf;
use std::process::Command;

use crate::program::run;

/// A member crashes, and the others are given too little time to notice it.
const SCENARIO: &str = r#"
name = "late"
about = "A crash is noticed at once."
nodes = 5
for = "1m"

[[step]]
at = "10s"
op = "crash"
node = "n3"

[[expect]]
after = "10s"
within = "1s"
that = { not-alive = "n3" }
"#;

fn temp_path(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("bruit-{}-{name}", std::process::id()))
}

/// Runs a scenario, which must exit with `code`, and returns its page.
fn page(name: &str, text: &str, code: i32) -> String {
    let scenario = temp_path(&format!("{name}.toml"));
    let file = temp_path(&format!("{name}.html"));
    std::fs::write(&scenario, text).expect("the file is written");

    let path = |path: &PathBuf| path.to_str().expect("the text is UTF-8").to_owned();
    let output = run(&["run", &path(&scenario), "--report", &path(&file)]);
    assert_eq!(output.status.code(), Some(code), "{output:?}");

    let page = std::fs::read_to_string(&file).expect("the page was written");
    for path in &[scenario, file] {
        std::fs::remove_file(path).expect("the file exists");
    }
    page
}

#[test]
fn oversized_or_unwritable_report_is_rejected() {
    let file = temp_path("large.html");
    let path = file.to_str().expect("the text is UTF-8");
    let output = run(&["run", "tour", "--nodes", "1001", "--report", path]);
    assert_eq!(output.status.code(), Some(3));
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(text.contains("at most 1000 members, and 1001 start"), "{text}");
    assert!(!file.exists(), "no empty file is left");

    let output = run(&["run", "tour", "--report", "nowhere/run.html"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot write nowhere/run.html: "));
}

/// Returns the DOM of a page after its scripts have run. `CHROMIUM` names the browser.
fn render_in_browser(name: &str, page: &str) -> String {
    let file = temp_path(&format!("{name}-shown.html"));
    let profile = temp_path(&format!("{name}-profile"));
    std::fs::write(&file, page).expect("the file is written");

    let mut arguments = vec!["--headless", "--disable-gpu", "--disable-quic", "--no-first-run"];
    arguments.extend(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
    #[cfg(target_os = "linux")]
    if std::os::unix::fs::MetadataExt::uid(&std::fs::metadata("/proc/self").expect("procfs is mounted")) == 0
    {
        // Chromium refuses to run as root without this flag.
        arguments.push("--no-sandbox");
    }

    let mut command = Command::new(std::env::var_os("CHROMIUM").unwrap_or_else(|| "chromium".into()));
    command.args(&arguments).arg(format!("--user-data-dir={}", profile.display()));
    command.args(["--virtual-time-budget=2000", "--window-size=1200,800", "--dump-dom"]);
    let output = command.arg(format!("file://{}", file.display())).output().expect("the browser starts");

    std::fs::remove_file(&file).expect("the file exists");
    let _ = std::fs::remove_dir_all(&profile);
    assert!(output.status.success(), "the browser has failed: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "browser"]
fn failure_report_responds_to_keyboard_and_mouse_input_in_a_browser() {
    // This script simulates user input and writes each result to an `<output>` element.
    let script = r##"<script>
        const tell = (id) => { const text = detail.textContent; html(document.body, "output", text, { id }); };
        window.onerror = (error) => html(document.body, "output", error, { id: "error" });
        tell("first");
        const press = (key) => map.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
        press("f"); press("ArrowDown"); tell("moved");
        detail.querySelector("[data-datagram]").click(); tell("datagram");
    </script></body>"##;
    let dom = render_in_browser("late", &page("late", SCENARIO, 1).replace("</body>", script));

    let output_of = |id: &str| {
        let (_, rest) =
            dom.split_once(&format!("<output id=\"{id}\">")).unwrap_or_else(|| panic!("{id}: {dom}"));
        rest.split_once("</output>").expect("the element is closed").0
    };

    assert!(!dom.contains("<output id=\"error\""), "{}", output_of("error"));
    assert!(dom.contains("✗ expect failed at 11.0"), "the verdict is at the top");
    assert!(output_of("first").starts_with("n1 at 11.0"), "{}", output_of("first"));
    assert!(output_of("moved").starts_with("n2 at 11.0"), "{}", output_of("moved"));
    assert!(output_of("moved").contains("Gone, but still seen as alive: n3"), "{}", output_of("moved"));
    assert!(output_of("datagram").contains("Its past") && output_of("datagram").contains("Its future"));
}

/// The holder of a lock and of some shards is isolated, and the others take over.
const TAKEOVER: &str = r#"
name = "takeover"
about = "A partition moves a lock."
nodes = 3
preset = "local"
for = "50s"
step = [
  { at = "0s", op = "set", setting = "election.mode", value = "lease" },
  { at = "0s", op = "name-voters", voters = 3 },
  { at = "1s", op = "open-shards", name = "work", count = 6 },
  { at = "10s", op = "toggle-lock", node = "n1", name = "</script><img src=x>" },
  { at = "15s", op = "toggle-lock", node = "n2", name = "</script><img src=x>" },
  { at = "20s", op = "partition", partition.isolate.nodes = "n1" },
  { at = "45s", op = "toggle-lock", node = "n2", name = "</script><img src=x>" },
]
"#;

#[test]
#[ignore = "browser"]
fn report_shows_who_holds_locks_and_shards_in_a_browser() {
    let script = r#"<script>
        const tell = (text) => html(document.body, "output", text);
        const box = map.getBoundingClientRect();
        const place = { clientX: box.left + x(18e6), clientY: box.top + tracks[0].y + 5 };
        map.dispatchEvent(new MouseEvent("click", { ...place, bubbles: true }));
        tell(detail.textContent);
        choose(1, 48e6);
        tell(detail.textContent);
        tell(`${document.images.length} images, ${overlaps.length} overlaps, ${run.wrong.at(-1)} outdated`);
    </script></body>"#;
    let dom = render_in_browser("takeover", &page("takeover", TAKEOVER, 0).replace("</body>", script));

    let outputs: Vec<&str> = dom.split("<output>").skip(1).collect();
    let [lock, member, counts] = outputs[..] else { panic!("the script failed after {outputs:?}") };
    assert!(lock.starts_with("lock \"&lt;/script&gt;") && lock.contains("Held by n1."), "{lock}");
    assert!(lock.contains("to 45.000 s: n2, token"), "{lock}");
    assert!(member.contains("Its locks and shards (3)"), "{member}");
    assert!(member.contains("Behind a partition: n1") && !member.contains('✗'), "{member}");
    assert!(counts.starts_with("0 images, 0 overlaps, 0 outdated"), "{counts}");
}
