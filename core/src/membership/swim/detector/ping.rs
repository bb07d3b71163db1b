//! On-demand pings, requested by the application or another subsystem.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;

use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::error::{Field, Rejected};
use crate::api::notice::Notice;
use crate::base::id::{NodeId, PingId};
use crate::base::limits::PINGS_MAX;
use crate::base::time::Time;
use crate::membership::swim::lifecycle::join_targets::ensure_reachable;
use crate::membership::swim::{Detector, Members, Membership, Timer, send};
use crate::transport::context::{Ctx, Signal};
use crate::wire;

/// The number of attempts per ping.
const ATTEMPTS: u8 = 3;
/// The interval between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The pending on-demand pings.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Pings {
    pending: Vec<Ping>,
    serial: u64,
}

/// A pending on-demand ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Ping {
    ping: PingId,
    id: NodeId,
    addr: SocketAddr,
    attempts: u8,
    /// The sequence number of the first attempt. Retries use the following numbers.
    seq: u32,
    /// The send time of each attempt.
    sent: [Time; ATTEMPTS as usize],
    /// Whether a subsystem, rather than the application, requested the ping.
    is_internal: bool,
    /// How long an ack still counts after the last attempt.
    timeout: Duration,
}

/// The next step of an unacknowledged ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The ping is tried again.
    Send { id: NodeId, addr: SocketAddr, seq: u32, timeout: Duration },
    /// The ping has failed.
    Fail(Ping),
}

impl Ping {
    /// Reports the failure of this ping to its requester.
    fn fail(&self, cx: &mut Ctx<'_>) {
        let Self { ping, id, is_internal, .. } = *self;
        if is_internal {
            cx.signals.push(Signal::LivenessChecked { id, answered: false });
        } else {
            cx.out.notify(Notice::PingFailed { ping, id });
        }
    }
}

impl Pings {
    /// Advances the ping with this serial number. Returns `None` if the ping has completed.
    fn step(&mut self, serial: u64, now: Time) -> Option<Step> {
        let index = self.pending.iter().position(|ping| ping.ping.0 == serial)?;
        let ping = &mut self.pending[index];
        if ping.attempts == ATTEMPTS {
            return Some(Step::Fail(self.pending.swap_remove(index)));
        }

        let seq = ping.seq.wrapping_add(ping.attempts.into());
        ping.sent[usize::from(ping.attempts)] = now;
        ping.attempts += 1;
        let timeout =
            if ping.attempts == ATTEMPTS { RETRY_INTERVAL.max(ping.timeout) } else { RETRY_INTERVAL };
        Some(Step::Send { id: ping.id, addr: ping.addr, seq, timeout })
    }

    /// Removes the ping that an ack matches, and returns it with the round trip of the acknowledged attempt.
    fn take_acked(&mut self, author: NodeId, seq: u32, now: Time) -> Option<(Ping, Duration)> {
        let matches = |ping: &Ping| ping.id == author && seq.wrapping_sub(ping.seq) < ping.attempts.into();
        let index = self.pending.iter().position(matches)?;
        let ping = self.pending.swap_remove(index);
        Some((ping, now.since(ping.sent[seq.wrapping_sub(ping.seq) as usize])))
    }
}

impl Detector {
    fn start_ping(
        &mut self,
        members: &mut Members,
        id: NodeId,
        addr: SocketAddr,
        is_internal: bool,
        timeout: Duration,
        cx: &mut Ctx<'_>,
    ) -> PingId {
        let seq = self.prober.next_seqs(ATTEMPTS);
        let pings = &mut self.prober.pings;
        pings.serial += 1;
        let ping = PingId(pings.serial);
        pings.pending.push(Ping {
            ping,
            id,
            addr,
            attempts: 0,
            seq,
            sent: [cx.now; ATTEMPTS as usize],
            is_internal,
            timeout,
        });

        self.on_ping_due(members, ping.0, cx);
        ping
    }

    /// Sends the next attempt of an on-demand ping, or reports its failure.
    pub(in crate::membership::swim) fn on_ping_due(
        &mut self,
        members: &mut Members,
        serial: u64,
        cx: &mut Ctx<'_>,
    ) {
        match self.prober.pings.step(serial, cx.now) {
            None => {}
            Some(Step::Fail(ping)) => ping.fail(cx),
            Some(Step::Send { id, addr, seq, timeout }) => {
                members.deadlines.arm(Timer::Ping(serial), cx.now + timeout, cx.now);

                let ping = wire::Ping { seq, roots: members.roots(cx), kv: cx.kv.for_ping() };
                send(addr, id, &[ping.into()], cx);
            }
        }
    }

    /// Fails all pending pings when the node stops.
    pub(in crate::membership::swim) fn fail_pings(&mut self, cx: &mut Ctx<'_>) {
        for ping in core::mem::take(&mut self.prober.pings.pending) {
            ping.fail(cx);
        }
    }

    /// Completes the on-demand ping that an ack matches, if any.
    pub(in crate::membership::swim) fn complete_ping(
        &mut self,
        members: &mut Members,
        id: NodeId,
        seq: u32,
        cx: &mut Ctx<'_>,
    ) {
        if let Some((ping, round_trip)) = self.prober.pings.take_acked(id, seq, cx.now) {
            members.deadlines.cancel(Timer::Ping(ping.ping.0));
            if ping.is_internal {
                cx.signals.push(Signal::LivenessChecked { id, answered: true });
            } else {
                cx.out.notify(Notice::Pong { ping: ping.ping, id, round_trip });
            }
        }
    }
}

impl Membership {
    /// Starts a ping for the application. The result is a `Pong` or `PingFailed` notice.
    pub(crate) fn ping(
        &mut self,
        id: NodeId,
        addr: SocketAddr,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        self.members.ensure_running()?;
        if id == self.members.local.id {
            return Err(Rejected::Oneself);
        }
        ensure_reachable(addr)?;

        let len = self.detector.prober.pings.pending.iter().filter(|ping| !ping.is_internal).count() + 1;
        if len > PINGS_MAX {
            return Err(Rejected::TooMany { what: Field::Pings, len, max: PINGS_MAX });
        }

        Ok(Answer::Pinging(self.detector.start_ping(
            &mut self.members,
            id,
            addr,
            false,
            cx.config.membership.probe_timeout,
            cx,
        )))
    }

    /// Starts a ping for another subsystem. The result is a `LivenessChecked` signal (rule E14).
    pub(crate) fn start_internal_ping(
        &mut self,
        id: NodeId,
        addr: SocketAddr,
        timeout: Duration,
        cx: &mut Ctx<'_>,
    ) {
        if self.members.phase == Phase::Running {
            self.detector.start_ping(&mut self.members, id, addr, true, timeout, cx);
        }
    }
}
