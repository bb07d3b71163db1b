//! Records the warnings that services log, for the explanation of a failure.

use core::cell::Cell;
use core::fmt::{self, Write as _};
use std::sync::{Arc, Mutex};

use bruit_core::Time;
use bruit_core::text::escaped;
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

use super::machine::lock;
use crate::base::Index;
use crate::timeline::Line;

/// The number of warnings that an explanation shows. It keeps the latest ones.
const WARNINGS_MAX: usize = 12;

thread_local! {
    /// The process that runs on this thread, and the time of its step.
    pub(super) static CURRENT_STEP: Cell<(Index, Time)> = const { Cell::new((Index(0), Time::ZERO)) };
}

/// Calls `run`, and returns the latest warnings and errors that it has logged on this thread.
pub(super) fn capture(run: &mut dyn FnMut()) -> Vec<Line> {
    let recorder = Arc::new(Recorder::default());
    tracing::subscriber::with_default(Arc::clone(&recorder), run);
    core::mem::take(&mut lock(&recorder.0))
}

#[derive(Debug, Default)]
struct Recorder(Mutex<Vec<Line>>);

impl Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // The explanation already has a line for each of the node's own events.
        let is_from_node = metadata.target().starts_with("bruit::") && metadata.target() != "bruit::tasks";
        metadata.is_event() && *metadata.level() <= Level::WARN && !is_from_node
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = "logs:".to_owned();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                _ if event.metadata().target() == "bruit::tasks" => Ok(()),
                name => write!(text, " {name}={value:?}"),
            };
        });

        let (node, at) = CURRENT_STEP.get();
        let mut lines = lock(&self.0);
        if lines.len() == WARNINGS_MAX {
            lines.remove(0);
        }
        lines.push(Line { at, node: Some(node), kind: "log", text: escaped(&text) });
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
