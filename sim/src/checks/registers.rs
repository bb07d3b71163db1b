//! The checks of registers: CR1 to CR8.

mod copies;
mod data_loss;
mod grants;
mod history;
mod linearizable;
mod operation;
mod outages;
mod progress;
mod removals;
mod replaced;
mod results;
mod silence;
mod traffic;
mod watches;

pub(super) use copies::KeptCopies;
pub use data_loss::{DataLoss, starts_history};
pub(super) use linearizable::Linearizable;
pub use operation::is_committed;
pub(super) use outages::JustifiedOutages;
pub(super) use progress::RegisterProgress;
pub(super) use removals::SafeRemovals;
pub(super) use replaced::ReplacedHolders;
pub(super) use results::OneResult;
pub(super) use silence::RegisterSilence;
pub(super) use traffic::has_register_messages;

#[cfg(test)]
mod tests {
    pub(crate) mod histories;
}
