//! Executes the procedures of docs/three-voters.md against voters that are library members.

use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use bruit::{Bruit, Config};
use tempfile::TempDir;

use crate::support::{Agent, DOCS, cluster_name, command, wait_until};

const VOTERS: [&str; 3] = ["a", "b", "c"];
const LEASE: Duration = Duration::from_secs(1);
/// No command is repeated, so the registers keep the timeout of `lan` despite the short lease.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(10);
const SETTINGS: &str = "[election]\nlease = '1s'\npatience = '125ms'\n[registers]\ntimeout = '10s'\n";

/// Three hosts, each with a directory that stands for `/var/lib/orders`, and an agent for administration.
struct Hosts {
    dir: TempDir,
    addrs: BTreeMap<&'static str, String>,
    running: BTreeMap<String, Bruit>,
    admin: Option<Agent>,
}

impl Hosts {
    fn new() -> Self {
        // Other tests bind free ports of 127.0.0.1, and could take that of a stopped voter.
        let socket = || UdpSocket::bind("127.0.9.7:0").or_else(|_| UdpSocket::bind("127.0.0.1:0"));
        let sockets = VOTERS.map(|name| (name, socket().expect("a port is free")));
        let addrs =
            sockets.map(|(name, socket)| (name, socket.local_addr().expect("an address").to_string()));

        let dir = tempfile::tempdir().expect("a directory");
        let mut hosts = Self { dir, addrs: addrs.into(), running: BTreeMap::new(), admin: None };
        hosts.start_admin();
        hosts
    }

    /// Replaces the agent by one that knows nothing.
    fn start_admin(&mut self) {
        self.admin = None;
        _ = std::fs::remove_dir_all(self.dir.path().join("admin"));

        let seeds: Vec<&str> = self.addrs.values().map(String::as_str).collect();
        let options = ["--voters", "a,b,c", "--lease-term", "500ms"];
        self.admin = Some(Agent::start_with(self.dir.path(), "admin", &seeds, &options, SETTINGS));
    }

    fn admin(&self) -> &Agent {
        self.admin.as_ref().expect("the agent runs")
    }

    fn start(&mut self, name: &str) {
        let mut config = Config::local(cluster_name());
        config.membership.probe_interval = Duration::from_millis(200);
        config.membership.probe_timeout = Duration::from_millis(80);
        config.election.lease = LEASE;
        config.election.patience = LEASE / 8;
        config.registers.timeout = Some(REGISTER_TIMEOUT);

        let builder = Bruit::builder(name, config).voters(VOTERS);
        let builder = builder.state_dir(self.dir.path().join(name).join("state"));
        let (bruit, _) = builder.start(&self.addrs[name]).expect("the voter starts");
        bruit.join(self.addrs.values().map(String::as_str)).expect("the seeds are valid");
        self.running.insert(name.to_owned(), bruit);
    }

    fn stop(&mut self, name: &str) {
        if let Some(bruit) = self.running.remove(name) {
            _ = bruit.leave(LEASE * 2);
            bruit.stop();
        }
    }

    /// Loses a voter and its disk without a warning.
    fn destroy(&mut self, name: &str) {
        self.running.remove(name).expect("the voter runs").stop();
        std::fs::remove_dir_all(self.dir.path().join(name)).expect("the directory exists");
    }

    /// Runs the shell blocks under a heading of the page, or of the one on recovery.
    fn follow(&mut self, heading: &str) {
        let read = |name| std::fs::read_to_string(format!("{DOCS}/{name}.md")).expect("the page exists");
        let page = read("three-voters") + "\n## " + &read("recovery");
        let section = page.split("\n## ").find(|section| section.lines().next() == Some(heading));
        let blocks = section.expect("the page has the heading").split("```sh\n").skip(1);

        let lines: Vec<&str> =
            blocks.flat_map(|block| block.lines().take_while(|line| *line != "```")).collect();
        assert!(!lines.is_empty(), "{heading} has commands");
        for line in lines.into_iter().flat_map(|line| line.trim_end_matches(" &&").split(" && ")) {
            self.execute(line);
        }
    }

    fn execute(&mut self, line: &str) {
        let unit = line.split_once(" systemctl ").and_then(|(ssh, rest)| {
            let (action, name) = rest.split_once(" orders@")?;
            assert_eq!(ssh, format!("ssh orders-{name}"), "a unit is controlled on its own host");
            Some((action, name))
        });

        match unit {
            Some(("start", name)) => self.start(name),
            Some(("stop", name)) => self.stop(name),
            Some(("restart", name)) => {
                self.stop(name);
                self.start(name);
            }
            Some(_) => panic!("unknown action: {line}"),
            None => self.shell(line),
        }
    }

    /// Runs a command in the directory of the host that `ssh` names. It must succeed.
    fn shell(&self, line: &str) {
        let remote = line.strip_prefix("ssh orders-").and_then(|rest| rest.split_once(' '));
        let (host, line) = remote.unwrap_or(("a", line));
        let binaries = Path::new(env!("CARGO_BIN_EXE_bruit")).parent().expect("a directory");

        let script =
            format!("PATH='{}':$PATH; {}", binaries.display(), line.replace("/var/lib/orders", host));
        let mut shell = command("sh");
        shell.args(["-c", &script]).current_dir(&self.dir).env("BRUIT_CONTROL", &self.admin().control);
        let output = shell.output().expect("sh runs");

        println!("$ {line}\n{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
        assert!(output.status.success(), "{line}");
    }

    fn check(&mut self) {
        self.follow("Check");
        for (name, voter) in &self.running {
            assert!(voter.read(|node| node.quorum().votes(node.id())), "{name} votes");
            assert!(!voter.read(|node| node.registers().awaits_admission()), "{name} has the data");
        }
        assert_eq!(self.running.len(), 3);
    }

    fn put(&self, value: &str) {
        self.shell(&format!("bruit register put last {value} && bruit kv put last {value}"));
        let has_key = |voter: &Bruit| voter.kv().get("last").as_deref() == Some(value.as_bytes());
        wait_until("all voters have the key", || self.running.values().all(has_key).then_some(()));
    }

    #[track_caller]
    fn assert_value(&mut self, value: &str) {
        self.check();
        for store in ["register", "kv"] {
            self.shell(&format!("[ \"$(bruit {store} get last)\" = {value} ]"));
        }
    }
}

fn started() -> Hosts {
    let mut hosts = Hosts::new();
    hosts.follow("Start");
    hosts.check();
    hosts.put("first");
    hosts
}

#[test]
fn upgrade_and_replacement_keep_the_data() {
    let mut hosts = started();
    hosts.follow("Upgrade");
    hosts.check();
    hosts.follow("Replace a voter");
    hosts.assert_value("first");
}

#[test]
fn restore_returns_to_the_backup() {
    let mut hosts = started();
    hosts.follow("Back up");
    hosts.check();
    hosts.put("later");

    hosts.admin().signal("KILL");
    hosts.follow("Restore");
    hosts.start_admin();
    hosts.follow("Recover from a lost majority");
    hosts.assert_value("first");
}

#[test]
fn survivor_recovers_from_two_lost_disks_while_it_runs() {
    let mut hosts = started();
    hosts.check();
    hosts.destroy("b");
    hosts.destroy("c");

    hosts.follow("Recover from a lost majority");
    hosts.assert_value("first");
}

#[test]
fn cluster_is_founded_again_after_the_loss_of_every_voters_disk() {
    let mut hosts = started();
    hosts.shell("bruit register export > registers.jsonl && bruit kv export > kv.jsonl");
    for voter in VOTERS {
        hosts.destroy(voter);
    }

    hosts.admin().signal("KILL");
    hosts.follow("Loss of every voter's disk");
    hosts.start_admin();
    hosts.check();
    hosts.shell("bruit register import registers.jsonl && bruit kv import kv.jsonl");
    hosts.assert_value("first");
}

#[test]
fn page_stays_short() {
    let page = std::fs::read_to_string(format!("{DOCS}/three-voters.md")).expect("the page exists");
    let is_read = |word: &&str| !["&&", "ssh"].contains(word) && !word.starts_with("orders-");
    assert!(page.split_whitespace().filter(is_read).count() <= 900);
}
