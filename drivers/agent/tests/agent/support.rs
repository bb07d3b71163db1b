//! Starts agents and reads the lines that they print.

use std::cell::RefCell;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

pub(crate) const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");
const SOON: Duration = Duration::from_secs(30);

pub(crate) fn bruit() -> Command {
    command(env!("CARGO_BIN_EXE_bruit"))
}

/// A program that begins with default signals, and ends with this test run at the latest, also if that is killed.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    /// It leads the process group of all that the tests start. Its input ends with this process, and then it ends the group.
    static GUARD: LazyLock<Child> = LazyLock::new(|| {
        catch_ignored_signals();
        let mut guard = Command::new("sh");
        guard.args(["-c", "trap '' HUP INT TERM; read _; kill -KILL 0"]).process_group(0);
        guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("sh runs")
    });
    let mut command = Command::new(program);
    command.process_group(GUARD.id().try_into().expect("an id of a process"));
    command
}

/// Catches the signals that this process ignores, and does nothing then. A process ignores what its parent ignores, as with `nohup`; what the
/// parent catches has its default there. Signals that are not ignored go on ending the test run.
fn catch_ignored_signals() {
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        let survives = Command::new("sh").args(["-c", &format!("kill -{signal} $$")]).status();
        if survives.expect("sh runs").success() {
            signal_hook::flag::register(signal, Arc::default()).expect("it can be caught");
        }
    }
}

/// A socket that answers nothing, and its address.
pub(crate) fn silent() -> (UdpSocket, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("bound");
    let addr = socket.local_addr().expect("an address").to_string();
    (socket, addr)
}

/// The lines of JSON that a process prints.
pub(crate) struct Lines {
    coming: Receiver<Value>,
    /// The lines that a wait has passed over.
    passed: RefCell<Vec<Value>>,
}

/// What a line is about: a member, or else its kind of event.
fn subject(line: &Value) -> &Value {
    let name = &line["member"]["name"];
    if name.is_null() { &line["event"] } else { name }
}

impl Lines {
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
        Self { coming: receiver, passed: RefCell::default() }
    }

    /// Waits for a line. Those about different members, or of different events, may come in any order. Of one member, or one event, a line
    /// is found only if it is later than the one that was found before.
    #[track_caller]
    pub(crate) fn wait(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let (started, mut passed) = (Instant::now(), self.passed.borrow_mut());
        let mut place = 0;
        loop {
            if place == passed.len() {
                let left = SOON.checked_sub(started.elapsed()).unwrap_or_default();
                match self.coming.recv_timeout(left) {
                    Ok(line) => passed.push(line),
                    Err(error) => panic!("{what}: {error}; passed over: {passed:?}"),
                }
            }
            if wanted(&passed[place]) {
                break;
            }
            place += 1;
        }
        let later = passed.split_off(place + 1);
        let found = passed.pop().expect("the line that is wanted");
        passed.retain(|line| subject(line) != subject(&found));
        passed.extend(later);
        found
    }
}

/// A process that ends with the test, also if the test fails.
pub(crate) struct Ended(pub(crate) Child);

impl Drop for Ended {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A running agent and the lines that it prints.
pub(crate) struct Agent {
    pub(crate) name: String,
    pub(crate) child: Child,
    pub(crate) lines: Lines,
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
        let file = config(dir, settings);
        Self::start_as(
            dir,
            name,
            join,
            &[&["--config", file.to_str().expect("a path of text")], extra].concat(),
        )
    }

    /// Starts an agent with these arguments only, and without a settings file.
    pub(crate) fn start_as(dir: &Path, name: &str, join: &[&str], extra: &[&str]) -> Self {
        let control = dir.join(format!("{name}.sock"));
        let mut command = bruit();
        command.args(["agent", "--preset", "local", "--bind", "127.0.0.1:0", "--json"]);
        if !extra.contains(&"--dev") {
            command.args(if extra.contains(&"--cluster") { &[][..] } else { &["--cluster", "test"] });
            command.arg("--state").arg(dir.join(name));
        }
        command.args(["--name", name]);
        command.arg("--control").arg(&control).args(extra);
        command.args(join.iter().flat_map(|seed| ["--join", seed]));
        let mut child = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let lines = Lines::of(&mut child);
        let name = name.to_owned();
        let mut agent = Self { name, child, lines, addr: String::new(), epoch: 0, control };
        let first = agent.wait("listening", |line| line["event"] == "listening");
        agent.addr = first["addr"].as_str().expect("an address").to_owned();
        agent.epoch = first["epoch"].as_str().and_then(|text| text.parse().ok()).expect("an epoch");
        agent
    }

    #[track_caller]
    pub(crate) fn wait(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        self.lines.wait(what, wanted)
    }

    #[track_caller]
    pub(crate) fn wait_member(&self, event: &str, name: &str) -> Value {
        let wanted = |line: &Value| line["event"] == event && line["member"]["name"] == name;
        self.wait(&format!("{event} {name}"), wanted)
    }

    /// Waits until the agent has reported that each of these members is up.
    #[track_caller]
    pub(crate) fn wait_up(&self, names: &[&str]) {
        names.iter().for_each(|name| drop(self.wait_member("up", name)));
    }

    pub(crate) fn ask(&self, words: &[&str]) -> Output {
        bruit().args(words).arg("--control").arg(&self.control).output().expect("it runs")
    }

    #[track_caller]
    pub(crate) fn ask_ok(&self, words: &[&str]) -> String {
        let output = self.ask(words);
        assert_eq!(output.status.code(), Some(0), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    pub(crate) fn signal(&self, name: &str) {
        signal(&self.child, name);
    }

    pub(crate) fn end(&mut self) -> Option<i32> {
        self.child.wait().expect("it ends").code()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal. After STOP it waits until the process stands still: one of its threads takes the signal, and the others run until then.
pub(crate) fn signal(child: &Child, name: &str) {
    let pid = child.id().to_string();
    let sent = Command::new("kill").args(["-s", name, &pid]).status().expect("kill runs");
    assert!(sent.success());
    if name == "STOP" {
        let (id, options) =
            (WaitId::Pid(Pid::from_child(child)), WaitIdOptions::STOPPED | WaitIdOptions::NOHANG);
        until("it stands still", || waitid(id.clone(), options).expect("it is a child"));
    }
}

/// Asks again and again, until there is an answer.
#[track_caller]
pub(crate) fn until<T>(what: &str, answer: impl Fn() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = answer() {
            return answer;
        }
        assert!(started.elapsed() < SOON, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Writes a settings file with short intervals, so that the tests are quick.
fn config(dir: &Path, settings: &str) -> PathBuf {
    let path = dir.join("config.toml");
    let text = format!("[membership]\nprobe_interval = '200ms'\nprobe_timeout = '80ms'\n{settings}");
    std::fs::write(&path, text).expect("written");
    path
}

/// Starts two agents and waits until they know each other.
#[track_caller]
pub(crate) fn two(dir: &Path) -> [Agent; 2] {
    two_by(|name, join| Agent::start(dir, name, join))
}

/// The same without a settings file, so that a hang-up ends them with and without a terminal.
#[track_caller]
pub(crate) fn two_without_file(dir: &Path) -> [Agent; 2] {
    two_by(|name, join| Agent::start_as(dir, name, join, &[]))
}

#[track_caller]
fn two_by(start: impl Fn(&str, &[&str]) -> Agent) -> [Agent; 2] {
    let a = start("a", &[]);
    let b = start("b", &[&a.addr]);
    a.wait_member("up", "b");
    b.wait_member("up", "a");
    [a, b]
}

/// Starts three agents and waits until they know each other.
#[track_caller]
pub(crate) fn three(dir: &Path, extra: &[&str], settings: &str) -> [Agent; 3] {
    let a = Agent::start_with(dir, "a", &[], extra, settings);
    let [b, c] = ["b", "c"].map(|name| Agent::start_with(dir, name, &[&a.addr], extra, settings));
    for (one, others) in [(&a, &["b", "c"][..]), (&b, &["c"]), (&c, &["b"])] {
        one.wait_up(others);
    }
    [a, b, c]
}
