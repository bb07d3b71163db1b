//! The interface between a driver and `bruit-test`. It is not part of the stable API.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bruit_core::{Action, Command, Node, Notice, Slot, Time};

use crate::base::trouble::Trouble;

/// A simulated host. It replaces the state directory and observes the node, and the driver starts no thread.
pub trait Simulator {
    /// Returns the simulated host's value of an environment variable.
    fn variable(&self, _name: &str) -> Option<String> {
        None
    }

    /// Returns how long the driver must hold the next register request back.
    fn request_delay(&self) -> Option<Duration> {
        None
    }

    /// Returns the actions with which the simulator answers a command instead of the node.
    fn intercept(&self, _command: &Command, _node: &Node) -> Option<Vec<Action<'static>>> {
        None
    }

    /// Returns the notice that the application gets instead of this one.
    fn replace(&self, _notice: &Notice<'_>, _node: &mut Node) -> Option<Notice<'static>> {
        None
    }

    /// Calls `drop_notices` if the readers must fall behind. It returns whether they have lost anything.
    fn let_readers_lag(&self, _drop_notices: &mut dyn FnMut() -> bool) {}

    /// Opens the simulated state directory, and returns its contents.
    fn open_state_dir(&self) -> Vec<(Slot, Vec<u8>)>;

    /// Registers a node with the simulator once the node has started.
    fn attach(&self, node: Arc<dyn SimulatedNode>);

    /// Passes an action of the node to the simulator, which must carry out any disk write. The driver is
    /// locked during the call.
    fn on_action(&self, action: &Action<'_>);

    /// Waits until no disk write is pending.
    fn poll_flushed(&self, cx: &mut Context<'_>) -> Poll<()>;
}

/// The simulator's access to a running driver.
pub trait SimulatedNode: fmt::Debug + Send + Sync {
    /// Moves the node out of the driver, so that the simulator can inspect it. Also returns the time of the
    /// node's next tick.
    fn lend(&self) -> (Box<Node>, Option<Time>);

    /// Returns the node to the driver. This must precede any other use of the driver.
    fn give_back(&self, node: Box<Node>);

    /// Confirms a disk write.
    fn confirm_write(&self, slot: Slot, serial: u64);

    /// Notifies the application of a non-fatal error.
    fn report(&self, trouble: Trouble);

    /// Stops the node without a leave.
    fn stop(&self);
}
