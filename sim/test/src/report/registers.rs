//! Records the register requests of all members.

use std::collections::VecDeque;

use bruit_core::Time;
use serde::Serialize;

use super::columns::micros;
use crate::explain::registers::{RegisterCall, RegisterCalls};
use crate::kernel::Happening;

/// The maximum number of successful, of failed and of pending requests on the page. The latest are kept.
const CALLS_MAX: usize = 200;
/// The maximum number of characters in the description of a request.
const TEXT_CHARS_MAX: usize = 300;

#[derive(Debug, Default)]
pub(super) struct Registers {
    calls: RegisterCalls,
    succeeded: VecDeque<CallData>,
    failed: VecDeque<CallData>,
}

/// A request, in the format of the page's script. Times are in microseconds.
#[derive(Clone, Debug, Serialize)]
pub(super) struct CallData {
    member: u32,
    from: u64,
    until: Option<u64>,
    succeeded: bool,
    text: String,
}

impl CallData {
    fn new(call: &RegisterCall, until: Option<Time>) -> Self {
        let text = call.text().chars().take(TEXT_CHARS_MAX).collect();
        Self {
            member: call.node.0,
            from: micros(call.since),
            until: until.map(micros),
            succeeded: call.has_succeeded,
            text,
        }
    }
}

impl Registers {
    pub(super) fn observe(&mut self, happening: &Happening<'_>, now: Time) {
        for call in self.calls.observe(happening, now) {
            let ended = if call.has_succeeded { &mut self.succeeded } else { &mut self.failed };
            if ended.len() == CALLS_MAX {
                ended.pop_front();
            }
            ended.push_back(CallData::new(&call, Some(now)));
        }
    }

    pub(super) fn data(&self) -> Vec<CallData> {
        let pending = self.calls.pending().take(CALLS_MAX).map(|call| CallData::new(call, None));
        self.succeeded.iter().chain(&self.failed).cloned().chain(pending).collect()
    }
}
