//! The configuration: a preset, and a TOML file with the options of the agent and the settings that differ from the preset. A
//! setting has its name in [`bruit_udp::Config`] or [`ExtendedConfig`]; a duration is a text such as
//! `"500ms"`. The broadcast has presets of its own.
//!
//! Files: [`options`] (the options, as the command line defines them), [`file`](mod@file) (the file), [`sources`] (which of flag, variable
//! and file counts), [`effective`](mod@in_force) (what `bruit config` prints), [`example`].
//!
//! ```toml
//! cluster = "shop"
//! bind = "10.0.0.1:7946"
//! mtu = 1200
//! [membership]
//! probe_interval = "500ms"
//! admission = { Ask = "5s" }
//! [broadcast]
//! preset = "bimodal"        # relay (the default), collected, bimodal, push-ack, pull
//! first = { multicast = { group = "239.255.66.117:7947" } }
//! repair = { tell = { rounds = 20, beta = { of = 1, out_of = 4 } } }
//! persist_seen = { every = "1s" }
//! ```

mod effective;
mod example;
mod file;
pub(crate) mod key_source;
mod options;
mod sources;

use bruit_driver::overlay;
use bruit_udp::core::{BroadcastConfig, Config, ExtendedConfig};
use toml::{Table, Value};

use crate::base::failure::Failure;
use crate::base::output::print_raw;
use crate::cli::{ConfigArgs, Preset};

pub(crate) use effective::{SettingView, in_force, text};
pub(crate) use file::ConfigFile;
pub(crate) use sources::{ArgsError, ResolvedOptions, read};

/// Loads the settings that the arguments and their file describe, and validates them.
pub(crate) fn load(
    args: &ConfigArgs,
    file: Option<&ConfigFile>,
) -> Result<(Config, ExtendedConfig), Failure> {
    let settings = file.map(|file| file.settings.clone()).unwrap_or_default();
    let blamed = |error: &str| file.map_or_else(|| error.to_owned(), |file| file.blame(error));
    // A name of another type is refused with all other settings.
    let named = settings.get("cluster").map(|name| name.as_str().unwrap_or_default());
    // An empty name is none: a variable in a script had no value.
    let given = args.cluster.as_deref().filter(|name| !name.is_empty());
    let Some(cluster) = given.or(named) else {
        return Err(Failure::Usage(
            "no cluster name: pass --cluster NAME, or set `cluster` in the --config file".into(),
        ));
    };
    let (config, extended) = overridden(preset(args.preset, cluster), settings, given)
        .map_err(|error| Failure::Usage(blamed(&error)))?;
    config.validate().and_then(|()| extended.validate(&config)).map_err(|error| {
        let text = error.to_string();
        let is_option = given.is_some() && text.starts_with("cluster ");
        Failure::Usage(if is_option { format!("--{text}") } else { blamed(&text) })
    })?;
    Ok((config, extended))
}

/// The variables among these that look like options of the agent, and are none: a mistyped one would have no effect. Kubernetes sets
/// some for each service, with the address and the port.
pub(crate) fn unknown_variables(names: impl Iterator<Item = String>) -> Vec<String> {
    let known = variables();
    let is_of_service = |name: &str| name.contains("_SERVICE_") || name.contains("_PORT");
    let is_unknown =
        |name: &String| name.starts_with("BRUIT_") && !is_of_service(name) && !known.contains(name);
    names.filter(is_unknown).collect()
}

/// The variables that an agent reads.
pub(crate) fn variables() -> Vec<String> {
    let options = options::options_of("agent");
    options.iter().map(options::AgentOption::variable).chain(["BRUIT_KEYRING_TEXT".to_owned()]).collect()
}

/// Prints a file with all options and settings.
pub(crate) fn print_example() {
    print_raw(&example::example());
}

/// The settings of a preset.
pub(crate) fn preset(preset: Preset, cluster: &str) -> Config {
    match preset {
        Preset::Lan => Config::lan(cluster),
        Preset::Wan => Config::wan(cluster),
        Preset::Local => Config::local(cluster),
        Preset::MemberlistLan => Config::memberlist_lan(cluster),
        Preset::MemberlistWan => Config::memberlist_wan(cluster),
    }
}

/// Finds a preset of the broadcast by its name.
fn broadcast(name: &Value) -> Result<BroadcastConfig, String> {
    match name.as_str() {
        Some("relay") => Ok(BroadcastConfig::relay()),
        Some("collected") => Ok(BroadcastConfig::collected()),
        Some("bimodal") => Ok(BroadcastConfig::bimodal()),
        Some("push-ack") => Ok(BroadcastConfig::push_ack()),
        Some("pull") => Ok(BroadcastConfig::pull()),
        _ => Err(format!(
            "broadcast.preset is {name}, but must be one of relay, collected, bimodal, push-ack, pull"
        )),
    }
}

fn overridden(
    mut preset: Config,
    mut file: Table,
    cluster: Option<&str>,
) -> Result<(Config, ExtendedConfig), String> {
    if let Some(named) =
        file.get_mut("broadcast").and_then(Value::as_table_mut).and_then(|it| it.remove("preset"))
    {
        preset.broadcast = broadcast(&named)?;
    }
    let (mut config, extended) = overlay::apply_extended(&preset, &ExtendedConfig::default(), file)?;
    if let Some(cluster) = cluster {
        cluster.clone_into(&mut config.cluster);
    }
    Ok((config, extended))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    use bruit_udp::core::{
        AdmissionPolicy,
        broadcast::{FirstPhase, Order, PersistSeen, Ratio, Repair},
    };

    fn over(text: &str) -> Result<Config, String> {
        overridden(Config::lan("docs"), text.parse().expect("TOML"), None).map(|(config, _)| config)
    }

    #[track_caller]
    fn refused(text: &str, parts: &[&str]) {
        let error = over(text).expect_err("refused");
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
    }

    #[test]
    fn a_file_overrides_single_settings() {
        let config = over(
            "mtu = 1200\n[membership]\nprobe_interval = '2s'\nprotocol = [1, 2]\nadmission = { Ask = '5s' }",
        );
        let config = config.expect("valid");
        let mut expected = Config::lan("docs");
        expected.mtu = 1_200;
        expected.membership.probe_interval = Duration::from_secs(2);
        expected.membership.protocol = (1, 2);
        expected.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(5));
        assert_eq!(config, expected);
    }

    #[test]
    fn a_mistyped_variable_is_found_among_those_of_kubernetes() {
        let names =
            ["PATH", "BRUIT_BIND", "BRUIT_BNID", "BRUIT_PORT", "BRUIT_PORT_7946_UDP", "BRUIT_SERVICE_HOST"];
        assert_eq!(unknown_variables(names.map(str::to_owned).into_iter()), ["BRUIT_BNID"]);
    }

    #[test]
    fn no_option_hides_a_setting() {
        let settings = overlay::to_table(&Config::lan("any"), &ExtendedConfig::default())
            .expect("settings are plain data");
        let is_option = |key: &&String| options::agent_options().iter().any(|option| option.is_called(key));
        assert_eq!(settings.keys().find(is_option), None);
    }

    #[test]
    fn the_settings_in_force_are_a_file_with_the_same_meaning() {
        for config in [Config::lan("x"), Config::wan("x"), Config::local("x"), Config::memberlist_wan("x")] {
            for broadcast in [config.broadcast.clone(), BroadcastConfig::bimodal(), BroadcastConfig::pull()] {
                let config = Config { broadcast, ..config.clone() };
                let text = text(&in_force(
                    &ResolvedOptions::default(),
                    "lan",
                    &config,
                    &ExtendedConfig::default(),
                    &[],
                ));
                let read = overridden(Config::lan("y"), text.parse().expect("TOML"), None);
                assert_eq!(read.expect("valid"), (config, ExtendedConfig::default()), "{text}");
            }
        }
    }

    #[test]
    fn an_error_names_the_setting_and_its_value() {
        refused("mtv = 1", &["no setting mtv", "mtu"]);
        refused("[membership]\nprobe = '1s'", &["no setting membership.probe;", "probe_interval"]);
        refused("[membership]\nprobe_interval = 5", &["membership.probe_interval is 5", "duration"]);
        refused("[membership]\nprobe_interval = '5 parsecs'", &["membership.probe_interval", "5 parsecs"]);
        refused("[membership]\nbuddy = 1", &["membership.buddy is 1", "a boolean"]);
        refused(
            "[membership]\nadmission = { Ask = 5 }",
            &["admission", "expected a duration such as \"500ms\""],
        );
        refused("mtu = -1", &["mtu is -1"]);
        refused("mtu = 70000", &["mtu", "70000"]);
    }

    #[test]
    fn every_setting_of_the_broadcast_can_be_given() {
        let config = over(
            "[broadcast]\npreset = 'bimodal'\n\
             first = { multicast = { group = '239.1.2.3:7947' } }\n\
             repair = { tell = { rounds = 20, beta = { of = 1, out_of = 4 }, period = '50ms' } }\n\
             persist_seen = { every = '1s' }\norder = 'origin'\nlost_peers = 5",
        );
        let mut expected = BroadcastConfig::bimodal();
        expected.first = FirstPhase::Multicast { group: Some("239.1.2.3:7947".parse().expect("an address")) };
        let Repair::Tell(rounds) = &mut expected.repair else { panic!("bimodal repairs in rounds") };
        (rounds.rounds, rounds.beta, rounds.period) =
            (20, Ratio { of: 1, out_of: 4 }, Duration::from_millis(50));
        expected.persist_seen = PersistSeen::Every(Duration::from_secs(1));
        (expected.order, expected.lost_peers) = (Order::Origin, 5);
        assert_eq!(config.expect("valid").broadcast, expected);
    }

    #[test]
    fn a_phase_is_chosen_by_its_name() {
        let broadcast = |text: &str| over(&format!("[broadcast]\n{text}")).expect("valid").broadcast;
        for (name, preset) in [
            ("relay", BroadcastConfig::relay()),
            ("collected", BroadcastConfig::collected()),
            ("bimodal", BroadcastConfig::bimodal()),
            ("push-ack", BroadcastConfig::push_ack()),
            ("pull", BroadcastConfig::pull()),
        ] {
            assert_eq!(broadcast(&format!("preset = '{name}'")), preset);
        }
        assert_eq!(broadcast("first = 'push'").first, BroadcastConfig::push_ack().first);
        assert_eq!(broadcast("first = { relay = { fanout = 7 } }").first, FirstPhase::Relay { fanout: 7 });
        assert_eq!(broadcast("first = 'multicast'").first, FirstPhase::Multicast { group: None });
        assert_eq!(broadcast("first = 'none'").first, FirstPhase::None);
        assert_eq!(broadcast("repair = 'ask'").repair, BroadcastConfig::pull().repair);
        assert_eq!(broadcast("repair = 'none'").repair, Repair::None);
        let rounds = broadcast("preset = 'push-ack'\nrepair = { tell = {} }").repair;
        assert_eq!(
            rounds,
            BroadcastConfig::push_ack().repair,
            "a choice that is unchanged keeps its settings"
        );
        assert_eq!(broadcast("persist_seen = 'before-delivery'").persist_seen, PersistSeen::BeforeDelivery);
    }

    #[test]
    fn an_error_in_the_broadcast_names_the_setting() {
        refused("[broadcast]\npreset = 'flood'", &["broadcast.preset is \"flood\"", "push-ack"]);
        refused("[broadcast]\nfirst = 'flood'", &["broadcast.first is \"flood\"", "multicast"]);
        refused("[broadcast]\nfirst = 5", &["broadcast.first is 5"]);
        refused(
            "[broadcast]\nfirst = { push = { fan = 1 } }",
            &["no setting broadcast.first.push.fan;", "fanout"],
        );
        refused("[broadcast]\nfirst = { push = 3 }", &["broadcast.first.push is 3"]);
        refused("[broadcast]\nfirst = { none = { fanout = 3 } }", &["broadcast.first.none has no settings"]);
        refused(
            "[broadcast]\nfirst = { multicast = { group = 'here' } }",
            &["broadcast.first", "socket address"],
        );
        refused("[broadcast]\nrepair = { tell = { period = 5 } }", &["broadcast.repair.tell.period is 5"]);
        refused("[broadcast]\norder = 'fifo'", &["order", "fifo"]);
        refused("[broadcast]\nkeep_rounds = 1", &["no setting broadcast.keep_rounds"]);
        refused("[broadcast]\nlost_peers = 300", &["lost_peers", "300"]);
    }
}
