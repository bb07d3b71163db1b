//! Records the commands, notices and other events of each process as text.

use std::collections::VecDeque;

use bruit_core::{Notice, Time};

use crate::base::Index;
use crate::kernel::Happening;
use crate::timeline::{Detail, line};

/// The description of one event.
#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) at: Time,
    /// The affected process, or `None` for a cluster-wide event.
    pub(super) node: Option<Index>,
    pub(super) text: String,
}

/// The maximum number of recorded events. The oldest are discarded first.
const EVENTS_MAX: usize = 50_000;

/// The events so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Events(pub(super) VecDeque<Event>);

impl Events {
    /// Records an event. Skips successful command results. Also skips membership notices, because `Opinions`
    /// records them.
    pub(super) fn observe(&mut self, happening: &Happening<'_>, at: Time) {
        if let Happening::Notice { notice: Notice::Member { .. }, .. }
        | Happening::Answered { answer: Ok(_), .. } = happening
        {
            return;
        }

        let Some((node, _, text)) = line(happening, Detail::Notices) else { return };
        if self.0.len() == EVENTS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Event { at, node, text });
    }
}
