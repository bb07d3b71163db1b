//! A broadcast is delivered at most once, and exactly once while its sender and its receiver keep running.

use std::collections::{BTreeMap, BTreeSet};

use super::world::World;
use super::{AgentId, Check, Report, Time};

/// The broadcasts from one sender to one receiver.
#[derive(Debug, Default)]
struct Stream {
    /// When the first broadcast was delivered, which proves that the sender and the receiver have both
    /// joined. Reset when either agent stops.
    first_delivery_at: Option<Time>,
    delivered: BTreeSet<Time>,
    /// The messages that must still be delivered.
    pending: BTreeSet<Time>,
}

#[derive(Debug, Default)]
pub(super) struct Broadcasts {
    /// The streams, keyed by sender and receiver.
    streams: BTreeMap<(AgentId, AgentId), Stream>,
}

impl Broadcasts {
    pub(super) fn reset_receiver(&mut self, agent: AgentId) {
        self.streams.retain(|&(_, receiver), _| receiver != agent);
    }

    /// Stops expecting the broadcasts to and from an agent that has stopped. That agent may have held the
    /// only copy of the messages that it sent.
    pub(super) fn on_stop(&mut self, agent: AgentId) {
        for (&(sender, receiver), stream) in &mut self.streams {
            if sender == agent || receiver == agent {
                stream.first_delivery_at = None;
                stream.pending.clear();
            }
        }
    }

    pub(super) fn on_send(&mut self, world: &World, agent: AgentId, message: Time) {
        for (&(sender, receiver), stream) in &mut self.streams {
            let Some(first_delivery_at) = stream.first_delivery_at else { continue };
            let is_same_boot = |agent| world.is_same_boot(agent, first_delivery_at);
            let is_due = first_delivery_at < message && is_same_boot(sender) && is_same_boot(receiver);
            if sender == agent && is_due && !stream.delivered.contains(&message) {
                stream.pending.insert(message);
            }
        }
    }

    pub(super) fn on_delivery(
        &mut self,
        world: &World,
        report: &mut Report,
        at: Time,
        sender: AgentId,
        receiver: AgentId,
        message: Time,
    ) {
        let stream = self.streams.entry((sender, receiver)).or_default();
        if world.is_same_boot(sender, message) && world.is_same_boot(receiver, message) {
            stream.first_delivery_at.get_or_insert(at);
        }

        stream.pending.remove(&message);
        if !stream.delivered.insert(message) {
            let evidence =
                format!("{receiver} twice delivered the message that {sender} sent at {message:.2?}");
            report.add_finding(at, Check::DuplicateBroadcast, evidence);
        }
    }

    pub(super) fn check(&mut self, world: &World, report: &mut Report, now: Time) {
        for (&(sender, receiver), stream) in &mut self.streams {
            stream.pending.retain(|&sent| {
                let is_overdue = world.is_overdue(sent, now) && world.are_connected(sender, receiver);
                if is_overdue {
                    let missing = format!("the message that {sender} sent at {sent:.2?}");
                    let evidence = format!("{receiver} did not deliver {missing}; {}", world.describe());
                    report.add_finding(now, Check::BroadcastNotDelivered, evidence);
                }
                !is_overdue
            });
        }
    }

    pub(super) fn all_delivered(&self, sent_before: Time) -> bool {
        self.streams.values().flat_map(|stream| &stream.pending).all(|&sent| sent > sent_before)
    }
}
