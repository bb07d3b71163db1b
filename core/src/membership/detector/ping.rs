//! Pings that the application asks for.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::base::id::{NodeId, PingId};
use crate::base::limits::PINGS_MAX;
use crate::base::time::Time;
use crate::context::{Ctx, Signal};
use crate::error::{Field, Rejected};
use crate::membership::lifecycle::contacts::must_be_reachable;
use crate::membership::{Detector, Members, Membership, Timer, send};
use crate::wire;

/// The number of tries of one ping.
const TRIES: u8 = 3;
/// The time between the tries.
const PAUSE: Duration = Duration::from_millis(100);

/// The pings of the application that have not ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::membership) struct Pings {
    open: Vec<Ping>,
    serial: u64,
}

/// A ping that the application has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Ping {
    ping: PingId,
    id: NodeId,
    addr: SocketAddr,
    tries: u8,
    /// The sequence number of the first try; later tries use the numbers after it.
    seq: u32,
    /// The time of each try.
    sent: [Time; TRIES as usize],
    /// Whether a machine of this node has asked for it, and not the application.
    is_internal: bool,
}

/// The next step of a ping that was not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The ping is tried again.
    Send { id: NodeId, addr: SocketAddr, seq: u32, last: bool },
    /// The ping has failed.
    Fail(Ping),
}

impl Ping {
    /// Reports the failure of this ping to its requester.
    fn fail(&self, cx: &mut Ctx<'_>) {
        let Self { ping, id, is_internal, .. } = *self;
        if is_internal {
            cx.signals.push(Signal::AskEnded { id, answered: false });
        } else {
            cx.out.notify(Notice::PingFailed { ping, id });
        }
    }
}

impl Pings {
    /// The next step of the ping with this serial number; `None` if the ping has ended.
    fn step(&mut self, serial: u64, now: Time) -> Option<Step> {
        let place = self.open.iter().position(|ping| ping.ping.0 == serial)?;
        let ping = &mut self.open[place];
        if ping.tries == TRIES {
            return Some(Step::Fail(self.open.swap_remove(place)));
        }
        let seq = ping.seq.wrapping_add(ping.tries.into());
        ping.sent[usize::from(ping.tries)] = now;
        ping.tries += 1;
        Some(Step::Send { id: ping.id, addr: ping.addr, seq, last: ping.tries == TRIES })
    }

    /// Removes the ping that this ack answers, and returns it with the time since the try with this number.
    fn take_answered(&mut self, author: NodeId, seq: u32, now: Time) -> Option<(Ping, Duration)> {
        let matches = |ping: &Ping| ping.id == author && seq.wrapping_sub(ping.seq) < ping.tries.into();
        let place = self.open.iter().position(matches)?;
        let ping = self.open.swap_remove(place);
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
        cx: &mut Ctx<'_>,
    ) -> PingId {
        let seq = self.prober.next_seqs(TRIES);
        let pings = &mut self.prober.pings;
        pings.serial += 1;
        let ping = PingId(pings.serial);
        pings.open.push(Ping { ping, id, addr, tries: 0, seq, sent: [cx.now; TRIES as usize], is_internal });
        self.on_ping_due(members, ping.0, cx);
        ping
    }

    /// Sends the next try of an application's ping, or reports that the ping has failed.
    pub(in crate::membership) fn on_ping_due(
        &mut self,
        members: &mut Members,
        serial: u64,
        cx: &mut Ctx<'_>,
    ) {
        match self.prober.pings.step(serial, cx.now) {
            None => {}
            Some(Step::Fail(ping)) => ping.fail(cx),
            Some(Step::Send { id, addr, seq, last }) => {
                let pause = if last { PAUSE.max(cx.config.membership.probe_timeout) } else { PAUSE };
                members.deadlines.arm(Timer::Ping(serial), cx.now + pause, cx.now);
                let ping = wire::Ping { seq, roots: members.roots(cx), kv: cx.kv.to_ask() };
                send(addr, id, &[ping.into()], cx);
            }
        }
    }

    /// Reports to the application that its pings have failed, because the node stops.
    pub(in crate::membership) fn fail_pings(&mut self, cx: &mut Ctx<'_>) {
        core::mem::take(&mut self.prober.pings.open).iter().for_each(|ping| ping.fail(cx));
    }

    /// Reports to the application that its ping was answered, if this ack answers one.
    pub(in crate::membership) fn answer_ping(
        &mut self,
        members: &mut Members,
        id: NodeId,
        seq: u32,
        cx: &mut Ctx<'_>,
    ) {
        if let Some((ping, round_trip)) = self.prober.pings.take_answered(id, seq, cx.now) {
            members.deadlines.cancel(Timer::Ping(ping.ping.0));
            if ping.is_internal {
                cx.signals.push(Signal::AskEnded { id, answered: true });
            } else {
                cx.out.notify(Notice::Pong { ping: ping.ping, id, round_trip });
            }
        }
    }
}

impl Membership {
    /// Starts a ping of the application. It ends with a notice: `Pong` or `PingFailed`.
    pub(crate) fn ping(
        &mut self,
        id: NodeId,
        addr: SocketAddr,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        self.members.must_run()?;
        if id == self.members.own.id {
            return Err(Rejected::Oneself);
        }
        must_be_reachable(addr)?;
        let len = self.detector.prober.pings.open.iter().filter(|ping| !ping.is_internal).count() + 1;
        if len > PINGS_MAX {
            return Err(Rejected::TooMany { what: Field::Pings, len, max: PINGS_MAX });
        }
        Ok(Answer::Pinging(self.detector.start_ping(&mut self.members, id, addr, false, cx)))
    }

    /// Finds out for another machine whether a node answers at an address. It ends with the signal `AskEnded` (rule E14).
    pub(crate) fn ask_alive(&mut self, id: NodeId, addr: SocketAddr, cx: &mut Ctx<'_>) {
        if self.members.phase == Phase::Running {
            self.detector.start_ping(&mut self.members, id, addr, true, cx);
        }
    }
}
