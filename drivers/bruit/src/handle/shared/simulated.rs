//! The simulator's access to the shared state.

use bruit_core::{Node, Slot, Time};

use super::{Shared, WakeUp};
use crate::base::trouble::Trouble;
use crate::platform::simulator::SimulatedNode;

impl<W: WakeUp> SimulatedNode for Shared<W> {
    fn lend(&self) -> (Box<Node>, Option<Time>) {
        let mut driver = self.lock();
        let wake = driver.next_wake();
        (driver.node.0.take().expect("the simulator returns the node before each step"), wake)
    }

    fn give_back(&self, node: Box<Node>) {
        self.lock().node.0 = Some(node);
    }

    fn confirm_write(&self, slot: Slot, serial: u64) {
        self.on_stored(slot, serial, Ok(()));
    }

    fn report(&self, trouble: Trouble) {
        self.report_trouble(trouble);
    }

    fn stop(&self) {
        self.halt();
    }
}
