//! A process measures with the kernel's boot clock how long its predecessor has been stopped (rule E25).
//!
//! The result must never exceed the true time. The directory can move between two hosts. A host can reboot, a
//! hypervisor can pause its clock, and each process runs in a time namespace that adds an offset to that clock.

use std::vec::Vec;

use stateright::{Model, Property};

use super::is_safe;

const TICKS_MAX: u8 = 4;
const OFFSETS: [u8; 2] = [0, 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    KernelIsIgnored,
    OffsetIsIgnored,
    /// The clock is read while the process can still vote.
    StampPrecedesStop,
}

#[derive(Clone, Copy, Debug)]
struct World(Option<Flaw>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Kernel {
    id: u8,
    uptime: u8,
}

/// The boot clock, as one process sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Reading {
    kernel: u8,
    offset: u8,
    ticks: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    now: u8,
    hosts: [Kernel; 2],
    /// The host and the offset of the running process.
    process: Option<(usize, u8)>,
    stamp: Option<Reading>,
    stopped_at: u8,
    is_overstated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick { paused_host: Option<usize> },
    Reboot(usize),
    Start { host: usize, offset: u8 },
    Stop,
}

impl State {
    const fn read_clock(&self, host: usize, offset: u8) -> Reading {
        Reading { kernel: self.hosts[host].id, offset, ticks: self.hosts[host].uptime + offset }
    }
}

impl World {
    fn start(self, state: &mut State, host: usize, offset: u8) -> Option<()> {
        state.process.replace((host, offset)).is_none().then_some(())?;

        let reading = state.read_clock(host, offset);
        if let Some(stamp) = state.stamp.take()
            && (stamp.kernel == reading.kernel || self.0 == Some(Flaw::KernelIsIgnored))
            && (stamp.offset == reading.offset || self.0 == Some(Flaw::OffsetIsIgnored))
        {
            state.is_overstated = reading.ticks.saturating_sub(stamp.ticks) > state.now - state.stopped_at;
        }

        state.stamp = (self.0 == Some(Flaw::StampPrecedesStop)).then_some(reading);
        Some(())
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let hosts = [Kernel { id: 0, uptime: 0 }, Kernel { id: 1, uptime: 3 }];
        vec![State { now: 0, hosts, process: None, stamp: None, stopped_at: 0, is_overstated: false }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Stop);
        if state.now < TICKS_MAX {
            actions.extend([None, Some(0), Some(1)].map(|paused_host| Action::Tick { paused_host }));
        }

        for host in 0..2 {
            actions.extend(OFFSETS.map(|offset| Action::Start { host, offset }));
            if state.process.is_none() && state.hosts[host].id < 2 {
                actions.push(Action::Reboot(host));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Tick { paused_host } => {
                state.now += 1;
                for host in (0..2).filter(|host| Some(*host) != paused_host) {
                    state.hosts[host].uptime += 1;
                }
            }
            Action::Reboot(host) => state.hosts[host] = Kernel { id: state.hosts[host].id + 2, uptime: 0 },
            Action::Start { host, offset } => self.start(&mut state, host, offset)?,
            Action::Stop => {
                let (host, offset) = state.process.take()?;
                state.stamp = state.stamp.or(Some(last.read_clock(host, offset)));
                state.stopped_at = state.now;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("the stop is not overstated", |_, state: &State| !state.is_overstated)]
    }
}

// Rule E25.
#[test]
fn boot_clock_never_overstates_a_stop() {
    assert!(is_safe(World(None)));

    for flaw in [Flaw::KernelIsIgnored, Flaw::OffsetIsIgnored, Flaw::StampPrecedesStop] {
        assert!(!is_safe(World(Some(flaw))), "{flaw:?} does no harm");
    }
}
