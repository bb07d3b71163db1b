//! Exhaustive checks of the rules for the waits after a start (rules E3, E25 and E28).
//!
//! The model of lease changes runs the real waits. The others are abstract, because their rules concern disks, files
//! and kernels. Each must be safe as specified, and unsafe with any one of its flaws.

#[cfg(any(clippy, not(debug_assertions)))]
mod lease_change;
#[cfg(any(clippy, not(debug_assertions)))]
mod successor;
mod uptime;
#[cfg(any(clippy, not(debug_assertions)))]
mod voters;

use core::fmt::Debug;
use core::hash::Hash;

use stateright::{Checker, HasDiscoveries, Model};

/// Returns whether all properties of a model hold in every state.
fn is_safe<M>(model: M) -> bool
where
    M: Model + Debug + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let name = std::format!("{model:?}");
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    std::eprintln!("{name}: {} states", checker.unique_state_count());
    for (property, path) in checker.discoveries() {
        std::eprintln!("  not always \"{property}\": {:?}", path.into_actions());
    }
    checker.discoveries().is_empty()
}
