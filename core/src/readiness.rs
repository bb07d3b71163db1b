//! Whether a member is ready: whoever replaces the members of a group one by one may go on with the next
//! one (rule D15).

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::boot::Phase;
use crate::base::id::MemberState;
use crate::base::time::Time;
use crate::config::Config;
use crate::node::Node;
use crate::standing::{Reason, Standing};

/// The silence of all others, in probe intervals, that counts as isolation if the settings name none.
const SILENT_PERIODS: u8 = 4;

/// Whether a member is ready. The first reason against it counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Readiness {
    /// The member is in its group, and has all that a member must have: the next one may be stopped.
    Ready,
    /// It has not started, or its id may be that of another process.
    NotStarted,
    /// It does not see the quorum, has met no member, or does not run any more.
    NotUp(Reason),
    /// There are others, and none of them was heard lately.
    Isolated {
        /// For how long; `None` if none was ever heard.
        silence: Option<Duration>,
    },
    /// It hears others, and hardly any of them answers: what it sends may not arrive.
    Unanswered,
    /// It was told of other members ([`Command::ExpectMembers`](crate::Command::ExpectMembers)), and has met none yet.
    MetNobody,
    /// It may lack keys of the cluster ([`Keys::is_complete`](crate::kv::Keys::is_complete)). They would be lost with the last member that has
    /// them.
    LacksKeys,
}

impl Node {
    /// Returns for how long this member has been unable to replicate its writes to the KV store or to its
    /// member map, although it has live peers. Returns `None` if it can, and for the first ten seconds.
    ///
    /// Such writes are lost if this member fails, so report the condition to an operator. It does not affect
    /// [`readiness`](Self::readiness).
    #[must_use]
    pub fn replication_stall(&self, now: Time) -> Option<Duration> {
        let stall = self.machines.siblings.get().broadcast.replication_stall(now)?;
        self.live_members().any(|member| member.id != self.id()).then_some(stall)
    }

    /// Whether this member is ready at a time by its clock.
    ///
    /// ```
    /// use bruit_core::{Boot, Command, Config, Event, Node, NodeId, Readiness, Time};
    ///
    /// let boot = Boot::new(NodeId::from_name("db-1"), "db-1", "127.0.0.1:7000".parse()?, 1, [7; 32]);
    /// let mut node = Node::new(boot, Config::lan("docs"), Time::ZERO)?;
    /// assert_eq!(node.readiness(Time::ZERO), Readiness::NotStarted);
    /// node.handle(Event::Command(Command::Join { seeds: vec![] }), Time::ZERO);
    /// assert_eq!(node.readiness(Time::ZERO), Readiness::LacksKeys); // others may be about to return with them
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn readiness(&self, now: Time) -> Readiness {
        if matches!(self.phase(), Phase::Idle | Phase::Waiting) {
            return Readiness::NotStarted;
        }
        let quorum = self.quorum();
        if quorum.standing() != Standing::Up {
            return Readiness::NotUp(quorum.reason());
        }
        let others = || self.members().filter(|it| it.id != self.id() && it.state != MemberState::Left);
        let heard = others().filter_map(|member| self.last_heard(member.id)).max();
        let silence = heard.map(|at| now.since(at));
        if others().next().is_some() && silence.is_none_or(|silence| silence > longest_silence(self.config()))
        {
            return Readiness::Isolated { silence };
        }
        let is_alive = |alive| {
            self.live_members()
                .filter(|it| it.id != self.id() && (it.state == MemberState::Alive) == alive)
                .count()
        };
        if self.health() >= self.config().membership.health_max && is_alive(false) > is_alive(true) {
            return Readiness::Unanswered;
        }
        match self.kv() {
            keys if keys.is_complete() => Readiness::Ready,
            keys if keys.has_met_nobody() => Readiness::MetNobody,
            _ => Readiness::LacksKeys,
        }
    }
}

fn longest_silence(config: &Config) -> Duration {
    let periods = match config.membership.isolation_periods {
        0 => SILENT_PERIODS,
        periods => periods,
    };
    config.membership.probe_interval * u32::from(periods)
}
