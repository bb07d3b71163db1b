//! Each driver crate re-exports the types that the manual uses at its root.

/// Imports the names from each crate. The test passes if it compiles.
macro_rules! assert_root_exports {
    ($($driver:ident)*) => {$(
        mod $driver {
            #![expect(unused_imports, reason = "they are only looked up")]
            use ::$driver::{
                Admission, AdmissionPolicy, Answer, Broadcast, BroadcastConfig, Bruit, Builder, Change, Clock,
                Command, Config, ConfigError, Direction, DriverNotice, DriverStats, ElectionConfig, ElectionMode,
                Expect, Field, FirstPhase, Follow, Follower, Hearsay, History, Holding, Incarnation, Interface,
                JoinError, JournalSettings, Leadership, Member, MemberChange, MemberState, MembershipConfig,
                Message, MessageId, Messages, Node, NodeId, NodeStatus, Notice, Notices, Obituary, Order, Pending,
                PersistSeen, Phase, PingId, QuorumConfig, QuorumState, Ratio, Reached, Reason, RecvError, Rejected,
                Repair, Roster, RosterChange, RosterVersion, Rounds, Rule, Seat, Slot, Snapshot, Source, Standing,
                StartError, Stats, Status, StoreConfig, StoreUpdate, Tags, Time, Traced, Trouble, Value,
                ValueError, Version, Placement, Shard, ShardChange, ShardSet, Shards, ShardsState,
                Fence, Recovery, Register, RegisterError, RegisterErrorKind, RegisterState, Registers,
                View, Views, Write, bruit_core::limits, core::wire,
            };
        }
    )*};
}

assert_root_exports!(bruit_tokio bruit_udp);
