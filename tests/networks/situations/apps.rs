//! The application that runs on each member. Times are in seconds.

mod caller;
mod holder;
mod large_prefix;
mod registers;
mod server;
mod stock;
mod writer;

use bruit_core::requests::RequestId;
use bruit_core::{Answer, Command, MemberChange, Node, Notice};

use super::load::{Load, LoadKind};
use super::meter::Meter;
use super::situation::Situation;
use super::symptom::{Subject, Symptom};
use crate::cluster::{Cluster, id};
use crate::random::Random;
use caller::{Attempt, Callers};
use holder::Holder;
pub(super) use holder::SINGLETON_LOCK;
use registers::{RegisterCallers, RegisterTimer};
use server::Server;
pub(super) use stock::find_missing_stock;
pub(super) use writer::Samples;

/// During a burst, operations are this many times as frequent.
const BURST_FACTOR: f64 = 10.0;
/// An operation or a write that takes longer than this counts as stalled.
const STALL_TIME: f64 = 15.0;

pub(super) enum Timer {
    Write(LoadKind),
    /// It is the turn of the calling task with this index.
    Call(usize),
    Retry(Attempt),
    Register(RegisterTimer),
    /// A task releases the lock for which it competes.
    Unlock(usize),
    /// The holder requests one of its permanent locks.
    Acquire(String),
    Respond {
        shard: u16,
        id: RequestId,
    },
    /// The data at rest of a store is written, from this key on.
    Stock(LoadKind, usize),
}

/// What an application may use while it handles an input.
pub(super) struct Context<'a, 'b> {
    pub(super) member: usize,
    pub(super) situation: &'b Situation,
    pub(super) cluster: &'a mut Cluster<'b, Timer>,
    pub(super) meter: &'a mut Meter,
    pub(super) samples: &'a mut Samples,
    pub(super) random: &'a mut Random,
    /// The members that run and are not leaving.
    pub(super) running: &'a [usize],
    pub(super) is_in_burst: bool,
}

impl<'b> Context<'_, 'b> {
    fn now(&self) -> f64 {
        self.cluster.now()
    }

    fn node(&self) -> &Node {
        self.cluster.node(self.member)
    }

    fn load(&self, kind: LoadKind) -> &'b Load {
        self.situation.load(kind).expect("only the situation's loads have tasks")
    }

    /// Submits a command. Returns `None` if the node rejects it.
    fn submit(&mut self, command: Command) -> Option<Answer> {
        self.cluster.command(self.member, command).map_err(|rejected| self.meter.note(rejected)).ok()
    }

    fn set_timer(&mut self, after: f64, timer: Timer) {
        self.cluster.set_timer(self.now() + after, self.member, timer);
    }

    /// Schedules a task's first turn, at a random phase.
    fn set_first_turn(&mut self, period: f64, timer: Timer) {
        let phase = period * self.random.fraction();
        self.set_timer(phase, timer);
    }

    /// Schedules a task's next turn. The jitter keeps tasks from running in step with the protocol's timers.
    fn set_next_turn(&mut self, period: f64, timer: Timer) {
        let period = if self.is_in_burst { period / BURST_FACTOR } else { period };
        let jittered = period * (0.9 + 0.2 * self.random.fraction());
        self.set_timer(jittered, timer);
    }
}

/// The state of one process's application.
#[derive(Default)]
pub(super) struct App {
    callers: Callers,
    registers: Option<RegisterCallers>,
    holder: Holder,
    server: Server,
    /// A leaving application starts no further operation.
    pub(super) is_leaving: bool,
    pub(super) has_departed: bool,
}

impl App {
    /// Opens the shards, so that they have owners before a calm cluster gets its loads.
    pub(super) fn open(cx: &mut Context<'_, '_>) {
        if let Some(load) = cx.situation.load(LoadKind::Requests) {
            server::open_shards(load, cx);
        }
    }

    pub(super) fn write_stock(cx: &mut Context<'_, '_>) {
        stock::start(cx);
    }

    pub(super) fn start_loads(&mut self, cx: &mut Context<'_, '_>) {
        let member = cx.member;
        for load in cx.situation.loads.iter().filter(|load| load.members.contains(&member)) {
            match load.kind {
                LoadKind::Kv | LoadKind::Maps | LoadKind::Broadcasts => writer::start(load, cx),
                LoadKind::Requests | LoadKind::Locks => self.callers.start(load, cx),
                LoadKind::Registers => self.registers = Some(RegisterCallers::start(load, cx)),
                LoadKind::HeldLocks => self.holder.start(load, cx),
            }
        }
    }

    fn registers(&mut self) -> &mut RegisterCallers {
        self.registers.as_mut().expect("only the load of registers uses them")
    }

    pub(super) fn on_timer(&mut self, timer: Timer, cx: &mut Context<'_, '_>) {
        match timer {
            Timer::Write(_) | Timer::Call(_) | Timer::Acquire(_) | Timer::Stock(..) if self.is_leaving => {}
            Timer::Register(RegisterTimer::Turn(_)) if self.is_leaving => {}
            Timer::Register(timer) => self.registers().on_timer(timer, cx),
            Timer::Write(kind) => writer::on_turn(kind, cx),
            Timer::Call(task) => self.callers.on_turn(task, cx),
            Timer::Retry(attempt) => self.callers.submit(attempt, cx),
            Timer::Unlock(task) => self.callers.unlock(task, cx),
            Timer::Acquire(name) => holder::acquire(name, cx),
            Timer::Respond { shard, id } => self.server.respond(shard, id, cx),
            Timer::Stock(kind, first) => stock::write_batch(kind, first, cx),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few notices matter here")]
    pub(super) fn on_notice(&mut self, notice: Notice<'_>, cx: &mut Context<'_, '_>) {
        match notice {
            Notice::Delivered { id: message, payload, .. } if message.origin != id(cx.member) => {
                writer::on_delivered(&payload, cx);
            }
            Notice::Shard { shard, change, .. } => self.server.on_shard(shard, change, cx),
            Notice::RequestWaiting { shard, .. } => self.server.take(shard, cx),
            Notice::RequestTaken(request) => self.server.on_taken(request.shard, request.id, cx),
            Notice::RequestEnded { id, result } => self.callers.on_response(id, result, cx),
            Notice::Register { id, result } => self.registers().on_result(id, result, cx),
            Notice::RegistersChanged { result: Ok(rows), .. } => {
                let of_tasks =
                    rows.iter().take_while(|(key, _)| !key.starts_with(large_prefix::STOCK_PREFIX));
                self.registers().on_snapshot(of_tasks.map(|(_, register)| register.version).max(), cx);
            }
            Notice::Lock { name, state } if holder::is_permanent(&name) => {
                self.holder.on_lock(&name, state, cx)
            }
            Notice::Lock { name, state } => self.callers.on_lock(&name, state, cx),
            Notice::Departed { .. } => self.has_departed = true,
            Notice::Member { change: change @ MemberChange::Down, .. } => cx.meter.note(change),
            Notice::Lost { .. } => cx.meter.note(format_args!("BroadcastLost")),
            _ => {}
        }
    }

    /// Returns what this application has been waiting for too long.
    pub(super) fn find_stall(&self, member: usize, now: f64) -> Option<Symptom> {
        let registers = self.registers.as_ref().and_then(RegisterCallers::busy_since);
        let operations = self.callers.busy_since().chain(registers.map(|since| (LoadKind::Registers, since)));
        let mut stalls = operations.filter(|(_, since)| now - since > STALL_TIME).map(|(kind, since)| {
            Symptom::new(Subject::Load(kind), format!("m{member} has waited for {:.0} s", now - since))
        });
        self.holder.find_missing_locks(member).or_else(|| stalls.next())
    }
}
