//! The methods of the handle that have a successor.

use crate::handle::Bruit;

/// # Superseded
///
/// These methods keep working, but new code should use their successors.
impl Bruit {
    bruit_driver::leader_methods!(@superseded);
}
