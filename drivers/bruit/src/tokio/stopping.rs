//! The nodes that are still stopping on their dedicated threads.
//!
//! Dropping the last handle must not block, so the thread releases the port and the state directory a little
//! later. A new node waits for that, because it may need both.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use crate::base::waiters::Topic;
use crate::driver::Driver;
use crate::handle::shared::{Shared, WakeUp as _};
use crate::tokio::wake::{TaskWakeUp, until};

type Nodes = Vec<Weak<Shared<TaskWakeUp>>>;

static STOPPING: Mutex<Nodes> = Mutex::new(Vec::new());

fn nodes() -> MutexGuard<'static, Nodes> {
    let mut nodes = STOPPING.lock().unwrap_or_else(PoisonError::into_inner);
    nodes.retain(|node| node.strong_count() > 0);
    nodes
}

/// Records a node whose last handle was dropped. A node on the application's runtime is skipped, because that
/// runtime may never run again.
pub(crate) fn register(shared: &Arc<Shared<TaskWakeUp>>) {
    if !shared.wake_up().shares_runtime() {
        nodes().push(Arc::downgrade(shared));
    }
}

/// Waits until all recorded nodes have ended. A node waits for its disk for at most ten seconds.
pub(crate) async fn wait_for_all() {
    let stopping: Vec<_> = nodes().iter().filter_map(Weak::upgrade).collect();
    for shared in stopping {
        until(&shared, Topic::Status, Driver::has_ended).await;
    }
}
