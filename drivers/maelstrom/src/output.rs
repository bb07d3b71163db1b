//! The output buffer of a host.

/// The output of a [`Host`](crate::Host). Each call appends lines, and the caller writes and clears them.
#[derive(Clone, Debug, Default)]
pub struct Output {
    /// The lines for stdout: one JSON object each, without a line terminator.
    pub lines: Vec<String>,
    /// The log lines for stderr.
    pub log: Vec<String>,
}

impl Output {
    /// Removes all lines and keeps the allocated memory.
    pub fn clear(&mut self) {
        self.lines.clear();
        self.log.clear();
    }
}
