//! The churn and the measurements, which are the same for all libraries.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::count;

/// Members 1 to 10 stay. They join through member 0, which leaves, so no seed bridges a partition.
const RESIDENTS: u32 = 10;
/// A partition separates the members up to this one from the others.
pub const LAST_SEPARATED: u32 = 5;
pub const MEMBERS: u32 = 20;
/// The number of addresses that the short-lived members use in turn.
const ADDRESSES: u32 = 200;

const NAME_INTERVAL: Duration = Duration::from_secs(2);
pub const IDLE_TIME: Duration = Duration::from_secs(120);
const PARTITION_TIME: Duration = Duration::from_secs(120);
/// The time between two partitions, in which flap damping forgets the earlier one.
const RECOVERY_TIME: Duration = Duration::from_secs(240);
const TIMEOUT: Duration = Duration::from_secs(1_800);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Each time is the mean of this many samples.
const SAMPLES: u32 = 15;

/// The members of one library. They are numbered in the order of their start.
pub trait Cluster {
    fn start(&mut self, number: u32, seed: u32);
    fn leave(&mut self, number: u32);
    fn stop(&mut self, number: u32);
    fn set_partitioned(&mut self, is_partitioned: bool);
    fn run(&mut self, time: Duration);
    /// Returns whether every member is ready, and lists as many live members as are running.
    fn has_converged(&self) -> bool;
    fn bytes_sent(&self) -> u64;
    /// Counts the instructions of all members in the next [`IDLE_TIME`], on a copy of the cluster.
    fn idle_instructions(&self) -> Option<u64>;
}

pub fn addr(number: u32) -> SocketAddr {
    let host = if number <= RESIDENTS { number } else { RESIDENTS + 1 + number % ADDRESSES };
    SocketAddr::from(([10, 0, 0, 1 + host as u8], 7000))
}

pub fn name(number: u32) -> String {
    format!("pod-{number:05}")
}

/// The costs per member, and the times to join, to detect a crash and to heal.
pub struct Figures {
    pub heap: f64,
    pub idle_bytes: f64,
    pub idle_instructions: Option<f64>,
    pub times: [Duration; 3],
}

pub struct Experiment {
    cluster: Box<dyn Cluster>,
    /// The short-lived members, oldest first.
    pods: VecDeque<u32>,
    last_number: u32,
    heap_before: u64,
}

fn per_member_second(total: u64, time: Duration) -> f64 {
    total as f64 / f64::from(MEMBERS) / time.as_secs_f64()
}

impl Experiment {
    pub fn new(mut cluster: Box<dyn Cluster>) -> Self {
        let heap_before = count::read().live;
        for number in 0..=RESIDENTS {
            cluster.start(number, 0);
            cluster.run(NAME_INTERVAL);
        }
        cluster.run(IDLE_TIME);
        cluster.leave(0);
        cluster.run(NAME_INTERVAL);
        cluster.stop(0);

        let mut experiment = Self { cluster, pods: VecDeque::new(), last_number: RESIDENTS, heap_before };
        for _ in RESIDENTS..MEMBERS {
            experiment.start_pod();
            experiment.cluster.run(NAME_INTERVAL);
        }
        experiment
    }

    fn start_pod(&mut self) {
        self.last_number += 1;
        self.cluster.start(self.last_number, RESIDENTS);
        self.pods.push_back(self.last_number);
    }

    /// Replaces `names` members, of which every second one crashes. Returns the bytes per member and second.
    pub fn churn(&mut self, names: u32, deadline: Instant) -> Result<f64, String> {
        let bytes_before = self.cluster.bytes_sent();
        for _ in 0..names {
            if Instant::now() > deadline {
                return Err(format!("out of time after {} names", self.last_number));
            }

            let oldest = self.pods.pop_front().expect("ten pods are running");
            if oldest.is_multiple_of(2) {
                self.cluster.leave(oldest);
            }
            self.cluster.run(NAME_INTERVAL / 2);
            self.cluster.stop(oldest);
            self.start_pod();
            self.cluster.run(NAME_INTERVAL / 2);
        }
        Ok(per_member_second(self.cluster.bytes_sent() - bytes_before, NAME_INTERVAL * names))
    }

    pub fn measure(&mut self) -> Result<Figures, String> {
        self.converge("the churn")?;
        self.cluster.run(IDLE_TIME);
        let heap = (count::read().live - self.heap_before) as f64 / f64::from(MEMBERS);
        let idle_instructions = self.cluster.idle_instructions().map(|all| per_member_second(all, IDLE_TIME));

        let bytes_before = self.cluster.bytes_sent();
        self.cluster.run(IDLE_TIME);
        let idle_bytes = per_member_second(self.cluster.bytes_sent() - bytes_before, IDLE_TIME);

        // Partitions come first, so that those of the new cluster meet no crashed member.
        let [mut join, mut detection, mut healing] = [Duration::ZERO; 3];
        for _ in 0..SAMPLES {
            self.cluster.set_partitioned(true);
            self.cluster.run(PARTITION_TIME);
            self.cluster.set_partitioned(false);
            healing += self.converge("a partition")?;
            self.cluster.run(RECOVERY_TIME);
        }
        for _ in 0..SAMPLES {
            self.cluster.stop(self.pods.pop_front().expect("ten pods are running"));
            detection += self.converge("a crash")?;
            self.cluster.run(NAME_INTERVAL * 5);
            self.start_pod();
            join += self.converge("a join")?;
            self.cluster.run(NAME_INTERVAL * 5);
        }

        let times = [join, detection, healing].map(|sum| sum / SAMPLES);
        Ok(Figures { heap, idle_bytes, idle_instructions, times })
    }

    fn converge(&mut self, cause: &str) -> Result<Duration, String> {
        let mut waited = Duration::ZERO;
        while !self.cluster.has_converged() {
            if waited >= TIMEOUT {
                return Err(format!(
                    "not converged {TIMEOUT:?} after {cause}, at {} names",
                    self.last_number
                ));
            }
            self.cluster.run(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
        Ok(waited)
    }
}
