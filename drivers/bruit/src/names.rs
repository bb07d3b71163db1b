//! The public names that both drivers share. The crate's root and each driver re-export them.

// Rustdoc would show every hidden name of the core if it were inlined.
pub use crate::handle::request::Request;
pub use crate::handle::tasks::TaskResult;
pub use crate::monitoring::metrics::Metrics;
pub use crate::schedule::Schedule;
pub use crate::subscriptions::messages::Message;
pub use crate::subscriptions::notices::DriverNotice;
#[doc(no_inline)]
pub use bruit_core as core;
#[doc(inline)]
pub use bruit_core::shards::ShardSet;
#[doc(inline)]
pub use bruit_core::{Config, Expect, Layers, Member, NodeId, Notice, Query, Readiness};

/// The settings of a node, and its encryption keys.
pub mod settings {
    pub use crate::disk::journal::JournalSettings;
    pub use crate::disk::keyring::{KeyFile, Retire};
    pub use crate::platform::entropy::new_key;
    pub use crate::socket::membership::Interface;
    #[doc(inline)]
    pub use bruit_core::broadcast::{FirstPhase, History, Order, PersistSeen, Repair};
    #[doc(inline)]
    pub use bruit_core::{
        AdmissionPolicy, BroadcastConfig, ElectionConfig, ElectionMode, Key, KeyId, Keyring,
        MembershipConfig, QuorumConfig, RegistersConfig, StoreConfig,
    };
}

/// The details of members, and snapshots of the membership.
pub mod membership {
    pub use crate::discovery::sources::Source;
    pub use crate::driver::live::LiveView;
    pub use crate::handle::methods::LeftPermanently;
    pub use crate::subscriptions::view::View;
    #[doc(inline)]
    pub use bruit_core::Staleness;
    #[doc(inline)]
    pub use bruit_core::{
        Admission, FailureReport, Incarnation, MemberChange, MemberState, Placement, Route, Tags,
    };
}

/// The options and results of broadcasts and queries.
pub mod messaging {
    pub use crate::subscriptions::responses::{QueryEnd, Response};
    #[doc(inline)]
    pub use bruit_core::broadcast::{Pending, Reached};
    #[doc(inline)]
    pub use bruit_core::{Broadcast, MessageId, Reply};
}

/// The values of the KV store, the member maps and the registers.
pub mod data {
    pub use crate::driver::live::MemberMap;
    pub use crate::subscriptions::follow::{KvUpdate, StoreUpdate};
    #[doc(inline)]
    pub use bruit_core::admin::{RegisterReport, RegisterUsage};
    #[doc(inline)]
    pub use bruit_core::kv::{Change as KvChange, Entry as KvEntry};
    #[doc(inline)]
    pub use bruit_core::registers::{
        Fence, Recovery, Register, RegisterRequest, RegisterResponse, RegisterSnapshot, RegisterState,
    };
    #[doc(inline)]
    pub use bruit_core::store::{Change, Holding, Snapshot, Value};
    #[doc(inline)]
    pub use bruit_core::{Version, Write, WriteKind};
}

/// The states of the quorum, the leader, locks and shards, and the roster of voters.
pub mod coordination {
    pub use crate::driver::LockHolder;
    pub use crate::schedule::{RunState, ScheduleStatus};
    #[doc(inline)]
    pub use bruit_core::election::Leadership;
    #[doc(inline)]
    pub use bruit_core::locks::{LockQueue, LockState};
    #[doc(inline)]
    pub use bruit_core::quorum::{
        NodeStatus, QuorumState, Reason, Roster, RosterChange, RosterVersion, Rule, Seat,
    };
    #[doc(inline)]
    pub use bruit_core::shards::{ShardChange, ShardsState};
}

/// The error types.
pub mod errors {
    pub use crate::base::trouble::{BadLine, Trouble};
    pub use crate::error::lock_wait::{LockWait, LockWaitKind};
    pub use crate::error::register::RegisterError;
    pub use crate::error::{AcquireError, JoinError, RequestError, RotateError, StartError, ValueError};
    pub use crate::monitoring::stop::StopReason;
    pub use crate::schedule::ScheduleError;
    pub use crate::subscriptions::notices::RecvError;
    #[doc(inline)]
    pub use bruit_core::admin::AdminError;
    #[doc(inline)]
    pub use bruit_core::registers::RegisterError as RegisterErrorKind;
    #[doc(inline)]
    pub use bruit_core::{ConfigError, Rejected};
}

/// Counters, status and tracing.
pub mod diagnostics {
    pub use crate::base::clock::Clock;
    pub use crate::handle::stats::{DriverStats, Status};
    pub use crate::monitoring::health::{HealthWarning, WarningId};
    pub use crate::monitoring::metrics::Metric;
    pub use crate::socket::trace::{Direction, Traced};
    #[doc(no_inline)]
    pub use bruit_core::{Answer, Command, Node};
    #[doc(inline)]
    pub use bruit_core::{Phase, PingId, Slot, Stats, Time};
}

/// Transports other than UDP.
pub mod transport {
    pub use crate::options::Transport;
    pub use crate::platform::memory::MemoryNetwork;
    pub use crate::platform::runtime::{Socket, Waiting};
}
