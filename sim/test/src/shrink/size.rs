//! The size of a run.

use core::fmt;
use core::time::Duration;

use bruit_core::Time;

/// The size of a run that can be shrunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Size {
    /// The number of initial members.
    pub members: usize,
    /// The number of operations: faults and commands.
    pub operations: usize,
    /// The number of settings of members and links that differ from the defaults.
    pub settings: usize,
    /// The number of explicitly listed datagram losses, or `None` if loss is random.
    pub lost: Option<usize>,
    /// The time until the check fails.
    pub lasts: Duration,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |count: usize, noun: &str| {
            if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
        };

        write!(f, "{}, {}", count(self.members, "member"), count(self.operations, "operation"))?;
        if self.settings > 0 {
            write!(f, ", {}", count(self.settings, "setting"))?;
        }
        if let Some(lost) = self.lost.filter(|lost| *lost > 0) {
            write!(f, ", {}", count(lost, "lost datagram"))?;
        }
        write!(f, ", {}", Time::ZERO + self.lasts)
    }
}
