//! The limits of each operation.

#![expect(clippy::wildcard_enum_match_arm, reason = "many operations accept every value")]

use core::time::Duration;

use bruit_core::Config;
use bruit_core::limits::{
    FRAGMENT_BYTES, FRAGMENTS_MAX, KEY_BYTES_MAX, META_BYTES_MAX, NAME_BYTES_MAX, QUERY_BYTES_MAX,
    QUERY_MEMBERS_MAX, QUERY_TIME_MAX, REQUEST_BYTES_MAX, ROSTER_BYTES_MAX, SHARDS_MAX, TOPIC_BYTES_MAX,
    WRITE_BYTES_MAX,
};

use super::network;
use super::range::{NODES_MAX, at_most, duration_at_most, duration_in, length_in, out_of_range};
use crate::kernel::{Op, RegisterAction};
use crate::network::{NETWORKS_MAX, PartitionId};

/// The maximum count and total size of the messages that one operation generates at once.
const BURST_COUNT_MAX: usize = 1_000_000;
const BURST_BYTES_MAX: usize = 1 << 30;
/// The maximum number of keys in a batch. Each key counts at least 32 bytes towards the batch's size limit.
const BATCH_KEYS_MAX: usize = WRITE_BYTES_MAX / 32;
/// The maximum number of voters that fit in a roster. A voter such as `n4000` takes 16 bytes.
const NAMED_VOTERS_MAX: usize = ROSTER_BYTES_MAX / 16;
/// The highest encryption key number. A run starts with four keys, numbered from 0.
const KEY_NUMBER_MAX: usize = 3;
/// The lowest valid drift, at which a clock stands still.
const DRIFT_PPM_MIN: i32 = -1_000_000;

/// Checks the limits that hold with any settings. The caller checks nested operations.
pub(super) fn validate(op: &Op) -> Result<(), String> {
    validate_nesting(op)?;
    validate_fault(op)?;
    validate_command(op)
}

/// Checks the limits that depend on the settings, also in nested operations.
#[doc(hidden)]
pub fn validate_against_settings(op: &Op, config: &Config) -> Result<(), String> {
    let payload_max = config.broadcast.payload_bytes_max as usize;
    op.flatten().into_iter().try_for_each(|op| match op {
        Op::ToggleLock { ttl: Some(ttl), .. } | Op::OpenShards { ttl: Some(ttl), .. } => {
            duration_in("ttl", *ttl, config.membership.probe_timeout * 4..=config.election.lock_ttl())
                .map_err(|error| error + " (4 times `membership.probe_timeout` to 3 times `election.lease`)")
        }
        Op::Broadcast { text: Some(text), .. } => length_in("text", text, 0..=payload_max),
        Op::Broadcast { bytes, .. } => at_most("bytes", *bytes, payload_max),
        _ => Ok(()),
    })
}

fn validate_nesting(op: &Op) -> Result<(), &'static str> {
    let is_repeatable =
        |op: &Op| op.births() == 0 && !op.applies_to_whole_run() && !matches!(op, Op::Every { .. });

    match op {
        Op::AwaitLeader { then, .. } if then.leader_fault_duration().is_none() => {
            Err("`then` must be `leader`, `pause-leader`, `hand-over`, or `crash-loop` without `node`")
        }
        Op::Every { period, .. } if *period < Op::PERIOD_MIN => Err("`period` must be at least 1ms"),
        Op::Every { ops, .. } if ops.is_empty() => Err("`do` must contain an operation"),
        Op::Every { ops, .. } if !ops.iter().all(is_repeatable) => {
            Err("`do` must not start processes, change settings or contain `every`")
        }
        _ => Ok(()),
    }
}

/// Checks the operations that the simulator carries out itself.
fn validate_fault(op: &Op) -> Result<(), String> {
    match op {
        Op::Network { network } => network::validate(network),
        Op::Partition { gray: Some(gray), .. } => {
            network::validate_probability("gray.loss_ppm", gray.loss_ppm)
        }
        Op::Heal { cut: PartitionId(0) } => out_of_range("cut", 0, "at least 1"),
        Op::Interface { network, .. } => at_most("network", *network, NETWORKS_MAX.into()),
        Op::LinkRate { kbit: 1.., queue_bytes: 0, .. } => out_of_range("queue_bytes", 0, "at least 1"),
        Op::EventCost { cost, .. } => duration_at_most("cost", *cost, Op::EVENT_COST_MAX),
        Op::ClockRate { ppm: ppm @ ..DRIFT_PPM_MIN, .. } => {
            out_of_range("ppm", ppm, format_args!("at least {DRIFT_PPM_MIN}"))
        }
        Op::Replay { count } => at_most("count", *count, BURST_COUNT_MAX),
        Op::KeyFile { keys, unsealed: false, .. } if keys.is_empty() => {
            Err("`keys` must contain a key, unless `unsealed` is true".into())
        }
        Op::KeyFile { keys, .. } => keys.iter().try_for_each(|key| at_most("keys", *key, KEY_NUMBER_MAX)),
        _ => Ok(()),
    }
}

/// Checks the operations that become commands. The simulator generates their data before a member can reject
/// them, so an unchecked number could exhaust its memory.
fn validate_command(op: &Op) -> Result<(), String> {
    match op {
        Op::SetMeta { bytes, .. } => at_most("bytes", *bytes, META_BYTES_MAX),
        Op::Broadcast { topic, text, bytes, count, .. } => {
            let bytes = text.as_ref().map_or(u64::from(*bytes), |text| text.len() as u64);
            length_in("topic", topic, 0..=TOPIC_BYTES_MAX)?;
            at_most("bytes", bytes, FRAGMENTS_MAX * FRAGMENT_BYTES)?;
            at_most("count", *count, BURST_COUNT_MAX)?;
            at_most("count * bytes", u64::from(*count) * bytes, BURST_BYTES_MAX)
        }
        Op::Write { key, count, bytes, .. } | Op::Kv { key, count, bytes, .. } => {
            at_most("count", *count, BATCH_KEYS_MAX)?;
            at_most("key", *key, (u32::MAX - count) as usize)?;
            at_most("count * bytes", u64::from(*count) * u64::from(*bytes), WRITE_BYTES_MAX)
        }
        Op::QueryTo { to, .. } if to.len() > QUERY_MEMBERS_MAX => {
            Err(format!("`to` names {} members, and must name at most {QUERY_MEMBERS_MAX}", to.len()))
        }
        Op::Query { bytes, within, .. } | Op::QueryTo { bytes, within, .. } => {
            at_most("bytes", *bytes, QUERY_BYTES_MAX)?;
            duration_in("within", *within, Duration::from_millis(1)..=QUERY_TIME_MAX)
        }
        // The counts may exceed the cluster size, because these operations skip processes that do not exist.
        Op::Roster { voters, others, .. } => {
            at_most("voters", *voters, NODES_MAX as usize)?;
            at_most("others", *others, NODES_MAX as usize)
        }
        Op::Voters { voters, .. } => at_most("voters", *voters, NODES_MAX as usize),
        Op::NameVoters { voters } => at_most("voters", *voters, NAMED_VOTERS_MAX),
        Op::Register {
            action:
                RegisterAction::Get | RegisterAction::List | RegisterAction::ListFirst | RegisterAction::ListAfter,
            if_unchanged: true,
            ..
        } => Err("`if_unchanged` applies only to `put`, `delete` and `write`".into()),
        Op::Register { key, bytes, .. } => {
            length_in("key", key, 0..=KEY_BYTES_MAX)?;
            at_most("bytes", *bytes, WRITE_BYTES_MAX)
        }
        Op::ShardRequest { bytes, count, .. } => {
            at_most("bytes", *bytes, REQUEST_BYTES_MAX)?;
            at_most("count", *count, 10_000)
        }
        Op::ToggleLock { name, .. } => length_in("name", name, 1..=KEY_BYTES_MAX),
        Op::OpenShards { count, .. } if !(1..=SHARDS_MAX).contains(&usize::from(*count)) => {
            out_of_range("count", count, format_args!("1 to {SHARDS_MAX}"))
        }
        Op::OpenShards { name, .. } => length_in("name", name, 1..=NAME_BYTES_MAX),
        _ => Ok(()),
    }
}
