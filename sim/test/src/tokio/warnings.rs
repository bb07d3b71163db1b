//! Collects the warnings of a test from all its runs.

use std::sync::Mutex;

use bruit_core::sorted::SortedMap;

use super::machine::lock;
use crate::testing::failure::warn;

/// The problems that fail no run. For each kind, it keeps the first warning of the lowest seed.
#[derive(Debug, Default)]
pub(super) struct Warnings(Mutex<SortedMap<&'static str, (u64, String)>>);

impl Warnings {
    pub(super) fn add(&self, kind: &'static str, seed: u64, text: String) {
        let mut warnings = lock(&self.0);
        if warnings.get(kind).is_none_or(|(first, _)| seed < *first) {
            warnings.insert(kind, (seed, text));
        }
    }

    pub(super) fn print(&self) {
        for (seed, text) in lock(&self.0).values() {
            warn(&format!("seed {seed}: {text}"));
        }
    }
}
