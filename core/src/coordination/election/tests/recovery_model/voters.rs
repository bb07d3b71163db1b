//! Three voters that found a cluster, or that save and resume their votes (rule E25).
//!
//! There is one lock. Its holder has no vote, never stops, and may be unreachable. A lease and an abstention last
//! two ticks, and an election less than one. Any voter may miss any message. Votes ignore the generation, as the
//! digest of the electorate does.

use std::vec::Vec;

use stateright::{Model, Property};

use super::is_safe;

const LEASE_TICKS: u8 = 2;
const ELECTIONS_MAX: u8 = 2;
const RESTARTS_MAX: u8 = 2;
/// Two renewals can reach all three voters, so larger sets add nothing.
const MAJORITIES: [[usize; 2]; 3] = [[0, 1], [0, 2], [1, 2]];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setting {
    /// The voters start without a roster. Elections take one step, and nobody stops gracefully.
    Founding,
    Stops,
    /// A stopped voter's directory may also be copied, and restored without `locks.slot`.
    Backups,
}

/// A weakened rule, or a broken assumption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    EmptyDiskSuffices,
    BallotIsIgnored,
    AuthorBelievesGossip,
    VotersAreDiskless,
    MajorityIsWiped,
    GrantIsNotSaved,
    PromiseIsNotSaved,
    VotePrecedesWrite,
    AbstainingVoterSaves,
    DeclarationEndsAnyLease,
    StopIsOverstated,
    SlotIsRestored,
}

#[derive(Clone, Copy, Debug)]
struct World {
    setting: Setting,
    flaw: Option<Flaw>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Lease {
    owner: u8,
    boot: u8,
    round: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Votes {
    promised: u8,
    grant: Option<Lease>,
    /// Whether the summary counts the lock, or is missing.
    may_be_held: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Disk {
    ballot: u8,
    has_roster: bool,
    /// `None` also once the slot's epoch or ballot is outdated.
    saved: Option<Votes>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Idle,
    Preparing {
        round: u8,
        promises: [bool; 3],
        may_be_held: bool,
    },
    Leading {
        round: u8,
        ticks_left: u8,
        lock: LockState,
    },
}

/// What a leader knows about the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum LockState {
    Free,
    /// A majority has a summary that counts the lock, so it may be granted.
    Counted,
    /// This leader has granted the lock, or waits for its holder.
    Held,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Voter {
    boot: u8,
    has_roster: bool,
    is_listed_as_founder: bool,
    abstention_ticks: u8,
    promise_ticks: u8,
    grant_ticks: u8,
    votes: Votes,
    stage: Stage,
    disk: Disk,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    voters: [Voter; 3],
    holders: u8,
    last_round: u8,
    restarts: u8,
    is_founded: bool,
    backup: Option<(u8, Disk)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    Crash,
    Wipe,
    /// A graceful stop that lasts this many ticks.
    Stop(u8),
    StopAndBackUp,
    Restore,
}

/// The step of one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    CreateRoster,
    AdoptRoster,
    StoreRoster,
    SkipWaits,
    Stand,
    GetPromise(usize),
    Win([usize; 2]),
    Renew {
        at: [usize; 2],
        counts_lock: bool,
    },
    GrantLock,
    Resign,
    /// A release, a leave or a successor's declaration arrives.
    EndGrant,
    Restart {
        kind: Restart,
        writes_epoch: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Step(u8, Step),
}

impl Voter {
    fn started(boot: u8, disk: Disk) -> Self {
        let votes = Votes { may_be_held: true, ..Votes::default() };
        Self {
            boot,
            has_roster: disk.has_roster,
            abstention_ticks: LEASE_TICKS,
            votes,
            disk,
            ..Self::default()
        }
    }

    fn would_grant(&self, lease: Lease) -> bool {
        self.has_roster
            && self.abstention_ticks == 0
            && self.votes.grant.is_none_or(|grant| grant == lease)
            && (lease.round >= self.votes.promised || self.promise_ticks == 0)
    }

    fn promise(&mut self, round: u8, world: World) {
        if round >= self.votes.promised {
            self.votes.promised = round;
            // The promise of the first round refuses nothing, so its expiry would only add states.
            self.promise_ticks = if round > 1 { LEASE_TICKS } else { 0 };
        }

        let always_writes = !world.has(Flaw::VotePrecedesWrite);
        if always_writes || round > self.disk.ballot {
            self.disk.saved = None;
        }
        self.disk.ballot = self.disk.ballot.max(round);
    }

    fn grant(&mut self, lease: Lease, counts_lock: bool, world: World) -> Option<()> {
        self.would_grant(lease).then_some(())?;
        self.promise(lease.round, world);
        self.votes.grant = Some(lease);
        self.votes.may_be_held = counts_lock;
        self.grant_ticks = LEASE_TICKS;
        Some(())
    }

    const fn end_grant(&mut self) {
        self.votes.grant = None;
        self.grant_ticks = 0;
    }

    fn resume(&mut self, votes: Votes, stopped_ticks: u8, world: World) {
        let ticks_left =
            LEASE_TICKS.saturating_sub(stopped_ticks + u8::from(world.has(Flaw::StopIsOverstated)));
        self.votes = votes;
        self.abstention_ticks = 0;
        self.promise_ticks = if votes.promised > 1 { ticks_left } else { 0 };
        self.grant_ticks = ticks_left;

        if votes.grant.is_none() || ticks_left == 0 || world.has(Flaw::GrantIsNotSaved) {
            self.end_grant();
        }
        if world.has(Flaw::PromiseIsNotSaved) {
            self.votes.promised = 0;
        }
    }

    fn tick(&mut self) {
        for ticks in [&mut self.abstention_ticks, &mut self.promise_ticks, &mut self.grant_ticks] {
            *ticks = ticks.saturating_sub(1);
        }
        if self.grant_ticks == 0 {
            self.end_grant();
        }

        match &mut self.stage {
            Stage::Leading { ticks_left, .. } if *ticks_left > 1 => *ticks_left -= 1,
            Stage::Idle | Stage::Preparing { .. } | Stage::Leading { .. } => self.stage = Stage::Idle,
        }
    }
}

impl State {
    fn voter(&mut self, id: u8) -> &mut Voter {
        &mut self.voters[usize::from(id)]
    }

    fn tick(&mut self) {
        for voter in &mut self.voters {
            voter.tick();
        }
    }

    /// Starts the next round. The voters are symmetric, so they first stand in the order of their numbers.
    fn next_round(&mut self, id: u8) -> Option<u8> {
        let voter = *self.voter(id);
        let may_stand = voter.stage == Stage::Idle && voter.has_roster && id <= self.last_round;
        self.last_round += 1;
        (may_stand && self.last_round <= ELECTIONS_MAX).then_some(self.last_round)
    }
}

impl World {
    fn has(self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    /// Applies a step, or returns `None` if it is not possible.
    fn apply(self, state: &mut State, id: u8, step: Step) -> Option<()> {
        let voter = *state.voter(id);
        match step {
            Step::CreateRoster => self.create_roster(state, id)?,
            Step::AdoptRoster => state.voter(id).has_roster |= state.is_founded,
            Step::StoreRoster => state.voter(id).disk.has_roster = voter.has_roster,
            Step::SkipWaits => self.skip_waits(state.voter(id))?,
            Step::Stand => {
                let round = state.next_round(id)?;
                state.voter(id).stage = Stage::Preparing { round, promises: [false; 3], may_be_held: false };
            }
            Step::GetPromise(from) => self.get_promise(state, id, from)?,
            Step::Win(at) => self.win(state, id, at)?,
            Step::Renew { at, counts_lock } => self.renew(state, id, at, counts_lock)?,
            Step::GrantLock => {
                let Stage::Leading { lock: lock @ LockState::Counted, .. } = &mut state.voter(id).stage
                else {
                    return None;
                };
                *lock = LockState::Held;
                state.holders += 1;
            }
            Step::Resign => {
                state.voter(id).stage =
                    matches!(voter.stage, Stage::Leading { .. }).then_some(Stage::Idle)?;
            }
            Step::EndGrant => self.end_grant(state, id)?,
            Step::Restart { kind, writes_epoch } => {
                self.restart(state, id, kind, writes_epoch)?;
            }
        }
        Some(())
    }

    fn create_roster(self, state: &mut State, id: u8) -> Option<()> {
        let blank_voters = state.voters.iter().filter(|voter| !voter.disk.has_roster).count();
        let has_witnesses = blank_voters >= 2 || self.has(Flaw::AuthorBelievesGossip);
        (has_witnesses && !state.voter(id).has_roster).then_some(())?;

        state.is_founded = true;
        state.voter(id).has_roster = true;
        for voter in &mut state.voters {
            voter.is_listed_as_founder = true;
        }
        Some(())
    }

    fn skip_waits(self, voter: &mut Voter) -> Option<()> {
        let is_listed = voter.is_listed_as_founder || self.has(Flaw::EmptyDiskSuffices);
        let has_voted =
            if self.has(Flaw::BallotIsIgnored) { voter.votes.promised > 0 } else { voter.disk.ballot > 0 };
        (voter.has_roster && is_listed && !has_voted).then_some(())?;

        voter.abstention_ticks = 0;
        voter.votes.may_be_held = false;
        Some(())
    }

    fn get_promise(self, state: &mut State, id: u8, from: usize) -> Option<()> {
        let Stage::Preparing { round, mut promises, may_be_held } = state.voter(id).stage else {
            return None;
        };
        let is_needed = !promises[from] && promises.iter().filter(|has| **has).count() < 2;

        // The stored ballot is the floor of a restarted voter.
        let voter = &mut state.voters[from];
        let is_new_round = round >= voter.votes.promised && round > voter.disk.ballot;
        let is_free = voter.has_roster && voter.abstention_ticks == 0 && voter.votes.grant.is_none();
        (is_needed && is_new_round && is_free).then_some(())?;

        voter.promise(round, self);
        promises[from] = true;
        let may_be_held = may_be_held || voter.votes.may_be_held;
        state.voter(id).stage = Stage::Preparing { round, promises, may_be_held };
        Some(())
    }

    fn win(self, state: &mut State, id: u8, at: [usize; 2]) -> Option<()> {
        let (round, may_be_held) = match state.voter(id).stage {
            Stage::Idle if self.setting == Setting::Founding => {
                (state.next_round(id)?, at.iter().any(|at| state.voters[*at].votes.may_be_held))
            }
            Stage::Preparing { round, promises, may_be_held }
                if promises.iter().filter(|has| **has).count() == 2 =>
            {
                (round, may_be_held)
            }
            Stage::Idle | Stage::Preparing { .. } | Stage::Leading { .. } => return None,
        };

        let lock = if may_be_held && state.holders > 0 { LockState::Held } else { LockState::Free };
        self.lead(state, id, round, at, (lock, true))
    }

    fn renew(self, state: &mut State, id: u8, at: [usize; 2], counts_lock: bool) -> Option<()> {
        let Stage::Leading { round, lock, .. } = state.voter(id).stage else { return None };
        let lock = match lock {
            LockState::Held => counts_lock.then_some(lock)?,
            LockState::Free | LockState::Counted if counts_lock => LockState::Counted,
            LockState::Free | LockState::Counted => LockState::Free,
        };
        self.lead(state, id, round, at, (lock, counts_lock))
    }

    /// Gets a lease from two voters, which store whether its summary counts the lock.
    fn lead(
        self,
        state: &mut State,
        id: u8,
        round: u8,
        at: [usize; 2],
        summary: (LockState, bool),
    ) -> Option<()> {
        let (lock, counts_lock) = summary;
        let lease = Lease { owner: id, boot: state.voter(id).boot, round };
        for voter in at {
            state.voters[voter].grant(lease, counts_lock, self)?;
        }

        state.voter(id).stage = Stage::Leading { round, ticks_left: LEASE_TICKS, lock };
        Some(())
    }

    fn end_grant(self, state: &mut State, id: u8) -> Option<()> {
        let grant = state.voter(id).votes.grant?;
        let owner = *state.voter(grant.owner);
        let leads = owner.boot == grant.boot
            && matches!(owner.stage, Stage::Leading { round, .. } if round == grant.round);

        let is_declared = self.has(Flaw::DeclarationEndsAnyLease) && owner.boot > 0;
        (!leads || is_declared).then(|| state.voter(id).end_grant())
    }

    /// Returns the disk with which a voter restarts.
    fn disk_after(self, state: &mut State, id: u8, kind: Restart) -> Option<Disk> {
        let voter = *state.voter(id);
        let saves = voter.abstention_ticks == 0 || self.has(Flaw::AbstainingVoterSaves);
        let stopped = if saves { Disk { saved: Some(voter.votes), ..voter.disk } } else { voter.disk };

        match kind {
            _ if self.has(Flaw::VotersAreDiskless) => Some(Disk::default()),
            Restart::Crash => Some(voter.disk),
            Restart::Wipe => {
                state.voter(id).disk.has_roster = true;
                let keeps_majority = state.voters.iter().all(|voter| voter.disk.has_roster);
                (keeps_majority || self.has(Flaw::MajorityIsWiped)).then(Disk::default)
            }
            Restart::Stop(_) => Some(stopped),
            Restart::StopAndBackUp => {
                let saved = stopped.saved.filter(|_| self.has(Flaw::SlotIsRestored));
                state.backup.replace((id, Disk { saved, ..stopped })).is_none().then_some(stopped)
            }
            Restart::Restore => state.backup.filter(|(owner, _)| *owner == id).map(|(_, disk)| disk),
        }
    }

    fn restart(self, state: &mut State, id: u8, kind: Restart, writes_epoch: bool) -> Option<()> {
        let mut disk = self.disk_after(state, id, kind)?;
        let stopped_ticks = if let Restart::Stop(ticks) = kind { ticks } else { 0 };
        for _ in 0..stopped_ticks {
            state.tick();
        }

        // Outside a founding, a wiped voter fetches the roster at once.
        disk.has_roster |= self.setting != Setting::Founding;
        let mut voter = Voter::started(state.voter(id).boot + 1, disk);
        if let Some(votes) = disk.saved {
            voter.resume(votes, stopped_ticks, self);
        }
        if writes_epoch {
            voter.disk.saved = None;
        }

        *state.voter(id) = voter;
        state.restarts += 1;
        Some(())
    }

    fn restarts(self) -> Vec<Step> {
        let kinds: &[Restart] = match self.setting {
            Setting::Founding => &[Restart::Crash, Restart::Wipe],
            Setting::Stops => &[Restart::Crash, Restart::Wipe, Restart::Stop(0), Restart::Stop(1)],
            Setting::Backups => &[Restart::Crash, Restart::Stop(0), Restart::StopAndBackUp, Restart::Restore],
        };

        let mut steps = Vec::new();
        for &kind in kinds {
            steps.extend([true, false].map(|writes_epoch| Step::Restart { kind, writes_epoch }));
        }
        steps
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let settled = Voter {
            has_roster: true,
            disk: Disk { has_roster: true, ..Disk::default() },
            ..Voter::default()
        };
        let voter =
            if self.setting == Setting::Founding { Voter::started(0, Disk::default()) } else { settled };
        vec![State { voters: [voter; 3], ..State::default() }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let mut steps = vec![Step::GrantLock];
        if self.setting == Setting::Founding {
            steps.extend([Step::CreateRoster, Step::AdoptRoster, Step::StoreRoster, Step::SkipWaits]);
        } else {
            steps.extend([Step::Stand, Step::Resign, Step::EndGrant]);
            steps.extend((0..3).map(Step::GetPromise));
        }
        for at in MAJORITIES {
            steps.push(Step::Win(at));
            steps.extend([false, true].map(|counts_lock| Step::Renew { at, counts_lock }));
        }
        if state.restarts < RESTARTS_MAX {
            steps.extend(self.restarts());
        }

        actions.push(Action::Tick);
        actions.extend((0..3).flat_map(|id| steps.iter().map(move |step| Action::Step(id, *step))));
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Tick => state.tick(),
            Action::Step(id, step) => self.apply(&mut state, id, step)?,
        }
        Some(state).filter(|state| state != last)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one holder", |_, state: &State| state.holders <= 1),
            Property::always("one leader", |_, state: &State| {
                state.voters.iter().filter(|voter| matches!(voter.stage, Stage::Leading { .. })).count() <= 1
            }),
        ]
    }
}

#[track_caller]
fn check(setting: Setting, flaws: &[Flaw]) {
    assert!(is_safe(World { setting, flaw: None }));
    for &flaw in flaws {
        assert!(!is_safe(World { setting, flaw: Some(flaw) }), "{flaw:?} does no harm");
    }
}

// Rule E25.
#[test]
#[ignore = "long"]
fn founders_may_skip_the_waits() {
    use Flaw::{
        AuthorBelievesGossip, BallotIsIgnored, EmptyDiskSuffices, MajorityIsWiped, VotersAreDiskless,
    };
    check(
        Setting::Founding,
        &[EmptyDiskSuffices, BallotIsIgnored, AuthorBelievesGossip, VotersAreDiskless, MajorityIsWiped],
    );
}

// Rules E25 and E28.
#[test]
#[ignore = "long"]
fn voter_may_resume_its_saved_votes() {
    let flaws = [
        Flaw::GrantIsNotSaved,
        Flaw::PromiseIsNotSaved,
        Flaw::VotePrecedesWrite,
        Flaw::AbstainingVoterSaves,
        Flaw::DeclarationEndsAnyLease,
        Flaw::StopIsOverstated,
    ];
    check(Setting::Stops, &flaws);
}

// Rule E25.
#[test]
#[ignore = "long"]
fn saved_votes_are_safe_with_backups() {
    check(Setting::Backups, &[Flaw::SlotIsRestored]);
}
