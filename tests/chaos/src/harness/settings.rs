//! The members' settings that vary with the seed.

use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fmt, fs, io};

use super::context::Context;
use super::schedule::Fault;
use crate::oracle::AgentId;

/// The key file of all agents and workers. It exists only if the run is encrypted.
pub(super) const KEY_FILE: &str = "keyring";
const CONFIG_FILE: &str = "agent.toml";

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    is_encrypted: bool,
    lease_term: Option<Duration>,
    confirms_roster: bool,
    persistence: Persistence,
}

/// The agents that have `--persistent-voters`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Persistence {
    None,
    /// All agents except every third one, which leaves some majorities without it.
    Most,
    All,
}

impl Settings {
    /// Derives the settings from the seed. Any 210 consecutive seeds cover all combinations of settings.
    pub(super) fn new(seed: u64, lease: Duration) -> Self {
        let persistence = match seed % 7 {
            1..4 => Persistence::All,
            4 => Persistence::Most,
            _ => Persistence::None,
        };

        Self {
            is_encrypted: !seed.is_multiple_of(2),
            lease_term: seed.is_multiple_of(3).then_some(lease / 2),
            confirms_roster: seed.is_multiple_of(5) || persistence != Persistence::None,
            persistence,
        }
    }

    /// Adapts the settings to agents of another release, whose first roster would confirm no other voter.
    pub(super) fn for_mixed_releases(self) -> Self {
        Self { confirms_roster: false, persistence: Persistence::None, ..self }
    }

    /// Replaces a fault after which these settings would need a forced roster.
    pub(super) fn tolerated(self, fault: Fault) -> Fault {
        if self.confirms_roster && fault == Fault::WipeMajority { Fault::WipeVoter } else { fault }
    }

    pub(super) fn write_files(self, context: &Context) -> io::Result<()> {
        if let Some(term) = self.lease_term {
            let config = format!("[election]\nlease_term = \"{}ms\"\n", term.as_millis());
            fs::write(context.dir.join(CONFIG_FILE), config)?;
        }

        if self.is_encrypted {
            let mut keygen = Command::new(&context.bruit);
            keygen.args(["keygen", "--add"]).arg(context.dir.join(KEY_FILE)).stdout(Stdio::null());
            context.children.run(&mut keygen)?;
        }
        Ok(())
    }

    /// Adds the options of an agent.
    pub(super) fn configure(self, context: &Context, id: AgentId, agent: &mut Command) {
        if self.is_encrypted {
            agent.arg("--keyring").arg(context.dir.join(KEY_FILE));
        }
        if self.confirms_roster {
            agent.arg("--confirm-roster");
        }
        if self.persistence == Persistence::All || self.persistence == Persistence::Most && id.0 % 3 != 1 {
            agent.arg("--persistent-voters");
        }
        if self.lease_term.is_some() {
            agent.arg("--config").arg(context.dir.join(CONFIG_FILE));
        }
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_encrypted { "encrypted" } else { "unencrypted" })?;
        if self.confirms_roster {
            f.write_str(", confirmed rosters")?;
        }
        match self.persistence {
            Persistence::None => {}
            Persistence::Most => f.write_str(", mostly persistent voters")?,
            Persistence::All => f.write_str(", persistent voters")?,
        }
        self.lease_term.map_or(Ok(()), |term| write!(f, ", lease term {term:?}"))
    }
}
