//! Explanations of rejected commands, with member names. A [`Rejected`] contains only ids, and does not
//! identify the leader.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::base::id::{MemberState, NodeId};
use crate::base::text::join_names;
use crate::config::ElectionMode;
use crate::election::Leadership;
use crate::error::Rejected;
use crate::node::Node;
use crate::quorum::{NodeStatus, Reason, RegisterReplicas};
use crate::registers::{History, View};
use crate::registers::{RegisterError, RegisterState};

impl Node {
    /// Returns a message for the user that explains why a command was rejected.
    ///
    /// Unlike the error's `Display`, the message uses member names instead of ids, and names the leader if
    /// only the leader accepts the command.
    ///
    /// ```
    /// use bruit_core::quorum::{Roster, RosterChange};
    /// use bruit_core::{Boot, Command, Config, ElectionMode, Event, Node, NodeId, Rejected, Time};
    ///
    /// let mut config = Config::lan("docs");
    /// config.election.mode = ElectionMode::Lease;
    /// let boot = Boot::new(NodeId::from_name("db-1"), "db-1", "127.0.0.1:7000".parse()?, 1, [7; 32]);
    /// let mut node = Node::new(boot, config, Time::ZERO)?;
    /// node.handle(Event::Command(Command::Join { seeds: vec![] }), Time::ZERO);
    /// let roster = Roster::of_voters(["db-1", "db-2", "db-3"]);
    /// node.handle(Event::Command(Command::ChangeRoster(RosterChange::Replace(roster))), Time::ZERO);
    /// let message = node.explain(&Rejected::NotLeader);
    /// let expected = "no leader: 1 of 3 voters are up, and 2 must be; db-2 and db-3 are missing";
    /// assert!(message.starts_with(expected));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants name no member")]
    pub fn explain(&self, rejected: &Rejected) -> String {
        let text = rejected.to_string();
        match rejected {
            Rejected::NotLeader => self.explain_not_leader(),
            Rejected::RecoveryNeedsLeader => match self.election().leadership() {
                Leadership::Following { leader, .. } => {
                    format!("{text}: send the command to {}", self.name_of(leader))
                }
                _ => format!("{text}, and there is none; start the voters, or force a new roster first"),
            },
            Rejected::RosterUnsettled => self.explain_unsettled_replicas().unwrap_or(text),
            Rejected::AwaitingVoters | Rejected::TooFewVoters => match self.explain_failed_replicas() {
                Some(failed) => format!("{text}. {failed}"),
                None => text,
            },
            Rejected::NoLeases if self.config().election.mode == ElectionMode::Lease => {
                format!("{text}, but the roster has no leases; set the roster again on the leader")
            }
            Rejected::UnknownMember(id)
            | Rejected::Unlisted(id)
            | Rejected::ChangesQuorum(id)
            | Rejected::OtherRoster(id)
            | Rejected::GaveUpVote(id) => text.replacen(&id.to_string(), &self.name_of(*id), 1),
            _ => text,
        }
    }

    /// Returns the message of a failed register request, with member names instead of ids.
    #[must_use]
    pub fn explain_register_error(&self, error: &RegisterError) -> String {
        if let RegisterError::Rejected(rejected) = error {
            return self.explain(rejected);
        }
        if *error == RegisterError::Unavailable(RegisterState::NoLeader)
            && let Some(missing) = self.missing_votes()
        {
            return format!("registers unavailable: no leader: {missing}");
        }
        if let RegisterError::Unavailable(state) = error {
            return format!("registers unavailable: {}", self.explain_register_state(state));
        }

        error.describe(&|id| self.name_of(id))
    }

    /// Describes a state of the registers, with member names instead of ids.
    #[must_use]
    pub fn explain_register_state(&self, state: &RegisterState) -> String {
        if matches!(state, RegisterState::NeedsRecovery(_)) {
            if let Some(histories) = self.explain_register_histories() {
                return format!("recovery needed: {histories}");
            }
            if !self.registers().has_copy() {
                let evidence = if self.registers().is_in_use() {
                    "the cluster has had registers"
                } else {
                    "a former voter may have one"
                };
                return format!(
                    "recovery needed: no voter has a copy, but {evidence}; on the leader, recover from a member \
                     that has a copy (`bruit register recover --from MEMBER`), or start without data \
                     (`bruit register recover --empty`)"
                );
            }
        }

        let text = state.describe(&|id| self.name_of(id));
        let RegisterState::WaitingFor(missing) = state else { return text };
        text + &self.explain_needed_minority(missing).unwrap_or_default()
    }

    /// Explains why the registers wait for a minority of the voters, as a suffix for the description of that
    /// state.
    fn explain_needed_minority(&self, missing: &[NodeId]) -> Option<String> {
        let registers = self.registers();
        let voters: Vec<NodeId> = self.quorum().roster()?.usable_voters().collect();
        let is_minority = 2 * missing.len() < voters.len() && missing.iter().all(|id| voters.contains(id));
        if !is_minority || !registers.has_copy() {
            return None;
        }

        // Only the leader knows the other members' copies.
        let replicas = registers.replicas();
        let uncounted =
            replicas.iter().filter(|replica| !replica.is_admitted && voters.contains(&replica.id));
        let names: Vec<String> = uncounted
            .filter(|replica| !missing.contains(&replica.id))
            .map(|replica| self.name_of(replica.id))
            .collect();
        let holders = if names.is_empty() { "another voter".into() } else { join_names(&names) };

        let cause = if self.extended_config().registers.trust_disk {
            "a torn, damaged or lost log"
        } else {
            "a restart without `registers.trust_disk`"
        };
        Some(format!(
            ". The other voters are no majority: the copy on {holders} does not count yet, probably because of \
             {cause}. If a missing voter is permanently lost, remove it and recover the registers"
        ))
    }

    /// Describes the conflicting [histories](crate::registers::View::histories) of the registers, if there
    /// are any.
    #[must_use]
    pub fn explain_register_histories(&self) -> Option<String> {
        let describe = |history: &History| {
            let holders: Vec<String> = history.holders.iter().map(|id| self.name_of(*id)).collect();
            format!("{:07x} on {} (version {})", history.id, join_names(&holders), history.version)
        };
        let histories: Vec<String> = self.registers().histories().iter().map(describe).collect();

        (!histories.is_empty()).then(|| {
            format!(
                "conflicting register histories: {}; each may have acknowledged writes, so choose one on the leader \
                 (`bruit register recover --from MEMBER`)",
                histories.join(", ")
            )
        })
    }

    /// Explains why the registers delay a change of the voters, if they do.
    fn explain_unsettled_replicas(&self) -> Option<String> {
        let registers = self.registers();
        let state = registers.state().filter(|_| registers.is_in_use())?;
        if state != RegisterState::Serving {
            let reason = self.explain_register_state(&state);
            return Some(format!("the voters cannot change while the registers are unavailable: {reason}"));
        }

        let replicas = registers.replica_set();
        let missing = self.quorum().roster()?.usable_voters().filter(|id| !replicas.contains(id));
        let names: Vec<String> = missing.map(|id| self.name_of(id)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "the previous change of voters is not committed yet: the registers have not reached {}; retry in a \
                 few seconds, or undo that change",
                join_names(&names)
            )
        })
    }

    /// Names the replicas that run, but do not store the latest entry. They do not count for a change of the
    /// voters.
    fn explain_failed_replicas(&self) -> Option<String> {
        let View { registers, services } = self.registers();
        let RegisterReplicas::Committed { replica_set, working, .. } =
            registers.replicas(services, self.config(), self.now())
        else {
            return None;
        };

        let is_live = |id: NodeId| self.member(id).is_some_and(|member| member.state.is_live());
        let failed =
            replica_set.into_iter().filter(|id| is_live(*id) && working.iter().all(|(other, _)| other != id));
        let names: Vec<String> = failed.map(|id| self.name_of(id)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "The latest change of the registers is not stored on {}; check the disk",
                join_names(&names)
            )
        })
    }

    fn explain_not_leader(&self) -> String {
        if let Leadership::Following { leader, .. } = self.election().leadership() {
            return format!(
                "only the leader can change the roster: send the command to {}",
                self.name_of(leader)
            );
        }

        if let Some(slot) = self.subsystems.unconfirmed.overdue(self.now()) {
            let file = slot.file_name();
            return format!(
                "no leader: this member cannot vote, because its write of {file} is not confirmed"
            );
        }

        self.missing_votes().map_or_else(
            || {
                "only the leader can change the roster, and there is no leader yet; retry in a few seconds"
                    .to_owned()
            },
            |missing| format!("no leader: {missing}. If they are permanently lost, force a new roster"),
        )
    }

    /// Returns a message that names the voters missing from a majority and suggests a remedy.
    ///
    /// Returns `None` if there is a majority, or if this node has no quorum for a different reason.
    #[must_use]
    pub fn missing_votes(&self) -> Option<String> {
        let Reason::Votes(tally) = self.quorum().reason() else { return None };
        let shortfall = tally.needed().saturating_sub(tally.up);
        if shortfall == 0 {
            return None;
        }

        let absent = || {
            let nodes = self.quorum().nodes();
            nodes
                .filter(|listed| listed.seat.voter && listed.status != NodeStatus::Up)
                .map(|listed| listed.id)
        };
        let has_left = |id: &NodeId| self.member(*id).is_some_and(|member| member.state == MemberState::Left);
        let names = |departed: bool| {
            let mut names: Vec<_> =
                absent().filter(|id| has_left(id) == departed).map(|id| self.name_of(id)).collect();
            names.sort();
            names
        };

        let clauses =
            [(names(true), ["has left", "have left"]), (names(false), ["is missing", "are missing"])];
        let clauses = clauses.into_iter().filter(|(names, _)| !names.is_empty());
        let clauses: Vec<_> = clauses
            .map(|(names, verb)| format!("{} {}", join_names(&names), verb[usize::from(names.len() > 1)]))
            .collect();

        let count = if shortfall == 1 { "one".to_owned() } else { shortfall.to_string() };
        Some(format!("{}; {}. Start {count} of them", Reason::Votes(tally), clauses.join(", and ")))
    }

    /// Returns a node's name from its record or from the roster, or its id if neither has a name.
    fn name_of(&self, id: NodeId) -> String {
        let member = self.member(id).map(|member| member.name.into_owned());
        let seat = || Some(self.quorum().roster()?.nodes.get(&id)?.name.clone());
        member.or_else(seat).filter(|name| !name.is_empty()).unwrap_or_else(|| id.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_joined_with_commas_and_a_final_conjunction() {
        let listed = |names: &[&str]| join_names(&names.iter().map(ToString::to_string).collect::<Vec<_>>());
        assert_eq!(
            [&[][..], &["a"], &["a", "b"], &["a", "b", "c"]].map(listed),
            ["", "a", "a and b", "a, b and c"]
        );
    }
}
