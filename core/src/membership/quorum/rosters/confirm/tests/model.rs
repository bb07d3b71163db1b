//! An exhaustive check that lost disks never give two rosters of one generation a majority each (rule E33).
//!
//! - Any member creates or forces any roster, and confirms the directories that are in use at that moment.
//!   A restart therefore changes nothing.
//! - A wipe loses a whole directory. Damage loses only its roster, and leaves its identity on the disk.
//! - A leader changes one voter, once a confirmed majority has the previous roster (rule E2).
//! - A member adopts any later roster, and after a wipe any roster, because stale members may still have it.
//! - The configured list names the voters of the last roster that has reached a majority.
//! - No earlier roster with those voters is attended. A member cannot check that, so it is a known limit of the rule.

use std::collections::HashSet;
use std::vec::Vec;

use crate::membership::quorum::rosters::confirm::is_confirmed_by;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Current,
    /// A member votes with any roster that it finds.
    NoConfirmation,
    /// Half of the voters suffice, which would let one of two voters lose its disk.
    Half,
    /// The author of a roster confirms members instead of directories.
    FoundersSurviveWipes,
    /// A directory keeps its identity although it has lost a roster.
    FoundersSurviveDamage,
    /// A confirmation remains valid after a forced roster.
    AcrossGenerations,
    /// The attendance of a roster's voters confirms it, whatever the list is.
    OutdatedList,
    /// The attendance of the listed voters also confirms an earlier roster of the generation with those voters.
    ReturningVoters,
    /// It does so even if one of them has another roster.
    DividedAttendance,
}

/// Members are interchangeable, so each carries its own seats, and a world keeps them sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Member {
    /// One bit for each roster in which the member is a voter.
    votes_in: u8,
    /// One bit for each roster whose author has confirmed this directory.
    founder_of: u8,
    /// The confirmed roster. An unconfirmed roster has no effect, so it is not modelled.
    roster: Option<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct World {
    members: Vec<Member>,
    /// The generation of each roster.
    generations: Vec<u8>,
    /// The roster whose voters all members are configured with.
    listed: u8,
    wipes_left: u8,
}

impl World {
    fn rosters(&self) -> u8 {
        self.generations.len().try_into().expect("there are few rosters")
    }

    /// Returns the number of voters that have this roster, and the number of its voters.
    fn tally(&self, roster: u8) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| member.votes_in >> roster & 1 == 1);
        (voters.clone().filter(|member| member.roster == Some(roster)).count(), voters.count())
    }

    fn has_majority(&self, roster: u8) -> bool {
        let (holders, voters) = self.tally(roster);
        holders > voters / 2
    }

    fn has_two_leaders(&self) -> bool {
        let led = (0..self.rosters()).filter(|roster| self.has_majority(*roster));
        let generations: Vec<u8> = led.map(|roster| self.generations[usize::from(roster)]).collect();
        generations.windows(2).any(|pair| pair[0] == pair[1])
    }

    fn publish(&self, author: usize, generation: u8, is_voter: impl Fn(usize) -> bool) -> Self {
        let roster = self.rosters();
        let is_founded = self.generations.last() != Some(&generation);

        let mut next = self.clone();
        for (index, member) in next.members.iter_mut().enumerate().filter(|(index, _)| is_voter(*index)) {
            member.votes_in |= 1 << roster;
            member.founder_of |= u8::from(is_founded && index != author) << roster;
        }
        next.members[author].roster = Some(roster);
        next.generations.push(generation);
        next
    }

    /// Adds the worlds in which a member has created, forced or changed the roster.
    fn new_rosters(&self, author: usize, successors: &mut Vec<Self>) {
        let generation = self.generations.last().copied().unwrap_or(0);
        if generation < 2 {
            for voters in 1..1_u8 << self.members.len() {
                successors.push(self.publish(author, generation + 1, |index| voters >> index & 1 == 1));
            }
        }

        let Some(latest) = self.rosters().checked_sub(1) else { return };
        let votes = |index: usize| self.members[index].votes_in >> latest & 1 == 1;
        if votes(author) && self.members[author].roster == Some(latest) && self.has_majority(latest) {
            for changed in 0..self.members.len() {
                successors.push(self.publish(author, generation, |index| votes(index) != (index == changed)));
            }
        }
    }

    /// Returns whether the voters of a roster are the listed ones, and none of them has another roster.
    fn is_attended(&self, roster: u8, rule: Rule) -> bool {
        let votes = |member: &Member, roster: u8| member.votes_in >> roster & 1 == 1;
        let has_listed_voters =
            self.members.iter().all(|member| votes(member, roster) == votes(member, self.listed));
        let may_be_earlier = matches!(rule, Rule::ReturningVoters | Rule::DividedAttendance)
            && self.generations[usize::from(roster)] == self.generations[usize::from(self.listed)];
        let is_listed = has_listed_voters && (roster >= self.listed || may_be_earlier);

        let mut voters = self.members.iter().filter(|member| votes(member, roster));
        let agree = voters.all(|member| member.roster.is_none_or(|theirs| theirs == roster));
        (is_listed || rule == Rule::OutdatedList) && (agree || rule == Rule::DividedAttendance)
    }

    fn may_follow(&self, member: Member, roster: u8, rule: Rule) -> bool {
        let (holders, voters) = self.tally(roster);
        let generation = |roster: u8| self.generations[usize::from(roster)];
        match member.roster {
            Some(current) if roster <= current => false,
            Some(current) if generation(current) == generation(roster) || rule == Rule::AcrossGenerations => {
                true
            }
            _ if rule == Rule::NoConfirmation || member.founder_of >> roster & 1 == 1 => true,
            _ if self.is_attended(roster, rule) => true,
            _ => is_confirmed_by(holders, voters) || rule == Rule::Half && holders * 2 == voters,
        }
    }

    fn successors(&self, rosters_max: u8, rule: Rule) -> Vec<Self> {
        let mut successors = Vec::new();
        for (index, member) in self.members.iter().copied().enumerate() {
            if self.rosters() < rosters_max {
                self.new_rosters(index, &mut successors);
            }

            for roster in (0..self.rosters()).filter(|roster| self.may_follow(member, *roster, rule)) {
                let mut next = self.clone();
                next.members[index].roster = Some(roster);
                successors.push(next);
            }

            if self.wipes_left > 0 {
                let survives_wipe = rule == Rule::FoundersSurviveWipes;
                let survives_damage = member.roster.is_none() || rule == Rule::FoundersSurviveDamage;

                for keeps_identity in [survives_wipe, survives_damage] {
                    let founder_of = if keeps_identity { member.founder_of } else { 0 };
                    let mut next = self.clone();
                    next.members[index] = Member { roster: None, founder_of, ..member };
                    next.wipes_left -= 1;
                    successors.push(next);
                }
            }
        }
        successors
    }
}

fn find_two_leaders(members: usize, rosters_max: u8, wipes: u8, rule: Rule) -> Option<World> {
    let start = World {
        members: vec![Member::default(); members],
        generations: Vec::new(),
        listed: 0,
        wipes_left: wipes,
    };
    let mut seen = HashSet::new();
    let mut open = vec![start];

    while let Some(world) = open.pop() {
        if world.has_two_leaders() {
            return Some(world);
        }
        for mut next in world.successors(rosters_max, rule) {
            next.members.sort_unstable();
            next.listed = (next.listed..next.rosters())
                .rfind(|roster| next.has_majority(*roster))
                .unwrap_or(next.listed);
            if seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }

    println!("{} states", seen.len());
    None
}

#[test]
#[ignore = "deep"]
fn confirmation_prevents_a_second_leader() {
    assert_eq!(find_two_leaders(4, 4, 3, Rule::Current), None);
}

// The known limit of rule E33. One voter that has kept its disk prevents it, because it has another roster.
#[test]
#[ignore = "deep"]
fn earlier_roster_with_the_listed_voters_allows_a_second_leader_if_both_are_wiped() {
    assert!(find_two_leaders(2, 4, 2, Rule::ReturningVoters).is_some());
    assert_eq!(find_two_leaders(2, 4, 1, Rule::ReturningVoters), None);
    assert!(find_two_leaders(2, 4, 1, Rule::DividedAttendance).is_some());
}

#[test]
#[ignore = "deep"]
fn weaker_rules_allow_a_second_leader() {
    for rule in [
        Rule::NoConfirmation,
        Rule::Half,
        Rule::FoundersSurviveWipes,
        Rule::FoundersSurviveDamage,
        Rule::AcrossGenerations,
        Rule::OutdatedList,
    ] {
        assert!(find_two_leaders(3, 4, 2, rule).is_some(), "{rule:?}");
    }
}
