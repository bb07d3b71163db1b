//! The trace events that checks observe.

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use bruit_core::registers::RegisterRequest;
use bruit_core::{Answer, Command, NodeId, Notice, Rejected, Slot, Time};

use crate::base::Index;
use crate::network::{DropReason, Fate, Partition, PartitionId, Port};
use crate::process::{RareResult, WallClock};

/// A trace event: something that happened in a run, such as a process start, a datagram or a notice.
#[doc(alias = "TraceEvent")]
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Happening<'a> {
    /// A process was started for the first time.
    Started {
        /// The new process.
        node: Index,
    },
    /// A process crashed, and lost all state that was not durable.
    Crashed {
        /// The crashed process.
        node: Index,
    },
    /// A crashed process was started again.
    Restarted {
        /// The restarted process.
        node: Index,
        /// The state that the process retains from earlier boots.
        memory: Memory,
    },
    /// A process was paused. Its clock keeps running and its inbox fills.
    Paused {
        /// The paused process.
        node: Index,
    },
    /// A paused process was resumed. The process now handles its queued datagrams and its pending tick.
    Resumed {
        /// The resumed process.
        node: Index,
    },
    /// A process moved to another address.
    Moved {
        /// The process that moved.
        node: Index,
        /// The new address of the process.
        addr: SocketAddr,
    },
    /// A process received a command.
    Command {
        /// The process that received the command.
        node: Index,
        /// The command.
        command: &'a Command,
    },
    /// A node returned the result of a command.
    Answered {
        /// The process of the node.
        node: Index,
        /// The result.
        answer: &'a Result<Answer, Rejected>,
    },
    /// A node notified its application.
    Notice {
        /// The process of the node.
        node: Index,
        /// The notice.
        notice: &'a Notice<'a>,
    },
    /// A process sent a datagram.
    Sent {
        /// The sender.
        from: Index,
        /// The address that the datagram was sent to.
        to: SocketAddr,
        /// The port that the datagram was sent on.
        port: Port,
        /// The payload.
        bytes: &'a [u8],
        /// What the network did with the datagram.
        fate: Fate,
    },
    /// A datagram is about to be delivered to a process. A [`Handled`](Self::Handled) event follows.
    Delivered {
        /// The sender.
        from: Index,
        /// The receiver.
        to: Index,
        /// The port on which the datagram arrives.
        port: Port,
        /// The payload as it arrives.
        bytes: &'a [u8],
        /// The global time at which the datagram was sent.
        sent: Time,
        /// Whether the network changed the bytes or the destination.
        damaged: bool,
    },
    /// A datagram was lost in flight.
    Lost {
        /// The sender.
        from: Index,
        /// The receiver, if a process still has the address.
        to: Option<Index>,
        /// The port that the datagram was sent on.
        port: Port,
        /// The reason for the loss.
        reason: DropReason,
    },
    /// A node requested a write to the disk of its process.
    Storing {
        /// The process of the node.
        node: Index,
        /// The slot (a named piece of durable state) to be written.
        slot: Slot,
        /// The serial number of the write.
        serial: u64,
    },
    /// A write to the disk of a process became durable.
    Durable {
        /// The process that owns the disk.
        node: Index,
        /// The slot (a named piece of durable state) that was written.
        slot: Slot,
        /// The serial number of the write.
        serial: u64,
    },
    /// A process is about to receive a tick. A [`Handled`](Self::Handled) event follows.
    Ticked {
        /// The process that receives the tick.
        node: Index,
    },
    /// A process has handled one input. The resulting notices, command results and datagrams precede this
    /// event.
    Handled {
        /// The process that handled the input.
        node: Index,
    },
    /// A network partition began.
    CutMade {
        /// The id with which the partition can be healed.
        id: PartitionId,
        /// The shape of the partition.
        cut: &'a Partition,
    },
    /// A partition healed.
    Healed {
        /// The id of the partition.
        id: PartitionId,
    },
    /// A duplicate process was started, with the id of an existing process.
    Cloned {
        /// The new process.
        node: Index,
        /// The id that both processes have.
        id: NodeId,
    },
    /// A snapshot of a process was taken. The process keeps running.
    Saved {
        /// The process that was saved.
        node: Index,
    },
    /// The disk of a process started or stopped failing all writes.
    DiskChanged {
        /// The process that owns the disk.
        node: Index,
        /// Whether writes now fail.
        fails: bool,
    },
    /// The wall clock of a process was set.
    ClockSet {
        /// The process.
        node: Index,
        /// The new error of its wall clock.
        clock: WallClock,
    },
    /// The network settings or the topology changed.
    NetworkChanged,
    /// A process sent a datagram in a cluster that uses encryption key files. This event has the bytes on the
    /// wire. A [`Sent`](Self::Sent) event follows, with the unencrypted form of the datagram.
    Encrypted {
        /// The sender.
        from: Index,
        /// The bytes on the wire.
        bytes: &'a [u8],
        /// All encryption keys of the run. They must not appear anywhere except in key files.
        keys: &'a [[u8; 32]],
    },
    /// An attacker replays a recorded datagram to a process in an encrypted cluster. A
    /// [`Handled`](Self::Handled) event follows.
    Replayed {
        /// The process.
        to: Index,
        /// The unencrypted form of the datagram.
        bytes: &'a [u8],
    },
    /// A process is about to receive a client request. A [`Handled`](Self::Handled) event follows.
    Requested {
        /// The process.
        node: Index,
        /// The sequence number of the request in the run.
        number: u64,
    },
    /// An application wrote a note to the timeline.
    Noted {
        /// The process of the application.
        node: Index,
        /// The text of the note.
        text: &'a str,
    },
    /// A spoofer sent a datagram that impersonates a process, from the spoofer's own address.
    Forged {
        /// The impersonated process.
        name: Index,
        /// The spoofer's address.
        from: SocketAddr,
        /// The address that the datagram was sent to.
        to: SocketAddr,
        /// The payload.
        bytes: &'a [u8],
        /// What the network did with the datagram.
        fate: Fate,
    },
    /// The disk of a process became slow, or fast again.
    DiskDelayed {
        /// The process that owns the disk.
        node: Index,
        /// The duration of each write, or zero for the default.
        delay: Duration,
    },
    /// A process became subject to a bandwidth or CPU limit, or stopped being affected by such limits. A
    /// lifted limit still affects the process until its queues have drained.
    Limited {
        /// The process.
        node: Index,
        /// Whether a limit now affects the process.
        is_limited: bool,
    },
    /// A process is about to receive the shutdown signal of a rolling restart.
    Signalled {
        /// The process.
        node: Index,
    },
    /// A process exited, and will be restarted. A [`Crashed`](Self::Crashed) event follows.
    Exited {
        /// The process.
        node: Index,
        /// Whether the process was killed, because it did not exit within the grace period of a shutdown.
        was_killed: bool,
    },
    /// An [`App`](crate::App) has submitted a register request. An [`Answered`](Self::Answered) event follows.
    RegisterRequested {
        /// The process of the application.
        node: Index,
        /// The request.
        request: &'a RegisterRequest,
    },
    /// An application gets a rare result. The other events show what its node has really done.
    Injected {
        /// The process of the application.
        node: Index,
        /// The result.
        result: RareResult,
    },
}

/// The state that a restarted process retains from its earlier boots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Memory {
    /// The process retains everything that was durable on its disk.
    Disk,
    /// Each slot (a named piece of durable state) loses its latest write, as if the disk were restored from a
    /// backup.
    StaleDisk,
    /// The disk is empty. The wall clock is correct, so the [epoch](crate::low_level::Epochs) is still higher than in
    /// earlier boots.
    Amnesia,
    /// The disk is empty and the wall clock was set back, so the process starts with a low
    /// [epoch](crate::low_level::Epochs). With [`Epochs::Boots`](crate::low_level::Epochs::Boots), the epoch is about the same as
    /// in the first boot.
    AmnesiaClockBack,
    /// The process and its disk resume from the latest snapshot ([`Op::Save`](crate::Op::Save)), like a
    /// virtual machine. The process does not boot again, and is notified if its address has changed.
    Snapshot,
    /// The disk comes from a member of a different cluster with the same name. The disk contains a member
    /// map, a KV key, and a roster (list of voters) with a higher version than the roster of this cluster.
    ForeignDisk,
    /// The process boots with the disk of its latest snapshot ([`Op::Save`](crate::Op::Save)), like a host
    /// that was off for a long time or restored from a backup. Without a snapshot, the disk is empty.
    SavedDisk,
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disk => "with its disk",
            Self::StaleDisk => "with a stale disk",
            Self::SavedDisk => "with the disk of its snapshot",
            Self::Amnesia => "with an empty disk",
            Self::AmnesiaClockBack => "with an empty disk and its clock set back",
            Self::Snapshot => "from its snapshot",
            Self::ForeignDisk => "with the disk of another cluster",
        })
    }
}
