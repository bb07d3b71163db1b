//! An exhaustive model of when a table may be created (rule I7), built on the real `PriorUse`.
//!
//! Three voters and a worker create the registers, lose files and disks, remove voters and restart. Gossip and
//! each disk write are separate steps. The model ignores the tables' content and the members' capability flags,
//! which a restart of all members forgets.

use std::collections::HashSet;
use std::vec::Vec;

use crate::api::generation::Generation;
use crate::api::register_use::RegisterUse;
use crate::coordination::registers::prior_use::PriorUse;

const MEMBERS: usize = 4;
const GENERATION: Generation = Generation::from_random(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Current,
    /// A replica responds before it has stored the fact.
    ResponseFirst,
    /// The entry that creates a table already sets the fact.
    FactAtCreation,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Table {
    #[default]
    Missing,
    Blank,
    Established,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Member {
    is_voter: bool,
    /// The copy on the disk.
    copy: Table,
    known: RegisterUse,
    slot: Option<[u8; 9]>,
    /// Whether the member has lost its whole disk.
    was_wiped: bool,
}

impl Member {
    fn prior_use(&self) -> PriorUse {
        let slot = self.slot.as_ref().map_or(&[][..], |slot| slot);
        let mut prior_use = PriorUse::restore(Some(slot), GENERATION).expect("the slot is valid");
        prior_use.learn(GENERATION, self.known);
        prior_use
    }

    /// Takes the next step towards storing `copy`: writes the fact, or else the table.
    fn store(&mut self, copy: Table, variant: Variant) {
        let is_evidence = copy == Table::Established || variant == Variant::FactAtCreation;
        let level = if is_evidence { RegisterUse::Certain } else { RegisterUse::None };

        let mut prior_use = self.prior_use();
        if prior_use.require_stored(GENERATION, level) || variant == Variant::ResponseFirst {
            self.copy = copy;
        } else {
            self.slot = prior_use
                .next_write()
                .map(|(serial, bytes)| (serial, bytes.try_into().expect("there is one origin")))
                .map(|(_, bytes)| bytes);
        }
        self.known = prior_use.known().level;
    }

    fn store_fact(&mut self) {
        self.slot = self
            .prior_use()
            .next_write()
            .map(|(serial, bytes)| (serial, bytes.try_into().expect("there is one origin")))
            .map(|(_, bytes)| bytes)
            .or(self.slot);
    }

    fn wipe(&mut self) {
        *self = Self { is_voter: self.is_voter, was_wiped: true, ..Self::default() };
    }

    fn lose_copy(&mut self) {
        self.copy = Table::Missing;
        self.restart();
    }

    fn restart(&mut self) {
        self.known = RegisterUse::None;
        self.known = self.prior_use().known().level;
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    members: [Member; MEMBERS],
    /// What the current term replicates.
    proposal: Table,
    has_acknowledged: bool,
    /// The number of voters that have lost a copy, or were removed.
    losses: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Failure {
    SilentLoss,
    NeedlessRecovery,
}

impl World {
    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }

    /// Starts a term, to which all voters respond.
    fn take_over(mut self) -> Result<Self, Failure> {
        self.proposal = self.voters().map(|voter| voter.copy).max().unwrap_or_default();
        if self.proposal > Table::Missing {
            return Ok(self);
        }

        if self.voters().any(|voter| voter.known > RegisterUse::None) {
            return if self.losses < 2 { Err(Failure::NeedlessRecovery) } else { Ok(self) };
        }
        if self.has_acknowledged && !self.voters().all(|voter| voter.was_wiped) {
            return Err(Failure::SilentLoss);
        }

        // Voters that have all lost their disks, and have met no other member, are a new cluster.
        Ok(Self { proposal: Table::Blank, has_acknowledged: false, ..self })
    }

    /// Commits the proposal. Both entries of a creation need all voters.
    fn commit(mut self) -> Self {
        if self.voters().all(|voter| voter.copy == self.proposal) {
            self.has_acknowledged |= self.proposal == Table::Established;
            self.proposal = if self.proposal == Table::Missing { Table::Missing } else { Table::Established };
        }
        self
    }

    /// Returns the world after a step of one member.
    fn after(mut self, index: usize, step: impl FnOnce(&mut Member)) -> Self {
        step(&mut self.members[index]);
        self
    }

    /// Returns the world after a fault of one member, which ends the term.
    fn after_fault(mut self, index: usize, losses: usize, fault: impl FnOnce(&mut Member)) -> Self {
        self.proposal = Table::Missing;
        self.losses = 2.min(self.losses + losses);
        self.after(index, fault)
    }

    fn successors(self, variant: Variant) -> Result<Vec<Self>, Failure> {
        let mut successors = vec![self.take_over()?, self.commit()];
        let gossiped = self.members.iter().map(|member| member.known).max().unwrap_or_default();

        for (index, Member { is_voter, copy, .. }) in self.members.into_iter().enumerate() {
            successors.push(self.after(index, |member| member.known = gossiped));
            successors.push(self.after(index, Member::store_fact));
            successors.push(self.after_fault(index, 0, Member::restart));
            successors.push(self.after_fault(index, is_voter.into(), Member::wipe));

            if is_voter {
                successors.push(self.after_fault(index, 1, Member::lose_copy));
            }
            if is_voter && self.proposal > copy {
                successors.push(self.after(index, |member| member.store(self.proposal, variant)));
            }
            if is_voter && self.voters().count() > 1 {
                successors.push(self.after_fault(index, 1, |member| member.is_voter = false));
            }
        }
        Ok(successors)
    }
}

/// Returns the number of states with an acknowledged write.
fn check(variant: Variant) -> Result<usize, Failure> {
    let members = [true, true, true, false].map(|is_voter| Member { is_voter, ..Member::default() });
    let mut open = vec![World { members, ..World::default() }];
    let mut seen = HashSet::new();

    while let Some(mut world) = open.pop() {
        // The members are interchangeable.
        world.members.sort_by_key(|member| (member.is_voter, member.copy, member.known, member.slot));
        if seen.insert(world) {
            open.extend(world.successors(variant)?);
        }
    }
    Ok(seen.iter().filter(|world| world.has_acknowledged).count())
}

#[test]
#[ignore = "long"]
fn one_remaining_disk_prevents_a_second_creation() {
    assert!(check(Variant::Current).expect("no loss is silent, and no recovery is needless") > 0);
}

#[test]
#[ignore = "long"]
fn model_finds_a_fact_that_is_stored_too_late_or_too_early() {
    assert_eq!(check(Variant::ResponseFirst), Err(Failure::SilentLoss));
    assert_eq!(check(Variant::FactAtCreation), Err(Failure::NeedlessRecovery));
}
