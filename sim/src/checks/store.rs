//! The checks of member maps: CK1, CK2, CK9 and CK10. CM7 checks that all map versions eventually agree.

mod arrivals;
mod copies;
mod current;
mod map_validity;

pub(super) use arrivals::Arrivals;
pub(super) use copies::Copies;
pub(super) use current::CurrentMaps;
pub(super) use map_validity::MapValidity;
