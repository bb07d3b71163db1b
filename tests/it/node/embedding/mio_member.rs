//! Three processes of `core/examples/mio_member.rs`.

use core::time::Duration;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use super::NAMES;

/// A running process, which is killed when this value is dropped.
struct Member {
    name: &'static str,
    child: Child,
    addr: String,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Member {
    fn start(name: &'static str, dir: &Path, addr: &str, seeds: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mio-member"));
        command
            .arg(name)
            .arg(dir.join(name))
            .arg(addr)
            .args(seeds)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().expect("the example was built");

        let mut output = BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
        let addr = output.next().expect("the process prints its address").replace("listening on ", "");

        let lines = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&lines);
        thread::spawn(move || {
            for line in output {
                shared.lock().expect("no thread panicked").push(line);
            }
        });
        Self { name, child, addr, lines }
    }

    fn line(&self, parts: &[&str]) -> Option<String> {
        let lines = self.lines.lock().expect("no thread panicked");
        lines.iter().find(|line| parts.iter().all(|part| line.contains(part))).cloned()
    }

    fn token(&self) -> Option<u64> {
        let line = self.line(&["Held { token: "])?;
        line.split("token: ").nth(1)?.split(' ').next()?.parse().ok()
    }

    fn wait_for_holder(&self, name: &str) {
        eventually("the KV key", || self.line(&[&format!("holder = Some({name:?})")]));
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn eventually<T>(description: &str, poll: impl Fn() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(Instant::now() < deadline, "timed out waiting for {description}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until one member holds the lock and all have received its broadcast and its write.
fn holder(members: &[Member]) -> (usize, u64) {
    let holder = || members.iter().enumerate().find_map(|(index, member)| Some((index, member.token()?)));
    let (index, token) = eventually("a holder", holder);

    let payload = format!("payload: {:?}", members[index].name.as_bytes());
    for member in members {
        eventually("the broadcast", || member.line(&["Delivered", &payload]));
        member.wait_for_holder(members[index].name);
    }
    assert_eq!(members.iter().filter_map(Member::token).count(), 1);
    (index, token)
}

#[test]
fn three_mio_members_share_a_lock_through_a_failover_and_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = Member::start("a", dir.path(), "127.0.0.1:0", &[]);
    let seed = first.addr.clone();
    let others = NAMES[1..].iter().map(|name| Member::start(name, dir.path(), "127.0.0.1:0", &[&seed]));
    let mut members: Vec<Member> = [first].into_iter().chain(others).collect();
    let (index, first_token) = holder(&members);

    let crashed = members.remove(index).name;
    for member in &members {
        eventually("the failure", || member.line(&["change: Down", &format!("name: {crashed:?}")]));
    }
    let (index, second_token) = holder(&members);
    assert!(second_token > first_token);

    // The key is restored from disk, because no other member runs.
    let name = members[index].name;
    let is_stored = |file: Vec<u8>| file.windows(6).any(|bytes| bytes == b"holder");
    eventually("the disk", || {
        std::fs::read(dir.path().join(name).join("kv.slot")).is_ok_and(is_stored).then_some(())
    });
    drop(members);
    let first = Member::start(name, dir.path(), "127.0.0.1:0", &[]);
    let seed = first.addr.clone();
    let others = NAMES.into_iter().filter(|other| *other != name);
    let others = others.map(|name| Member::start(name, dir.path(), "127.0.0.1:0", &[&seed]));
    let members: Vec<Member> = [first].into_iter().chain(others).collect();
    eventually("the restored key", || members[0].line(&["holder = Some("]));
    assert!(members.iter().all(|member| member.token().is_none()), "no new holder has written the key");
    assert!(holder(&members).1 > second_token);
}

#[test]
fn mio_member_locks_its_directory_and_leaves() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut member = Member::start("a", dir.path(), "127.0.0.1:0", &[]);

    let mut second = Command::new(env!("CARGO_BIN_EXE_mio-member"));
    let refused = second.arg("a").arg(dir.path().join("a")).arg("no address").output().expect("it runs");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("in use"));

    writeln!(member.child.stdin.as_mut().expect("a pipe")).expect("the member reads");
    eventually("the leave", || member.line(&["Departed"]));
    assert!(member.child.wait().expect("the member exits").success());
}

#[test]
fn mio_example_has_at_most_200_lines() {
    assert!(include_str!("../../../../core/examples/mio_member.rs").lines().count() <= 200);
}
