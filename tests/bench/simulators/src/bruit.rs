//! The load on the simulator of bruit.

use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::{Boot, Time};
use bruit_sim::{Delay, Input, Io, Join, Link, NetworkConfig, Port, Process, Sim, Spawn};

struct Chatter {
    processes: u32,
    next: Option<Time>,
    arrived: u64,
}

impl Process for Chatter {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        match input {
            Input::Start => self.next = Some(now + Duration::from_nanos(io.random().below(200_000_000))),
            Input::Tick => {
                self.next = Some(now + crate::INTERVAL);
                let [.., a, b, c] = (io.random().below(self.processes.into()) + 1).to_be_bytes();
                io.send(Port(1), SocketAddr::from(([10, a, b, c], 7_569)), &crate::PAYLOAD);
            }
            Input::Datagram { .. } => self.arrived += 1,
            Input::Command(_) | Input::Stored { .. } => {}
        }
    }

    fn next_wake(&self) -> Option<Time> {
        self.next
    }
}

pub fn run(processes: u32) -> u64 {
    let mut sim = Sim::new(1, move |_: Boot| Chatter { processes, next: None, arrived: 0 });
    let delay = Delay::Uniform { min: crate::DELAY.0, max: crate::DELAY.1 };
    sim.set_network(NetworkConfig::uniform(Link::with_delay(delay))).expect("there are no checks");
    for _ in 0..processes {
        sim.spawn(Spawn::new().join(Join::Never)).expect("there are no checks");
    }
    sim.run_for(crate::SIMULATED).expect("there are no checks");
    let cluster = sim.cluster();
    cluster.indices().filter_map(|index| cluster.process(index)).map(|process| process.arrived).sum()
}
