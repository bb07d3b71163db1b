//! Detects KV keys that an exiting agent has neither handed over nor written to disk.

use std::time::Duration;

use bruit::core::{Notice, Slot};
use bruit::{Bruit, DriverNotice, Notices};
use serde_json::json;
use tracing::Level;

use crate::base::failure::Failure;
use crate::member::hub::NoticeHub;
use crate::member::log::Logger;
use crate::member::log_line::Line;

/// The maximum wait for the last notices of a stopped node.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);

/// Detects that this member has left with KV writes that no other member has confirmed.
#[derive(Debug)]
pub(crate) struct UnsavedKeys {
    notices: Notices,
    logger: Logger,
}

impl UnsavedKeys {
    /// Starts watching for the notice about unconfirmed KV writes. The agent calls this before it accepts
    /// clients.
    pub(crate) fn watch(hub: &NoticeHub, logger: Logger) -> Self {
        let filter = |notice: &DriverNotice| matches!(notice.node(), Some(Notice::KvNotHandedOver { .. }));
        Self { notices: hub.subscribe(filter), logger }
    }

    /// Logs and returns an error if keys may be lost. The node must have stopped.
    pub(crate) fn check(mut self, bruit: &Bruit) -> Result<(), Failure> {
        let slot = Slot::Kv;
        if !bruit.unwritten_slots().contains(&slot) {
            return Ok(());
        }
        let Ok(DriverNotice::Node(Notice::KvNotHandedOver { keys })) =
            self.notices.recv_timeout(NOTICE_TIMEOUT)
        else {
            return Ok(());
        };

        let text = format!(
            "KV store not saved: writing {} failed, and no other member has confirmed its {keys} keys; changes since \
             the last successful write may be lost. Check the state directory's disk before the restart",
            slot.file_name()
        );
        let line = Line::new("kv-left", text.clone(), json!({ "keys": keys, "text": text }))
            .with_level(Level::ERROR);
        self.logger.print(&line, bruit.clock().now());
        Err(Failure::Refused(text))
    }
}
