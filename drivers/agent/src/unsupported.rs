//! Stubs for the agent and its client on systems without Unix sockets. Commands that need no agent, such as
//! `estimate` and `replay`, still work on those systems.

pub(crate) mod agent {
    use std::path::PathBuf;

    pub(crate) fn run(
        _: &crate::cli::AgentArgs,
        _: &crate::config::ResolvedOptions,
        _: Option<PathBuf>,
        _: bool,
    ) -> Result<(), crate::base::failure::Failure> {
        Err(crate::base::failure::Failure::Usage(
            "the agent requires Unix domain sockets, which this platform does not support".to_owned(),
        ))
    }
}

pub(crate) mod client {
    use std::path::PathBuf;

    pub(crate) fn run(
        _: &crate::cli::ClientCommand,
        _: Option<PathBuf>,
        _: bool,
    ) -> Result<(), crate::base::failure::Failure> {
        Err(crate::base::failure::Failure::NoAgent(
            "the agent requires Unix domain sockets, which this platform does not support".to_owned(),
        ))
    }
}
