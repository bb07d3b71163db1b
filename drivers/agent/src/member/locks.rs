//! The agent's side of `bruit lock`: it waits for the lock, says for whom, and sees to it that a lock that has ended ends its work.

use std::thread;
use std::time::{Duration, Instant};

use bruit_udp::core::{Command, Node, Notice, Rejected};
use bruit_udp::{DriverNotice, Leadership, Lock, LockLine, LockState};

use crate::base::duration::{millis, span};
use crate::base::label::node_label;
use crate::member::answer::Answerer;
use crate::member::control::Caller;
use crate::member::guards::ENDS_WITHIN;
use crate::protocol::locks::{LockView, LockedView};
use crate::protocol::{Reply, concerns};

/// The pause between two looks at a caller.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A lock that is free is got within this time, and nobody needs to read that it is waited for.
const QUIET_FOR: Duration = Duration::from_millis(400);
/// A caller that hears nothing must know how long its lock lasts.
const CONFIRMS_EVERY: Duration = Duration::from_millis(500);
/// A leader that has not answered for so long does not know locks.
const ANSWERS_WITHIN: Duration = Duration::from_secs(3);
/// The part of the list is asked for again after this time.
const LISTS_WITHIN: Duration = Duration::from_millis(500);
const LIST_TRIES: u32 = 6;

impl Answerer {
    /// Waits for a lock, and holds it as long as the caller is there.
    pub(crate) fn lock(
        &self,
        name: String,
        within: Option<Duration>,
        attempt: bool,
        caller: &Caller<'_>,
    ) -> Result<Reply, String> {
        caller.wait_without_limit().map_err(|error| error.to_string())?;
        let (started, mut told) = (Instant::now(), String::new());
        let patience = if attempt { Duration::ZERO } else { within.unwrap_or(Duration::MAX) };
        let lock = self.line_up(&name, patience, caller)?;
        let mut answered = Instant::now();
        let token = loop {
            if let Some(token) = lock.wait(LOOK_EVERY) {
                break token;
            }
            if !caller.is_listening() {
                return Err("the caller has gone".to_owned());
            }
            let waited = started.elapsed();
            // Another user of this agent may have given the lock up a moment ago, and the question for this one is new then.
            if self.bruit.read(|node| !is_nowhere(node, lock.name())) {
                answered = Instant::now();
            }
            let words = self.bruit.read(|node| waits_for(node, &lock, answered.elapsed()));
            let has_answer = words.is_some() && waited >= QUIET_FOR;
            if within.is_some_and(|within| waited >= within) || attempt && has_answer {
                let words = words.unwrap_or_else(|| "no leader has answered".to_owned());
                if attempt && self.bruit.read(|node| is_nowhere(node, lock.name())) {
                    return Err(format!("{}: {words}", lock.name()));
                }
                return Ok(Reply::LockBusy { text: format!("{}: {words}", lock.name()) });
            }
            if let Some(words) = words.filter(|words| has_answer && *words != told) {
                self.send(
                    caller,
                    Reply::LockWaits { text: format!("waiting for {}: {words}", lock.name()) },
                )?;
                told = words;
            }
        };
        self.hold(&lock, token, caller)
    }

    /// Gets in line for a lock. With `--voters` the roster comes by itself, and is waited for.
    fn line_up(&self, name: &str, patience: Duration, caller: &Caller<'_>) -> Result<Lock, String> {
        let (started, mut is_told) = (Instant::now(), false);
        loop {
            let rejected = match self.bruit.lock(name.to_owned()) {
                Ok(lock) => return Ok(lock),
                Err(rejected) => rejected,
            };
            if rejected != Rejected::NoRoster || self.voters.is_empty() {
                return Err(self.refused(&rejected));
            }
            let missing = self.bruit.read(|node| concerns::voters(node, &self.voters));
            let text =
                missing.map_or_else(|| "the voters are about to begin".to_owned(), |missing| missing.text);
            if started.elapsed() >= patience || !caller.is_listening() {
                return Err(text);
            }
            if !is_told && started.elapsed() >= QUIET_FOR {
                self.send(caller, Reply::LockWaits { text: format!("waiting for {name}: {text}") })?;
                is_told = true;
            }
            thread::sleep(LOOK_EVERY);
        }
    }

    /// Holds a lock until it is lost or the caller goes, and ends the command of the caller then.
    fn hold(&self, lock: &Lock, token: u64, caller: &Caller<'_>) -> Result<Reply, String> {
        let lease = self.bruit.read(|node| node.config().election.lease);
        // The last second is left for the kernel.
        let ends_within = lease.saturating_sub(Duration::from_secs(1));
        let (name, user) = (lock.name(), self.guards.begin());
        let ends_ms = millis(ends_within);
        let held = LockedView { lock: name.to_owned(), token: token.to_string(), user, ends_ms };
        let mut is_there = self.send(caller, Reply::Locked(held.clone())).is_ok();
        let left = || self.bruit.read(|node| node.locks().left(name, self.bruit.clock().now()));
        let leaves = || self.guards.leaves();
        let mut confirmed = None;
        while let Some(left) = left().filter(|_| is_there && !leaves()) {
            if confirmed.is_none_or(|at: Instant| at.elapsed() >= CONFIRMS_EVERY) {
                confirmed = Some(Instant::now());
                is_there = self.send(caller, Reply::LockHolds { left_ms: millis(left) }).is_ok();
            }
            thread::sleep(LOOK_EVERY);
            is_there &= caller.is_listening();
        }
        if !is_there {
            self.guards.end(&held);
            return Err("the caller has gone".to_owned());
        }
        let why = if leaves() {
            "the agent leaves".to_owned()
        } else {
            format!("no leader has confirmed it for {}", span(millis(lease * 3)))
        };
        let lost = Reply::LockLost { text: format!("lost {name}: {why}; ending the command") };
        let _ = self.send(caller, lost.clone());
        self.guards.await_end(&held, if leaves() { ENDS_WITHIN } else { ends_within });
        Ok(lost)
    }

    /// All holders of locks whose names begin with `prefix`, and who waits for them.
    pub(crate) fn locks(&self, prefix: &str) -> Result<Reply, String> {
        let (mut lines, mut from, mut skip) = (Vec::<LockLine>::new(), prefix.to_owned(), 0);
        loop {
            let part = self.locks_from(&from, skip)?;
            let is_last = part.is_empty() || part.iter().any(|line| !line.name.starts_with(prefix));
            lines.extend(part.into_iter().filter(|line| line.name.starts_with(prefix)));
            let Some(last) = lines.last().filter(|_| !is_last) else { break };
            from.clone_from(&last.name);
            let seen = lines.iter().rev().take_while(|line| line.name == from).count();
            skip = u32::try_from(seen).unwrap_or(u32::MAX);
        }
        let view = |line: LockLine| LockView {
            lock: line.name,
            id: line.member.to_string(),
            name: self.name_of(line.member),
            token: line.token.map(|token| token.to_string()),
            asked_ms: millis(line.asked),
        };
        Ok(Reply::Locks(lines.into_iter().map(view).collect()))
    }

    /// Asks the leader for a part of the list, again if no answer comes.
    fn locks_from(&self, from: &str, skip: u32) -> Result<Vec<LockLine>, String> {
        let is_list = |notice: &DriverNotice| matches!(notice.node(), Some(Notice::LockList { .. }));
        let mut notices = self.hub.read(is_list).ok_or(super::streams::TOO_MANY)?;
        for _ in 0..LIST_TRIES {
            self.command(Command::ListLocks { from: from.to_owned(), skip })?;
            while let Ok(notice) = notices.recv_timeout(LISTS_WITHIN) {
                if let DriverNotice::Node(Notice::LockList { from: of, skip: behind, lines }) = notice
                    && (of.as_str(), behind) == (from, skip)
                {
                    return Ok(lines);
                }
            }
        }
        Err(self.bruit.read(|node| match node.election().leadership() {
            Leadership::Following { leader, .. } => {
                format!(
                    "{} leads and does not answer; earlier versions give out no locks",
                    node_label(node, leader)
                )
            }
            nobody @ (Leadership::Leading { .. } | Leadership::Vacant | Leadership::NoQuorum | _) => {
                nobody.to_string()
            }
        }))
    }
}

/// Whether no leader gives out this lock, so that its work is done nowhere.
fn is_nowhere(node: &Node, name: &str) -> bool {
    let locks = node.locks();
    !locks.is_answered(name) && !matches!(locks.state(name), Some(LockState::Held { .. }))
}

/// For whom a lock is waited for, in words; `None` while there is nothing to say yet.
fn waits_for(node: &Node, lock: &Lock, unanswered: Duration) -> Option<String> {
    let state = node.locks().state(lock.name());
    let leadership = node.election().leadership();
    let leader = match leadership {
        Leadership::Leading { .. } => node_label(node, node.id()),
        Leadership::Following { leader, .. } => node_label(node, leader),
        nobody @ (Leadership::Vacant | Leadership::NoQuorum | _) => return Some(nobody.to_string()),
    };
    match state {
        Some(LockState::Waiting { holder: Some(holder) }) => {
            Some(format!("{} holds it", node_label(node, holder)))
        }
        Some(LockState::Held { .. }) => Some("another user of this agent holds it".to_owned()),
        Some(LockState::Waiting { holder: None }) if node.locks().is_answered(lock.name()) => {
            let most = span(millis(node.config().election.lease * 17 / 4));
            Some(format!("{leader} has begun to lead, and asks the holders first; at most {most}"))
        }
        _ if unanswered >= ANSWERS_WITHIN => Some(format!(
            "{leader} leads and does not answer. Earlier versions give out no locks: update {leader}, or run `bruit resign` there"
        )),
        _ => None,
    }
}
