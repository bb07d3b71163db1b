//! The name of each operation.

use super::Op;

/// Generates the name lookup and the list of all names from one table, so that the compiler reports a missing
/// operation.
macro_rules! names {
    ($($variant:ident => $name:literal,)*) => {
        impl Op {
            /// The names of all operations.
            #[doc(hidden)]
            pub const ALL_NAMES: &'static [&'static str] = &[$($name),*];

            /// Returns the name of the operation in scenarios and plans.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self {
                    $(Self::$variant { .. } => $name,)*
                }
            }
        }
    };
}

names! {
    Spawn => "spawn",
    Partition => "partition",
    Heal => "heal",
    HealAll => "heal-all",
    Crash => "crash",
    Restart => "restart",
    Pause => "pause",
    Resume => "resume",
    Move => "move",
    Clone => "clone",
    TakeOver => "take-over",
    Replace => "replace",
    Save => "save",
    Copy => "copy",
    WallClock => "wall-clock",
    Disk => "disk",
    Inbox => "inbox",
    ClockRate => "clock-rate",
    LateTicks => "late-ticks",
    Network => "network",
    Join => "join",
    SetMeta => "set-meta",
    RemovePeer => "remove-peer",
    Answers => "answers",
    Admit => "admit",
    Leave => "leave",
    Broadcast => "broadcast",
    Write => "write",
    Roster => "roster",
    Leader => "leader",
    AddPeer => "add-peer",
    Command => "command",
    Kv => "kv",
    Voters => "voters",
    KeyFile => "key-file",
    Rotate => "rotate",
    Replay => "replay",
    Interface => "interface",
    Readdress => "readdress",
    Nat => "nat",
    Service => "service",
    Spoof => "spoof",
    Learn => "learn",
    Every => "every",
    PauseLeader => "pause-leader",
    BreakLink => "break-link",
    Set => "set",
    SetFor => "set-for",
    TinyLimits => "tiny-limits",
    NameVoters => "name-voters",
    NewCluster => "new-cluster",
    Reboots => "reboots",
    WithoutCoordination => "without-coordination",
    MembershipOnly => "membership-only",
    HandOver => "hand-over",
    OpenShards => "open-shards",
    ShardWeight => "shard-weight",
    DiskDelay => "disk-delay",
    AwaitLeader => "await-leader",
    CrashLoop => "crash-loop",
    LinkRate => "link-rate",
    EventCost => "event-cost",
    Query => "query",
    QueryTo => "query-to",
    Request => "request",
    Lose => "lose",
    ToggleLock => "toggle-lock",
    Expect => "expect",
    Register => "register",
    RecoverRegisters => "recover-registers",
    HealQuorumFirst => "heal-quorum-first",
    ShardRequest => "shard-request",
    CrashAtWrite => "crash-at-write",
    SetLease => "set-lease",
    Arrive => "arrive",
    Depart => "depart",
    CancelRequests => "cancel-requests",
    StopIfApproved => "stop-if-approved",
    RareResults => "rare-results",
    DelayRequests => "delay-requests",
}
