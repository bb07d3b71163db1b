//! The checks of the simulator itself: CS2, CS3, CS5, CS8, CS10 and CS11.

mod bookkeeping;
mod causality;
mod codec;
mod conservation;
mod send_rate;
mod silence;

pub(super) use bookkeeping::Bookkeeping;
pub(super) use causality::Causality;
pub(super) use codec::Codec;
pub(super) use conservation::Conservation;
pub(super) use send_rate::SendRate;
pub(super) use silence::Silence;

#[cfg(test)]
mod tests;
