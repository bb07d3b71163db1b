//! A job scheduler: eight shards, a checkpoint per shard, its period in the KV store, and a graceful shutdown.
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::{error::Error, path::PathBuf, time::Duration};

use bruit::tokio::{Bruit, Config, Shard, ShardSet};
use tokio::{select, task::JoinSet, time::sleep};

pub const SHARDS: u16 = 8;

#[derive(Clone, Debug)]
pub struct Options {
    pub name: String,
    pub bind: String,
    pub seeds: Vec<String>,
    pub state: Option<PathBuf>,
    pub period_ms: u64,
    /// A planted bug: the shutdown aborts the workers before it leaves, so their last checkpoints are missing.
    pub abort_workers: bool,
}

pub async fn run(
    options: Options,
    db: Db,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let config = Config::local("scheduler");
    let mut builder = Bruit::builder(&options.name, config).voters(["n1", "n2", "n3"]);
    if let Some(dir) = &options.state {
        builder = builder.state_dir(dir);
    }
    let (bruit, _) = builder.start(&options.bind).await?;
    bruit.join(&options.seeds)?;

    let period = Arc::new(AtomicU64::new(options.period_ms));
    tokio::spawn(follow_config(bruit.clone(), period.clone()));
    let mut shards = bruit.shards(ShardSet::new("jobs", SHARDS))?;
    let mut workers = JoinSet::new();
    tokio::pin!(shutdown);
    loop {
        select! { biased;
            () = &mut shutdown => break,
            Some(done) = workers.join_next() => done?,
            shard = shards.next() => drop(workers.spawn(work(shard.ok_or("stopped")?, db.clone(), period.clone()))),
        }
    }
    if options.abort_workers {
        workers.shutdown().await;
    }
    bruit.leave(Duration::from_secs(5)).await?;
    workers.join_all().await;
    Ok(())
}

async fn follow_config(bruit: Bruit, period: Arc<AtomicU64>) {
    let kv = bruit.kv();
    if kv.complete(Duration::from_secs(60)).await && kv.get("period").is_none() {
        _ = kv.put("period", period.load(Relaxed).to_string());
    }
    let mut changes = kv.watch("period");
    while changes.next().await.is_some() {
        if let Some(ms) = kv.get("period").and_then(|text| str::from_utf8(&text).ok()?.parse().ok()) {
            period.store(ms, Relaxed);
        }
    }
}

async fn work(shard: Shard, db: Db, period: Arc<AtomicU64>) {
    let Some(token) = shard.token() else { return };
    let Some(mut job) = db.call(shard.number(), token, Call::Load).await else { return };
    while let Some(token) = shard.token() {
        job += 1;
        db.call(shard.number(), token, Call::Run(job)).await;
        if job % 5 == 0 {
            db.call(shard.number(), token, Call::Save(job)).await;
        }
        select! { biased;
            () = shard.ended() => {}
            () = sleep(Duration::from_millis(period.load(Relaxed))) => {}
        }
    }
    if let Some(token) = shard.final_token() {
        db.call(shard.number(), token, Call::Save(job)).await;
    }
}

// ---- A stand-in for a database that checks fencing tokens.

#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub enum Call {
    Load,
    Run(u64),
    Save(u64),
}
#[derive(Clone, Copy, Debug, Default)]
pub struct Row {
    pub token: u64,
    pub checkpoint: u64,
    pub last: u64,
}
#[derive(Debug, Default)]
pub struct Tables {
    pub rows: [Row; SHARDS as usize],
    pub log: Vec<(u16, u64, Call)>,
    pub skipped: u32,
    pub repeated: u32,
    pub fenced: u32,
}
#[derive(Clone, Debug, Default)]
pub struct Db(pub Arc<Mutex<Tables>>);

impl Db {
    async fn call(&self, shard: u16, token: u64, call: Call) -> Option<u64> {
        sleep(Duration::from_millis(20)).await;
        let db = &mut *self.0.lock().unwrap();
        db.log.push((shard, token, call));
        let row = &mut db.rows[usize::from(shard)];
        if token < row.token {
            db.fenced += 1;
            return None;
        }
        row.token = token;
        match call {
            Call::Load => {}
            Call::Save(job) => row.checkpoint = job,
            Call::Run(job) => {
                db.skipped += u32::from(job > row.last + 1);
                db.repeated += u32::from(job <= row.last);
                row.last = row.last.max(job);
            }
        }
        Some(row.checkpoint)
    }
}
