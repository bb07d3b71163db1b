//! The cache example with chitchat, which has no placement, so the program does its own rendezvous hashing.

use std::env;
use std::error::Error;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, UNIX_EPOCH};

use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatId, FailureDetectorConfig, spawn_chitchat};

const KEYS: [&str; 4] = ["apple", "banana", "cherry", "date"];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().unwrap_or("a".to_owned());
    let addr = args.next().unwrap_or("127.0.0.1:7001".to_owned()).parse()?;

    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(name, UNIX_EPOCH.elapsed()?.as_secs(), addr),
        cluster_id: "cache".to_owned(),
        protocol_version: chitchat::ProtocolVersion::V0,
        gossip_interval: Duration::from_secs(1),
        listen_addr: addr,
        seed_nodes: args.collect(),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
    };
    let handle = spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let mut views = handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;

    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    loop {
        views.changed().await?;
        let view = views.borrow_and_update();
        for key in KEYS {
            if let Some(owner) = view.keys().max_by_key(|member| hasher.hash_one((&member.node_id, key))) {
                println!("{key} is on {} at {}", owner.node_id, owner.gossip_advertise_addr);
            }
        }
        println!();
    }
}
