//! The rules for combining a member's options, which apply to the agent's flags and to the library's variables.

use bruit_core::ElectionMode;

/// How the user writes an option.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Naming {
    /// As in `--peers-file`.
    Flags,
    /// As in `BRUIT_PEERS_FILE`.
    Variables,
}

impl Naming {
    /// Returns the name of an option such as `peers-file`.
    #[must_use]
    pub fn of(self, option: &str) -> String {
        match self {
            Self::Flags => format!("--{option}"),
            Self::Variables => format!("BRUIT_{}", option.replace('-', "_").to_uppercase()),
        }
    }

    /// Returns the error for something that a member for development cannot have.
    #[must_use]
    pub fn dev_conflict(self, subject: &str) -> String {
        format!(
            "{subject} cannot be used with {}, which starts a temporary cluster on loopback; omit one of them",
            self.of("dev")
        )
    }
}

/// Which of the options that can conflict the user has given. Each field has the name of its option.
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "the fields are named after the options")]
pub struct Choices {
    pub dev: bool,
    pub cluster: bool,
    pub join: bool,
    pub peers_file: bool,
    pub multicast: bool,
    pub interface: bool,
    pub advertise: bool,
    pub state: bool,
    pub voters: bool,
    pub elect: Option<ElectionMode>,
    pub priority: bool,
    /// Whether a settings file enables elections.
    pub has_configured_election: bool,
    /// Whether a settings file names a multicast group.
    pub has_configured_group: bool,
}

impl Choices {
    /// The options that would connect a member for development to another cluster, or to an earlier run.
    pub const DEV_CONFLICTS: [&str; 7] =
        ["cluster", "join", "peers-file", "multicast", "advertise", "state", "voters"];

    /// Checks the combination.
    ///
    /// # Errors
    /// Two options conflict, or one needs another. The message starts with an option's name.
    pub fn validate(&self, naming: Naming) -> Result<(), String> {
        if self.dev {
            self.validate_dev(naming)?;
        }

        let [voters, elect, multicast] = ["voters", "elect", "multicast"].map(|option| naming.of(option));
        if self.voters && self.elect == Some(ElectionMode::Bully) {
            return Err(format!("{voters} requires lease elections; omit {elect}, or set it to lease"));
        }

        let has_election = self.dev || self.voters || self.elect.is_some() || self.has_configured_election;
        if self.priority && !has_election {
            return Err(format!("{} needs {elect} or {voters}", naming.of("priority")));
        }
        if self.interface && !self.multicast && !self.has_configured_group {
            return Err(format!("{} needs a multicast group in {multicast}", naming.of("interface")));
        }
        Ok(())
    }

    fn validate_dev(&self, naming: Naming) -> Result<(), String> {
        let given = [
            self.cluster,
            self.join,
            self.peers_file,
            self.multicast,
            self.advertise,
            self.state,
            self.voters,
        ];
        let conflict = Self::DEV_CONFLICTS.into_iter().zip(given).find(|(_, is_given)| *is_given);

        let subject = if let Some((option, _)) = conflict {
            naming.of(option)
        } else if self.elect == Some(ElectionMode::Bully) {
            format!("{} bully", naming.of("elect"))
        } else if self.has_configured_group {
            "a multicast group in `broadcast.first`".to_owned()
        } else {
            return Ok(());
        };
        Err(naming.dev_conflict(&subject))
    }
}
