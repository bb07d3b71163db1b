//! Tests that the programs of docs/tutorial.md behave as the page describes.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// A busy machine may be slow.
const PATIENCE: Duration = Duration::from_secs(60);

/// A running member. It is killed when dropped.
struct Member {
    child: Child,
    keyboard: ChildStdin,
    lines: Receiver<String>,
    addr: String,
}

/// Returns the program for a tutorial step. Cargo builds examples next to the main binary.
fn after(step: &str) -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_orders"));
    Command::new(
        program.with_file_name("examples").join(step).with_extension(std::env::consts::EXE_EXTENSION),
    )
}

/// Starts a member on a free local port, with `others` as its seeds.
fn start(mut program: Command, name: &str, others: &[&Member]) -> Member {
    program.args([name, "127.0.0.1:0"]).args(others.iter().map(|other| &other.addr));
    let mut child = program.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program starts");
    let (keyboard, output) = (child.stdin.take().expect("piped"), child.stdout.take().expect("piped"));
    let ((sender, lines), (first, started)) = (channel(), channel());
    let (own, mut first) = (format!("{name} at "), Some(first));
    // Other threads of the program may print before it prints its address.
    thread::spawn(move || {
        BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| {
            first.take_if(|_| line.starts_with(&own)).as_ref().unwrap_or(&sender).send(line)
        })
    });
    let mut member = Member { child, keyboard, lines, addr: String::new() };
    let own = started.recv_timeout(PATIENCE).expect("it names its address");
    member.addr = own.split(' ').nth(2).expect("an address").trim_end_matches(':').to_owned();
    member
}

impl Member {
    /// Waits for a line with this text.
    #[track_caller]
    fn says(&self, text: &str) -> String {
        let mut said = Vec::new();
        while let Ok(line) = self.lines.recv_timeout(PATIENCE) {
            if line.contains(text) {
                return line;
            }
            said.push(line);
        }
        panic!("{text:?} was not printed; the output was {said:#?}");
    }

    /// Stops the program with SIGTERM, as systemd does.
    fn end(mut self) {
        let kill = Command::new("kill").arg(self.child.id().to_string()).status();
        assert!(kill.expect("there is a command `kill`").success());
        assert!(self.child.wait().expect("it ends").success());
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the index of the member that sends the next order, and the order number.
fn next_order(members: &[Member]) -> (usize, u64) {
    let started = Instant::now();
    while started.elapsed() < PATIENCE {
        for (place, member) in members.iter().enumerate() {
            let line = member.lines.recv_timeout(Duration::from_millis(20)).unwrap_or_default();
            if let Some(order) = line.strip_prefix("order ").and_then(|rest| rest.split(',').next()) {
                return (place, order.parse().expect("a number"));
            }
        }
    }
    panic!("nobody sends orders");
}

#[test]
fn members_see_who_comes_leaves_and_fails() {
    let a = start(after("member"), "a", &[]);
    let b = start(after("member"), "b", &[&a]);
    b.says("a at 127.0.0.1:");
    a.says(": Up");
    b.end();
    a.says(": Left");
    let b = start(after("member"), "b", &[&a]);
    a.says(": Up");
    drop(b);
    a.says(": Suspected");
    a.says(": Down");
}

#[test]
fn the_flag_of_one_member_is_that_of_all() {
    let a = start(after("flag"), "a", &[]);
    let mut b = start(after("flag"), "b", &[&a]);
    a.says("b at ");
    writeln!(b.keyboard).expect("it reads");
    a.says("paused: true");
    let c = start(after("flag"), "c", &[&a]);
    c.says("paused: true");
    writeln!(b.keyboard).expect("it reads");
    a.says("paused: false");
    c.says("paused: false");
}

#[test]
fn another_member_goes_on_with_the_orders() {
    let a = start(after("lock"), "a", &[]);
    let [b, c] = ["b", "c"].map(|name| start(after("lock"), name, &[&a]));
    let mut members = vec![a, b, c];
    let (worker, first) = next_order(&members);
    assert_eq!(first, 1);
    members[worker].says("order 2, token ");
    drop(members.remove(worker));
    // The killed member may have taken further numbers, but no number is used again.
    let (_, next) = next_order(&members);
    assert!((3..=4).contains(&next), "order {next}");
}

#[test]
fn a_member_of_the_service_has_a_disk_and_a_key() {
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("orders");
    let _ = fs::remove_dir_all(&folder);
    let program = |name: &str| {
        let folder = folder.join(name);
        fs::create_dir_all(&folder).expect("a folder");
        let key = "umask 077; echo 5t1QzH2tq0m2m8sCVb1m1oVZb0S4n8lq3s0X8l2n0bE= > keyring";
        assert!(
            Command::new("sh").args(["-c", key]).current_dir(&folder).status().expect("a shell").success()
        );
        let mut program = Command::new(env!("CARGO_BIN_EXE_orders"));
        program.env("STATE_DIRECTORY", folder);
        program
    };
    let a = start(program("a"), "a", &[]);
    let mut b = start(program("b"), "b", &[&a]);
    a.says("b at ");
    writeln!(b.keyboard).expect("it reads");
    a.says("paused: true");
    a.end();
    b.end();
    start(program("b"), "b", &[]).says("paused: true");
}
