//! Owns shards, and handles one request of each at a time.

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::Command;
use bruit_core::requests::{RequestId, RequestReply};
use bruit_core::shards::{ShardChange, ShardSet};

use super::{Context, Timer};
use crate::situations::load::Load;

pub(super) const SHARD_SET: &str = "load";
const HANDLING_TIME: f64 = 0.001;
const RESPONSE_BYTES: usize = 100;

#[derive(Default)]
pub(super) struct Server {
    tokens: BTreeMap<u16, u64>,
    busy_shards: BTreeSet<u16>,
}

pub(super) fn open_shards(load: &Load, cx: &mut Context<'_, '_>) {
    let count = u16::try_from(load.keys).expect("the shards are few");
    cx.submit(Command::OpenShards(ShardSet::new(SHARD_SET, count)));
}

impl Server {
    pub(super) fn on_shard(&mut self, shard: u16, change: ShardChange, cx: &mut Context<'_, '_>) {
        match change {
            ShardChange::Gained { token } => {
                self.tokens.insert(shard, token);
                self.take(shard, cx);
            }
            ShardChange::Release { token } | ShardChange::Lost { token } => {
                self.tokens.remove(&shard);
                let release = Command::ReleaseShard { set: SHARD_SET.into(), shard, token };
                cx.cluster.schedule_command(cx.now() + HANDLING_TIME, cx.member, release);
            }
            _ => {}
        }
    }

    /// Takes a shard's next request, if the shard is idle.
    pub(super) fn take(&self, shard: u16, cx: &mut Context<'_, '_>) {
        let Some(&token) = self.tokens.get(&shard) else { return };
        if !self.busy_shards.contains(&shard) && cx.node().requests().has_request(SHARD_SET, shard) {
            cx.submit(Command::TakeRequest { set: SHARD_SET.into(), shard, token });
        }
    }

    pub(super) fn on_taken(&mut self, shard: u16, id: RequestId, cx: &mut Context<'_, '_>) {
        self.busy_shards.insert(shard);
        cx.set_timer(HANDLING_TIME, Timer::Respond { shard, id });
    }

    pub(super) fn respond(&mut self, shard: u16, id: RequestId, cx: &mut Context<'_, '_>) {
        self.busy_shards.remove(&shard);
        cx.submit(Command::AnswerRequest { id, reply: RequestReply::Response(vec![2; RESPONSE_BYTES]) });
        self.take(shard, cx);
    }
}
