//! Writes the changes of the table early on request (rule D14).

use super::Kv;
use crate::transport::context::Ctx;

impl Kv {
    /// Starts to store all changes, and returns their number. That is zero if the table is not persisted.
    pub(crate) fn start_flush(&mut self, cx: &mut Ctx<'_>) -> u64 {
        if !self.disk.is_used() {
            return 0;
        }

        let flush = self.disk.log.request_flush();
        self.continue_flush(cx);
        flush
    }

    /// Writes the changes for which a flush waits, once the disk is free.
    pub(crate) fn continue_flush(&mut self, cx: &mut Ctx<'_>) {
        self.disk.log.empty_retired_slots(cx);
        if self.disk.log.is_write_due() {
            self.write_changes(cx);
        }
    }
}
