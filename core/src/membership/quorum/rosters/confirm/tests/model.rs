//! An exhaustive check that lost and restored disks never give two rosters a majority each (rule E33).
//!
//! - Any member creates or forces any roster, and confirms the directories that are in use at that moment.
//!   A restart therefore changes nothing.
//! - A wipe loses a whole directory. Damage loses only its roster, and leaves its identity on the disk. A restore
//!   brings back an earlier roster, in a directory that is recognised as a copy.
//! - A leader changes one voter, once a confirmed majority has the previous roster (rule E2). Any such roster can
//!   change, so the rosters can fork. They have real version numbers, and their hashes have any order.
//! - A member adopts any later roster, and after a wipe any roster, because stale members may still have it.
//! - The configured list names the voters of the last roster that has reached a majority. Any roster with those voters
//!   can be attended.

use std::collections::HashSet;
use std::vec::Vec;

use smallvec::SmallVec;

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
    /// A confirmation remains valid for a later roster of another founding.
    AcrossFoundings,
    /// The attendance of a roster's voters suffices, whatever the list is.
    OutdatedList,
    /// Attendance confirms the roster that was found.
    AttendanceConfirms,
    /// Attendance counts even if one of the voters has another roster.
    DividedAttendance,
    /// The roster of a copy is confirmed.
    TrustedCopies,
    /// The roster of a copy is confirmed if its voters are the listed ones.
    TrustedListedCopies,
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

impl Member {
    const fn votes(self, roster: u8) -> bool {
        self.votes_in >> roster & 1 == 1
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Roster {
    generation: u8,
    number: u8,
    /// Orders the rosters of one number.
    hash: i8,
    founding: u8,
    /// The operator's latest force that this roster continues. The operator answers for the two sides of a force. An
    /// attended roster continues the listed one, even if its generation is earlier.
    side: u8,
}

impl Roster {
    const fn rank(self) -> (u8, u8, i8) {
        (self.generation, self.number, self.hash)
    }
}

/// Whether the author of a roster confirms the other voters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Founders {
    Listed,
    None,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct World {
    members: SmallVec<Member, 4>,
    /// All rosters, in the order of their publication.
    rosters: SmallVec<Roster, 7>,
    /// The roster whose voters all members are configured with.
    listed: u8,
    losses_left: u8,
}

/// The bounds of a search.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    members: usize,
    rosters: u8,
    /// The first roster counts too.
    generations: u8,
    losses: u8,
}

impl World {
    fn len(&self) -> u8 {
        self.rosters.len().try_into().expect("there are few rosters")
    }

    fn roster(&self, index: u8) -> Roster {
        self.rosters[usize::from(index)]
    }

    /// Returns the number of voters that have this roster, and the number of its voters.
    fn tally(&self, roster: u8) -> (usize, usize) {
        let voters = self.members.iter().filter(|member| member.votes(roster));
        (voters.clone().filter(|member| member.roster == Some(roster)).count(), voters.count())
    }

    fn has_majority(&self, roster: u8) -> bool {
        let (holders, voters) = self.tally(roster);
        holders > voters / 2
    }

    fn has_two_leaders(&self) -> bool {
        let led = (0..self.len()).filter(|roster| self.has_majority(*roster));
        let sides: Vec<u8> = led.map(|roster| self.roster(roster).side).collect();
        (0..sides.len()).any(|index| sides[..index].contains(&sides[index]))
    }

    fn with_roster(&self, member: usize, roster: u8) -> Self {
        let mut next = self.clone();
        next.members[member].roster = Some(roster);
        next
    }

    /// Adds one world for each place that the new roster's hash can have among the rosters of its number.
    fn publish(
        &self,
        author: usize,
        roster: Roster,
        is_voter: impl Fn(usize) -> bool,
        founders: Founders,
        successors: &mut Vec<Self>,
    ) {
        let index = self.len();
        let mut next = self.with_roster(author, index);
        for (other, member) in next.members.iter_mut().enumerate().filter(|(other, _)| is_voter(*other)) {
            member.votes_in |= 1 << index;
            member.founder_of |= u8::from(founders == Founders::Listed && other != author) << index;
        }

        let is_rival =
            |other: &Roster| (other.generation, other.number) == (roster.generation, roster.number);
        let extreme = index.cast_signed();
        let hashes: &[i8] = if self.rosters.iter().any(is_rival) { &[-extreme, extreme] } else { &[0] };
        for &hash in hashes {
            let mut next = next.clone();
            next.rosters.push(Roster { hash, ..roster });
            successors.push(next);
        }
    }

    /// Adds the worlds in which a member has created or forced a roster.
    fn force(&self, author: usize, bounds: Bounds, successors: &mut Vec<Self>) {
        let generation = self.rosters.iter().map(|roster| roster.generation).max().unwrap_or(0) + 1;
        if generation <= bounds.generations {
            let roster = Roster { generation, side: generation, number: 1, ..Roster::default() };
            for voters in 1..1_u8 << self.members.len() {
                self.publish(author, roster, |index| voters >> index & 1 == 1, Founders::Listed, successors);
            }
        }
    }

    /// Adds the worlds in which a leader has changed its roster.
    fn change(&self, author: usize, successors: &mut Vec<Self>) {
        let member = self.members[author];
        let Some(led) = member.roster.filter(|led| member.votes(*led) && self.has_majority(*led)) else {
            return;
        };
        let roster = self.roster(led);
        let votes = |index: usize| self.members[index].votes(led);

        // If its side has published another roster meanwhile, this leader is new, and publishes its own again.
        if self.rosters[usize::from(led) + 1..].iter().any(|later| later.side == roster.side) {
            let again = Roster { number: roster.number + 2, ..roster };
            return self.publish(author, again, votes, Founders::None, successors);
        }

        let next = Roster { number: roster.number + 1, ..roster };
        for changed in 0..self.members.len() {
            self.publish(
                author,
                next,
                |index| votes(index) != (index == changed),
                Founders::None,
                successors,
            );
        }
    }

    fn is_listed(&self, roster: u8) -> bool {
        self.members.iter().all(|member| member.votes(roster) == member.votes(self.listed))
    }

    /// Returns whether a member adopts a roster, at least in its memory.
    fn prefers(&self, member: Member, roster: u8) -> bool {
        member.roster.is_none_or(|held| self.roster(roster).rank() > self.roster(held).rank())
    }

    /// Returns whether the member's confirmed roster confirms this later one too.
    fn continues(&self, member: Member, roster: u8, rule: Rule) -> bool {
        let later = self.roster(roster);
        member.roster.map(|held| self.roster(held)).is_some_and(|held| {
            (held.generation == later.generation || rule == Rule::AcrossGenerations)
                && (held.founding == later.founding || rule == Rule::AcrossFoundings)
        })
    }

    fn is_confirmed(&self, member: Member, roster: u8, rule: Rule) -> bool {
        let (holders, voters) = self.tally(roster);
        self.continues(member, roster, rule)
            || member.founder_of >> roster & 1 == 1
            || is_confirmed_by(holders, voters)
            || rule == Rule::NoConfirmation
            || rule == Rule::Half && holders * 2 == voters
    }

    /// Returns whether the voters of a roster are the listed ones, and none of them advertises another roster. A voter
    /// that doubts this roster advertises none, although a restart would bring back its own.
    fn is_attended(&self, roster: u8, rule: Rule) -> bool {
        let agrees = |member: &Member| {
            member.roster == Some(roster)
                || self.prefers(*member, roster) && !self.continues(*member, roster, rule)
        };
        let mut voters = self.members.iter().filter(|member| member.votes(roster));
        (self.is_listed(roster) || rule == Rule::OutdatedList)
            && (voters.all(agrees) || rule == Rule::DividedAttendance)
    }

    /// Adds the worlds in which a member has adopted a roster, or has continued it by attendance.
    fn adopt(&self, index: usize, bounds: Bounds, rule: Rule, successors: &mut Vec<Self>) {
        let member = self.members[index];
        for found in (0..self.len()).filter(|found| self.prefers(member, *found)) {
            let is_attended = member.votes(found) && self.is_attended(found, rule);

            if self.is_confirmed(member, found, rule) || is_attended && rule == Rule::AttendanceConfirms {
                successors.push(self.with_roster(index, found));
            } else if is_attended && self.len() < bounds.rosters {
                let attended = self.roster(found);
                let side = attended.side.max(self.roster(self.listed).side);
                let roster = Roster { number: attended.number + 2, founding: self.len(), side, ..attended };
                let votes = |other: usize| self.members[other].votes(found);
                self.publish(index, roster, votes, Founders::Listed, successors);
            }
        }
    }

    /// Adds the worlds in which a member's directory is wiped, damaged or restored.
    fn lose_disk(&self, index: usize, rule: Rule, successors: &mut Vec<Self>) {
        let member = self.members[index];
        let mut continue_with = |roster, founder_of| {
            let mut next = Self { losses_left: self.losses_left - 1, ..self.clone() };
            next.members[index] = Member { roster, founder_of, ..member };
            successors.push(next);
        };

        let survives_wipe = rule == Rule::FoundersSurviveWipes;
        let survives_damage = member.roster.is_none() || rule == Rule::FoundersSurviveDamage;
        for keeps_identity in [survives_wipe, survives_damage] {
            continue_with(None, if keeps_identity { member.founder_of } else { 0 });
        }

        // An unconfirmed copy only supplies its roster, as any stale member can.
        for backup in (0..self.len()).filter(|backup| member.votes(*backup) && !self.prefers(member, *backup))
        {
            let is_trusted =
                rule == Rule::TrustedCopies || rule == Rule::TrustedListedCopies && self.is_listed(backup);
            continue_with(is_trusted.then_some(backup), 0);
        }
    }

    fn successors(&self, bounds: Bounds, rule: Rule) -> Vec<Self> {
        let mut successors = Vec::new();
        for index in 0..self.members.len() {
            if self.len() < bounds.rosters {
                self.force(index, bounds, &mut successors);
                self.change(index, &mut successors);
            }
            self.adopt(index, bounds, rule, &mut successors);
            if self.losses_left > 0 {
                self.lose_disk(index, rule, &mut successors);
            }
        }
        successors
    }

    /// Updates the list if a roster has gained a majority since `before`, unless a force has replaced that roster.
    fn update_list(&mut self, before: &Self) {
        let has_gained = |roster: &u8| {
            let had_majority = *roster < before.len() && before.has_majority(*roster);
            self.has_majority(*roster)
                && !had_majority
                && self.roster(*roster).side >= self.roster(self.listed).side
        };
        self.listed = (0..self.len()).rfind(has_gained).unwrap_or(self.listed);
    }

    /// Forgets a founder's seat in each roster that it has passed. Only a loss lets the member return to such a
    /// roster, and that loss ends the seat anyway.
    fn forget_used_seats(&mut self) {
        for index in 0..self.members.len() {
            let member = self.members[index];
            let ahead: u8 =
                (0..self.len()).map(|roster| u8::from(self.prefers(member, roster)) << roster).sum();
            self.members[index].founder_of &= ahead;
        }
    }

    /// Returns the world in few bits, without its remaining losses.
    fn key(&self) -> [u128; 2] {
        let mut members = u128::from(self.listed);
        for &Member { votes_in, founder_of, roster } in &self.members {
            members = members << 24
                | u128::from(u32::from_le_bytes([votes_in, founder_of, roster.unwrap_or(u8::MAX), 0]));
        }

        let mut rosters = 1;
        for &Roster { generation, number, hash, founding, side } in &self.rosters {
            for (field, bits) in
                [(generation, 2), (number, 4), ((hash + 8).cast_unsigned(), 4), (founding, 3), (side, 2)]
            {
                assert!(field < 1 << bits);
                rosters = rosters << bits | u128::from(field);
            }
        }
        [members, rosters]
    }
}

fn find_two_leaders(bounds: Bounds, rule: Rule) -> Option<World> {
    let start = World {
        members: core::iter::repeat_n(Member::default(), bounds.members).collect(),
        rosters: SmallVec::new(),
        listed: 0,
        losses_left: bounds.losses,
    };
    let mut seen = HashSet::new();
    let keeps_seats = matches!(rule, Rule::FoundersSurviveWipes | Rule::FoundersSurviveDamage);

    // A world can do all that the same one with fewer remaining losses can, so the search postpones each loss.
    let mut after_loss = vec![start];
    while !after_loss.is_empty() {
        let mut open = core::mem::take(&mut after_loss);
        open.retain(|world| seen.insert(world.key()));
        let mut postponed = HashSet::new();

        while let Some(world) = open.pop() {
            if world.has_two_leaders() {
                return Some(world);
            }
            for mut next in world.successors(bounds, rule) {
                next.update_list(&world);
                if !keeps_seats {
                    next.forget_used_seats();
                }
                next.members.sort_unstable();

                let key = next.key();
                if next.losses_left == world.losses_left {
                    open.extend(seen.insert(key).then_some(next));
                } else if !seen.contains(&key) && postponed.insert(key) {
                    after_loss.push(next);
                }
            }
        }
    }

    println!("{bounds:?}: {} states", seen.len());
    None
}

/// Enough members for two majorities that share no voter, with a force.
const WIDE: Bounds = Bounds { members: 4, rosters: 4, generations: 2, losses: 3 };
/// Enough rosters to change the voters, to change them back, and to attend.
const LONG: Bounds = Bounds { members: 2, rosters: 7, generations: 2, losses: 3 };
const MIDDLE: Bounds = Bounds { members: 3, rosters: 5, generations: 2, losses: 2 };

#[test]
#[ignore = "deep"]
fn confirmation_prevents_a_second_leader() {
    for bounds in [LONG, MIDDLE, WIDE] {
        assert_eq!(find_two_leaders(bounds, Rule::Current), None);
    }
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
        Rule::AcrossFoundings,
        Rule::OutdatedList,
        Rule::AttendanceConfirms,
        Rule::DividedAttendance,
        Rule::TrustedCopies,
        Rule::TrustedListedCopies,
    ] {
        assert!(
            [LONG, MIDDLE].into_iter().any(|bounds| find_two_leaders(bounds, rule).is_some()),
            "{rule:?}"
        );
    }
}
