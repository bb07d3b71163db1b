//! The metrics that the agent adds to the counters of the node and the driver.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

use bruit_udp::core::{MemberState, Node, Notice, Readiness, Time};
use bruit_udp::{Leadership, LockState};

use crate::base::duration::millis;
use crate::member::hub::NoticeHub;
use crate::protocol::messages::queue_usage;
use crate::protocol::quorum::StatusView;
use crate::protocol::warnings::WarningView;
use crate::protocol::{MetricView, shards};

/// Counts the events that a gauge would miss between two scrapes.
#[derive(Debug, Default)]
pub(crate) struct EventCounters(Mutex<Counts>);

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    /// The fencing token of the latest known leader.
    token: Option<u64>,
    leader_changes: u64,
    locks_acquired: u64,
    locks_lost: u64,
}

impl EventCounters {
    /// Starts a thread that counts the hub's notices.
    pub(crate) fn start(hub: &NoticeHub) -> io::Result<Arc<Self>> {
        let notices = hub
            .subscribe(|notice| matches!(notice.node(), Some(Notice::Leadership(_) | Notice::Lock { .. })));
        let counters = Arc::new(Self::default());

        let shared = Arc::clone(&counters);
        thread::Builder::new().name("bruit-metrics".to_owned()).spawn(move || {
            for notice in notices {
                shared.count(notice.node());
            }
        })?;
        Ok(counters)
    }

    fn count(&self, notice: Option<&Notice<'_>>) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match notice {
            Some(Notice::Leadership(Leadership::Leading { token } | Leadership::Following { token, .. })) => {
                counts.leader_changes += u64::from(counts.token != Some(*token));
                counts.token = Some(*token);
            }
            Some(Notice::Lock { state: LockState::Held { .. }, .. }) => counts.locks_acquired += 1,
            Some(Notice::Lock { state: LockState::Lost { .. }, .. }) => counts.locks_lost += 1,
            Some(_) | None => {}
        }
    }

    pub(crate) fn values(&self) -> [MetricView; 3] {
        let counts = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        [
            MetricView::new("leader_changes", counts.leader_changes, "Elected leaders seen by this member."),
            MetricView::new("locks_acquired", counts.locks_acquired, "Locks granted to this member."),
            MetricView::new(
                "locks_lost",
                counts.locks_lost,
                "Locks that this member lost while it held them.",
            ),
        ]
    }
}

/// Returns all gauges. `warnings` are the active health warnings.
pub(crate) fn gauges(node: &Node, now: Time, warnings: &[WarningView]) -> Vec<MetricView> {
    let mut gauges = membership_gauges(node);
    gauges
        .extend(queue_usage(node).iter().map(|level| MetricView::new(&level.name, level.value, &level.help)));
    gauges.extend(coordination_gauges(node, now, warnings));
    gauges.extend(register_gauges(node));
    gauges.push(lease_term_gauge(node, now));
    gauges
}

fn lease_term_gauge(node: &Node, now: Time) -> MetricView {
    let term = node.election().token(now).and(node.election().lease_term());
    MetricView::new(
        "lease_term_ms",
        term.map_or(0, millis),
        "Duration of this leader's latest lease renewal in milliseconds, or 0 without a lease.",
    )
}

fn register_gauges(node: &Node) -> [MetricView; 4] {
    let registers = node.registers();
    let quota = node.extended_config().registers.quota_bytes as usize;
    [
        ("register_keys", registers.keys(), "Registers in this member's copy."),
        ("register_bytes", registers.bytes(), "Size of this member's copy of the registers."),
        ("register_quota_bytes", quota, "Maximum size of the registers while this member is the leader."),
        ("register_requests_pending", registers.pending(), "Register requests of this member in flight."),
    ]
    .map(|(name, value, help)| MetricView::new(name, value as u64, help))
}

fn coordination_gauges(node: &Node, now: Time, warnings: &[WarningView]) -> [MetricView; 7] {
    let is_ready = node.readiness(now) == Readiness::Ready;
    let has_quorum = StatusView::of(node, now).with_warnings(warnings.to_vec()).is_up();

    // Use `token(now)`, because only that method detects a lease or lock that has expired since the node's
    // latest event.
    let is_leader = node.election().token(now).is_some();
    let has_leader = is_leader || matches!(node.election().leadership(), Leadership::Following { .. });
    let locks = node.locks();
    let held = locks.own().filter(|(name, _)| locks.token(name, now).is_some()).count();
    let waiting = locks.own().filter(|(_, state)| matches!(state, LockState::Waiting { .. })).count();

    [
        ("ready", is_ready.into(), "1 if `bruit health` succeeds, otherwise 0."),
        (
            "has_quorum",
            has_quorum.into(),
            "1 if a majority of the voters is up or none is needed, otherwise 0.",
        ),
        ("has_leader", has_leader.into(), "1 if this member knows a leader, otherwise 0."),
        ("is_leader", is_leader.into(), "1 if this member is the leader, otherwise 0."),
        ("locks_held", held, "Locks that this member holds."),
        ("locks_waiting", waiting, "Locks for which this member waits."),
        ("shards_unowned", shards::count_unowned(node), "Shards of all known sets without a live owner."),
    ]
    .map(|(name, value, help)| MetricView::new(name, value as u64, help))
}

fn membership_gauges(node: &Node) -> Vec<MetricView> {
    let count = |state| node.members().filter(|member| member.state == state).count() as u64;
    vec![
        MetricView::new(
            "members_alive",
            count(MemberState::Alive),
            "Members in the alive state, including this member.",
        ),
        MetricView::new("members_suspect", count(MemberState::Suspect), "Members in the suspect state."),
        MetricView::new("members_down", count(MemberState::Down), "Members in the down state."),
        MetricView::new("members_left", count(MemberState::Left), "Members in the left state."),
        MetricView::new(
            "health",
            node.health().into(),
            "Local health multiplier (Lifeguard): 1 while this member is healthy.",
        ),
        MetricView::new(
            "joined",
            node.is_joined().into(),
            "1 after the first contact with another member, otherwise 0.",
        ),
        MetricView::new("epoch", node.incarnation().epoch, "The epoch of this boot."),
        MetricView::new(
            "epoch_seconds",
            Duration::from_nanos(node.incarnation().epoch).as_secs(),
            "The epoch of this boot as Unix time in seconds, which Prometheus stores without rounding.",
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_leader_change_or_lost_lock_is_counted_once() {
        let counters = EventCounters::default();
        let leading = |token| Leadership::Leading { token };
        for leadership in [leading(1), Leadership::Vacant, leading(1), leading(2)] {
            counters.count(Some(&Notice::Leadership(leadership)));
        }
        counters.count(Some(&Notice::Lock { name: "job".into(), state: LockState::Lost { token: 3 } }));

        assert_eq!(counters.values().map(|counter| counter.value), [2, 0, 1]);
    }
}
