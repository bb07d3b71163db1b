//! A bruit node with all layers and `Config::lan`.

use std::io::{Read as _, Write as _};
use std::process::{Command as Process, Stdio};
use std::time::Duration;

use bruit_core::{Action, Boot, Broadcast, Command, Config, Event, Node, NodeId, Outbox, Time, Write};

use crate::experiment::{Cluster as _, IDLE_TIME, addr, name};
use crate::network::{Datagrams, Input, Network, Protocol};

/// The argument with which the benchmark starts itself under callgrind.
pub const REPLAY: &str = "replay-idle";
const WALL_CLOCK_AT_START: Duration = Duration::from_secs(1_800_000_000);

pub struct Settings {
    /// Divides the limits of the member table, so that a shorter run passes them.
    pub divisor: u32,
    /// Whether each member broadcasts once, and writes to its map and to the KV store.
    pub has_data: bool,
}

pub struct Member {
    node: Node,
    out: Outbox,
    has_work: bool,
}

/// Callgrind counts only the instructions inside this function.
#[inline(never)]
fn measured_event(node: &mut Node, event: Event<'_>, now: Time, out: &mut Outbox) {
    node.handle_into(event, now, out);
    std::hint::black_box(node.next_wake());
}

impl Protocol for Member {
    type Settings = Settings;

    fn new(number: u32, settings: &Settings, now: Duration) -> Self {
        let mut config = Config::lan("churn");
        config.membership.members_max /= settings.divisor;
        config.membership.tombstones_max /= settings.divisor;

        let mut seed = [0; 32];
        seed[..4].copy_from_slice(&number.to_le_bytes());
        let epoch = (WALL_CLOCK_AT_START + now).as_nanos() as u64;
        let boot = Boot::new(NodeId::from_name(&name(number)), name(number), addr(number), epoch, seed);
        let node = Node::new(boot, config, Time::ZERO + now).expect("the settings are valid");
        Self { node, out: Outbox::new(), has_work: settings.has_data }
    }

    fn handle(&mut self, input: Input<'_>, now: Duration) -> Datagrams {
        let now = Time::ZERO + now;
        let event = match input {
            Input::Join { seed } => Event::Command(Command::Join { seeds: vec![addr(seed)] }),
            Input::Leave => Event::Command(Command::Leave { within: Duration::from_secs(1) }),
            Input::Tick => Event::Tick,
            Input::Datagram { from, bytes } => Event::Datagram { from, bytes },
        };
        self.out.clear();
        measured_event(&mut self.node, event, now, &mut self.out);

        if self.has_work && self.node.is_joined() {
            self.has_work = false;
            let writes = vec![Write::put("started", self.node.id().to_string())];
            let broadcast = Broadcast::new("started", [0; 64]);
            for command in
                [Command::Broadcast(broadcast), Command::Write(writes.clone()), Command::Kv(writes)]
            {
                self.node.handle_into(Event::Command(command), now, &mut self.out);
            }
        }

        let sends = self.out.iter().filter_map(|action| match action {
            Action::Send { to, bytes } => Some((to, bytes.into_owned())),
            _ => None,
        });
        sends.collect()
    }

    fn next_wake(&self) -> Option<Duration> {
        self.node.next_wake().map(|at| at.since(Time::ZERO))
    }

    fn live_count(&self) -> Option<usize> {
        self.node.readiness(self.node.now()).is_ready().then(|| self.node.member_count())
    }

    /// Passes the serialised nodes to [`replay`], because the whole run would take days under callgrind.
    fn idle_instructions<'a>(members: impl Iterator<Item = &'a Self>) -> Option<u64> {
        let mut child = Process::new("valgrind")
            .args(["--tool=callgrind", "--toggle-collect=*measured_event*", "--callgrind-out-file=/dev/null"])
            .arg(std::env::current_exe().ok()?)
            .arg(REPLAY)
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .ok()?;

        let mut input = child.stdin.take()?;
        for bytes in members.map(|member| member.node.to_bytes()) {
            input.write_all(&bytes.len().to_le_bytes()).and_then(|()| input.write_all(&bytes)).ok()?;
        }
        drop(input);

        let output = child.wait_with_output().ok().filter(|output| output.status.success())?;
        let report = String::from_utf8(output.stderr).ok()?;
        report.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok())
    }
}

/// Reads nodes from the standard input, and lets them idle.
pub fn replay() {
    let mut input = Vec::new();
    std::io::stdin().read_to_end(&mut input).expect("the parent writes the nodes");

    let mut network = Network::new(Settings { divisor: 1, has_data: false });
    let mut rest = &input[..];
    while let Some((len, tail)) = rest.split_first_chunk() {
        let (bytes, tail) = tail.split_at(usize::from_le_bytes(*len));
        let node = Node::from_bytes(bytes).expect("the same build has written the node");
        network.now = network.now.max(node.now().since(Time::ZERO));
        network.insert(node.addr(), Member { node, out: Outbox::new(), has_work: false });
        rest = tail;
    }
    network.run(IDLE_TIME);
}
