//! The load on turmoil, with its usual tick of one millisecond. Its delays are not uniform: most are near the
//! least one.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use turmoil::net::UdpSocket;

fn addr(process: u32) -> IpAddr {
    let [.., a, b, c] = (process + 1).to_be_bytes();
    IpAddr::V4(Ipv4Addr::new(10, a, b, c))
}

async fn chat(me: u32, processes: u32, arrived: Arc<AtomicU64>) -> turmoil::Result {
    let mut random = SmallRng::seed_from_u64(me.into());
    let socket = UdpSocket::bind((IpAddr::from(Ipv4Addr::UNSPECIFIED), crate::PORT)).await?;
    let first = tokio::time::Instant::now() + random.random_range(Duration::ZERO..crate::INTERVAL);
    let (mut ticks, mut bytes) = (tokio::time::interval_at(first, crate::INTERVAL), [0; 128]);
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let peer = addr(random.random_range(0..processes));
                socket.send_to(&crate::PAYLOAD, (peer, crate::PORT)).await?;
            }
            received = socket.recv_from(&mut bytes) => {
                received?;
                arrived.fetch_add(1, Relaxed);
            }
        }
    }
}

pub fn run(processes: u32) -> u64 {
    let mut sim = turmoil::Builder::new()
        .simulation_duration(crate::SIMULATED + Duration::from_secs(1))
        .min_message_latency(crate::DELAY.0)
        .max_message_latency(crate::DELAY.1)
        .udp_capacity(1_000)
        .rng_seed(1)
        .build();
    let arrived = Arc::new(AtomicU64::new(0));
    for process in 0..processes {
        let arrived = Arc::clone(&arrived);
        sim.host(addr(process), move || chat(process, processes, Arc::clone(&arrived)));
    }
    sim.client("clock", async {
        tokio::time::sleep(crate::SIMULATED).await;
        Ok(())
    });
    sim.run().expect("the load does not fail");
    arrived.load(Relaxed)
}
