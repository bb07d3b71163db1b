//! The operator's mistakes, and the workers' load meanwhile.

mod repair;
mod voter_changes;

use core::fmt;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{Command, Node};
use bruit_sim::{Index, Partition, Random};

use super::hosts::{CANDIDATES, CLUSTER, DISKLESS_WORKER, Directory, Hosts, List, MEMBERS, Setup, id};
use super::ledger::{LOCK, SharedLedger, violation};
use crate::support::{Checked, millis, secs};

const WORKERS: core::ops::Range<u32> = CANDIDATES..MEMBERS;
const TICK: Duration = millis(250);
/// The workers contend for a new lock this often, because saved votes that are outdated omit only new locks.
const ROUND: Duration = secs(3);
/// How many rounds a holder keeps such a lock.
const ROUNDS_HELD: u64 = 6;
const LEAVE_TIMEOUT: Duration = secs(1);
/// Covers the fallback for the first roster, an election, and the wait for unknown locks.
const PATIENCE: Duration = secs(150);
/// Around each limit of the rules: a lease, the delay of the first roster, and five leases.
const PAUSES: [Duration; 8] =
    [millis(250), secs(2), secs(4), secs(7), secs(11), secs(16), secs(30), secs(70)];
const WRONG_CLUSTER: &str = "order";

/// A rule of the checklist in `docs/guarantees.md` that the operator has broken.
#[derive(Clone, Copy, Debug)]
pub(super) enum Breach {
    DirectoryFromBeforeAChange,
    BackupFromBeforeARecovery,
    OutdatedList,
}

/// The directory with which a voter starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    None,
    Wipe,
    Restore,
    /// The volume is not mounted, so the directory is empty until the next start.
    Unmount,
    /// Like `Unmount`, but there is no directory at all.
    NoDirectory,
    WrongCluster,
}

/// Counts the events that make a directory outdated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Age {
    voter_changes: u32,
    /// A forced roster and a new cluster count too.
    recoveries: u32,
}

/// A directory that is not in use, with the age of the cluster when it was set aside.
type Kept = (Directory, Age);

pub(super) struct Operator {
    hosts: Hosts,
    ledger: SharedLedger,
    random: Random,
    is_verbose: bool,
    /// Whether this run may break the checklist.
    is_careless: bool,
    pub(super) breach: Option<Breach>,
    voters: List,
    /// The list with which hosts start.
    list: List,
    age: Age,
    backups: BTreeMap<u32, Vec<Kept>>,
    /// The backup for the next restore, instead of a random one.
    chosen_backup: Option<Kept>,
    unmounted: BTreeMap<u32, Kept>,
    origins: BTreeSet<u64>,
    /// The members that have been able to reach the voters ever since one of those has last started.
    witnesses: BTreeSet<u32>,
    is_partitioned: bool,
    has_moved_voter: bool,
}

impl Operator {
    pub(super) fn new(seed: u64, is_verbose: bool) -> Self {
        let mut random = Random::new(seed, 0, 0);
        let voters: List = (0..[1, 2, 3, 3, 3, 3][random.position(6)]).collect();
        let lease_term = random.chance(500_000).then_some(secs(1));
        let is_careless = random.chance(150_000);

        let ledger = SharedLedger::default();
        let mut hosts = Hosts::new(seed, &voters, lease_term);
        hosts.sim.check(ledger.clone());
        Self {
            hosts,
            ledger,
            random,
            is_verbose,
            is_careless,
            breach: None,
            list: voters.clone(),
            voters,
            age: Age::default(),
            chosen_backup: None,
            backups: BTreeMap::new(),
            unmounted: BTreeMap::new(),
            origins: BTreeSet::new(),
            witnesses: BTreeSet::new(),
            is_partitioned: false,
            has_moved_voter: false,
        }
    }

    pub(super) fn events(&self) -> BTreeSet<&'static str> {
        self.ledger.get().events.clone()
    }

    pub(super) fn run(&mut self) -> Checked {
        self.settle()?;
        self.back_up();

        for _ in 0..3 {
            if self.random.chance(300_000) {
                self.change_voters()?;
            } else if self.voters.len() == 3 && self.random.chance(100_000) {
                self.change_voters_back()?;
                self.settle()?;
            } else if self.voters.len() <= 3 && self.random.chance(150_000) {
                self.restore_former_voters()?;
                self.settle()?;
            }
            if self.voters.len() == 3 && self.random.chance(300_000) {
                self.restart_twice()?;
            }
            if self.random.chance(100_000) {
                self.recreate()?;
            }
            for _ in 0..=self.random.below(3) {
                self.disturb()?;
            }
            self.settle()?;
            self.back_up();
        }
        Ok(())
    }

    fn log(&self, text: fmt::Arguments<'_>) {
        if self.is_verbose {
            println!("{} {text}", self.hosts.sim.now());
        }
    }

    fn count(&self, event: &'static str) {
        self.log(format_args!("{event}"));
        self.ledger.get().events.insert(event);
    }

    fn fail(&self, text: String) -> Checked {
        Err(violation(self.hosts.sim.now(), text))
    }
}

/// The load.
impl Operator {
    fn work_for(&mut self, duration: Duration) -> Checked {
        self.work_until(duration, |_| false).map(drop)
    }

    fn work_until(
        &mut self,
        limit: Duration,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<bool, bruit_sim::Violation> {
        let end = self.hosts.sim.now() + limit;
        while self.hosts.sim.now() < end && !is_done(self) {
            WORKERS.into_iter().try_for_each(|worker| self.work(worker))?;
            self.hosts.sim.run_for(TICK)?;
            self.watch_foundings()?;
        }
        Ok(is_done(self))
    }

    /// Contends for the lock, which a holder keeps for half a minute on average, and uses the worker's register.
    fn work(&mut self, worker: u32) -> Checked {
        let Some(node) = self.hosts.node(worker) else { return Ok(()) };
        let has_roster = node.quorum().roster().is_some();
        if node.locks().state(LOCK).is_none() || self.random.chance(8_000) {
            self.hosts.command(worker, Command::Unlock(LOCK.into()))?;
            self.hosts.command(worker, Command::Lock(LOCK.into()))?;
        }

        let round = self.hosts.sim.now().as_nanos() / 1_000_000_000 / ROUND.as_secs() + ROUNDS_HELD;
        if self.hosts.node(worker).is_some_and(|node| node.locks().state(&format!("round-{round}")).is_none())
        {
            self.hosts.command(worker, Command::Lock(format!("round-{round}")))?;
            self.hosts.command(worker, Command::Unlock(format!("round-{}", round - ROUNDS_HELD)))?;
        }

        if has_roster && self.random.chance(300_000) {
            let request = self.ledger.get().counters.entry(worker).or_default().next_request(worker);
            request.map_or(Ok(()), |request| self.hosts.command(worker, Command::Register(request)))?;
        }
        if self.hosts.node(worker).is_some_and(|node| node.registers().pending() == 0) {
            self.ledger.get().counters.entry(worker).or_default().abandon_if_pending();
        }
        Ok(())
    }

    /// Checks that voters found the cluster again only if nobody that they could reach remembers it.
    fn watch_foundings(&mut self) -> Checked {
        let origin = |node: &Node| node.quorum().roster().map(|_| node.quorum().generation().origin());
        let nodes = self.hosts.nodes().filter(|(_, node)| node.config().cluster == CLUSTER);
        let new = nodes.filter_map(|(_, node)| origin(node)).find(|origin| !self.origins.contains(origin));
        let Some(new) = new else { return Ok(()) };

        self.origins.insert(new);
        if self.origins.len() == 1 {
            return Ok(());
        }

        let remembers = |host: &&u32| {
            let stored = self.hosts.directory(**host).open(**host, CLUSTER).expect("the directory is intact");
            let is_verified = self.hosts.node(**host).is_some_and(|node| !node.quorum().is_unverified());
            origin(&stored).is_some_and(|origin| origin != new) && (is_verified || self.voters.contains(host))
        };
        if let Some(host) = self.voters.iter().chain(&self.witnesses).find(remembers) {
            return self
                .fail(format!("the cluster was founded again, although {} remembers it", Index(*host)));
        }

        self.count("founded again");
        let mut ledger = self.ledger.get();
        ledger.is_forgotten = true;
        ledger.keys.clear();
        Ok(())
    }
}

/// The mistakes.
impl Operator {
    fn pause(&mut self) -> Checked {
        let pause = PAUSES[self.random.position(PAUSES.len())];
        self.work_for(pause)
    }

    fn some_of(&mut self, hosts: impl IntoIterator<Item = u32>, ppm: u32) -> Vec<u32> {
        let mut chosen: Vec<u32> = hosts.into_iter().filter(|_| self.random.chance(ppm)).collect();
        self.random.shuffle(&mut chosen);
        chosen
    }

    fn back_up(&mut self) {
        for host in 0..CANDIDATES {
            let directory = self.hosts.directory(host);
            if directory.table_version(host).is_some() {
                self.backups.entry(host).or_default().push((directory, self.age));
            }
        }
    }

    /// Stops some members, and starts most of them again, usually with the same mistake.
    fn disturb(&mut self) -> Checked {
        if self.random.chance(400_000) {
            let side = self.some_of(0..MEMBERS, 400_000);
            self.partition(&side)?;
        }

        let share = [400_000, 700_000, 1_000_000][self.random.position(3)];
        let mut stopped = self.some_of(self.voters.clone(), share);
        let bystanders = (0..MEMBERS).filter(|host| !self.voters.contains(host)).collect::<Vec<_>>();
        let bystander_share = if self.random.chance(150_000) { 1_000_000 } else { 100_000 };
        stopped.extend(self.some_of(bystanders, bystander_share));
        self.stop(&stopped)?;

        // A backup of a stopped voter contains its saved votes.
        if self.random.chance(300_000) && !self.ledger.get().is_forgotten {
            self.back_up();
        }
        self.pause()?;

        let usual = self.mistake();
        let are_staggered = self.random.chance(300_000);
        for host in self.some_of(stopped, 850_000) {
            let mistake = if self.random.chance(700_000) { usual } else { self.mistake() };
            self.start(host, if self.voters.contains(&host) { mistake } else { Mistake::None })?;
            if are_staggered {
                self.pause()?;
            }
        }
        self.pause()
    }

    /// Restarts one of three voters with a mistake, and soon again to correct it. Meanwhile, each of the other two is
    /// isolated in turn, together with a worker.
    fn restart_twice(&mut self) -> Checked {
        let voters = self.some_of(self.voters.clone(), 1_000_000);
        let mistake = self.mistake();

        for (mistake, side) in
            [(mistake, [voters[1], CANDIDATES]), (Mistake::None, [voters[2], DISKLESS_WORKER])]
        {
            self.stop(&voters[..1])?;
            if mistake == Mistake::None {
                self.partition(&side)?;
            }
            self.start(voters[0], mistake)?;

            let pauses = [PAUSES[1 + self.random.position(3)], PAUSES[2 + self.random.position(3)]];
            self.work_for(pauses[0])?;
            self.partition(&side)?;
            self.work_for(pauses[1])?;
        }
        Ok(())
    }

    /// Recreates all voters without their directories, the author of the first roster before the others.
    fn recreate(&mut self) -> Checked {
        let voters = Vec::from_iter(self.voters.clone());
        self.stop(&voters)?;
        self.pause()?;

        self.start(voters[0], Mistake::Wipe)?;
        self.pause()?;
        voters[1..].iter().try_for_each(|voter| self.start(*voter, Mistake::Wipe))?;
        self.work_for(secs(20))
    }

    fn mistake(&mut self) -> Mistake {
        use Mistake::{NoDirectory, None, Restore, Unmount, Wipe, WrongCluster};
        let choices =
            [None, None, Wipe, Wipe, Wipe, Restore, Restore, Unmount, Unmount, NoDirectory, WrongCluster];
        choices[self.random.position(choices.len())]
    }

    fn partition(&mut self, side: &[u32]) -> Checked {
        self.log(format_args!("partition of {side:?}"));
        let (one, other) = (0..MEMBERS).map(Index).partition(|index| side.contains(&index.0));

        self.hosts.sim.heal_all()?;
        self.hosts.sim.partition(&Partition::Split { groups: vec![one, other] })?;
        self.is_partitioned = true;
        self.witnesses.clear();
        Ok(())
    }

    fn stop(&mut self, hosts: &[u32]) -> Checked {
        let leaving = self.some_of(hosts.iter().copied(), 700_000);
        self.log(format_args!("stop of {hosts:?}, graceful for {leaving:?}"));
        for host in &leaving {
            self.hosts.command(*host, Command::Leave { within: LEAVE_TIMEOUT })?;
        }

        for host in hosts.iter().filter(|host| !leaving.contains(host)) {
            self.hosts.crash(*host)?;
        }
        self.witnesses.retain(|witness| !hosts.contains(witness));
        self.hosts.sim.run_for(LEAVE_TIMEOUT + TICK)?;

        for host in hosts {
            self.hosts.crash(*host)?;
            self.ledger.get().counters.entry(*host).and_modify(super::ledger::Counter::abandon);
        }
        Ok(())
    }

    fn start(&mut self, host: u32, mistake: Mistake) -> Checked {
        self.log(format_args!("start of {host} with {mistake:?}"));
        let has_volume_returned = self.unmounted.contains_key(&host);
        let own = self.unmounted.remove(&host).unwrap_or_else(|| (self.hosts.directory(host), self.age));
        let mut setup = Setup { cluster: CLUSTER, ..self.hosts.setup(host) };

        setup.directory = match mistake {
            Mistake::None if host == DISKLESS_WORKER => None,
            Mistake::None => Some(self.take_back(own)),
            Mistake::Wipe => Some(Directory::default()),
            Mistake::Restore => Some(match self.backup_of(host) {
                Some(backup) => self.restore(backup),
                None => self.take_back(own),
            }),
            Mistake::Unmount | Mistake::NoDirectory => {
                self.unmounted.insert(host, own);
                setup.votes_only_with_disk = self.random.chance(300_000);
                (mistake == Mistake::Unmount).then(Directory::default)
            }
            Mistake::WrongCluster if own.0.has_roster() => {
                assert!(own.0.open(host, WRONG_CLUSTER).is_err(), "another cluster's directory is refused");
                self.unmounted.extend(has_volume_returned.then_some((host, own)));
                return Ok(());
            }
            Mistake::WrongCluster => {
                setup.cluster = WRONG_CLUSTER;
                Some(Directory::default())
            }
        };

        if mistake != Mistake::None || has_volume_returned || self.random.chance(200_000) {
            self.hosts.forget_exit(host);
        }
        if mistake == Mistake::Wipe && self.random.chance(200_000) {
            self.log(format_args!("new address for {host}"));
            self.hosts.sim.move_to_new_address(Index(host))?;
            self.has_moved_voter = true;
        }

        self.hosts.start(host, setup, &self.list)?;
        self.note_start(host, mistake);
        Ok(())
    }

    fn backup_of(&mut self, host: u32) -> Option<Kept> {
        if let Some(chosen) = self.chosen_backup.take() {
            return Some(chosen);
        }

        let backups = self.backups.get(&host)?.iter();
        let allowed: Vec<_> =
            backups.filter(|(_, age)| self.is_careless || age.recoveries == self.age.recoveries).collect();
        (!allowed.is_empty()).then(|| allowed[self.random.position(allowed.len())].clone())
    }

    /// Returns a directory that the member takes for its own.
    fn take_back(&mut self, (directory, age): Kept) -> Directory {
        if age != self.age {
            self.breach.get_or_insert(Breach::DirectoryFromBeforeAChange);
        }
        directory
    }

    fn restore(&mut self, (backup, age): Kept) -> Directory {
        if age.recoveries != self.age.recoveries {
            self.breach.get_or_insert(Breach::BackupFromBeforeARecovery);
        }
        backup.marked_as_copy()
    }

    /// Records what the start of a member excuses.
    fn note_start(&mut self, host: u32, mistake: Mistake) {
        let relies_on_list = mistake == Mistake::Restore
            || self.voters.contains(&host) && !self.hosts.directory(host).has_roster();
        if relies_on_list && self.list != self.voters {
            self.breach.get_or_insert(Breach::OutdatedList);
        }
        if !self.voters.contains(&host) {
            return;
        }

        let is_reachable = !self.is_partitioned && !self.has_moved_voter;
        self.witnesses = self.hosts.nodes().map(|(host, _)| host).filter(|_| is_reachable).collect();

        let latest = self.voters.iter().map(|voter| self.table_version(*voter)).max().flatten();
        for counter in self.ledger.get().counters.values_mut() {
            counter.is_destroyed |= latest < counter.acknowledged.map(|(_, version)| version);
        }
    }

    /// Returns the version of a voter's registers. Without a disk, they are only in its memory.
    fn table_version(&self, voter: u32) -> Option<bruit_core::Version> {
        let own_copy =
            |node: &Node| node.registers().replicas().iter().find(|copy| copy.id == id(voter))?.version;
        self.hosts.directory(voter).table_version(voter).max(self.hosts.node(voter).and_then(own_copy))
    }
}
