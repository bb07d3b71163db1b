//! The load on madsim.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use madsim::net::UdpSocket;
use madsim::rand::{Rng as _, thread_rng};
use madsim::runtime::Runtime;
use madsim::time::sleep;

fn addr(process: u32) -> SocketAddr {
    let [.., a, b, c] = (process + 1).to_be_bytes();
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, a, b, c)), crate::PORT)
}

async fn chat(me: u32, processes: u32, arrived: Arc<AtomicU64>) {
    let socket = Arc::new(UdpSocket::bind(addr(me)).await.expect("the address is free"));
    let receiver = Arc::clone(&socket);
    madsim::task::spawn(async move {
        let mut bytes = [0; 128];
        while receiver.recv_from(&mut bytes).await.is_ok() {
            arrived.fetch_add(1, Relaxed);
        }
    });
    sleep(thread_rng().gen_range(Duration::ZERO..crate::INTERVAL)).await;
    loop {
        let peer = addr(thread_rng().gen_range(0..processes));
        socket.send_to(peer, &crate::PAYLOAD).await.expect("it can be sent");
        sleep(crate::INTERVAL).await;
    }
}

pub fn run(processes: u32) -> u64 {
    let mut config = madsim::Config::default();
    config.net.send_latency = crate::DELAY.0..crate::DELAY.1;
    let runtime = Runtime::with_seed_and_config(1, config);
    let arrived = Arc::new(AtomicU64::new(0));
    for process in 0..processes {
        let node = runtime.create_node().ip(addr(process).ip()).build();
        node.spawn(chat(process, processes, Arc::clone(&arrived)));
    }
    // A sleep can only be made within the runtime.
    runtime.block_on(async { sleep(crate::SIMULATED).await });
    arrived.load(Relaxed)
}
