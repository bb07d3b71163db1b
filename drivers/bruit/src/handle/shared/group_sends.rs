//! The health warning about a multicast group to which nothing can be sent.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bruit_core::Time;

use crate::monitoring::health::{HealthWarning, WarningId};

/// Sends may fail for this long, because the next renewal of the membership can repair them.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The failed sends to the group since the last one that has succeeded.
#[derive(Debug, Default)]
pub(super) struct GroupSends {
    failing_since: Option<Time>,
    warning: Option<HealthWarning>,
}

impl GroupSends {
    pub(super) fn record(&mut self, group: SocketAddr, result: &io::Result<()>, now: Time) {
        let Err(error) = result else { return *self = Self::default() };

        if now.since(*self.failing_since.get_or_insert(now)) >= GRACE_PERIOD {
            let text = format!(
                "multicast fails: cannot send to {group} ({error}), so this member finds no others there; check that \
                 its interface is up and has an address. If `--interface` is an address, give the name instead"
            );
            self.warning = Some(HealthWarning::new(WarningId::MulticastFailed, text));
        }
    }

    pub(super) fn warning(&self) -> Option<HealthWarning> {
        self.warning.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_needs_lasting_failures_and_ends_with_a_success() {
        let mut sends = GroupSends::default();
        let mut warns_after = |is_sent: bool, second| {
            let result = if is_sent { Ok(()) } else { Err(io::ErrorKind::NetworkUnreachable.into()) };
            sends.record(([239, 1, 2, 3], 7).into(), &result, Time::from_secs(second));
            sends.warning().is_some()
        };

        let sends = [(false, 0), (false, 9), (false, 10), (true, 11), (false, 30)];
        assert_eq!(
            sends.map(|(is_sent, second)| warns_after(is_sent, second)),
            [false, false, true, false, false]
        );
    }
}
