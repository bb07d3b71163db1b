//! The failures of a command, and the exit code of each.

use std::error::Error;
use std::fmt;

use crate::base::label::{abridged, redact_keys};

/// The reason why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The command was understood and refused.
    Refused(String),
    /// The command has already printed why it failed, so the process exits without another message.
    AlreadyReported,
    /// No agent could be reached.
    NoAgent(String),
    /// The command line or the settings are wrong.
    Usage(String),
    /// A failure with a specific exit code, such as a child process's. An empty message is not printed.
    Exit(u8, String),
}

impl Failure {
    pub(crate) const USAGE_EXIT_CODE: u8 = 3;

    pub(crate) const fn code(&self) -> u8 {
        match self {
            Self::Refused(_) | Self::AlreadyReported => 1,
            Self::NoAgent(_) => 2,
            Self::Usage(_) => Self::USAGE_EXIT_CODE,
            Self::Exit(code, _) => *code,
        }
    }

    pub(crate) fn refused(error: impl Error) -> Self {
        Self::Refused(error_chain(&error))
    }
}

/// Formats an error followed by its chain of sources.
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    text
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyReported => Ok(()),
            Self::Refused(text) | Self::NoAgent(text) | Self::Usage(text) | Self::Exit(_, text) => {
                // Redact encryption keys before shortening the message, because a truncated key would not be
                // recognised.
                f.write_str(&abridged(&redact_keys(text)))
            }
        }
    }
}
