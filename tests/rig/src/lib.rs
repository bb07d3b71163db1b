//! The rig with which bruit tests itself: the generators of fault plans, the bodies of the fuzz targets, sweeps, and
//! the experiments of papers.

pub mod bytes;
#[cfg(feature = "cli")]
pub mod cli;
pub mod faults;

use bruit_sim::{checks, network};
use bruit_test::internal::{base, kernel, process};
