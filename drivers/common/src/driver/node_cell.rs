//! The driver's node, which a simulator can take while no task of the process runs.

use std::ops::{Deref, DerefMut};

use bruit_core::Node;

const LENT: &str = "a bruit handle was used outside its simulated process; keep handles out of the shared \
                    state, and read nodes with `run.nodes()`";

#[derive(Debug)]
pub(crate) struct NodeCell(pub(crate) Option<Box<Node>>);

impl NodeCell {
    pub(super) const fn get(&self) -> &Node {
        self.0.as_ref().expect(LENT)
    }
}

impl Deref for NodeCell {
    type Target = Node;

    fn deref(&self) -> &Node {
        self.get()
    }
}

impl DerefMut for NodeCell {
    fn deref_mut(&mut self) -> &mut Node {
        self.0.as_mut().expect(LENT)
    }
}
