//! Counts what each member sends, to diagnose a full link.

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::wire::{Kind, describe};

/// The number of rows that a summary shows.
const SHOWN_ROWS: usize = 4;

/// The bytes of each member's datagrams, by the kinds of their messages.
#[derive(Default)]
pub(crate) struct Census(BTreeMap<usize, BTreeMap<BTreeSet<Kind>, f64>>);

impl Census {
    pub(crate) fn count(&mut self, sender: usize, datagram: &[u8], size: f64) {
        let kinds = describe(datagram).expect("nodes send valid datagrams").kinds().collect();
        *self.0.entry(sender).or_default().entry(kinds).or_default() += size;
    }

    /// Describes the traffic of the member that has sent most, if the census covers this many seconds.
    pub(crate) fn summarise(&self, seconds: f64) -> String {
        let total = |rows: &BTreeMap<_, f64>| rows.values().sum::<f64>();
        let busiest = self.0.iter().max_by(|one, other| total(one.1).total_cmp(&total(other.1)));
        let Some((member, rows)) = busiest else { return String::new() };

        let mut text = format!("m{member} sends {:.0} kB/s", total(rows) / seconds / 1e3);
        let mut rows: Vec<_> = rows.iter().collect();
        rows.sort_by(|one, other| other.1.total_cmp(one.1));
        for (kinds, bytes) in rows.into_iter().take(SHOWN_ROWS) {
            text += &format!(", {:.0} {kinds:?}", bytes / seconds / 1e3);
        }
        text
    }
}
