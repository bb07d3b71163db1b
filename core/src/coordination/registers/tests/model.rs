//! An exhaustive model of the life cycle of tables (rules I7 and I12), built on the real rules of `lineage`
//! and `quorum`.
//!
//! Any member may lead at any time with any roster, which covers outdated and forced rosters. It knows
//! nothing of the members that do not respond. Each entry reaches any subset of the replicas, so a creation
//! or a recovery can be interrupted. Terms run one after another; `random` covers overlapping terms of one
//! history.

use std::collections::HashSet;
use std::vec::Vec;

use crate::base::id::NodeId;
use crate::coordination::registers::lineage::{Finding, Lineage, find_latest};
use crate::coordination::registers::message::{Ballot, Process, ReplicaSet, Stamp, Status};
use crate::coordination::registers::quorum::{Quorum, count_responses};

const MEMBERS: usize = 3;
const EVERYONE: Bits = 0b111;
const ROSTERS: [Bits; 3] = [0b001, 0b110, EVERYONE];

/// A set of members, or of writes.
type Bits = u8;

fn members(set: Bits) -> impl Iterator<Item = usize> {
    (0..MEMBERS).filter(move |member| set >> member & 1 == 1)
}

fn subsets_with(member: usize) -> impl Iterator<Item = Bits> {
    (0..=EVERYONE).filter(move |set| set >> member & 1 == 1)
}

const fn node_id(member: usize) -> NodeId {
    NodeId(member as u64)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Current,
    /// Tables have no ids.
    WithoutIds,
    /// A table that still has its first replica set may be replaced, even if it has writes.
    FirstSetIsExempt,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Table {
    lineage: Lineage,
    set: ReplicaSet,
    writes: Bits,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    disk: u64,
    promised: u64,
    table: Table,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    replicas: [Replica; MEMBERS],
    terms: u8,
    acknowledged: Bits,
    has_wiped: bool,
    has_recovered: bool,
}

/// A leader that has chosen its table.
#[derive(Clone)]
struct Term {
    leader: usize,
    table: Table,
}

/// The state in which a replica has erased an acknowledged write.
type Verdict = Result<(), std::boxed::Box<World>>;

impl World {
    fn has_quorum(&self, set: &ReplicaSet, responders: Bits) -> bool {
        let response = |id: NodeId| {
            let member = members(responders).find(|member| node_id(*member) == id)?;
            Some(Status {
                process: Process { disk: self.replicas[member].disk, boot: 1 },
                ..Status::default()
            })
        };

        match count_responses(core::slice::from_ref(set), response) {
            Quorum::Majority => true,
            Quorum::NeedsAll(needed) => needed.into_iter().all(|id| response(id).is_some()),
            Quorum::Lost(_) => false,
        }
    }

    /// Returns the table with which a creation or a recovery starts.
    fn first_table(&self, from: &Table, era: u64, roster: Bits, variant: Variant) -> Table {
        let mut table = from.clone();
        table.lineage.table_id = if variant == Variant::WithoutIds { 0 } else { self.terms.into() };
        table.lineage.stamp.era = era;

        let seat = |member: usize| (node_id(member), Process { disk: self.replicas[member].disk, boot: 0 });
        table.set = members(roster).map(seat).collect();
        table
    }

    /// Returns the table that an ordinary takeover continues or creates.
    fn choose(&self, responders: Bits, roster: Bits, variant: Variant) -> Option<Table> {
        let tables = || members(responders).map(|member| (node_id(member), &self.replicas[member].table));
        let copies: Vec<_> = tables().map(|(id, table)| (id, table.lineage)).collect();
        let voters: Vec<_> = members(roster).map(node_id).collect();

        let source = match find_latest(&copies, &voters) {
            Finding::NoTable => {
                let has_all_voters = roster & !responders == 0;
                return has_all_voters.then(|| self.first_table(&Table::default(), 0, roster, variant));
            }
            Finding::Latest(source) | Finding::Prevailing(source) => source,
            Finding::Undecided => return None,
        };

        let (_, table) = tables().find(|(id, _)| *id == source)?;
        let counts = |member: &usize| table.lineage.may_replace(self.replicas[*member].table.lineage);
        let counted = members(responders).filter(counts).map(|member| 1 << member).sum();
        self.has_quorum(&table.set, counted).then(|| table.clone())
    }
}

struct Search {
    variant: Variant,
    terms: u8,
    seen: HashSet<World>,
    /// The number of visits to states with two histories that both have an acknowledged write.
    conflicts: usize,
}

impl Search {
    fn explore(&mut self, world: &World) -> Verdict {
        // Most states are final, and storing them would save nothing.
        if world.terms < self.terms && !self.seen.insert(world.clone()) {
            return Ok(());
        }
        let [first, _, last] = world.replicas.each_ref().map(|replica| &replica.table);
        let have_writes = [first, last].iter().all(|table| table.writes & world.acknowledged != 0);
        self.conflicts += usize::from(have_writes && first.lineage.conflicts_with(last.lineage));
        if world.terms == self.terms {
            return Ok(());
        }

        // Members 1 and 2 are in the same rosters, so one of them stands for both.
        for member in 0..2 {
            if !world.has_wiped {
                let mut next = World { has_wiped: true, ..world.clone() };
                next.replicas[member] = Replica { disk: 1, ..Replica::default() };
                self.explore(&next)?;
            }
            for roster in ROSTERS.into_iter().filter(|roster| roster >> member & 1 == 1) {
                let has_majority = |set: &Bits| (set & roster).count_ones() > roster.count_ones() / 2;
                for responders in subsets_with(member).filter(has_majority) {
                    self.take_over(world.clone(), member, responders, roster)?;
                }
            }
        }
        Ok(())
    }

    fn take_over(&mut self, mut world: World, leader: usize, responders: Bits, roster: Bits) -> Verdict {
        let round = 1 + members(responders).map(|member| world.replicas[member].promised).max().unwrap_or(0);
        for member in members(responders) {
            world.replicas[member].promised = round;
        }
        world.terms += 1;
        let ballot = Ballot { round, boot: world.terms.into() };
        let term = |mut table: Table| {
            table.lineage.stamp.ballot = ballot;
            Term { leader, table }
        };

        if let Some(table) = world.choose(responders, roster, self.variant) {
            self.propose(&world, term(table))?;
        }

        if !world.has_recovered && roster & !responders == 0 {
            world.has_recovered = true;
            for source in members(responders) {
                let table = world.first_table(&world.replicas[source].table, round, roster, self.variant);
                self.propose(&world, term(table))?;
            }
        }
        Ok(())
    }

    /// Appends an entry that leads to the term's table. The term can end there, or continue after a commit.
    fn propose(&mut self, world: &World, mut term: Term) -> Verdict {
        term.table.lineage.stamp.index += 1;

        for receivers in subsets_with(term.leader) {
            if !members(receivers).all(|member| self.accepts(&world.replicas[member], &term.table)) {
                continue;
            }

            let mut next = world.clone();
            for member in members(receivers) {
                store(&mut next, member, &term.table)?;
            }

            // The first set is left by joint consensus, so the entry needs a quorum of the previous set too.
            let previous = &world.replicas[term.leader].table;
            let is_first_entry = previous.lineage.stamp.ballot != term.table.lineage.stamp.ballot;
            if next.has_quorum(if is_first_entry { &term.table.set } else { &previous.set }, receivers) {
                next.acknowledged |= term.table.writes;
                self.serve(&next, &term)?;
            }
            self.explore(&next)?;
        }
        Ok(())
    }

    fn accepts(&self, replica: &Replica, table: &Table) -> bool {
        let is_exempt = self.variant == Variant::FirstSetIsExempt && has_first_set(&replica.table);
        let Stamp { ballot, .. } = table.lineage.stamp;

        ballot.round >= replica.promised
            && table.lineage.stamp > replica.table.lineage.stamp
            && (is_exempt || table.lineage.may_replace(replica.table.lineage))
    }

    /// Admits the replicas, or makes the term's only write.
    fn serve(&mut self, world: &World, term: &Term) -> Verdict {
        let write = 1 << world.terms;
        if term.table.writes & write != 0 {
            return Ok(());
        }

        if has_first_set(&term.table) {
            let mut admitting = term.clone();
            for process in admitting.table.set.values_mut() {
                process.boot = 1;
            }
            self.propose(world, admitting)?;
        }

        let mut writing = term.clone();
        writing.table.writes |= write;
        self.propose(world, writing)
    }
}

fn has_first_set(table: &Table) -> bool {
    table.set.values().all(|process| process.boot == 0)
}

/// Replaces a member's copy. Only a recovery may drop an acknowledged write, and the replica then makes a
/// backup.
fn store(world: &mut World, member: usize, table: &Table) -> Verdict {
    let old = &world.replicas[member].table;
    let drops_write = old.writes & world.acknowledged & !table.writes != 0;
    let is_recovery = table.lineage.stamp.era > old.lineage.stamp.era && !old.lineage.is_blank();
    if drops_write && !is_recovery {
        return Err(world.clone().into());
    }

    world.replicas[member].promised = table.lineage.stamp.ballot.round;
    world.replicas[member].table = table.clone();
    Ok(())
}

/// Returns the number of states with a conflict, or a state in which a write is erased.
fn check(variant: Variant, terms: u8) -> Result<usize, std::boxed::Box<World>> {
    let mut search = Search { variant, terms, seen: HashSet::new(), conflicts: 0 };
    search.explore(&World::default())?;

    println!(
        "{variant:?}: {} expanded states, {} visits with a conflict",
        search.seen.len(),
        search.conflicts
    );
    Ok(search.conflicts)
}

#[test]
#[ignore = "long"]
fn second_table_erases_no_write() {
    assert!(check(Variant::Current, 2).expect("no write is erased") > 0);
}

#[test]
#[ignore = "deep"]
fn interrupted_creations_and_recoveries_erase_no_write_in_three_terms() {
    assert!(check(Variant::Current, 3).expect("no write is erased") > 0);
}

#[test]
fn model_finds_the_erasure_without_ids_or_with_a_wider_exemption() {
    assert!(check(Variant::WithoutIds, 2).is_err());
    assert!(check(Variant::FirstSetIsExempt, 2).is_err());
}
