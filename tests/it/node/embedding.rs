//! The core in a custom event loop, as `docs/embedding.md` describes it.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bruit_core::locks::LockState;
use bruit_core::quorum::Voters;
use bruit_core::{
    Action, Answer, Boot, Command, Config, ConfigError, Destination, ElectionMode, Event, Node, NodeId,
    Notice, Readiness, Rejected, Slot, Time, Write, state_file, virtual_addr,
};

mod conformance;
mod host;
#[cfg(target_os = "linux")]
mod mio_member;

const NAMES: [&str; 3] = ["a", "b", "c"];

type Disk = BTreeMap<Slot, Vec<u8>>;

/// Three members in one thread, with virtual addresses and virtual time.
struct Cluster {
    config: Config,
    nodes: Vec<Node>,
    disks: [Disk; 3],
    has_disks: bool,
    now: Time,
    notices: Vec<(usize, Notice<'static>)>,
}

impl Cluster {
    fn new(has_disks: bool) -> Self {
        let mut config = Config::local("staging");
        config.election.mode = ElectionMode::Lease;
        Self { config, nodes: vec![], disks: Default::default(), has_disks, now: Time::ZERO, notices: vec![] }
    }

    fn boot(&self, index: usize) -> Result<Node, ConfigError> {
        let name = NAMES[index];
        let epoch = 1 << 60 | self.now.as_nanos();
        let seed = [u8::try_from(index).expect("three members") + 3 * u8::from(self.now > Time::ZERO); 32];
        let mut boot = Boot::new(NodeId::from_name(name), name, virtual_addr(index as u64), epoch, seed);
        for &slot in Slot::ALL.iter().filter(|_| self.has_disks) {
            boot.restore_file(slot, self.disks[index].get(&slot).map(Vec::as_slice))?;
        }
        Node::new(boot, self.config.clone(), self.now)
    }

    fn start(&mut self, voters: &[&str]) {
        self.nodes = (0..3).map(|index| self.boot(index).expect("the state is valid")).collect();
        for index in 0..3 {
            self.command(index, Command::NameVoters(Voters::new(voters.iter().copied())))
                .expect("a valid list");
            self.command(index, Command::Join { seeds: (0..3).map(virtual_addr).collect() })
                .expect("the node is idle");
        }
    }

    fn command(&mut self, index: usize, command: Command) -> Result<Answer, Rejected> {
        self.step(index, Event::Command(command)).expect("every command returns a result")
    }

    fn step(&mut self, index: usize, event: Event<'_>) -> Option<Result<Answer, Rejected>> {
        let mut actions: VecDeque<_> =
            self.nodes[index].handle(event, self.now).into_iter().map(|action| (index, action)).collect();
        let mut answer = None;

        while let Some((index, action)) = actions.pop_front() {
            let (to, event) = match &action {
                Action::Send { to, bytes } => {
                    let to = self.nodes.iter().position(|node| node.addr() == *to).expect("a member");
                    (to, Event::Datagram { from: self.nodes[index].addr(), bytes })
                }
                &Action::Store { slot, serial, ref bytes } if self.has_disks => {
                    self.disks[index].insert(slot, state_file::encode(self.nodes[index].id(), slot, bytes));
                    (index, Event::Stored { slot, serial })
                }
                // The simplest way to append is to replace the file.
                &Action::Append { slot, serial, to: Destination::Slot, offset, ref bytes }
                    if self.has_disks =>
                {
                    let (id, old) =
                        state_file::decode(slot, &self.disks[index][&slot]).expect("it is intact");
                    let file = state_file::encode(id, slot, &[&old[..offset], bytes].concat());
                    self.disks[index].insert(slot, file);
                    (index, Event::Stored { slot, serial })
                }
                Action::Answer(result) => {
                    answer = Some(result.clone());
                    continue;
                }
                Action::Notify(notice) => {
                    self.notices.push((index, notice.clone()));
                    continue;
                }
                Action::Store { .. }
                | Action::Append { .. }
                | Action::SendFromNewPort { .. }
                | Action::Archive { .. }
                | Action::ChangeKeys(_)
                | Action::Reseed
                | Action::WakeAt(_) => continue,
            };
            actions.extend(self.nodes[to].handle(event, self.now).into_iter().map(|action| (to, action)));
        }

        answer
    }

    /// Runs the cluster, and ticks each node only at its requested wake-up time.
    fn run(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        let next = |nodes: &[Node]| (0..3).filter_map(|index| Some((nodes[index].next_wake()?, index))).min();
        while let Some((wake, index)) = next(&self.nodes).filter(|(wake, _)| *wake <= end) {
            self.now = self.now.max(wake);
            self.step(index, Event::Tick);
        }
        self.now = end;
    }

    /// A cluster that has stored `limit = 1000`.
    fn with_key(voters: &[&str]) -> Self {
        let mut cluster = Self::new(true);
        cluster.start(voters);
        cluster.command(0, Command::Kv(vec![Write::put("limit", "1000")])).expect("a small write");
        cluster.run(15);
        cluster
    }
}

#[test]
fn a_lock_requested_before_the_roster_exists_is_eventually_granted() {
    let mut cluster = Cluster::new(true);
    cluster.nodes = (0..3).map(|index| cluster.boot(index).expect("a new disk")).collect();
    for index in 0..3 {
        cluster.command(index, Command::NameVoters(Voters::new(NAMES))).expect("a valid list");
        cluster.command(index, Command::Join { seeds: vec![virtual_addr(2)] }).expect("the node is idle");
        cluster.command(index, Command::Lock("job".into())).expect("the request waits");
    }
    cluster.run(30);

    let holds = |node: &&Node| matches!(node.locks().state("job"), Some(LockState::Held { .. }));
    assert_eq!(cluster.nodes.iter().filter(holds).count(), 1);
    assert!(cluster.nodes.iter().all(|node| node.quorum().version().number() == 1));
}

#[test]
fn lock_is_rejected_without_roster_or_leases() {
    let mut cluster = Cluster::new(false);
    cluster.start(&[]);
    assert_eq!(cluster.command(0, Command::Lock("job".into())), Err(Rejected::NoRoster));

    cluster.config.election.mode = ElectionMode::Off;
    cluster.start(&NAMES);
    assert_eq!(cluster.command(0, Command::Lock("job".into())), Err(Rejected::NoLeases));

    let too_long = Command::NameVoters(Voters::new(["n".repeat(65)]));
    core::assert_matches!(cluster.command(0, too_long), Err(Rejected::Oversized { len: 65, .. }));
}

#[test]
fn duplicate_voter_names_do_not_form_majority() {
    let mut cluster = Cluster::new(false);
    cluster.start(&["a", "a", "a", "x", "y"]);
    cluster.run(10);
    assert!(cluster.nodes.iter().all(|node| node.quorum().roster().is_none()));
}

#[test]
fn corrupt_state_file_prevents_start() {
    let mut cluster = Cluster::with_key(&NAMES);
    let value = |(slot, file): (&Slot, &Vec<u8>)| {
        Some((*slot, file.windows(4).position(|window| window == b"1000")?))
    };
    let (slot, index) = cluster.disks[0].iter().find_map(value).expect("the value is stored");
    cluster.disks[0].get_mut(&slot).expect("the slot exists")[index] ^= 2;

    let error = cluster.boot(0).expect_err("the file is damaged").to_string();
    assert!(error.contains(slot.file_name()) && error.contains("checksum"), "{error}");
}

#[test]
fn state_from_another_cluster_prevents_start() {
    for voters in [&NAMES[..], &[]] {
        let mut cluster = Cluster::with_key(voters);
        assert_eq!(cluster.boot(0).expect("the cluster name matches").config().cluster, "staging");
        cluster.config.cluster = "production".into();
        let error = cluster.boot(0).expect_err("the disk is from staging").to_string();
        assert!(error.contains(r#"cluster "staging", not to "production""#), "{error}");
    }
}

#[test]
fn unconfirmed_disk_writes_are_reported_if_durability_is_required() {
    for is_durable in [false, true] {
        let mut cluster = Cluster::new(false);
        cluster.config.election.durable = is_durable;
        cluster.start(&NAMES);
        cluster.run(20);

        let is_report =
            |(index, notice): &(usize, Notice<'_>)| *index == 0 && matches!(notice, Notice::Unstored { .. });
        assert_eq!(cluster.notices.iter().any(is_report), is_durable);
        let readiness = cluster.nodes[0].readiness(cluster.now);
        assert_eq!(
            readiness,
            if is_durable { Readiness::Unstored(Slot::Generations) } else { Readiness::Ready }
        );
    }
}

#[test]
fn duplicate_id_is_reported_once() {
    let mut cluster = Cluster::new(false);
    cluster.start(&[]);
    cluster.run(5);

    let boot = Boot::new(NodeId::from_name("a"), "a", virtual_addr(9), 1 << 60, [9; 32]);
    cluster.nodes.push(Node::new(boot, cluster.config.clone(), cluster.now).expect("a valid node"));
    for _ in 0..2 {
        cluster.command(3, Command::Join { seeds: vec![virtual_addr(0)] }).expect("the node starts");
    }

    cluster.notices.retain(|(_, notice)| matches!(notice, Notice::IdWanted { .. }));
    assert_eq!(cluster.notices, [(0, Notice::IdWanted { by: virtual_addr(9) })]);
}

#[test]
fn the_first_event_reports_the_mistakes_of_the_boot() {
    use bruit_core::BootMistake::{EpochUnit, NothingRestored};
    const SECONDS: u64 = 1_790_000_000;

    let reports = |boot: Boot, mistake| {
        let mut config = Config::local("test");
        config.election.durable = true;
        let mut node = Node::new(boot, config, Time::ZERO).expect("a mistake is no error");
        [(); 2].map(|()| {
            node.handle(Event::Tick, Time::ZERO).contains(&Action::Notify(Notice::BootMistake(mistake)))
        })
    };
    let boot = |epoch| Boot::new(NodeId(1), "a", virtual_addr(1), epoch, [7; 32]);

    for per_second in [1, 1_000, 1_000_000] {
        assert_eq!(reports(boot(SECONDS * per_second), EpochUnit), [true, false]);
    }
    for epoch in [1, SECONDS * 1_000_000_000] {
        assert_eq!(reports(boot(epoch), EpochUnit), [false; 2]);
    }

    let mut restored = boot(1);
    restored.restore(|_| None);
    assert_eq!(reports(restored, NothingRestored), [false; 2]);
    assert_eq!(reports(boot(1), NothingRestored), [true, false]);
}
