//! A lossless network for sans-IO libraries. Unlike the simulator, it keeps nothing about a stopped member, so
//! the heap belongs to the running ones.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::experiment::{Cluster, LAST_SEPARATED, addr};

const DELAY: Duration = Duration::from_millis(1);

pub type Datagrams = Vec<(SocketAddr, Vec<u8>)>;

pub enum Input<'a> {
    Join { seed: u32 },
    Leave,
    Tick,
    Datagram { from: SocketAddr, bytes: &'a [u8] },
}

/// One member of a sans-IO library.
pub trait Protocol: Sized {
    type Settings;

    fn new(number: u32, settings: &Self::Settings, now: Duration) -> Self;
    fn handle(&mut self, input: Input<'_>, now: Duration) -> Datagrams;
    fn next_wake(&self) -> Option<Duration>;
    /// Returns the number of live members including this one, or `None` if this member is not ready.
    fn live_count(&self) -> Option<usize>;
    fn idle_instructions<'a>(_members: impl Iterator<Item = &'a Self>) -> Option<u64>
    where
        Self: 'a,
    {
        None
    }
}

pub struct Network<P: Protocol> {
    settings: P::Settings,
    pub now: Duration,
    /// Each member with the time of its next tick.
    members: BTreeMap<SocketAddr, (Duration, Box<P>)>,
    /// The time of arrival, the source, the destination and the bytes.
    in_flight: VecDeque<(Duration, SocketAddr, SocketAddr, Vec<u8>)>,
    is_partitioned: bool,
    bytes_sent: u64,
}

impl<P: Protocol> Network<P> {
    pub fn new(settings: P::Settings) -> Self {
        Self {
            settings,
            now: Duration::ZERO,
            members: BTreeMap::new(),
            in_flight: VecDeque::new(),
            is_partitioned: false,
            bytes_sent: 0,
        }
    }

    pub fn insert(&mut self, at: SocketAddr, member: P) {
        self.members.insert(at, (member.next_wake().unwrap_or(Duration::MAX), Box::new(member)));
    }

    fn input(&mut self, at: SocketAddr, input: Input<'_>) {
        let Some((wake, member)) = self.members.get_mut(&at) else { return };
        let datagrams = member.handle(input, self.now);
        *wake = member.next_wake().unwrap_or(Duration::MAX);

        let side = |of: SocketAddr| self.is_partitioned && of <= addr(LAST_SEPARATED);
        for (to, bytes) in datagrams {
            self.bytes_sent += bytes.len() as u64;
            if side(at) == side(to) {
                self.in_flight.push_back((self.now + DELAY, at, to, bytes));
            }
        }
    }
}

impl<P: Protocol> Cluster for Network<P> {
    fn start(&mut self, number: u32, seed: u32) {
        self.insert(addr(number), P::new(number, &self.settings, self.now));
        self.input(addr(number), Input::Join { seed });
    }

    fn leave(&mut self, number: u32) {
        self.input(addr(number), Input::Leave);
    }

    fn stop(&mut self, number: u32) {
        self.members.remove(&addr(number));
    }

    fn set_partitioned(&mut self, is_partitioned: bool) {
        self.is_partitioned = is_partitioned;
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some((&at, &(wake, _))) = self.members.iter().min_by_key(|(_, (wake, _))| *wake) {
            let arrival = self.in_flight.front().map_or(Duration::MAX, |(arrival, ..)| *arrival);
            if wake.min(arrival) > end {
                break;
            }

            self.now = self.now.max(wake.min(arrival));
            if wake < arrival {
                self.input(at, Input::Tick);
            } else if let Some((_, from, to, bytes)) = self.in_flight.pop_front() {
                self.input(to, Input::Datagram { from, bytes: &bytes });
            }
        }

        self.now = end;
        self.in_flight.shrink_to_fit();
    }

    fn has_converged(&self) -> bool {
        self.members.values().all(|(_, member)| member.live_count() == Some(self.members.len()))
    }

    fn bytes_sent(&self) -> u64 {
        self.bytes_sent
    }

    fn idle_instructions(&self) -> Option<u64> {
        P::idle_instructions(self.members.values().map(|(_, member)| &**member))
    }
}
