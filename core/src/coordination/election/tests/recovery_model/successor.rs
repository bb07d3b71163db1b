//! A process declares that its predecessor has exited, because it has locked the same file (rule E28).
//!
//! Up to three processes of one member start on the lock files of two kernels. The files can be copied over each
//! other. One of the processes holds a lock, for which another member waits.

use std::vec::Vec;

use stateright::{Model, Property};

use super::is_safe;

const TTL_TICKS: u8 = 3;
const TICKS_TO_STOP: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    KernelIsIgnored,
    InodeIsIgnored,
    FileIsNotLocked,
    NoTimeToStop,
    DeclarationNamesTheMember,
    RunningProcessUnlocks,
    RunningProcessErasesItsNoteAndUnlocks,
}

#[derive(Clone, Copy, Debug)]
struct World(Option<Flaw>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct File {
    kernel: u8,
    inode: u8,
}

impl File {
    fn all() -> impl Iterator<Item = Self> {
        (0..4).map(|index| Self { kernel: index / 2, inode: index % 2 })
    }

    fn index(self) -> usize {
        usize::from(2 * self.kernel + self.inode)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Process {
    is_running: bool,
    is_declared_ended: bool,
    locked: Option<File>,
    token_ticks: u8,
    /// A job goes on after its process has crashed, until it has stopped.
    work_ticks: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    processes: [Process; 3],
    started: usize,
    /// The note in each file: the file into which it was written, and its process.
    notes: [Option<(File, usize)>; 4],
    /// The process for which the leader reserves the lock, and the remaining ticks.
    reservation: Option<(usize, u8)>,
    has_waiter_won: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Start(File),
    Copy(File, File),
    Grant(usize),
    GrantToWaiter,
    Crash(usize),
    Unlock(usize),
    DeliverDeclaration(usize),
}

impl World {
    fn has(self, flaw: Flaw) -> bool {
        self.0 == Some(flaw)
    }

    fn start(self, state: &mut State, file: File) -> Option<()> {
        let is_free = state.processes.iter().all(|process| process.locked != Some(file));
        (is_free || self.has(Flaw::FileIsNotLocked)).then_some(())?;
        *state.processes.get_mut(state.started)? =
            Process { is_running: true, locked: Some(file), ..Process::default() };

        if let Some((noted, predecessor)) = state.notes[file.index()].replace((file, state.started))
            && (noted.kernel == file.kernel || self.has(Flaw::KernelIsIgnored))
            && (noted.inode == file.inode || self.has(Flaw::InodeIsIgnored))
        {
            state.processes[predecessor].is_declared_ended = true;
        }
        state.started += 1;
        Some(())
    }

    /// Releases the file of a running process, whose directory was moved or replaced.
    fn unlock(self, state: &mut State, process: usize) -> Option<()> {
        let file = state.processes[process].locked.take()?;
        if self.has(Flaw::RunningProcessErasesItsNoteAndUnlocks) {
            state.notes[file.index()] = None;
            return Some(());
        }
        self.has(Flaw::RunningProcessUnlocks).then_some(())
    }

    fn deliver_declaration(self, state: &mut State, ended: usize) -> Option<()> {
        let (holder, ticks) = state.reservation.filter(|_| state.processes[ended].is_declared_ended)?;
        (holder == ended || self.has(Flaw::DeclarationNamesTheMember)).then_some(())?;
        state.reservation = (!self.has(Flaw::NoTimeToStop)).then_some((holder, ticks.min(TICKS_TO_STOP)));
        Some(())
    }
}

impl State {
    fn tick(&mut self) {
        for process in &mut self.processes {
            process.token_ticks = process.token_ticks.saturating_sub(1);
            process.work_ticks = process.work_ticks.saturating_sub(1);
        }
        self.reservation =
            self.reservation.map(|(holder, ticks)| (holder, ticks - 1)).filter(|(_, ticks)| *ticks > 0);
    }

    fn grant(&mut self, index: usize) -> Option<()> {
        let is_free = !self.has_waiter_won && self.reservation.is_none_or(|(holder, _)| holder == index);
        let process = Some(&mut self.processes[index]).filter(|process| process.is_running && is_free)?;

        process.token_ticks = TTL_TICKS;
        process.work_ticks = TTL_TICKS + TICKS_TO_STOP;
        self.reservation = Some((index, TTL_TICKS + TICKS_TO_STOP));
        Some(())
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Tick, Action::GrantToWaiter]);
        for file in File::all() {
            actions.push(Action::Start(file));
            actions.extend(File::all().map(|to| Action::Copy(file, to)));
        }
        for action in [Action::Grant, Action::Crash, Action::Unlock, Action::DeliverDeclaration] {
            actions.extend((0..3).map(action));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Tick => state.tick(),
            Action::Start(file) => self.start(&mut state, file)?,
            Action::Copy(from, to) => state.notes[to.index()] = Some(state.notes[from.index()]?),
            Action::Grant(process) => state.grant(process)?,
            Action::GrantToWaiter => state.has_waiter_won |= state.reservation.is_none(),
            Action::Crash(index) => {
                let Process { is_declared_ended, work_ticks, .. } = state.processes[index];
                let work_ticks = work_ticks.min(TICKS_TO_STOP);
                state.processes[index] = Process { is_declared_ended, work_ticks, ..Process::default() };
            }
            Action::Unlock(process) => self.unlock(&mut state, process)?,
            Action::DeliverDeclaration(ended) => self.deliver_declaration(&mut state, ended)?,
        }
        Some(state).filter(|state| state != last)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("the waiter works alone", |_, state: &State| {
            !state.has_waiter_won || state.processes.iter().all(|process| process.work_ticks == 0)
        })]
    }
}

// Rule E28.
#[test]
#[ignore = "long"]
fn lock_file_proves_that_the_predecessor_has_exited() {
    assert!(is_safe(World(None)));

    for flaw in [
        Flaw::KernelIsIgnored,
        Flaw::InodeIsIgnored,
        Flaw::FileIsNotLocked,
        Flaw::NoTimeToStop,
        Flaw::DeclarationNamesTheMember,
        Flaw::RunningProcessUnlocks,
        Flaw::RunningProcessErasesItsNoteAndUnlocks,
    ] {
        assert!(!is_safe(World(Some(flaw))), "{flaw:?} does no harm");
    }
}
