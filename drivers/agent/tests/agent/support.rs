//! Starts agents and reads the lines that they print.

use std::cell::RefCell;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

pub(crate) const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
const TIMEOUT: Duration = Duration::from_secs(30);

/// Reports that a test cannot run on this host. Panics instead if `BRUIT_NO_SKIP` is set.
#[track_caller]
pub(crate) fn skip(reason: &str) {
    assert!(std::env::var_os("BRUIT_NO_SKIP").is_none(), "BRUIT_NO_SKIP is set, but {reason}");
    eprintln!("skipped: {reason}");
}

pub(crate) fn bruit() -> Command {
    command(env!("CARGO_BIN_EXE_bruit"))
}

/// Returns a command with default signal dispositions. Its process cannot outlive the test run, even if the
/// run is killed.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    /// The leader of the process group of all test children. It kills the group when its standard input
    /// closes, which happens when the test process exits.
    static GUARD: LazyLock<Child> = LazyLock::new(|| {
        catch_ignored_signals();
        let mut guard = Command::new("sh");
        guard.args(["-c", "trap '' HUP INT TERM; read _; kill -KILL 0"]).process_group(0);
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("sh runs")
    });
    let mut command = Command::new(program);
    command.process_group(GUARD.id().try_into().expect("a valid process id"));

    // An agent would take these variables for options, or refuse them.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"BRUIT_") {
            command.env_remove(name);
        }
    }
    command
}

/// Installs no-op handlers for the signals that this process ignores, for example under `nohup`. Child
/// processes then get the default action instead of inheriting the ignored state. Signals that were not
/// ignored still terminate the test run.
fn catch_ignored_signals() {
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        let survives = Command::new("sh").args(["-c", &format!("kill -{signal} $$")]).status();
        if survives.expect("sh runs").success() {
            signal_hook::flag::register(signal, Arc::default()).expect("the signal can be caught");
        }
    }
}

/// Returns a cluster name that only the test on this thread uses. The port of a stopped member can pass to
/// another test. With one name, the two clusters would then merge, and their members' names would conflict.
pub(crate) fn cluster_name() -> String {
    static TESTS: AtomicU32 = AtomicU32::new(0);
    thread_local! {
        static NUMBER: u32 = TESTS.fetch_add(1, Ordering::Relaxed);
    }
    NUMBER.with(|number| format!("test-{}-{number}", std::process::id()))
}

/// Returns the command that starts an agent of this test's cluster on a free port.
pub(crate) fn agent_command(name: &str) -> Command {
    let mut command = bruit();
    command.args(["agent", "--cluster", &cluster_name(), "--name", name]);
    command.args(["--preset", "local", "--bind", "127.0.0.1:0"]);
    command
}

/// Returns a UDP socket that never responds, and its address.
pub(crate) fn silent_socket() -> (UdpSocket, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("bound");
    let addr = socket.local_addr().expect("an address").to_string();
    (socket, addr)
}

/// The lines of JSON that a process prints.
pub(crate) struct JsonLines {
    receiver: Receiver<Value>,
    /// The lines that earlier waits have skipped.
    skipped: RefCell<Vec<Value>>,
}

/// Returns the member that a line concerns, or else the line's event name.
fn subject(line: &Value) -> &Value {
    let name = &line["member"]["name"];
    if name.is_null() { &line["event"] } else { name }
}

impl JsonLines {
    pub(crate) fn of(child: &mut Child) -> Self {
        let (sender, receiver) = channel();
        let out = BufReader::new(child.stdout.take().expect("piped"));
        std::thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                let value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line}: {error}"));
                if sender.send(value).is_err() {
                    return;
                }
            }
        });
        Self { receiver, skipped: RefCell::default() }
    }

    /// Waits for a matching line. Lines with different [subjects](subject) may match in any order. Lines with
    /// the same subject must match in the order in which they were printed.
    #[track_caller]
    pub(crate) fn wait(&self, description: &str, is_match: impl Fn(&Value) -> bool) -> Value {
        let started = Instant::now();
        let mut skipped = self.skipped.borrow_mut();
        let mut index = 0;
        loop {
            if index == skipped.len() {
                let remaining = TIMEOUT.checked_sub(started.elapsed()).unwrap_or_default();
                match self.receiver.recv_timeout(remaining) {
                    Ok(line) => skipped.push(line),
                    Err(error) => panic!("{description}: {error}; passed over: {skipped:?}"),
                }
            }
            if is_match(&skipped[index]) {
                break;
            }
            index += 1;
        }

        let later = skipped.split_off(index + 1);
        let found = skipped.pop().expect("the matching line");
        skipped.retain(|line| subject(line) != subject(&found));
        skipped.extend(later);
        found
    }
}

/// A child process that is killed on drop, so that a failed test does not leak it.
pub(crate) struct KillOnDrop(pub(crate) Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A running agent and the lines that it prints.
pub(crate) struct Agent {
    pub(crate) name: String,
    pub(crate) child: Child,
    pub(crate) lines: JsonLines,
    pub(crate) addr: String,
    pub(crate) epoch: u64,
    pub(crate) control: PathBuf,
}

impl Agent {
    pub(crate) fn start(dir: &Path, name: &str, join: &[&str]) -> Self {
        Self::start_with(dir, name, join, &[], "")
    }

    /// Starts an agent with more arguments and more settings.
    pub(crate) fn start_with(dir: &Path, name: &str, join: &[&str], extra: &[&str], settings: &str) -> Self {
        let file = write_config(dir, settings);
        Self::start_with_args(
            dir,
            name,
            join,
            &[&["--config", file.to_str().expect("a UTF-8 path")], extra].concat(),
        )
    }

    /// Starts an agent with these arguments only, and without a settings file.
    pub(crate) fn start_with_args(dir: &Path, name: &str, join: &[&str], extra: &[&str]) -> Self {
        let control = dir.join(format!("{name}.sock"));
        let mut command = bruit();
        command.args(["agent", "--bind", "127.0.0.1:0", "--json"]);
        if !extra.contains(&"--preset") {
            command.args(["--preset", "local"]);
        }
        if !extra.contains(&"--dev") {
            if !extra.contains(&"--cluster") {
                command.args(["--cluster", &cluster_name()]);
            }
            command.arg("--state").arg(dir.join(name));
        }
        if extra.contains(&"--multicast") && !extra.contains(&"--keyring") {
            command.env("BRUIT_KEYRING_TEXT", "unsealed");
        }
        command.args(["--name", name]);
        command.arg("--control").arg(&control).args(extra);
        command.args(join.iter().flat_map(|seed| ["--join", seed]));

        let mut child = command.stdout(Stdio::piped()).spawn().expect("the process starts");
        let lines = JsonLines::of(&mut child);
        let name = name.to_owned();
        let mut agent = Self { name, child, lines, addr: String::new(), epoch: 0, control };

        let first = agent.wait("listening", |line| line["event"] == "listening");
        agent.addr = first["addr"].as_str().expect("an address").to_owned();
        agent.epoch = first["epoch"].as_str().and_then(|text| text.parse().ok()).expect("an epoch");
        agent
    }

    #[track_caller]
    pub(crate) fn wait(&self, description: &str, is_match: impl Fn(&Value) -> bool) -> Value {
        self.lines.wait(description, is_match)
    }

    #[track_caller]
    pub(crate) fn wait_member(&self, event: &str, name: &str) -> Value {
        let is_match = |line: &Value| line["event"] == event && line["member"]["name"] == name;
        self.wait(&format!("{event} {name}"), is_match)
    }

    /// Waits until the agent has reported that each of these members is up.
    #[track_caller]
    pub(crate) fn wait_up(&self, names: &[&str]) {
        for name in names {
            self.wait_member("up", name);
        }
    }

    pub(crate) fn cli(&self, args: &[&str]) -> Output {
        bruit().args(args).arg("--control").arg(&self.control).output().expect("the process runs")
    }

    #[track_caller]
    pub(crate) fn cli_ok(&self, args: &[&str]) -> String {
        let output = self.cli(args);
        assert_eq!(output.status.code(), Some(0), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("valid UTF-8")
    }

    pub(crate) fn signal(&self, name: &str) {
        signal(&self.child, name);
    }

    pub(crate) fn wait_exit(&mut self) -> Option<i32> {
        self.child.wait().expect("the process exits").code()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal. After STOP, waits until the process is suspended, because its other threads keep running
/// until one thread has received the signal.
pub(crate) fn signal(child: &Child, name: &str) {
    let pid = child.id().to_string();
    let sent = Command::new("kill").args(["-s", name, &pid]).status().expect("kill runs");
    assert!(sent.success());
    if name == "STOP" {
        let id = WaitId::Pid(Pid::from_child(child));
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG;
        wait_until("the process is suspended", || waitid(id.clone(), options).expect("a child process"));
    }
}

/// Polls until `poll` returns a value. Panics with `description` after the timeout.
#[track_caller]
pub(crate) fn wait_until<T>(description: &str, poll: impl Fn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(poll) = poll() {
            return poll;
        }
        assert!(started.elapsed() < TIMEOUT, "{description}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Writes a settings file with short intervals, so that the tests are quick.
fn write_config(dir: &Path, settings: &str) -> PathBuf {
    let path = dir.join("config.toml");
    let text = format!("[membership]\nprobe_interval = '200ms'\nprobe_timeout = '80ms'\n{settings}");
    std::fs::write(&path, text).expect("written");
    path
}

/// Starts two agents and waits until they know each other.
#[track_caller]
pub(crate) fn start_pair(dir: &Path) -> [Agent; 2] {
    start_pair_with(|name, join| Agent::start(dir, name, join))
}

/// Like [`start_pair`], but without a configuration file, so that SIGHUP stops the agents even without a
/// terminal.
#[track_caller]
pub(crate) fn start_pair_without_config(dir: &Path) -> [Agent; 2] {
    start_pair_with(|name, join| Agent::start_with_args(dir, name, join, &[]))
}

#[track_caller]
fn start_pair_with(start: impl Fn(&str, &[&str]) -> Agent) -> [Agent; 2] {
    let a = start("a", &[]);
    let b = start("b", &[&a.addr]);
    a.wait_member("up", "b");
    b.wait_member("up", "a");
    [a, b]
}

/// Starts three agents and waits until they know each other.
#[track_caller]
pub(crate) fn start_trio(dir: &Path, extra: &[&str], settings: &str) -> [Agent; 3] {
    let a = Agent::start_with(dir, "a", &[], extra, settings);
    let [b, c] = ["b", "c"].map(|name| Agent::start_with(dir, name, &[&a.addr], extra, settings));
    for (agent, others) in [(&a, &["b", "c"][..]), (&b, &["c"]), (&c, &["b"])] {
        agent.wait_up(others);
    }
    [a, b, c]
}
