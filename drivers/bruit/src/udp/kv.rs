//! The handle to the KV store.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::base::waiters::Topic;
use crate::driver::FlushTarget;
use crate::handle::shared::Shared;
use crate::udp::follow::KvWatch;
use crate::udp::wake::{ThreadWakeUp, flush, wait};

/// A handle to the cluster-wide key-value store, returned by [`Bruit::kv`](super::Bruit::kv).
///
/// Any member can write, delete and watch any key, and a value outlives the member that wrote it. The store
/// is eventually consistent: reads come from the local replica, the last write wins, and anti-entropy
/// reconciles the replicas after a partition.
///
/// [`Bruit::put`](super::Bruit::put) and [`Bruit::get`](super::Bruit::get) use a different store, the member
/// maps. This handle does not keep the node running.
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::{Bruit, Config};
/// # use bruit::data::{KvUpdate, Write};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let (bruit, _notices) = Bruit::bind("127.0.0.1:7000", "web-1", Config::lan("shop"))?;
/// let kv = bruit.kv();
/// kv.put("flags/dark-mode", "on")?;
/// kv.complete(Duration::from_secs(10)); // wait for the initial sync
/// let seen = kv.entry("config");
/// kv.write([Write::put("config", "new").expect(seen.into())])?; // fails if the key has changed locally
/// for update in kv.watch("flags/") {
///     if let KvUpdate::Changed(change) = update {
///         println!("{} has changed", change.key);
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[doc(alias = "eventually consistent", alias = "last write wins", alias = "anti-entropy")]
#[derive(Clone, Debug)]
pub struct Kv {
    shared: Arc<Shared<ThreadWakeUp>>,
}

impl Kv {
    pub(crate) const fn new(shared: Arc<Shared<ThreadWakeUp>>) -> Self {
        Self { shared }
    }

    /// Waits up to `within` for the initial sync, in which this member fetches the existing keys from other
    /// members. The sync takes a few seconds after startup. Returns `false` on timeout.
    ///
    /// Until the sync completes, existing keys may appear to be missing, and conditional writes are rejected.
    ///
    /// If all members have just started, the sync takes ten probe intervals. A member without seeds or peers
    /// waits 12 s in `lan`, so that its cluster can contact it first. A member whose seeds do not respond
    /// waits until it makes contact. So does one whose voter list names another member, unless it is a listed
    /// voter without seeds.
    ///
    /// If its seeds resolve to no address, or only to its own, a member first waits 10 s for others to appear
    /// in DNS.
    #[doc(alias = "initial sync")]
    pub fn complete(&self, within: Duration) -> bool {
        wait(&self.shared, Topic::Kv, within, |driver| driver.node().kv().is_complete())
            .node()
            .kv()
            .is_complete()
    }

    /// Waits until this member's disk has all writes so far, so that they survive its crash.
    ///
    /// Without a flush, a write is stored after `store.persist_after`. Concurrent flushes share one disk write. A
    /// member without a state directory returns immediately. The call does not wait for other members.
    ///
    /// # Errors
    /// The disk has failed or has not responded within 8 s, or the member has stopped. The writes stay visible, and
    /// may be stored later.
    #[doc(alias = "fsync")]
    pub fn flush(&self) -> io::Result<()> {
        flush(&self.shared, FlushTarget::Kv)
    }

    kv_methods!();
}
