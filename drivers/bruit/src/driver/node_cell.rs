//! The driver's node, which a simulator can take while no task of the process runs.

use std::ops::{Deref, DerefMut};

use bruit_core::Node;

const NODE_LENT_MESSAGE: &str = "a bruit handle was used outside its simulated process; keep handles out of the shared \
                    state, and read nodes with `run.nodes()`";

#[derive(Debug)]
pub(crate) struct NodeCell(pub(crate) Option<Box<Node>>);

impl NodeCell {
    pub(super) const fn get(&self) -> &Node {
        self.0.as_ref().expect(NODE_LENT_MESSAGE)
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
        self.0.as_mut().expect(NODE_LENT_MESSAGE)
    }
}
