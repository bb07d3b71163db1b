//! The echo through bruit, with a key. The server owns all 64 shards, and the client has weight 0.

use std::net::SocketAddr;
use std::time::Duration;

use bruit::ShardSet;
use bruit::tokio::{Bruit, Builder, ShardTasks};

use crate::Result;
use crate::measure::Echo;
use crate::secrets::KEY;

const SHARDS: u16 = 64;

async fn start(name: &str, seed: Option<SocketAddr>) -> Result<(Bruit, ShardTasks)> {
    let variables = [
        ("BRUIT_CLUSTER", "bench"),
        ("BRUIT_NAME", name),
        ("BRUIT_VOTERS", "server"),
        ("BRUIT_BIND", "127.0.0.1:0"),
        ("BRUIT_KEYRING_TEXT", KEY),
        ("BRUIT_STATE", name),
    ];
    let bruit = Builder::from_env_or(variables)?.seeds(seed).new_cluster().connect().await?;

    let set = ShardSet::new("echo", SHARDS).weight(seed.is_none().into());
    let tasks = bruit.spawn_shards(set, |shard| async move {
        while let Some(request) = shard.next_request().await {
            let payload = request.payload().to_vec();
            request.respond(payload);
        }
        Ok(())
    })?;
    Ok((bruit, tasks))
}

pub(crate) async fn serve(announce: fn(SocketAddr)) -> Result<()> {
    let (bruit, _tasks) = start("server", None).await?;
    announce(bruit.local_addr());
    std::future::pending().await
}

#[derive(Clone)]
pub(crate) struct Client {
    /// Keeps the member running.
    _bruit: Bruit,
    tasks: ShardTasks,
}

impl Client {
    pub(crate) async fn connect(server: SocketAddr) -> Result<Self> {
        let (bruit, tasks) = start("client", Some(server)).await?;
        tasks.request_within("first", "", Duration::from_secs(60)).await?;
        Ok(Self { _bruit: bruit, tasks })
    }
}

impl Echo for Client {
    async fn call(&mut self, caller: usize, payload: Vec<u8>) -> Result<usize> {
        Ok(self.tasks.request(caller.to_le_bytes(), payload).await?.len())
    }
}
