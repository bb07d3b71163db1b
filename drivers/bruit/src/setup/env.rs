//! Reads the settings of a library member from the agent's environment variables.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::limits::ZONE_BYTES_MAX;
use bruit_core::{Config, ElectionMode, Layers, NodeId, Phase};

use crate::base::seed::split_list;
use crate::base::text::shortened;
use crate::disk::journal::JournalSettings;
use crate::disk::keyring::Keys;
use crate::disk::state::StateDir;
use crate::driver::Driver;
use crate::error::{StartError, with_sources};
use crate::options::{
    self, AGENT_VARIABLES, Choices, DEV_NAME, DevCluster, DevSeat, FILE_VARIABLE, MEMBER_VARIABLES, Naming,
    Spelling, TEXT_VARIABLE,
};
use crate::platform::runtime::Runtime;
use crate::setup::Setup;
use crate::setup::env_choices::EnvChoices;
use crate::socket::membership::Interface;
use crate::socket::multicast::Multicast;

/// How long `connect` waits for the join after the start. The seeds have been contacted by then, so one that
/// runs needs only a few round trips.
pub(crate) const JOIN_WAIT: Duration = Duration::from_secs(1);

/// Returns whether the node has finished its start, so that it accepts all commands.
#[must_use]
pub(crate) fn has_started(driver: &Driver) -> bool {
    !matches!(driver.node().phase(), Phase::Idle | Phase::Waiting)
}

/// Returns the result of `connect`, once it has waited for the start.
///
/// # Errors
/// The node has stopped.
pub(crate) fn start_result(driver: &Driver) -> Result<(), StartError> {
    if driver.is_stopped() {
        Err(StartError::Stopped { name: driver.monitoring.name.clone() })
    } else {
        Ok(())
    }
}

impl Setup {
    /// Reads the variables of this process, or those of the simulated host if `runtime` is a simulator.
    pub(crate) fn from_env(
        layers: Layers,
        defaults: BTreeMap<String, String>,
        runtime: Option<&dyn Runtime>,
    ) -> Result<Self, StartError> {
        if let Some(simulator) = runtime.and_then(Runtime::as_bruit_simulator) {
            return Self::from_variables(layers, defaults, &|name| {
                simulator.variable(name).map(OsString::from)
            });
        }

        options::check_environment().map_err(StartError::Variable)?;
        let setup = Self::from_variables(layers, defaults, &|name| std::env::var_os(name))?;
        for warning in &setup.env.spelling.warnings {
            tracing::warn!(target: "bruit::driver", "{warning}");
        }
        Ok(setup)
    }

    fn from_variables(
        layers: Layers,
        defaults: BTreeMap<String, String>,
        lookup: Lookup<'_>,
    ) -> Result<Self, StartError> {
        let mut variables = Variables { lookup, defaults };
        variables.reject_unsupported()?;

        // `BRUIT_DEV` decides which defaults apply, so it is checked before the others.
        let mut spelling = Spelling::default();
        variables.check_spelling("BRUIT_DEV", &mut spelling)?;
        let dev_voters = variables.parse("BRUIT_DEV", options::dev_voters)?.unwrap_or(0);
        let is_dev = dev_voters > 0;
        if is_dev {
            variables.use_dev_defaults();
        }
        variables.choices(is_dev)?.validate(Naming::Variables).map_err(StartError::Variable)?;
        for name in MEMBER_VARIABLES {
            variables.check_spelling(name, &mut spelling)?;
        }

        let mut setup = identity(layers, &variables, config(&variables)?, is_dev)?;
        read_network(&variables, &mut setup)?;
        setup.settings.journal = variables.text("BRUIT_JOURNAL")?.map(JournalSettings::new);
        setup.env.lease_term = variables.parse("BRUIT_LEASE_TERM", options::lease_term)?.flatten();
        setup.settings.votes_only_with_disk =
            variables.parse("BRUIT_PERSISTENT_VOTERS", options::switch)?.unwrap_or(true);
        setup.env.spelling = spelling;

        let voters = variables.parse("BRUIT_VOTERS", options::voters)?.filter(|names| !names.is_empty());
        let can_vote = layers.has_coordination();
        setup.voters = if is_dev && can_vote { Some(vec![setup.settings.name.clone()]) } else { voters };
        read_election(&variables, setup.voters.is_some() && can_vote, &mut setup.settings.config)?;

        setup.has_gso = !variables.switch("BRUIT_NO_GSO")?;
        setup.is_new_cluster = is_dev;
        setup.keys = variables.keys()?;

        if dev_voters > 1 {
            setup.take_dev_seat(dev_voters, &variables)?;
        }
        Ok(setup)
    }

    /// Makes this member the next free voter of the working directory's temporary cluster.
    fn take_dev_seat(&mut self, voters: usize, variables: &Variables<'_>) -> Result<(), StartError> {
        for name in ["BRUIT_NAME", "BRUIT_ID", "BRUIT_BIND"] {
            if variables.given(name)?.is_some() {
                return Err(invalid(
                    name,
                    format!("BRUIT_DEV={voters} chooses this for each voter; unset it"),
                ));
            }
        }
        if !self.settings.layers.has_coordination() {
            return Err(invalid(
                "BRUIT_DEV",
                "this program has no coordination layer, so it cannot vote; set it to 1",
            ));
        }

        let seat = DevCluster::take_seat(voters).map_err(|reason| invalid("BRUIT_DEV", reason))?;
        self.settings.config.cluster.clone_from(&seat.cluster.name);
        self.settings.name.clone_from(&seat.name);
        self.settings.id = NodeId::from_name(&seat.name);
        self.settings.state_dir = Some(seat.state_dir.clone());

        self.bind = seat.addr.to_string();
        self.seeds = seat.cluster.seeds();
        self.voters = Some(seat.cluster.voters());
        self.is_new_cluster = seat.is_new;
        self.env.dev_cluster = Some(seat.cluster.name.clone());
        self.env.dev_seat = Some(Arc::new(seat));
        Ok(())
    }

    /// Checks that `connect` does not start a new cluster with a flawed list of voters.
    ///
    /// # Errors
    /// The list is flawed, and the member has neither a stored roster nor a way to find other members.
    pub(crate) fn check_voters(&self) -> Result<(), StartError> {
        if !self.contacts().is_empty() || self.peers_file.is_some() {
            return Ok(());
        }

        let cluster = &self.settings.config.cluster;
        let state = self.settings.state_dir.as_deref();
        self.env
            .spelling
            .check_lone_start(self.voters.as_deref().unwrap_or_default(), cluster, state)
            .map_err(StartError::Variable)
    }

    /// Applies the environment's choices to the final settings.
    pub(crate) fn apply_env_choices(&mut self) -> Result<(), StartError> {
        let settings = &mut self.settings;
        let election = &mut settings.config.election;
        election.lease_term = election.lease_term.or(self.env.lease_term);

        // Only the random name makes it safe to skip the start-up waits.
        if self.env.dev_cluster.as_ref().is_some_and(|cluster| *cluster != settings.config.cluster) {
            return Err(invalid("BRUIT_DEV", "the program sets the cluster's name; unset BRUIT_DEV"));
        }

        let owns = |seat: &Arc<DevSeat>| settings.id == NodeId::from_name(&seat.name);
        if !self.env.dev_seat.as_ref().is_none_or(owns) {
            return Err(invalid(
                "BRUIT_DEV",
                "the program sets the member's id, so it cannot take a voter's seat",
            ));
        }

        // A recreated container has a new host name, but must remain the member that owns its state directory.
        if self.env.derives_name {
            let derives_id = settings.id == NodeId::from_name("");
            let stored = settings.state_dir.as_ref().filter(|_| derives_id).and_then(StateDir::owner_name);
            settings.name =
                stored.unwrap_or_else(|| options::default_name(&options::host_name(), &self.bind));
            if derives_id {
                settings.id = NodeId::from_name(&settings.name);
            }
        }
        Ok(())
    }
}

type Lookup<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// The environment, with the application's defaults behind it.
struct Variables<'a> {
    lookup: Lookup<'a>,
    defaults: BTreeMap<String, String>,
}

fn invalid(name: &str, reason: impl fmt::Display) -> StartError {
    StartError::Variable(format!("{name}: {reason}"))
}

impl Variables<'_> {
    /// Returns a variable of the environment. An empty value counts as unset, because scripts and containers
    /// often pass an unset variable as an empty string.
    fn given(&self, name: &str) -> Result<Option<String>, StartError> {
        let text = (self.lookup)(name).map(OsString::into_string).transpose();
        let text = text.map_err(|_| StartError::Variable(format!("{name} is not valid UTF-8")))?;
        Ok(text.filter(|text| !text.trim().is_empty()))
    }

    fn text(&self, name: &str) -> Result<Option<String>, StartError> {
        let default = || self.defaults.get(name).filter(|text| !text.trim().is_empty()).cloned();
        Ok(self.given(name)?.or_else(default))
    }

    fn trimmed(&self, name: &str) -> Result<Option<String>, StartError> {
        Ok(self.text(name)?.map(|text| text.trim().to_owned()))
    }

    fn parse<T, E: fmt::Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, StartError> {
        self.trimmed(name)?.map(|text| parse(&text).map_err(|reason| invalid(name, reason))).transpose()
    }

    fn switch(&self, name: &str) -> Result<bool, StartError> {
        Ok(self.parse(name, options::switch)?.unwrap_or(false))
    }

    fn check_spelling(&self, name: &str, spelling: &mut Spelling) -> Result<(), StartError> {
        let value = match name {
            FILE_VARIABLE => self.key_variables()[0].take(),
            _ => self.text(name)?.map(OsString::from),
        };
        value.map_or(Ok(()), |value| spelling.check(name, name, value).map_err(StartError::Variable))
    }

    fn reject_unsupported(&self) -> Result<(), StartError> {
        if let Some(name) = self.defaults.keys().find(|name| !MEMBER_VARIABLES.contains(&name.as_str())) {
            return Err(invalid(
                name,
                format!("unknown variable; choose from {}", MEMBER_VARIABLES.join(", ")),
            ));
        }
        for name in AGENT_VARIABLES {
            if self.given(name)?.is_some() {
                return Err(invalid(name, "only the agent supports this option; unset it for this program"));
            }
        }
        Ok(())
    }

    /// Replaces the defaults that describe the production cluster with those of a temporary one.
    fn use_dev_defaults(&mut self) {
        for option in Choices::DEV_CONFLICTS {
            self.defaults.remove(&Naming::Variables.of(option));
        }

        self.defaults.remove("BRUIT_BIND");
        self.defaults.insert("BRUIT_CLUSTER".to_owned(), options::dev_cluster());
        self.defaults.entry("BRUIT_NAME".to_owned()).or_insert_with(|| DEV_NAME.to_owned());
    }

    /// Returns the options that can conflict with each other.
    fn choices(&self, is_dev: bool) -> Result<Choices, StartError> {
        let is_set = |name| Ok::<_, StartError>(self.text(name)?.is_some());
        let voters = self.parse("BRUIT_VOTERS", options::voters)?;

        Ok(Choices {
            dev: is_dev,
            cluster: self.given("BRUIT_CLUSTER")?.is_some(),
            join: is_set("BRUIT_JOIN")?,
            peers_file: is_set("BRUIT_PEERS_FILE")?,
            multicast: is_set("BRUIT_MULTICAST")?,
            interface: is_set("BRUIT_INTERFACE")?,
            advertise: is_set("BRUIT_ADVERTISE")?,
            state: is_set("BRUIT_STATE")?,
            voters: voters.is_some_and(|names| !names.is_empty()),
            elect: self.parse("BRUIT_ELECT", election_mode)?,
            priority: is_set("BRUIT_PRIORITY")?,
            ..Choices::default()
        })
    }

    /// Returns the key file and the text of the keys. Either variable overrides both defaults.
    fn key_variables(&self) -> [Option<OsString>; 2] {
        let names = [FILE_VARIABLE, TEXT_VARIABLE];
        match names.map(self.lookup) {
            [None, None] => names.map(|name| self.defaults.get(name).map(OsString::from)),
            given => given,
        }
    }

    /// Returns the keys. Here an empty variable is an error, so that a missing secret disables no encryption.
    fn keys(&self) -> Result<Option<Keys>, StartError> {
        let [file, text] = self.key_variables();
        let selected = options::select_keys(None, file, text).map_err(StartError::Variable)?;
        let Some((keys, _)) = selected else { return Ok(None) };
        keys.read().map_err(|error| invalid(FILE_VARIABLE, with_sources(&error)))?;
        Ok(Some(keys))
    }
}

fn config(variables: &Variables<'_>) -> Result<Config, StartError> {
    let Some(cluster) = variables.trimmed("BRUIT_CLUSTER")? else {
        let text = "no cluster name: set BRUIT_CLUSTER, or BRUIT_DEV=1 for a temporary cluster of one member";
        return Err(StartError::Variable(text.to_owned()));
    };

    let preset = variables.parse("BRUIT_PRESET", |name| options::preset(name, &cluster))?;
    let config = preset.unwrap_or_else(|| Config::lan(&cluster));
    config.validate().map_err(|error| invalid("BRUIT_CLUSTER", error))?;
    Ok(config)
}

/// Reads what identifies and describes the member.
fn identity(
    layers: Layers,
    variables: &Variables<'_>,
    config: Config,
    is_dev: bool,
) -> Result<Setup, StartError> {
    let mut bind = variables.trimmed("BRUIT_BIND")?.unwrap_or_default();
    if is_dev {
        let reason = "BRUIT_DEV needs a loopback address with a port, such as 127.0.0.1:7946";
        bind = options::dev_bind_address(&bind).ok_or_else(|| invalid("BRUIT_BIND", reason))?;
    }

    let id = variables.parse("BRUIT_ID", options::id)?;
    let name = variables.trimmed("BRUIT_NAME")?;
    let env = EnvChoices {
        derives_name: name.is_none(),
        dev_cluster: is_dev.then(|| config.cluster.clone()),
        ..EnvChoices::default()
    };

    let mut setup = Setup { bind, env, ..Setup::new(layers, name.unwrap_or_default(), config) };
    let settings = &mut setup.settings;
    settings.id = id.map_or(settings.id, NodeId);
    settings.state_dir = variables.text("BRUIT_STATE")?.map(PathBuf::from);
    settings.zone = shortened(&variables.trimmed("BRUIT_ZONE")?.unwrap_or_default(), ZONE_BYTES_MAX);
    settings.meta = variables.text("BRUIT_META")?.unwrap_or_default().into_bytes();

    let tags = |text: &str| options::split_pairs(text).iter().map(|pair| options::tag(pair)).collect();
    settings.tags = variables.parse::<_, String>("BRUIT_TAG", tags)?.unwrap_or_default();
    Ok(setup)
}

fn read_network(variables: &Variables<'_>, setup: &mut Setup) -> Result<(), StartError> {
    let seeds = variables.parse("BRUIT_JOIN", |text| split_list(text).map(options::seed).collect())?;
    setup.seeds = seeds.unwrap_or_default();
    setup.peers_file = variables.text("BRUIT_PEERS_FILE")?.map(PathBuf::from);
    setup.advertise = variables.parse("BRUIT_ADVERTISE", options::unicast_addr)?;

    let protocols = (
        variables.parse("BRUIT_TRANSPORT", str::parse)?.unwrap_or_default(),
        variables.parse("BRUIT_ALSO_ACCEPT", str::parse)?,
    );
    let path = |name| variables.text(name).map(|text| text.map(PathBuf::from));
    let files = [path("BRUIT_TLS_CA_FILE")?, path("BRUIT_TLS_CERT_FILE")?, path("BRUIT_TLS_KEY_FILE")?];
    let transport =
        options::transport(protocols, files, variables.trimmed("BRUIT_TLS_SERVER_NAME")?, Naming::Variables);
    setup.transport = transport.map_err(StartError::Variable)?;

    let interface = variables.parse("BRUIT_INTERFACE", |text| {
        let reason = "only the agent finds an interface by its name; set the interface's IPv4 address";
        text.parse().map(Interface::Addr).map_err(|_| reason)
    })?;
    let group = variables.parse("BRUIT_MULTICAST", options::addr)?;
    setup.multicast = group.map(|group| Multicast { group, interface });
    Ok(())
}

fn election_mode(text: &str) -> Result<ElectionMode, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "bully" => Ok(ElectionMode::Bully),
        "lease" => Ok(ElectionMode::Lease),
        _ => Err("must be one of bully, lease"),
    }
}

fn read_election(variables: &Variables<'_>, has_voters: bool, config: &mut Config) -> Result<(), StartError> {
    let mode = variables.parse("BRUIT_ELECT", election_mode)?;
    config.election.mode = if has_voters { ElectionMode::Lease } else { mode.unwrap_or(ElectionMode::Off) };

    let priority = variables.parse("BRUIT_PRIORITY", options::priority)?;
    config.election.priority = priority.unwrap_or(config.election.priority);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn read(given: Pairs<'_>, defaults: Pairs<'_>) -> Result<Setup, String> {
        let lookup = |name: &str| given.iter().find(|(set, _)| *set == name).map(|(_, value)| value.into());
        let defaults = defaults.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        Setup::from_variables(Layers::ALL, defaults, &lookup).map_err(|error| error.to_string())
    }

    const CLUSTER: Pairs<'_> = &[("BRUIT_CLUSTER", "shop")];

    #[test]
    fn a_variable_overrides_its_default_unless_it_is_empty() {
        let given = [("BRUIT_NAME", " web "), ("BRUIT_CLUSTER", ""), ("BRUIT_VOTERS", "a, b;c")];
        let env = read(&given, &[("BRUIT_CLUSTER", "shop"), ("BRUIT_NAME", "other")]).expect("valid");

        let settings = &env.settings;
        assert_eq!((settings.name.as_str(), settings.config.cluster.as_str()), ("web", "shop"));
        assert_eq!(env.voters.as_deref().expect("named"), ["a", "b", "c"]);
        assert_eq!(settings.config.election.mode, ElectionMode::Lease);
        assert_eq!((env.bind_address(), env.is_new_cluster), (None, false));
    }

    #[test]
    fn a_variable_that_cannot_be_honoured_is_an_error_that_names_it() {
        let cases = [
            ("BRUIT_KEYRING", ""),
            ("BRUIT_KEYRING", "/no/such/file"),
            ("BRUIT_KEYRING_TEXT", "short"),
            ("BRUIT_CONFIG", "/etc/bruit.toml"),
            ("BRUIT_HTTP", "0.0.0.0:7947"),
            ("BRUIT_JOIN", "no-port"),
            ("BRUIT_VOTERS", "a:7946"),
            ("BRUIT_PRESET", "quick"),
            ("BRUIT_INTERFACE", "eth0"),
            ("BRUIT_PRIORITY", "3"),
            ("BRUIT_NO_GSO", "maybe"),
            ("BRUIT_TAG", "role"),
            ("BRUIT_STATE", "\"/var/lib/bruit\""),
            ("BRUIT_JOURNAL", "/no/such/journal\r"),
            ("BRUIT_PEERS_FILE", "~/peers"),
        ];
        for (name, value) in cases {
            let error = read(&[(name, value)], CLUSTER).expect_err(name);
            assert!(error.starts_with(name), "{error}");
        }
        assert!(read(&[], &[]).expect_err("no cluster").contains("BRUIT_CLUSTER"));
        assert!(read(CLUSTER, &[("BRUIT_VOTER", "a")]).expect_err("mistyped").starts_with("BRUIT_VOTER:"));
    }

    #[test]
    fn a_flawed_voter_list_is_refused_only_if_the_member_starts_a_new_cluster() {
        let connect = |seeds| {
            let env = read(&[("BRUIT_VOTERS", "\"a,b,c\""), ("BRUIT_JOIN", seeds)], CLUSTER).expect("valid");
            assert!(env.env.spelling.warnings[0].starts_with("BRUIT_VOTERS: "));
            env.check_voters().map_err(|error| error.to_string())
        };

        assert!(connect("").expect_err("a new cluster").starts_with("BRUIT_VOTERS: "));
        assert_eq!(connect("127.0.0.1:7946"), Ok(()));
    }

    #[test]
    fn the_default_name_follows_the_final_address() {
        let mut setup = read(&[], CLUSTER).expect("valid");
        setup.bind = ":7001".to_owned();
        setup.apply_env_choices().expect("no conflict");

        let settings = &setup.settings;
        assert!(settings.name.ends_with("-7001") && settings.id == NodeId::from_name(&settings.name));

        let mut dev = read(&[("BRUIT_DEV", "1")], &[]).expect("valid");
        dev.settings.config.cluster = "shop".to_owned();
        assert!(dev.apply_env_choices().is_err());
    }

    #[test]
    fn preset_fast_shortens_the_lease_but_not_the_register_timeout() {
        let mut setup = read(&[("BRUIT_PRESET", "fast")], CLUSTER).expect("valid");
        setup.apply_env_choices().expect("no conflict");

        assert_eq!(setup.settings.config.election.lease, Duration::from_millis(1_250));
        assert_eq!(setup.settings.config.registers.timeout, Some(Duration::from_secs(10)));
    }

    #[test]
    fn the_lease_term_is_off_unless_it_is_set() {
        let term = |variables: &[(&str, &str)]| {
            let mut setup = read(variables, CLUSTER).expect("valid");
            setup.apply_env_choices().expect("no conflict");
            setup.settings.config.election.lease_term
        };

        assert_eq!(term(&[("BRUIT_PERSISTENT_VOTERS", "1")]), None);
        assert_eq!(term(&[("BRUIT_LEASE_TERM", "off")]), None);
        assert_eq!(term(&[("BRUIT_LEASE_TERM", "2s")]), Some(Duration::from_secs(2)));
    }

    #[test]
    fn a_member_for_development_never_reaches_the_production_cluster() {
        let production =
            [("BRUIT_CLUSTER", "shop"), ("BRUIT_JOIN", "db:7946"), ("BRUIT_STATE", "/var/lib/shop")];
        let env = read(&[("BRUIT_DEV", "1")], &production).expect("the defaults are replaced");

        assert!(env.settings.config.cluster.starts_with("dev-") && env.contacts().is_empty());
        assert_eq!((env.bind.as_str(), env.settings.state_dir), ("127.0.0.1:0", None));
        for conflict in production.into_iter().chain([("BRUIT_BIND", "0.0.0.0:7946")]) {
            assert!(read(&[("BRUIT_DEV", "1"), conflict], &[]).is_err(), "{conflict:?}");
        }
    }
}
