//! Hosts whose state directories the operator can copy, replace and unmount.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bruit_core::quorum::Voters;
use bruit_core::{
    Boot, Command, Config, ConfigError, ElectionMode, Node, NodeId, Slot, Time, Version, distrust_copy,
};
use bruit_sim::{Epochs, Index, Join, Memory, NetworkConfig, Sim, Spawn};

use crate::support::{Checked, link};

/// The members that can be voters come first. The others are workers.
pub(super) const CANDIDATES: u32 = 4;
pub(super) const MEMBERS: u32 = CANDIDATES + 2;
pub(super) const DISKLESS_WORKER: u32 = MEMBERS - 1;
pub(super) const CLUSTER: &str = "orders";

pub(super) type List = BTreeSet<u32>;

pub(super) fn id(host: u32) -> NodeId {
    NodeId(u64::from(host) + 1)
}

/// Returns the voters of a node's roster.
pub(super) fn voters_of(node: &Node) -> List {
    (0..MEMBERS).filter(|host| node.quorum().votes(id(*host))).collect()
}

#[derive(Clone, Debug, Default)]
pub(super) struct Directory(BTreeMap<Slot, Vec<u8>>);

impl Directory {
    pub(super) fn has_roster(&self) -> bool {
        self.0.contains_key(&Slot::Roster)
    }

    /// Returns the directory as a driver passes it on once it has recognised a copy.
    pub(super) fn marked_as_copy(self) -> Self {
        Self(
            self.0
                .into_iter()
                .filter_map(|(slot, content)| Some((slot, distrust_copy(slot, content)?)))
                .collect(),
        )
    }

    /// Creates a node that only decodes the slots.
    pub(super) fn open(&self, host: u32, cluster: &'static str) -> Result<Node, ConfigError> {
        let boot = Boot::new(id(host), "reader", ([127, 0, 0, 1], 7).into(), 1, [0; 32]);
        Setup { directory: Some(self.clone()), votes_only_with_disk: true, cluster, lease_term: None }
            .node(&boot)
    }

    /// Returns the version of its copy of the registers.
    pub(super) fn table_version(&self, host: u32) -> Option<Version> {
        self.open(host, CLUSTER).ok()?.registers().replicas().first()?.version
    }
}

/// What a process starts with.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) directory: Option<Directory>,
    /// The value of `BRUIT_PERSISTENT_VOTERS`.
    pub(super) votes_only_with_disk: bool,
    pub(super) cluster: &'static str,
    pub(super) lease_term: Option<Duration>,
}

impl Setup {
    fn node(&self, simulated: &Boot) -> Result<Node, ConfigError> {
        let mut boot =
            Boot::new(simulated.id, simulated.name.clone(), simulated.addr, simulated.epoch, simulated.seed);
        boot.votes_only_with_disk = self.votes_only_with_disk;
        if let Some(directory) = &self.directory {
            boot.restore(|slot| directory.0.get(&slot).cloned());
        }

        let mut config = Config::lan(self.cluster);
        config.election.mode = ElectionMode::Lease;
        config.election.lease_term = self.lease_term;
        Node::new(boot, config, Time::ZERO)
    }
}

pub(super) struct Hosts {
    pub(super) sim: Sim<Node>,
    /// The setup of each host's latest process. The simulated disk has only the writes of that process.
    setups: Arc<Mutex<Vec<Setup>>>,
    /// The list of voters with which each host has started last.
    pub(super) lists: Vec<List>,
    /// The boot number of each host's latest process, and the time of its exit.
    exits: BTreeMap<u32, (u64, Time)>,
}

impl Hosts {
    /// Starts a new cluster.
    pub(super) fn new(seed: u64, voters: &List, lease_term: Option<Duration>) -> Self {
        let setup = Setup {
            directory: Some(Directory::default()),
            votes_only_with_disk: true,
            cluster: CLUSTER,
            lease_term,
        };
        let mut setups = vec![setup; MEMBERS as usize];
        setups[DISKLESS_WORKER as usize].directory = None;

        let setups = Arc::new(Mutex::new(setups));
        let shared = Arc::clone(&setups);
        let sim = Sim::new(seed, move |boot: Boot| {
            let host = usize::try_from(boot.id.0 - 1).expect("there are few hosts");
            shared.lock().expect("not poisoned")[host]
                .node(&boot)
                .expect("the operator has checked the directory")
        });

        let mut hosts =
            Self { sim, setups, lists: vec![voters.clone(); MEMBERS as usize], exits: BTreeMap::new() };
        hosts.found().expect("no check runs yet");
        hosts
    }

    fn found(&mut self) -> Checked {
        self.sim.set_epochs(Epochs::Clock);
        self.sim.set_network(NetworkConfig::uniform(link()))?;
        for _ in 0..MEMBERS {
            self.sim.spawn(Spawn::new().join(Join::Never))?;
        }
        (0..MEMBERS).try_for_each(|host| self.join(host))
    }

    pub(super) fn node(&self, host: u32) -> Option<&Node> {
        self.sim.cluster().node(Index(host))
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = (u32, &Node)> {
        (0..MEMBERS).filter_map(|host| Some((host, self.node(host)?)))
    }

    pub(super) fn now_of(&self, host: u32) -> Time {
        self.sim.cluster().local_now(Index(host))
    }

    pub(super) fn command(&mut self, host: u32, command: Command) -> Checked {
        self.sim.command(Index(host), command)
    }

    /// Returns the setup of a host's latest process, with the present content of its directory.
    pub(super) fn setup(&self, host: u32) -> Setup {
        let mut setup = self.setups.lock().expect("not poisoned")[host as usize].clone();
        if let Some(directory) = &mut setup.directory {
            directory.0.extend(self.sim.cluster().entries[host as usize].host.disk.latest());
        }
        setup
    }

    /// Returns the directory that a host has for the cluster, which may be empty.
    pub(super) fn directory(&self, host: u32) -> Directory {
        let setup = self.setup(host);
        setup.directory.filter(|_| setup.cluster == CLUSTER).unwrap_or_default()
    }

    pub(super) fn crash(&mut self, host: u32) -> Checked {
        let exit = self.node(host).map(|node| (host, (node.boot(), self.sim.now())));
        self.exits.extend(exit);
        self.sim.crash(Index(host))
    }

    /// Forgets the exit of a host's latest process, as after a reboot, or on another directory.
    pub(super) fn forget_exit(&mut self, host: u32) {
        self.exits.remove(&host);
    }

    pub(super) fn start(&mut self, host: u32, setup: Setup, list: &List) -> Checked {
        self.setups.lock().expect("not poisoned")[host as usize] = setup;
        self.lists[host as usize] = list.clone();
        self.sim.restart(Index(host), Memory::Amnesia)?;

        if let Some((boot, at)) = self.exits.remove(&host) {
            self.command(host, Command::PredecessorEnded { boot, stopped_for: self.sim.now().since(at) })?;
        }
        self.join(host)
    }

    /// Names the voters, and joins through their present addresses.
    fn join(&mut self, host: u32) -> Checked {
        let list = self.lists[host as usize].clone();
        let voters = Voters::with_ids(list.iter().map(|voter| (id(*voter), format!("n{}", voter + 1))));
        self.command(host, Command::NameVoters(voters))?;

        let seeds = list.iter().map(|voter| self.sim.cluster().addr(Index(*voter))).collect();
        self.command(host, Command::Join { seeds })
    }

    /// Gives every member the present addresses of all others, as a DNS record of the seeds would.
    pub(super) fn resolve_seeds(&mut self) -> Checked {
        for (host, peer) in (0..MEMBERS).flat_map(|host| (0..CANDIDATES).map(move |peer| (host, peer))) {
            let addr = self.sim.cluster().addr(Index(peer));
            let knows = |node: &Node| node.member(id(peer)).is_some_and(|member| member.addr == addr);
            if host != peer && !self.node(host).is_some_and(knows) {
                self.command(host, Command::AddPeer(addr))?;
            }
        }
        Ok(())
    }
}
