//! The checks of the store: CK1 to CK3, and CK9. That the frontiers of all maps agree in the end is part of CM7.

mod copies;
mod current;
mod map_validity;
mod watched;

pub(super) use copies::Copies;
pub(super) use current::CurrentMaps;
pub(super) use map_validity::MapValidity;
pub(super) use watched::Watched;
