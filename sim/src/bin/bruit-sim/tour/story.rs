//! The steps of the tour.

use core::time::Duration;
use std::io::{self, Write};

use bruit_core::{Command, Config, MemberChange, MemberState, MessageId, Node, NodeId, Time};
use bruit_sim::checks::Checks;
use bruit_sim::faults::{self, trial};
use bruit_sim::{Check, Cluster, Index, Link, Memory, NetworkConfig, Partition, Sim, Violation};

use super::super::Failure;
use super::screen::{self, Kind, span};
use super::witness::Witness;

pub(super) const NODES: u32 = 32;
const HALF: u32 = NODES / 2;
const LOSS_PPM: u32 = 50_000;
const SPEAKS: Index = Index(4);
const CRASHES: Index = Index(6);
const LEAVES: Index = Index(19);
/// The length of a broadcast in bytes.
const NEWS: usize = 200;

/// The cluster of the tour.
#[derive(Debug)]
pub(super) struct Story {
    sim: Sim<Node>,
    witness: Witness,
}

/// The reason for which the tour ended early.
enum Stop {
    Output(Failure),
    Violation(Violation),
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Self {
        Self::Violation(violation)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Output(error.into())
    }
}

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

impl Story {
    /// The story of a seed, which this check observes as well.
    pub(super) fn new(seed: u64, check: impl Check<Cluster<Node>> + 'static) -> Self {
        let config = Config::lan("tour");
        let mut sim = trial::nodes(seed, config.clone());
        let witness = Witness::default();
        sim.check(witness.clone());
        sim.check(check);
        sim.check(Checks::new(&config, trial::ROUND_TRIP, LOSS_PPM));
        Self { sim, witness }
    }

    pub(super) const fn sim(&self) -> &Sim<Node> {
        &self.sim
    }

    /// Runs the tour. Returns the violation if a check objected.
    pub(super) fn run(&mut self, out: &mut impl Write) -> Result<Option<Violation>, Failure> {
        match self.steps(out) {
            Ok(()) => Ok(None),
            Err(Stop::Violation(violation)) => Ok(Some(violation)),
            Err(Stop::Output(failure)) => Err(failure),
        }
    }

    fn steps(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        self.join(out)?;
        self.broadcast(out)?;
        self.cut(out)?;
        self.heal(out)?;
        self.crash(out)?;
        self.leave(out)?;
        self.restart(out)?;
        Ok(self.sim.conclude()?)
    }

    fn line(&self, out: &mut impl Write, kind: Kind, text: &str) -> Result<(), Stop> {
        Ok(screen::line(out, self.sim.now(), kind, text, self.sim.cluster())?)
    }

    /// Runs until this second, so that each step begins at a round time.
    fn until(&mut self, second: u64) -> Result<(), Violation> {
        let rest = Time::from_secs(second).since(self.sim.now());
        self.sim.run_for(rest)
    }

    /// Runs until a condition holds, and prints how long that took.
    fn wait(
        &mut self,
        out: &mut impl Write,
        (kind, what): (Kind, &str),
        since: Time,
        reached: impl FnMut(&Cluster<Node>) -> bool,
    ) -> Result<(), Stop> {
        let within = secs(30);
        let text = match self.sim.run_until(within, reached)? {
            Some(_) => format!("{what} after {}", span(self.sim.now().since(since))),
            None => format!("NOT after {}: {what}", span(within)),
        };
        self.line(out, kind, &text)
    }

    fn join(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let link = Link::with_delay(faults::DELAY).with_loss(LOSS_PPM);
        self.sim.set_network(NetworkConfig::uniform(link))?;
        self.sim.spawn_many(NODES)?;
        self.line(out, Kind::Event, &format!("{NODES} members start; each knows only n1"))?;
        self.wait(out, (Kind::Reached, "all know each other"), Time::ZERO, Cluster::all_know_all)?;
        self.until(5)?;
        Ok(())
    }

    /// Lets a member broadcast. Returns the id of the message.
    fn speak(&mut self) -> Result<MessageId, Violation> {
        self.sim.broadcast(SPEAKS, NEWS)?;
        Ok(self.witness.latest_at(SPEAKS).expect("a member delivers its own broadcast at once"))
    }

    fn broadcast(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let at = self.sim.now();
        let id = self.speak()?;
        self.line(out, Kind::Event, &format!("{SPEAKS} broadcasts a message"))?;
        let has_all = self.have(id, NODES);
        self.wait(out, (Kind::Detail, &format!("all {NODES} have it")), at, has_all)?;
        self.until(10)?;
        Ok(())
    }

    /// Whether this many members have a broadcast.
    fn have(&self, id: MessageId, members: u32) -> impl Fn(&Cluster<Node>) -> bool + use<> {
        let witness = self.witness.clone();
        move |_| witness.receivers(id) == members as usize
    }

    fn cut(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let left = (0..HALF).map(Index).collect();
        self.sim.partition(&Partition::Split { groups: vec![left] })?;
        let at = self.sim.now();
        self.line(out, Kind::Event, &format!("network partition: n1-n{HALF} | n{}-n{NODES}", HALF + 1))?;
        self.sim.run_until(secs(30), sides_are_closed)?;
        self.first(out, at, MemberChange::Suspected)?;
        self.first(out, at, MemberChange::Down)?;
        self.wait(out, (Kind::Reached, "each half sees only itself"), at, sides_are_closed)?;
        self.until(40)?;
        Ok(())
    }

    /// A member broadcasts behind the cut, and the other half gets the message when the cut heals.
    fn heal(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let spoken = self.sim.now();
        let id = self.speak()?;
        self.line(out, Kind::Event, &format!("{SPEAKS} broadcasts during the partition"))?;
        let half_has = self.have(id, HALF);
        self.wait(out, (Kind::Detail, &format!("the {HALF} in its half have it")), spoken, half_has)?;
        self.until(50)?;
        self.sim.heal_all()?;
        let at = self.sim.now();
        self.line(out, Kind::Event, "the partition heals")?;
        let (all_have, all_know) = (self.have(id, NODES), Cluster::all_know_all);
        let reaches = format!("{SPEAKS}'s message reaches the other half");
        let repaired = (Kind::Detail, reaches.as_str());
        let agreed = (Kind::Reached, "all know each other again");
        // Whichever comes first is told first.
        self.sim.run_until(secs(30), |cluster| all_have(cluster) || all_know(cluster))?;
        if all_have(self.sim.cluster()) {
            self.wait(out, repaired, at, all_have)?;
            self.wait(out, agreed, at, all_know)?;
        } else {
            self.wait(out, agreed, at, all_know)?;
            self.wait(out, repaired, at, all_have)?;
        }
        self.until(70)?;
        Ok(())
    }

    fn crash(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        self.sim.crash(CRASHES)?;
        let (at, id) = (self.sim.now(), id_of(CRASHES));
        self.line(out, Kind::Event, &format!("{CRASHES} crashes"))?;
        self.sim.run_until(secs(30), |cluster| nobody_sees(cluster, id))?;
        self.first(out, at, MemberChange::Suspected)?;
        self.first(out, at, MemberChange::Down)?;
        self.wait(out, (Kind::Reached, "all others mark it down"), at, |cluster| nobody_sees(cluster, id))?;
        self.until(84)?;
        Ok(())
    }

    fn leave(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let id = id_of(LEAVES);
        self.sim.command(LEAVES, Command::Leave { within: secs(5) })?;
        let at = self.sim.now();
        self.line(out, Kind::Event, &format!("{LEAVES} leaves"))?;
        self.wait(out, (Kind::Reached, "all others see it leave"), at, |cluster| nobody_sees(cluster, id))?;
        self.until(98)?;
        Ok(())
    }

    fn restart(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        self.sim.restart(CRASHES, Memory::Amnesia)?;
        let at = self.sim.now();
        self.line(out, Kind::Event, &format!("{CRASHES} restarts with an empty disk"))?;
        self.wait(out, (Kind::Reached, "all know each other"), at, Cluster::all_know_all)?;
        self.until(110)?;
        Ok(())
    }

    /// Prints the first verdict of a kind since a time.
    fn first(&self, out: &mut impl Write, since: Time, change: MemberChange) -> Result<(), Stop> {
        let Some(verdict) = self.witness.verdicts(since, change).first().copied() else { return Ok(()) };
        let (by, about, took) = (verdict.by, verdict.about, span(verdict.at.since(since)));
        let text = if change == MemberChange::Suspected {
            format!("{by} is the first to suspect {about}, after {took}")
        } else {
            format!("{by} is the first to mark {about} down, after {took}")
        };
        Ok(screen::line(out, verdict.at, Kind::Detail, text, self.sim.cluster())?)
    }
}

const fn id_of(index: Index) -> NodeId {
    NodeId(index.0 as u64 + 1)
}

fn sides_are_closed(cluster: &Cluster<Node>) -> bool {
    cluster.nodes().all(|(_, node)| node.member_count() == HALF as usize)
}

fn nobody_sees(cluster: &Cluster<Node>, id: NodeId) -> bool {
    let others = cluster.nodes().filter(|(_, node)| node.id() != id);
    let sees = |node: &Node| node.member(id).is_some_and(|member| member.state <= MemberState::Suspect);
    !others.map(|(_, node)| node).any(sees)
}
