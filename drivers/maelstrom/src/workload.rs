//! The workloads of Maelstrom that a node serves.

/// The requests that clients send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Broadcasts of values and reads, in equal numbers; then one read at each node.
    #[default]
    Broadcast,
    /// Strings that the node must echo.
    Echo,
    /// Ids that must be unique.
    UniqueIds,
    /// A set to which elements are added.
    GSet,
    /// A counter that only grows.
    GCounter,
    /// A counter that can be incremented and decremented.
    PnCounter,
}

impl Workload {
    /// Whether clients add numbers and read their sum.
    #[must_use]
    pub const fn is_counter(self) -> bool {
        matches!(self, Self::GCounter | Self::PnCounter)
    }
}
