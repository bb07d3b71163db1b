//! When each process wins and loses a lease. A notice shows that only once the application leads (rule E39).

use bruit_core::sorted::SortedMap;
use bruit_core::{Notice, election::Leadership};

use crate::base::Index;
use crate::checks::nodes::Nodes;
use crate::kernel::Happening;

#[derive(Clone, Debug, Default)]
pub(crate) struct Elections {
    /// The tokens of the leaders whose applications do not lead yet.
    unnotified: SortedMap<Index, u64>,
    /// The process whose lease the current event has changed, and the token of its new one.
    pub(crate) change: Option<(Index, Option<u64>)>,
}

impl Elections {
    pub(super) fn observe(&mut self, event: &Happening<'_>, nodes: &dyn Nodes) {
        self.change = match *event {
            Happening::Notice { node, notice: &Notice::Leadership(Leadership::Leading { token }) } => {
                (self.unnotified.remove(&node) != Some(token)).then_some((node, Some(token)))
            }
            Happening::Notice { node, notice: Notice::Leadership(_) } => {
                (!self.unnotified.contains_key(&node)).then_some((node, None))
            }
            Happening::Handled { node } => self.on_handled(node, nodes),
            Happening::Crashed { node } => self.unnotified.remove(&node).and(None),
            _ => None,
        };
    }

    fn on_handled(&mut self, index: Index, nodes: &dyn Nodes) -> Option<(Index, Option<u64>)> {
        let node = nodes.node(index)?;
        let elected = node.election().elected_token(node.now());
        let known = self.unnotified.get(&index).copied();
        if elected == known {
            return None;
        }

        self.unnotified.remove(&index);
        let unnotified = elected.filter(|_| node.election().token(node.now()).is_none());
        self.unnotified.extend(unnotified.map(|token| (index, token)));
        unnotified.or(known).map(|_| (index, unnotified))
    }
}
