//! Finds the addresses of other members, in DNS and in the peers file.

pub(crate) mod dns;
pub(crate) mod peers_file;
pub(crate) mod sources;
