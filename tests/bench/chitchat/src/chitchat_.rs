//! The work with chitchat, on its own transport and on tokio's paused clock.

use std::net::SocketAddr;
use std::time::Duration;

use chitchat::transport::ChannelTransport;
use chitchat::{ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, spawn_chitchat};
use tokio::time::{Instant, sleep};

use crate::{Figures, KEYS, OWNERS, value};

/// The time between two looks at the members.
const LOOK: Duration = Duration::from_millis(100);

async fn start(number: usize, transport: &ChannelTransport) -> ChitchatHandle {
    start_again(number, 0, transport).await
}

async fn start_again(number: usize, generation: u64, transport: &ChannelTransport) -> ChitchatHandle {
    let addr = |number: usize| SocketAddr::from(([127, 0, 0, 1], 10_000 + number as u16));
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(format!("node-{number:05}"), generation, addr(number)),
        cluster_id: "peers".to_owned(),
        protocol_version: chitchat::ProtocolVersion::V0,
        gossip_interval: Duration::from_secs(1),
        listen_addr: addr(number),
        seed_nodes: vec![addr(0).to_string()],
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
    };
    spawn_chitchat(config, Vec::new(), transport).await.expect("it starts")
}

/// The number of keys of all members that this one knows.
async fn keys(handle: &ChitchatHandle) -> usize {
    let chitchat = handle.chitchat();
    let chitchat = chitchat.lock().await;
    chitchat.node_states().values().map(|state| state.num_key_values()).sum()
}

async fn set(handle: &ChitchatHandle, owner: usize, count: usize) {
    let write = |chitchat: &mut chitchat::Chitchat| {
        (0..count).for_each(|key| chitchat.self_node_state().set(format!("key-{key}"), value(owner, key)));
    };
    handle.with_chitchat(write).await;
}

/// Waits until all these members know so many keys.
async fn until_all_know(handles: &[ChitchatHandle], count: usize) -> Duration {
    let start = Instant::now();
    for handle in handles {
        while keys(handle).await < count {
            sleep(LOOK).await;
        }
    }
    start.elapsed()
}

async fn group(members: usize) -> (ChannelTransport, Vec<ChitchatHandle>) {
    let transport = ChannelTransport::with_mtu(65_507);
    let mut handles = Vec::new();
    for number in 0..members {
        handles.push(start(number, &transport).await);
    }
    for handle in &handles {
        while handle.with_chitchat(|chitchat| chitchat.live_nodes().count()).await + 1 < members {
            sleep(LOOK).await;
        }
    }
    (transport, handles)
}

async fn figures(members: usize) -> Figures {
    let (transport, handles) = group(members).await;
    let before = transport.statistics().num_bytes_total;
    sleep(Duration::from_secs(10)).await;
    let settled = (transport.statistics().num_bytes_total - before) as f64 / 10.0 / members as f64;
    set(&handles[0], 0, 1).await;
    let change = until_all_know(&handles, 1).await;
    handles.iter().for_each(ChitchatHandle::abort);

    let (transport, mut handles) = group(OWNERS).await;
    for (owner, handle) in handles.iter().enumerate() {
        set(handle, owner, KEYS / OWNERS).await;
    }
    until_all_know(&handles, KEYS).await;
    let quiet = transport.statistics().num_bytes_total;
    sleep(Duration::from_secs(10)).await;
    let before = transport.statistics().num_bytes_total;
    let usual = (before - quiet) as f64 / 10.0;
    let newcomer = start(OWNERS, &transport).await;
    handles.push(newcomer);
    let took = until_all_know(&handles[OWNERS..], KEYS).await;
    let all = transport.statistics().num_bytes_total - before;
    let bytes = all.saturating_sub((usual * took.as_secs_f64()) as u64);
    // A member that restarts is another generation of its id, and begins without keys.
    for number in 0..OWNERS {
        handles[number].abort();
        sleep(Duration::from_secs(1)).await;
        handles[number] = start_again(number, 1, &transport).await;
        sleep(Duration::from_secs(4)).await;
    }
    sleep(Duration::from_secs(60)).await;
    let kept = live_keys(&handles[OWNERS]).await;
    Figures { settled, change, newcomer: (took, bytes), lost: KEYS - kept }
}

/// The number of keys that live members have, as this one knows them.
async fn live_keys(handle: &ChitchatHandle) -> usize {
    let chitchat = handle.chitchat();
    let chitchat = chitchat.lock().await;
    chitchat.live_nodes().filter_map(|id| chitchat.node_state(id)).map(|state| state.num_key_values()).sum()
}

pub(super) fn measure(members: usize) -> Figures {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build().expect("a runtime");
    runtime.block_on(figures(members))
}
