//! Many registers at rest, with the members that watch or list them.

use bruit_core::registers::{RegisterRequest, RequestId};
use bruit_core::{Answer, Command, Write};

use super::Context;
use crate::situations::load::{Load, Usage};

/// It follows the keys of all tasks, which begin with a digit.
pub(super) const STOCK_PREFIX: &str = "stock/";
const BATCH_KEYS: usize = 100;
const VALUE_BYTES: usize = 100;
/// The shortest time between two lists. Without it, a quicker release would seem to cost more traffic.
const LIST_INTERVAL: f64 = 5.0;

/// The requests of the first member of a load, one at a time: it writes the registers, and may then list them
/// forever. They are not measured, because only their effect on the others matters.
pub(super) struct LargePrefix {
    written: usize,
    keys: usize,
    next_list_at: f64,
    in_flight: Option<RequestId>,
}

impl LargePrefix {
    pub(super) fn start(load: &Load, cx: &mut Context<'_, '_>) -> Self {
        if load.usage == Usage::Watches {
            cx.submit(Command::WatchRegisters(String::new()));
        }

        let is_first = load.members[0] == cx.member;
        let keys = if is_first { load.keys } else { 0 };
        let next_list_at =
            if is_first && load.usage == Usage::ReadsBesideLists { 0.0 } else { f64::INFINITY };
        Self { written: 0, keys, next_list_at, in_flight: None }
    }

    pub(super) fn on_turn(&mut self, cx: &mut Context<'_, '_>) {
        if self.in_flight.is_some() || self.written >= self.keys && cx.now() < self.next_list_at {
            return;
        }

        let put = |number| Write::put(format!("{STOCK_PREFIX}{number}"), vec![1; VALUE_BYTES]);
        let request = if self.written < self.keys {
            RegisterRequest::write((self.written..self.written + BATCH_KEYS).map(put))
        } else {
            self.next_list_at = cx.now() + LIST_INTERVAL;
            RegisterRequest::list(STOCK_PREFIX)
        };
        if let Some(Answer::Requested(id)) = cx.submit(Command::Register(request)) {
            self.in_flight = Some(id);
        }
    }

    /// Returns whether the result is that of this type's request.
    pub(super) fn on_result(&mut self, id: RequestId, is_success: bool, cx: &mut Context<'_, '_>) -> bool {
        let is_own = self.in_flight.take_if(|own| *own == id).is_some();
        if is_own && is_success && self.written < self.keys {
            self.written += BATCH_KEYS;
            self.on_turn(cx);
        }
        is_own
    }
}
