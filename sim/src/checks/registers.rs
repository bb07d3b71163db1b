//! The checks of registers: CR1 to CR4.

mod data_loss;
mod history;
mod linearizable;
mod operation;
mod progress;
mod results;
mod silence;
#[cfg(test)]
mod test_histories;
mod traffic;

pub(crate) use data_loss::{DataLoss, Exemption};
pub(super) use linearizable::Linearizable;
pub(crate) use operation::is_committed;
pub(super) use progress::RegisterProgress;
pub(super) use results::OneResult;
pub(super) use silence::RegisterSilence;
