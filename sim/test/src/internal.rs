//! What `bruit-sim` needs beyond the public interface. It is not part of the stable API.
//!
//! Each module here mirrors one of this crate, and exports its items that are `pub` but hidden.

pub use crate::kernel::cluster::{ClusterFields, ProcessEntry};
pub use crate::network::topology::Topology;
pub use crate::process::host::{Archive, Disk, Host};
pub use crate::process::writer::Writer;
pub use crate::report::opinions::Opinion;
pub use crate::report::promises::promise;

pub mod base {
    pub use crate::base::*;
}

pub mod kernel {
    pub use crate::kernel::*;
}

pub mod process {
    pub use crate::process::*;
}

pub mod shrink {
    pub use crate::shrink::renumber::IndexMapping;
    pub use crate::shrink::search::{DEADLINE, Deadline, FailedRun, Search};
    pub use crate::shrink::subject::{Subject, map_all};
}

pub mod faults {
    pub mod basic {
        pub use crate::faults::basic::*;
    }
    pub mod churn {
        pub use crate::faults::churn::*;
    }
    pub mod overrides {
        pub use crate::faults::overrides::*;
    }
    pub mod pieces {
        pub use crate::faults::pieces::*;
    }
    pub mod settings {
        pub use crate::faults::settings::*;
    }
    pub mod start {
        pub use crate::faults::start::*;
    }
    pub mod validate {
        pub use crate::faults::validate::*;
    }
}
