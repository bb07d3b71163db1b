//! The steps of the tour.

use core::time::Duration;
use std::io::{self, Write};

use crate::checks::Checks;
use crate::faults::{self, trial};
use crate::{Check, Cluster, Index, Link, Memory, NetworkConfig, Partition, Sim, Violation};
use bruit_core::{Command, Config, MemberChange, MemberState, MessageId, Node, NodeId, Time};

use super::super::Failure;
use super::recorder::Recorder;
use super::screen::{self, Kind, span};

pub(super) const NODES: u32 = 32;
const HALF: u32 = NODES / 2;
const LOSS_PPM: u32 = 50_000;
const SENDER: Index = Index(4);
const CRASHING_MEMBER: Index = Index(6);
const LEAVING_MEMBER: Index = Index(19);
/// The length of a broadcast in bytes.
const PAYLOAD_BYTES: usize = 200;

/// The cluster of the tour.
#[derive(Debug)]
pub(super) struct Tour {
    sim: Sim<Node>,
    recorder: Recorder,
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

impl Tour {
    /// Creates the tour for `seed`, with `check` as an additional observer.
    pub(super) fn new(seed: u64, check: impl Check<Cluster<Node>> + 'static) -> Self {
        let config = Config::lan("tour");
        let mut sim = trial::nodes(seed, config.clone());
        let recorder = Recorder::default();
        sim.check(recorder.clone());
        sim.check(check);
        sim.check(Checks::new(&config, trial::ROUND_TRIP, LOSS_PPM));
        Self { sim, recorder }
    }

    pub(super) const fn sim(&self) -> &Sim<Node> {
        &self.sim
    }

    /// Runs the tour, and returns the violation if a check fails.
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
        self.partition(out)?;
        self.heal(out)?;
        self.crash(out)?;
        self.leave(out)?;
        self.restart(out)?;
        Ok(self.sim.conclude()?)
    }

    fn line(&self, out: &mut impl Write, kind: Kind, text: &str) -> Result<(), Stop> {
        Ok(screen::line(out, self.sim.now(), kind, text, self.sim.cluster())?)
    }

    /// Runs the simulation until `second`, so that the next step of the tour begins at a whole second.
    fn advance_to(&mut self, second: u64) -> Result<(), Violation> {
        let rest = Time::from_secs(second).since(self.sim.now());
        self.sim.run_for(rest)
    }

    /// Runs until a condition holds, and prints how long that took.
    fn wait(
        &mut self,
        out: &mut impl Write,
        (kind, description): (Kind, &str),
        since: Time,
        reached: impl FnMut(&Cluster<Node>) -> bool,
    ) -> Result<(), Stop> {
        let within = secs(30);
        let text = match self.sim.run_until(within, reached)? {
            Some(_) => format!("{description} after {}", span(self.sim.now().since(since))),
            None => format!("NOT after {}: {description}", span(within)),
        };
        self.line(out, kind, &text)
    }

    fn join(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let link = Link::with_delay(faults::DELAY).with_loss(LOSS_PPM);
        self.sim.set_network(NetworkConfig::uniform(link))?;
        self.sim.spawn_many(NODES)?;
        self.line(out, Kind::Event, &format!("{NODES} members start; each knows only n1"))?;
        self.wait(out, (Kind::Reached, "all know each other"), Time::ZERO, Cluster::all_know_all)?;
        self.advance_to(5)?;
        Ok(())
    }

    /// Sends a broadcast and returns its id.
    fn send_message(&mut self) -> Result<MessageId, Violation> {
        self.sim.broadcast(SENDER, PAYLOAD_BYTES)?;
        Ok(self.recorder.latest_at(SENDER).expect("a member delivers its own broadcast immediately"))
    }

    fn broadcast(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let at = self.sim.now();
        let id = self.send_message()?;
        self.line(out, Kind::Event, &format!("{SENDER} broadcasts a message"))?;
        let has_all = self.delivered_by(id, NODES);
        self.wait(out, (Kind::Detail, &format!("all {NODES} have it")), at, has_all)?;
        self.advance_to(10)?;
        Ok(())
    }

    /// Returns a condition that holds when `members` members have delivered the message.
    fn delivered_by(&self, id: MessageId, members: u32) -> impl Fn(&Cluster<Node>) -> bool + use<> {
        let recorder = self.recorder.clone();
        move |_| recorder.receivers(id) == members as usize
    }

    fn partition(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let left = (0..HALF).map(Index).collect();
        self.sim.partition(&Partition::Split { groups: vec![left] })?;
        let at = self.sim.now();
        self.line(out, Kind::Event, &format!("network partition: n1-n{HALF} | n{}-n{NODES}", HALF + 1))?;

        self.sim.run_until(secs(30), partition_is_detected)?;
        self.print_first_change(out, at, MemberChange::Suspected)?;
        self.print_first_change(out, at, MemberChange::Down)?;
        self.wait(out, (Kind::Reached, "each half sees only itself"), at, partition_is_detected)?;
        self.advance_to(40)?;
        Ok(())
    }

    /// Broadcasts during the partition, then heals it and waits until the message reaches the other half.
    fn heal(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let sent_at = self.sim.now();
        let id = self.send_message()?;
        self.line(out, Kind::Event, &format!("{SENDER} broadcasts during the partition"))?;
        let half_has = self.delivered_by(id, HALF);
        self.wait(out, (Kind::Detail, &format!("the {HALF} in its half have it")), sent_at, half_has)?;
        self.advance_to(50)?;

        self.sim.heal_all()?;
        let at = self.sim.now();
        self.line(out, Kind::Event, "the partition heals")?;

        let all_have = self.delivered_by(id, NODES);
        let all_know = Cluster::all_know_all;
        let reaches = format!("{SENDER}'s message reaches the other half");
        let repaired = (Kind::Detail, reaches.as_str());
        let agreed = (Kind::Reached, "all know each other again");

        // Wait until all members have the message or all know each other, so that the earlier event is
        // printed first.
        self.sim.run_until(secs(30), |cluster| all_have(cluster) || all_know(cluster))?;
        if all_have(self.sim.cluster()) {
            self.wait(out, repaired, at, all_have)?;
            self.wait(out, agreed, at, all_know)?;
        } else {
            self.wait(out, agreed, at, all_know)?;
            self.wait(out, repaired, at, all_have)?;
        }
        self.advance_to(70)?;
        Ok(())
    }

    fn crash(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        self.sim.crash(CRASHING_MEMBER)?;
        let at = self.sim.now();
        let id = id_of(CRASHING_MEMBER);
        self.line(out, Kind::Event, &format!("{CRASHING_MEMBER} crashes"))?;

        self.sim.run_until(secs(30), |cluster| is_removed_everywhere(cluster, id))?;
        self.print_first_change(out, at, MemberChange::Suspected)?;
        self.print_first_change(out, at, MemberChange::Down)?;
        self.wait(out, (Kind::Reached, "all others mark it down"), at, |cluster| {
            is_removed_everywhere(cluster, id)
        })?;
        self.advance_to(84)?;
        Ok(())
    }

    fn leave(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        let id = id_of(LEAVING_MEMBER);
        self.sim.command(LEAVING_MEMBER, Command::Leave { within: secs(5) })?;
        let at = self.sim.now();
        self.line(out, Kind::Event, &format!("{LEAVING_MEMBER} leaves"))?;
        self.wait(out, (Kind::Reached, "all others see it leave"), at, |cluster| {
            is_removed_everywhere(cluster, id)
        })?;
        self.advance_to(98)?;
        Ok(())
    }

    fn restart(&mut self, out: &mut impl Write) -> Result<(), Stop> {
        self.sim.restart(CRASHING_MEMBER, Memory::Amnesia)?;
        let at = self.sim.now();
        self.line(out, Kind::Event, &format!("{CRASHING_MEMBER} restarts with an empty disk"))?;
        self.wait(out, (Kind::Reached, "all know each other"), at, Cluster::all_know_all)?;
        self.advance_to(110)?;
        Ok(())
    }

    /// Prints the first membership change of this kind at or after `since`.
    fn print_first_change(
        &self,
        out: &mut impl Write,
        since: Time,
        change: MemberChange,
    ) -> Result<(), Stop> {
        let Some(verdict) = self.recorder.verdicts(since, change).first().copied() else { return Ok(()) };
        let observer = verdict.observer;
        let subject = verdict.subject;
        let took = span(verdict.at.since(since));
        let text = if change == MemberChange::Suspected {
            format!("{observer} is the first to suspect {subject}, after {took}")
        } else {
            format!("{observer} is the first to mark {subject} down, after {took}")
        };
        Ok(screen::line(out, verdict.at, Kind::Detail, text, self.sim.cluster())?)
    }
}

const fn id_of(index: Index) -> NodeId {
    NodeId(index.0 as u64 + 1)
}

fn partition_is_detected(cluster: &Cluster<Node>) -> bool {
    cluster.nodes().all(|(_, node)| node.member_count() == HALF as usize)
}

fn is_removed_everywhere(cluster: &Cluster<Node>, id: NodeId) -> bool {
    let others = cluster.nodes().filter(|(_, node)| node.id() != id);
    let sees = |node: &Node| node.member(id).is_some_and(|member| member.state <= MemberState::Suspect);
    !others.map(|(_, node)| node).any(sees)
}
