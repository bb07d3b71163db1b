//! chitchat members with a gossip round each second, on chitchat's own transport and on Tokio's paused clock.

use std::collections::BTreeMap;
use std::time::Duration;

use chitchat::transport::ChannelTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, spawn_chitchat};
use tokio::runtime::{Builder, Runtime};

use crate::experiment::{Cluster, LAST_SEPARATED, addr, name};

pub struct Members {
    runtime: Runtime,
    transport: ChannelTransport,
    handles: BTreeMap<u32, ChitchatHandle>,
}

impl Members {
    pub fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
        Self { runtime, transport: ChannelTransport::with_mtu(65_507), handles: BTreeMap::new() }
    }
}

impl Cluster for Members {
    fn start(&mut self, number: u32, seed: u32) {
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(name(number), 0, addr(number)),
            cluster_id: "churn".to_owned(),
            gossip_interval: Duration::from_secs(1),
            listen_addr: addr(number),
            seed_nodes: vec![addr(seed).to_string()],
            failure_detector_config: FailureDetectorConfig::default(),
            marked_for_deletion_grace_period: Duration::from_secs(3_600),
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let handle = self.runtime.block_on(spawn_chitchat(config, Vec::new(), &self.transport));
        self.handles.insert(number, handle.expect("the address is free"));
    }

    fn stop(&mut self, number: u32) {
        self.handles.remove(&number).expect("the member is running").abort();
    }

    fn set_partitioned(&mut self, is_partitioned: bool) {
        for one in (1..=LAST_SEPARATED).map(addr) {
            for other in self.handles.range(LAST_SEPARATED + 1..).map(|(number, _)| addr(*number)) {
                if is_partitioned {
                    self.runtime.block_on(self.transport.remove_link(one, other));
                } else {
                    self.runtime.block_on(self.transport.add_link(one, other));
                }
            }
        }
    }

    fn run(&mut self, time: Duration) {
        self.runtime.block_on(async { tokio::time::sleep(time).await });
    }

    fn has_converged(&self) -> bool {
        self.handles.values().all(|handle| {
            self.runtime.block_on(handle.with_chitchat(|chitchat| chitchat.live_nodes().count())) == self.handles.len()
        })
    }

    fn bytes_sent(&self) -> u64 {
        self.transport.statistics().num_bytes_total
    }
}
