//! The enums that select the behavior of an operation.

use serde::{Deserialize, Serialize};

/// What [`Op::Register`](super::Op::Register) does with its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RegisterAction {
    /// Reads the key.
    Get,
    /// Writes a generated value that is unique in the run.
    Put,
    /// Deletes the key.
    Delete,
    /// Reads all registers that start with the key.
    List,
    /// Writes the key like a put. The same write sets or deletes the key that consists of its first character.
    Write,
    /// Reads the first two registers that start with the key.
    ListFirst,
    /// Reads the two registers that follow the key, and start with its first character.
    ListAfter,
    /// Deletes all registers that start with the key, and then writes it like a put. The same write checks that the
    /// key which consists of its first character has no value.
    Replace,
    /// Writes the key like a put, if no register starts with it.
    Create,
}

/// A fault that targets the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeaderFault {
    /// The leader is isolated from all other members.
    Isolate,
    /// The leader is paused.
    Pause,
    /// The leader crashes and restarts with its disk.
    Crash,
    /// The leader is isolated, and all other members immediately restart with their disks, so that they
    /// forget the lease that they granted.
    RestartOthers,
}

/// The order in which a resumed process handles its inbox and its timers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Release {
    /// Queued datagrams are handled before timers, as a correct driver does.
    #[default]
    InboxFirst,
    /// Timers are handled before queued datagrams.
    TimersFirst,
    /// Timers are handled at a random position among the queued datagrams.
    Random,
}
