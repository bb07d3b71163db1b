//! Tests of `bruit top` in a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};

use nix::pty::{Winsize, openpty};
use nix::sys::termios::{Termios, tcgetattr};

use crate::support::{Agent, KillOnDrop, bruit, signal, wait_until};

fn start_top(agent: &Agent, terminal: &File) -> Child {
    let stdio = || Stdio::from(terminal.try_clone().expect("a copy"));
    let mut top = bruit();
    top.args(["top", "--control"]).arg(&agent.control).env("TERM", "xterm");
    top.stdin(stdio()).stdout(stdio()).stderr(stdio()).spawn().expect("the process runs")
}

/// A pseudo-terminal with 80 columns, and its captured output.
struct Terminal {
    master: File,
    /// The application's end of the terminal. It stays open so that its settings can be read after the exit.
    slave: File,
    printed: Arc<Mutex<Vec<u8>>>,
}

impl Terminal {
    fn new() -> Self {
        let size = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
        let pty = openpty(&size, None).expect("a terminal");
        let master = File::from(pty.master);
        let slave = File::from(pty.slave);

        let mut screen = master.try_clone().expect("a copy");
        let printed = Arc::new(Mutex::new(Vec::new()));
        let captured = Arc::clone(&printed);
        std::thread::spawn(move || {
            let mut block = [0; 4_096];
            while let Ok(len @ 1..) = screen.read(&mut block) {
                captured.lock().expect("not poisoned").extend_from_slice(&block[..len]);
            }
        });
        Self { master, slave, printed }
    }

    fn top(&self, agent: &Agent) -> Child {
        start_top(agent, &self.slave)
    }

    fn settings(&self) -> Termios {
        tcgetattr(&self.slave).expect("a terminal")
    }

    /// Waits until `text` appears in the output since the previous call.
    #[track_caller]
    fn wait(&self, text: &str) {
        wait_until(text, || {
            let mut printed = self.printed.lock().expect("not poisoned");
            if !String::from_utf8_lossy(&printed).contains(text) {
                return None;
            }
            printed.clear();
            Some(())
        });
    }
}

#[test]
#[ignore = "long"]
fn top_keeps_working_across_an_outage_of_the_agent() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut agent = Agent::start(dir.path(), "a", &[]);
    agent.wait_member("up", "a");
    let mut terminal = Terminal::new();
    let before = terminal.settings();
    let mut top = KillOnDrop(terminal.top(&agent));
    terminal.wait("healthy");

    agent.signal("STOP");
    terminal.wait("OLD");
    agent.signal("CONT");
    terminal.wait("healthy");

    agent.child.kill().expect("the process runs");
    agent.wait_exit();
    terminal.wait("WAITING");
    let mut agent = Agent::start(dir.path(), "a", &[]);
    terminal.wait("healthy");

    agent.signal("STOP");
    terminal.wait("OLD");
    terminal.master.write_all(b"q").expect("a key");
    assert_eq!(
        top.0.wait().expect("the process exits").code(),
        Some(0),
        "keys work while the agent is silent"
    );
    terminal.wait("\u{1b}[?1049l");
    assert_eq!(terminal.settings(), before);
    agent.signal("CONT");

    let mut top = KillOnDrop(terminal.top(&agent));
    terminal.wait("healthy");
    agent.child.kill().expect("the process runs");
    agent.wait_exit();
    terminal.wait("WAITING");
    terminal.master.write_all(b"\x03").expect("a key");
    assert_eq!(top.0.wait().expect("the process exits").code(), Some(0), "Ctrl-C works without an agent");
    assert_eq!(terminal.settings(), before);

    let agent = Agent::start(dir.path(), "a", &[]);
    let mut top = KillOnDrop(terminal.top(&agent));
    terminal.wait("healthy");
    signal(&top.0, "INT");
    assert_eq!(top.0.wait().expect("the process exits").code(), Some(0));
    assert_eq!(terminal.settings(), before, "a signal from elsewhere restores the terminal as well");
}

#[test]
fn top_exits_when_its_terminal_closes() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start(dir.path(), "a", &[]);
    agent.wait_member("up", "a");

    // The descriptors of `openpty` are inherited, and a copy is not.
    let pty =
        openpty(&Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 }, None).expect("a terminal");
    let mut master = File::from(pty.master.try_clone().expect("a copy"));
    drop(pty.master);
    let slave = File::from(pty.slave);
    let top = Mutex::new(KillOnDrop(start_top(&agent, &slave)));
    assert!(master.read(&mut [0; 64]).is_ok_and(|len| len > 0));

    drop(master);
    wait_until("the exit", || top.lock().expect("not poisoned").0.try_wait().expect("the process exists"));
}
