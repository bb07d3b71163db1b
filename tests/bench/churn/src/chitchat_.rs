//! A chitchat cluster with its default failure detector, on its in-process transport and Tokio's paused clock.

use std::collections::BTreeMap;
use std::time::Duration;

use chitchat::transport::ChannelTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, spawn_chitchat};
use tokio::runtime::{Builder, Runtime};

use crate::experiment::{Cluster, LAST_SEPARATED, addr, name};

/// The largest payload of a UDP datagram.
const MTU: usize = 65_507;

pub struct Members {
    handles: BTreeMap<u32, ChitchatHandle>,
    transport: ChannelTransport,
    runtime: Runtime,
}

impl Members {
    pub fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_all().start_paused(true).build();
        Self {
            handles: BTreeMap::new(),
            transport: ChannelTransport::with_mtu(MTU),
            runtime: runtime.expect("a runtime needs no threads"),
        }
    }
}

impl Cluster for Members {
    fn start(&mut self, number: u32, seed: u32) {
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(name(number), 0, addr(number)),
            cluster_id: "churn".to_owned(),
            protocol_version: chitchat::ProtocolVersion::V0,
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

    /// Stops the member, because chitchat has no graceful leave.
    fn leave(&mut self, number: u32) {
        self.stop(number);
    }

    fn stop(&mut self, number: u32) {
        if let Some(handle) = self.handles.remove(&number) {
            handle.abort();
        }
    }

    fn set_partitioned(&mut self, is_partitioned: bool) {
        for (one, _) in self.handles.range(..=LAST_SEPARATED) {
            for (other, _) in self.handles.range(LAST_SEPARATED + 1..) {
                if is_partitioned {
                    self.runtime.block_on(self.transport.remove_link(addr(*one), addr(*other)));
                } else {
                    self.runtime.block_on(self.transport.add_link(addr(*one), addr(*other)));
                }
            }
        }
    }

    fn run(&mut self, time: Duration) {
        self.runtime.block_on(async { tokio::time::sleep(time).await });
    }

    fn has_converged(&self) -> bool {
        self.handles.values().all(|handle| {
            let live = handle.with_chitchat(|chitchat| chitchat.live_nodes().count());
            self.runtime.block_on(live) == self.handles.len()
        })
    }

    fn bytes_sent(&self) -> u64 {
        self.transport.statistics().num_bytes_total
    }

    fn idle_instructions(&self) -> Option<u64> {
        None
    }
}
