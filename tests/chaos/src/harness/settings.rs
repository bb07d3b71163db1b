//! The members' settings that vary with the seed.

use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fmt, fs, io};

use super::context::Context;

/// The key file of all agents and workers. It exists only if the run is encrypted.
pub(super) const KEY_FILE: &str = "keyring";
const CONFIG_FILE: &str = "agent.toml";

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    is_encrypted: bool,
    lease_term: Option<Duration>,
}

impl Settings {
    /// Derives the settings from the seed. Any six consecutive seeds cover all combinations of settings.
    pub(super) fn new(seed: u64, lease: Duration) -> Self {
        Self {
            is_encrypted: !seed.is_multiple_of(2),
            lease_term: seed.is_multiple_of(3).then_some(lease / 2),
        }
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
    pub(super) fn configure(self, context: &Context, agent: &mut Command) {
        if self.is_encrypted {
            agent.arg("--keyring").arg(context.dir.join(KEY_FILE));
        } else {
            agent.env("BRUIT_KEYRING_TEXT", "unsealed");
        }
        if self.lease_term.is_some() {
            agent.arg("--config").arg(context.dir.join(CONFIG_FILE));
        }
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.is_encrypted { "encrypted" } else { "unencrypted" })?;
        self.lease_term.map_or(Ok(()), |term| write!(f, ", lease term {term:?}"))
    }
}
