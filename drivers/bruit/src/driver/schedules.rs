//! The schedules that a member exports as metrics.
//!
//! The leader exports every stored record, so that an alert needs no living holder. A holder also exports its
//! own, because the leader may export no metrics.

use std::time::{Duration, UNIX_EPOCH};

use bruit_core::election::Leadership;
use bruit_core::registers::{RegisterRequest, RegisterResponse, RegisterState};
use bruit_core::sorted::SortedMap;
use bruit_core::{Outbox, Time};

use super::Driver;
use crate::error::register::RegisterCall;
use crate::schedule::{KEY_PREFIX, ScheduleStatus};

/// How often the leader lists the records. That costs one round trip to the voters, and no disk write.
const LIST_INTERVAL: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct ExportedSchedules {
    /// The latest record that this member has read as the holder of each schedule.
    held: SortedMap<String, ScheduleStatus>,
    /// The result of the latest list, while this member leads.
    listed: SortedMap<String, ScheduleStatus>,
    call: Option<RegisterCall>,
    listed_at: Time,
}

impl Driver {
    /// Collects the result of the leader's list, and starts the next one when it is due.
    pub(super) fn list_schedules_if_due(&mut self, out: &mut Outbox) {
        let schedules = &mut self.monitoring.schedules;
        if let Some(result) = schedules.call.as_ref().and_then(|call| call.take_within(Duration::ZERO)) {
            schedules.call = None;
            if let Ok(RegisterResponse::List(rows)) = result {
                let statuses = rows.iter().filter_map(|(key, row)| ScheduleStatus::read(key, &row.value));
                schedules.listed = statuses.map(|status| (status.name.clone(), status)).collect();
            }
        }

        if schedules.call.is_some() || self.node.now() < schedules.listed_at + LIST_INTERVAL {
            return;
        }
        schedules.listed_at = self.node.now();

        if !matches!(self.node.election().elected(), Leadership::Leading { .. }) {
            schedules.listed.clear();
        } else if self.node.registers().state() == Some(RegisterState::Serving) && !self.is_leaving() {
            self.monitoring.schedules.call =
                Some(self.start_register_request(RegisterRequest::inspect(KEY_PREFIX), out));
        }
    }

    /// Keeps the result of a fenced read, if it is a schedule's record. This covers the clients of an agent
    /// as well as the library's own tasks.
    pub(super) fn record_schedule(&mut self, key: &str, value: &[u8]) {
        let Some(status) = ScheduleStatus::read(key, value) else { return };
        self.standbys.on_record(&status.name);

        // Forgetting at each new name bounds the table by the number of locks that a member can hold.
        let mut held = std::mem::take(&mut self.monitoring.schedules.held);
        if held.insert(status.name.clone(), status).is_none() {
            held.retain(|name, _| self.holds_lock(name));
        }
        self.monitoring.schedules.held = held;
    }

    /// Returns the schedules for the metrics, ordered by name.
    pub(super) fn exported_schedules(&self) -> Vec<ScheduleStatus> {
        if self.is_stopped() {
            return Vec::new();
        }

        let ExportedSchedules { held, listed, .. } = &self.monitoring.schedules;
        let mut statuses = listed.clone();
        statuses.extend(held.clone().into_iter().filter(|(name, _)| self.holds_lock(name)));

        // No run starts for a record from the future, so its due time must not silence the alert.
        let now = UNIX_EPOCH + Duration::from_nanos(self.environment.calendar_nanos());
        for status in statuses.values_mut().filter(|status| status.is_blocked(now)) {
            status.success_due = 0;
        }
        statuses.into_values().collect()
    }

    fn holds_lock(&self, name: &str) -> bool {
        self.node.locks().token(name, self.clock.now()).is_some()
    }
}
