//! A running cluster with its applications. Times are in seconds.

use core::time::Duration;

use bruit_core::locks::LockState;
use bruit_core::quorum::Voters;
use bruit_core::{Command, Config, ElectionMode, Notice};
use serde::{Deserialize, Serialize};

use super::apps::{App, Context, SINGLETON_LOCK, Samples, Timer, find_missing_stock};
use super::deployment::SEEDS;
use super::load::LoadKind;
use super::meter::{Measurement, Meter, Traffic};
use super::situation::{Situation, Stream};
use super::symptom::{Subject, Symptom, describe};
use super::waste::Totals;
use crate::census::Census;
use crate::cluster::{Cluster, Output, addr, id};
use crate::random::Random;

/// How often the watched writes are looked up.
const POLLS_PER_SECOND: u32 = 40;
/// The interval at which a condition is tested, and at which a trace prints the state.
const CONDITION_INTERVAL: f64 = 0.1;
const TRACE_INTERVAL: u32 = 5;
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// What may differ between two runs of one situation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Variation {
    /// Selects the random numbers of the members, the links and the applications.
    pub(super) member_seed: u64,
    /// A member that wins the election.
    pub(super) favourite: Option<usize>,
    /// Whether the state is printed regularly.
    pub(super) is_traced: bool,
}

pub(super) struct Service<'a> {
    pub(super) situation: &'a Situation,
    variation: Variation,
    cluster: Cluster<'a, Timer>,
    apps: Vec<App>,
    /// The members that run and are not leaving, in ascending order.
    running: Vec<usize>,
    /// Whether a member runs its loads from its first instant.
    is_loaded: bool,
    is_in_burst: bool,
    polls: u32,
    pub(super) meter: Meter,
    samples: Samples,
    random: Random,
    /// The counters at the time of the last trace.
    traced_totals: Totals,
}

impl<'a> Service<'a> {
    /// Creates a cluster in which no member runs yet.
    pub(super) fn new(situation: &'a Situation, variation: Variation) -> Self {
        let seed = situation.seed ^ variation.member_seed.rotate_right(16);
        let deployment = &situation.deployment;

        let mut cluster = Cluster::new(deployment, deployment.config(), seed);
        cluster.links.is_limited = true;
        cluster.census = variation.is_traced.then(Census::default);
        cluster.has_disks = !deployment.disk_delays.is_empty();
        for (member, delay) in deployment.disk_delays.iter().enumerate() {
            cluster.set_disk_delay(member, *delay);
        }
        for member in 0..situation.members() {
            cluster.crash(member);
        }

        Self {
            situation,
            variation,
            cluster,
            apps: (0..situation.members()).map(|_| App::default()).collect(),
            running: Vec::new(),
            is_loaded: false,
            is_in_burst: false,
            polls: 0,
            meter: Meter::new(situation.members()),
            samples: Samples::default(),
            random: Stream::Applications.of(seed),
            traced_totals: Totals::default(),
        }
    }

    pub(super) fn now(&self) -> f64 {
        self.cluster.now()
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        self.running.iter().copied()
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.running()
            .find(|member| self.cluster.node(*member).election().token(self.cluster.time()).is_some())
    }

    fn app(&mut self, member: usize) -> (&mut App, Context<'_, 'a>) {
        let context = Context {
            member,
            situation: self.situation,
            cluster: &mut self.cluster,
            meter: &mut self.meter,
            samples: &mut self.samples,
            random: &mut self.random,
            running: &self.running,
            is_in_burst: self.is_in_burst,
        };
        (&mut self.apps[member], context)
    }

    fn config(&self, member: usize) -> Config {
        let mut config = self.situation.deployment.config();
        if self.situation.has_voters() {
            config.election.mode = ElectionMode::Lease;
            config.election.durable = self.cluster.has_disks;
        }
        if self.variation.favourite == Some(member) {
            config.election.priority += 1;
        }
        config
    }

    pub(super) fn start(&mut self, member: usize) {
        let zone = format!("z{}", self.situation.deployment.site(member));
        self.cluster.restart_with(member, self.config(member), zone);
        self.apps[member] = App::default();
        self.running.push(member);
        self.running.sort_unstable();

        if self.situation.has_voters() {
            let voters = Voters::with_ids((0..SEEDS).map(|voter| (id(voter), format!("m{voter}"))));
            self.cluster.command(member, Command::NameVoters(voters)).expect("the voters are valid");
        }
        let seeds = (0..SEEDS).map(addr).collect();
        self.cluster.command(member, Command::Join { seeds }).expect("the seeds are valid");

        let is_loaded = self.is_loaded;
        let (app, cx) = &mut self.app(member);
        App::open(cx);
        if is_loaded {
            App::write_stock(cx);
            app.start_loads(cx);
        }
    }

    /// Starts these members in a random order, within up to two seconds.
    pub(super) fn start_together(&mut self, members: &[usize]) {
        let mean_gap = self.random.log_uniform(0.05, 2.0) / members.len() as f64;
        for member in self.random.sample(members.iter().copied(), members.len()) {
            self.start(member);
            let gap = 2.0 * mean_gap * self.random.fraction();
            self.run_for(gap);
        }
    }

    pub(super) fn write_stock(&mut self) {
        for member in self.running.clone() {
            App::write_stock(&mut self.app(member).1);
        }
    }

    /// Starts the loads on the running members, and on each member that starts later.
    pub(super) fn start_loads(&mut self) {
        self.is_loaded = true;
        for member in self.running.clone() {
            let (app, cx) = &mut self.app(member);
            app.start_loads(cx);
        }
    }

    fn stop_watching(&mut self, member: usize) {
        self.running.retain(|running| *running != member);
        self.samples.forget(member);
    }

    pub(super) fn crash(&mut self, member: usize) {
        self.stop_watching(member);
        self.cluster.crash(member);
    }

    /// Lets these members leave together, and then ends their processes.
    pub(super) fn leave(&mut self, members: &[usize]) {
        for &member in members {
            self.stop_watching(member);
            self.apps[member].is_leaving = true;
            self.cluster.queue_command(member, Command::Leave { within: LEAVE_TIMEOUT });
        }

        let have_departed = |service: &Self| members.iter().all(|member| service.apps[*member].has_departed);
        self.run_until(LEAVE_TIMEOUT.as_secs_f64() + 1.0, have_departed);
        for &member in members {
            self.cluster.stop(member);
        }
    }

    pub(super) fn partition(&mut self, minority: Vec<usize>, duration: f64) {
        self.cluster.links.minority = minority;
        self.run_for(duration);
        self.cluster.links.minority.clear();
    }

    pub(super) fn pause(&mut self, member: usize, duration: f64) {
        self.cluster.pause(member, duration);
        self.run_for(duration);
    }

    pub(super) fn burst(&mut self, duration: f64) {
        self.is_in_burst = true;
        self.run_for(duration);
        self.is_in_burst = false;
    }

    pub(super) fn run_for(&mut self, duration: f64) {
        let end = self.now() + duration;
        loop {
            let next_poll = f64::from(self.polls + 1) / f64::from(POLLS_PER_SECOND);
            while let Some((member, output)) = self.cluster.next(end.min(next_poll)) {
                self.on_output(member, output);
            }
            if end < next_poll {
                return;
            }
            self.poll();
        }
    }

    /// Runs until the meter has completed its current second.
    pub(super) fn finish_second(&mut self) {
        let second = self.polls / POLLS_PER_SECOND;
        while self.polls / POLLS_PER_SECOND == second {
            self.run_for(1.0 / f64::from(POLLS_PER_SECOND));
        }
    }

    /// Runs until a condition holds, for at most `limit`. Returns whether it holds.
    pub(super) fn run_until(&mut self, limit: f64, is_done: impl Fn(&Self) -> bool) -> bool {
        let end = self.now() + limit;
        while !is_done(self) {
            if self.now() >= end {
                return false;
            }
            self.run_for(CONDITION_INTERVAL);
        }
        true
    }

    fn on_output(&mut self, member: usize, output: Output<Timer>) {
        if let Output::Notice(Notice::Lock { name, state: LockState::Held { .. } }) = &output {
            self.assert_exclusive(name);
        }

        let (app, cx) = &mut self.app(member);
        match output {
            Output::Timer(timer) => app.on_timer(timer, cx),
            Output::Notice(notice) => app.on_notice(notice, cx),
        }
    }

    fn assert_exclusive(&self, name: &str) {
        let holds = |member: &usize| {
            let token = self.cluster.node(*member).locks().token(name, self.cluster.time());
            token.is_some() && !self.cluster.is_stopped(*member)
        };
        let holders: Vec<usize> = (0..self.situation.members()).filter(holds).collect();
        assert!(holders.len() <= 1, "the members {holders:?} hold the lock {name} at {:.3} s", self.now());
    }

    fn poll(&mut self) {
        self.polls += 1;
        self.samples.poll(&self.cluster, &mut self.meter);
        if !self.polls.is_multiple_of(POLLS_PER_SECOND) {
            return;
        }

        self.meter.start_second(self.sent());
        self.assert_exclusive(SINGLETON_LOCK);
        if self.polls.is_multiple_of(POLLS_PER_SECOND * TRACE_INTERVAL) {
            self.trace_state();
        }
    }

    fn sent(&self) -> Traffic {
        let deployment = &self.situation.deployment;
        let mut between_zones = 0.0;
        for from in 0..self.situation.members() {
            for to in (0..self.situation.members()).filter(|to| deployment.site(*to) != deployment.site(from))
            {
                between_zones += self.cluster.links.bytes_between(from, to);
            }
        }
        Traffic { total: self.cluster.sent_bytes, between_zones }
    }

    /// Returns the time for which each link has been busy.
    pub(super) fn busy_times(&self) -> Vec<f64> {
        let links = &self.cluster.links;
        links.uplinks.iter().chain(&links.downlinks).map(|link| link.busy_time).collect()
    }

    pub(super) fn measure(&self) -> Measurement {
        self.meter.measure(&self.running)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.running().all(|member| self.cluster.is_ready(member))
    }

    /// Returns what is missing or stalled at this instant.
    pub(super) fn find_stalls(&self) -> Vec<Symptom> {
        let unready = self.running().find(|member| !self.cluster.is_ready(*member)).map(|member| {
            let readiness = self.cluster.node(member).readiness(self.cluster.time());
            Symptom::new(Subject::Readiness, format!("m{member} is not ready: {readiness:?}"))
        });
        let stock = find_missing_stock(self.situation.stock, &self.cluster, &self.running);
        let write = self.samples.find_stall(self.now());
        let call = self.running().find_map(|member| self.apps[member].find_stall(member, self.now()));
        [unready, stock, write, call].into_iter().flatten().collect()
    }

    pub(super) fn trace(&self, text: impl core::fmt::Display) {
        if self.variation.is_traced {
            eprintln!("{:>6.0} s  {text}", self.now());
        }
    }

    fn trace_state(&mut self) {
        let Some(census) = self.cluster.census.as_mut().map(core::mem::take) else { return };

        let measurement = self.measure();
        let mut line = format!("{:>5.0} kB/s", measurement.traffic.total / 1e3);
        for load in self.situation.loads.iter().filter(|load| load.kind != LoadKind::HeldLocks) {
            line += &format!("  {:?} {}", load.kind, measurement.quality(load.kind));
        }
        if let Some(leader) = self.leader() {
            line += &format!("  leader m{leader}");
        }

        let notes = core::mem::take(&mut self.meter.notes);
        self.trace(format_args!("{line}  {notes:?}  {}", describe(&self.find_stalls())));
        self.trace(format_args!("    {}", census.summarise(TRACE_INTERVAL.into())));

        let earlier = core::mem::replace(&mut self.traced_totals, Totals::of(&self.cluster));
        let waste = self.traced_totals.describe_since(&earlier, TRACE_INTERVAL.into());
        self.trace(format_args!("    {waste}"));
    }
}
