//! The names that the documents use stand at the root of each driver's crate.

/// Imports the names from each of these crates. That it compiles is the test.
macro_rules! at_the_root_of {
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
                View, Views, Write, bruit_core::limits, core::wire,
            };
        }
    )*};
}

at_the_root_of!(bruit_tokio bruit_udp);
