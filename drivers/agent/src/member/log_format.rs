//! The agent's log: one line per notice, as text or JSON. Event names, levels and messages come from
//! [`bruit::internal::log`]. This module adds the JSON fields, and remedies that name options and commands.

#![expect(clippy::wildcard_enum_match_arm, reason = "each function handles only some notices")]

use std::net::SocketAddr;

use bruit::DriverNotice;
use bruit::core::broadcast::Reached;
use bruit::core::election::Leadership;
use bruit::core::locks::LockState;
use bruit::core::registers::RegisterState;
use bruit::core::{Config, NodeId, Notice};
use bruit::errors::Trouble;
use bruit::internal::log;
use bruit::internal::log::{Kind, Words};
use clap::ValueEnum;
use serde_json::{Value, json};
use tracing::Level;

use crate::base::format::versions;
use crate::base::label::{harmless, label, redact_keys};
use crate::cli::Preset;
use crate::config;
use crate::member::identity::Identity;
use crate::member::log_line::Line;
use crate::protocol::member::MemberView;
use crate::protocol::messages::{LostView, MessageView, shortened};
use crate::protocol::registers;
use crate::protocol::reload::ReloadView;
use crate::protocol::tags::tags_text;

/// The details of this agent and of other members that log lines include.
#[derive(Debug)]
pub(crate) struct LogContext<F> {
    pub(crate) identity: Identity,
    /// The id of this agent's own member.
    pub(crate) id: NodeId,
    pub(crate) preset: Preset,
    pub(crate) config: Config,
    /// The source of the agent's encryption keys, if it has any.
    pub(crate) keys: Option<String>,
    /// Looks up a member's details.
    pub(crate) member: F,
}

/// The details of a member that log lines include.
#[derive(Debug, Default)]
pub(crate) struct MemberDetails {
    pub(crate) name: String,
    /// The member's advertised address.
    pub(crate) addr: Option<SocketAddr>,
    pub(crate) has_left: bool,
    pub(crate) votes: bool,
}

impl<F: Fn(NodeId) -> MemberDetails> LogContext<F> {
    fn name(&self, id: NodeId) -> String {
        (self.member)(id).name
    }

    fn label(&self, id: NodeId) -> String {
        label(&self.name(id), &id.to_string())
    }

    fn driver_message(&self, notice: &DriverNotice) -> String {
        let known = log::Known {
            own: self.identity.label(),
            addr: (self.member)(self.id).addr,
            keys: self.keys.clone().unwrap_or_else(|| "the key file".to_owned()),
            label: |id| self.label(id),
        };
        Words::of(notice, &known).text
    }
}

/// Returns the log line for a notice. Levels below `info` are raised to `info`.
pub(crate) fn line(notice: &DriverNotice, context: &LogContext<impl Fn(NodeId) -> MemberDetails>) -> Line {
    let Kind { event, level, .. } = Kind::of(notice);
    let (text, fields) = match notice {
        DriverNotice::Node(node_notice) => {
            let text = agent_message(node_notice, context)
                .unwrap_or_else(|| context.driver_message(notice) + &advice(node_notice, context));
            (text, fields(node_notice, context))
        }
        DriverNotice::Trouble(trouble) => {
            let text = if let Trouble::IdWanted { by } = trouble {
                let label = context.identity.label();
                let origin = context.identity.origin();
                format!(
                    "a process at {by} was also started with {label} and is waiting for it to become free \
                     ({origin})"
                )
            } else {
                redact_keys(&trouble.to_string())
            };
            let fields = match trouble {
                Trouble::Warning { kind, .. } => json!({ "text": text, "kind": kind, "active": true }),
                Trouble::WarningEnded { kind, .. } => json!({ "text": text, "kind": kind, "active": false }),
                _ => json!({ "text": text }),
            };
            (text, fields)
        }
        DriverNotice::Lagged { missed } => (context.driver_message(notice), json!({ "missed": missed })),
    };

    Line::new(event, text, fields).with_level(level.min(Level::INFO))
}

/// Returns the message for notices that the agent formats itself, to match the output of client commands.
fn agent_message(
    notice: &Notice<'_>,
    context: &LogContext<impl Fn(NodeId) -> MemberDetails>,
) -> Option<String> {
    Some(match notice {
        Notice::Member { member, .. } => {
            let view = MemberView::of(member);
            let tags =
                if view.tags.is_empty() { String::new() } else { format!(", {}", tags_text(&view.tags)) };
            format!("{} at {}{tags}", view.label(), view.addr)
        }
        Notice::Delivered { id, topic, payload, .. } => {
            let view = MessageView::of(*id, context.name(id.origin), topic, payload);
            view.line(&shortened(&view.payload))
        }
        Notice::Lost { origin, epoch, first, last } => {
            LostView::of(*origin, context.name(*origin), *epoch, *first, *last).line()
        }
        Notice::NodeStatus { id, .. } => match (context.member)(*id) {
            MemberDetails { has_left: true, votes: false, .. } => format!("{} has left", context.label(*id)),
            MemberDetails { has_left: true, votes: true, .. } => {
                format!("{} has left but still counts as a voter", context.label(*id))
            }
            MemberDetails { .. } => return None,
        },
        _ => return None,
    })
}

/// Returns a remedy to append to the message, or an empty string.
fn advice(notice: &Notice<'_>, context: &LogContext<impl Fn(NodeId) -> MemberDetails>) -> String {
    let LogContext { identity, id: own_id, preset, config, keys, member } = context;
    match notice {
        Notice::SeedSilent { addr, .. }
            if !addr.ip().is_loopback() && member(*own_id).addr.is_some_and(|own| own.ip().is_loopback()) =>
        {
            "; this member uses a loopback address, which other hosts cannot reach, so pass another one to --bind \
             (a host's own name often resolves to loopback)"
                .to_owned()
        }
        Notice::SeedSilent { .. } => {
            let key = match keys {
                Some(keys) => format!("; check that the seed has a key from {keys}"),
                None => "; if the cluster has a keyring, pass --keyring".to_owned(),
            };
            // Seeds respond to the advertised address, so a wrong --advertise looks like a blocked port.
            let own = member(*own_id).addr.filter(|own| !own.ip().is_unspecified());
            key + &own
                .map_or_else(String::new, |own| format!("; responses are sent to {own} (see --advertise)"))
        }
        Notice::SeedOfOtherCluster { .. } => {
            format!("; this member's --cluster is {}", harmless(&config.cluster))
        }
        Notice::NameHeld { .. } | Notice::NameTaken { .. } | Notice::IdentityConflict { .. } => {
            format!(" ({})", identity.origin())
        }
        Notice::ConfigMismatch { field, .. } => mismatch_advice(field, *preset, config),
        Notice::OtherProtocol { .. } => {
            format!(" (this member supports protocol {})", versions(config.membership.protocol))
        }
        Notice::AdmissionAsked { .. } => "; the agent admits it automatically".to_owned(),
        Notice::KvReturned { .. } => " (`bruit kv delete KEY`)".to_owned(),
        Notice::RosterUnverified { .. } => {
            "; start the missing voters, and only if they are permanently lost, run `bruit recover`"
                .to_owned()
        }
        Notice::Archived { .. } => "; `bruit archived --state DIR` lists the archived state".to_owned(),
        Notice::RegisterState(RegisterState::NeedsRecovery(_)) => {
            "; `bruit register status` lists the copies and the remedy".to_owned()
        }
        Notice::Elsewhere { .. } => "; check --advertise".to_owned(),
        _ => String::new(),
    }
}

/// Returns the remedy for a mismatched setting. The peer's value is unknown, so the message lists the values
/// of the other presets as likely candidates.
fn mismatch_advice(field: &str, preset: Preset, config: &Config) -> String {
    let (setting, value) = shared_setting(field, config);
    let value_of = |preset| shared_setting(field, &config::preset(preset, "any")).1;
    let others = [Preset::Lan, Preset::Fast, Preset::Wan, Preset::Local];
    let others = others.iter().filter(|other| value_of(**other) != value);
    let others: Vec<_> =
        others.map(|other| format!("{} with {}", value_of(*other), preset_name(*other))).collect();
    let others = if others.is_empty() { String::new() } else { format!(" ({})", others.join(", ")) };

    let preset = preset_name(preset);
    format!(
        "; on this member {setting} is {value}{others}, and --preset is {preset}; use the same --preset \
         and --config on all members"
    )
}

fn preset_name(preset: Preset) -> String {
    preset.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

/// The full name of a setting that all members must share, and its value.
fn shared_setting(field: &str, config: &Config) -> (String, String) {
    let (prefix, value) = match field {
        "lease" => ("election.", format!("{:?}", config.election.lease)),
        "drift_ppm" => ("election.", config.election.drift_ppm.to_string()),
        "forget_after" => ("membership.", format!("{:?}", config.membership.forget_after)),
        "members_max" => ("membership.", config.membership.members_max.to_string()),
        "grace" => ("store.", format!("{:?}", config.store.grace)),
        "quota_bytes" => ("store.", config.store.quota_bytes.to_string()),
        "payload_bytes_max" => ("broadcast.", config.broadcast.payload_bytes_max.to_string()),
        _ => ("", "different".to_owned()),
    };
    (format!("{prefix}{field}"), value)
}

/// Returns the JSON fields of a log line. Applications parse them, so their names must not change.
fn fields(notice: &Notice<'_>, context: &LogContext<impl Fn(NodeId) -> MemberDetails>) -> Value {
    let name = |id: &NodeId| context.name(*id);
    match notice {
        Notice::Member { member, .. } => json!({ "member": MemberView::of(member) }),
        Notice::Joined { via: id } | Notice::AdmissionAsked { id } | Notice::PingFailed { id, .. } => {
            json!({ "id": id.to_string() })
        }
        Notice::SeedSilent { addr, tries } => json!({ "addr": addr, "tries": tries }),
        Notice::SeedOfOtherCluster { addr } | Notice::AddressLearnt { addr } => json!({ "addr": addr }),
        Notice::ClusterFull { addr, members_max } => json!({ "addr": addr, "members_max": members_max }),
        Notice::Reincarnated { incarnation } => json!({ "incarnation": incarnation.to_string() }),
        Notice::NameHeld { addr, boot, incarnation } | Notice::NameTaken { addr, boot, incarnation } => {
            json!({ "addr": addr, "boot": format!("{boot:016x}"), "incarnation": incarnation.to_string() })
        }
        Notice::IdentityConflict { other, stopped } => {
            json!({ "boot": format!("{other:016x}"), "stopped": stopped })
        }
        Notice::Departed { acknowledged, alone } => json!({ "acknowledged": acknowledged, "alone": alone }),
        Notice::ConfigMismatch { id, field } => {
            let (setting, value) = shared_setting(field, &context.config);
            let id = id.to_string();
            let preset = preset_name(context.preset);
            json!({ "id": id, "field": field, "setting": setting, "value": value, "preset": preset })
        }
        Notice::OtherProtocol { id, name, addr, protocol } => {
            json!({ "id": id.to_string(), "name": name, "addr": addr, "protocol": protocol })
        }
        Notice::Pong { id, round_trip, .. } => {
            json!({ "id": id.to_string(), "round_trip_us": round_trip.as_micros() })
        }
        Notice::Unreached { id, addr, path, via } => json!({
            "id": id.to_string(),
            "name": name(id),
            "addr": addr,
            "path": path,
            "via": via.map(|via| via.to_string()),
            "via_name": via.as_ref().map(name),
        }),
        Notice::ReachedAgain { id, addr } => json!({ "id": id.to_string(), "name": name(id), "addr": addr }),
        Notice::NotReachedBy { id } => {
            let addr = (context.member)(context.id).addr;
            json!({ "id": id.to_string(), "name": name(id), "addr": addr })
        }
        Notice::Elsewhere { seen } => json!({ "addr": (context.member)(context.id).addr, "seen": seen }),
        Notice::NoSharedKey { id, keys } => {
            let keys: Vec<_> = keys.iter().map(|key| key.to_string()).collect();
            json!({ "id": id.to_string(), "keys": keys })
        }
        Notice::UnknownKey { from, sender, key } => {
            json!({ "from": from, "id": sender.to_string(), "key": key.to_string() })
        }
        Notice::Unsealed { from, sender } => json!({ "from": from, "id": sender.to_string() }),
        other => {
            quorum_fields(other, context).or_else(|| data_fields(other, context)).unwrap_or_else(|| json!({}))
        }
    }
}

/// Returns the JSON fields for notices about the quorum, the roster, the leader and locks.
fn quorum_fields(
    notice: &Notice<'_>,
    context: &LogContext<impl Fn(NodeId) -> MemberDetails>,
) -> Option<Value> {
    Some(match notice {
        Notice::QuorumState { standing, reason } => {
            json!({ "standing": standing, "reason": reason.to_string() })
        }
        Notice::Leadership(Leadership::Leading { token }) => {
            json!({ "leads": true, "token": token.to_string() })
        }
        Notice::Leadership(Leadership::Following { leader: id, addr, token }) => {
            let leader = context.label(*id);
            json!({ "leads": false, "leader": leader, "id": id.to_string(), "addr": addr, "token": token.to_string() })
        }
        Notice::Leadership(other) => json!({ "leads": false, "reason": other.to_string() }),
        Notice::Lock { name, state: LockState::Held { token } } => {
            json!({ "lock": name, "state": "held", "token": token.to_string() })
        }
        Notice::Lock { name, state: LockState::Lost { token } } => {
            json!({ "lock": name, "state": "lost", "token": token.to_string() })
        }
        Notice::Lock { name, .. } => json!({ "lock": name, "state": "waits" }),
        Notice::NodeStatus { id, status } => {
            let has_left = (context.member)(*id).has_left;
            json!({ "id": id.to_string(), "status": status, "left": has_left })
        }
        Notice::Roster { version, overruled } => {
            json!({ "version": version.to_string(), "overruled": overruled })
        }
        Notice::RosterUnverified { tally, missing } => {
            json!({ "up": tally.up, "voters": tally.voters, "missing": missing })
        }
        Notice::Archived { generation, version, keys, to, .. } => {
            json!({ "life": generation.to_string(), "version": version.to_string(), "keys": keys, "to": to.to_string() })
        }
        Notice::LeaveEndsQuorum { tally } => json!({ "up": tally.up, "voters": tally.voters }),
        Notice::ClustersMerging { id, generation, version } => {
            json!({ "id": id.to_string(), "life": generation.to_string(), "version": version.to_string() })
        }
        _ => return None,
    })
}

/// Returns the JSON fields for notices about broadcasts, queries, the KV store and registers.
fn data_fields(notice: &Notice<'_>, context: &LogContext<impl Fn(NodeId) -> MemberDetails>) -> Option<Value> {
    Some(match notice {
        Notice::Delivered { id, topic, payload, .. } => {
            json!({ "message": MessageView::of(*id, context.name(id.origin), topic, payload) })
        }
        Notice::Lost { origin, epoch, first, last } => {
            json!({ "lost": LostView::of(*origin, context.name(*origin), *epoch, *first, *last) })
        }
        Notice::RegisterState(state) => {
            let text = context.driver_message(&DriverNotice::Node(Notice::RegisterState(state.clone())));
            json!({ "state": registers::state_name(state), "text": text })
        }
        Notice::RegistersReplaced { keys } => json!({ "keys": keys }),
        Notice::Unstored { slot, messages } => json!({ "messages": messages, "file": slot.file_name() }),
        Notice::Pushed { id, acked, contacted } => {
            json!({ "id": id.to_string(), "acked": acked, "contacted": contacted })
        }
        Notice::Report { id, reached } => {
            let labels = |ids: &[NodeId]| ids.iter().map(|id| context.label(*id)).collect::<Vec<_>>();
            let id = id.to_string();
            match reached {
                Reached::Majority => json!({ "id": id, "reached": "majority" }),
                Reached::All { without } => json!({ "id": id, "reached": "all", "without": labels(without) }),
                Reached::TimedOut { missing } => {
                    json!({ "id": id, "reached": "timed_out", "missing": labels(missing) })
                }
                other => json!({ "id": id, "reached": format!("{other:?}") }),
            }
        }
        Notice::Query { id, name, .. } => {
            json!({ "id": id.to_string(), "from": context.name(id.origin), "query": name })
        }
        Notice::Response { query, .. } | Notice::QueryEnded { query, .. } => {
            json!({ "query": query.to_string() })
        }
        Notice::KvReturned { key } => json!({ "key": key }),
        Notice::KvNotHandedOver { keys } => json!({ "keys": keys }),
        Notice::KvSyncTimedOut { source } => json!({ "source": context.name(*source) }),
        Notice::KvForgetful { after } => json!({ "after_s": after.as_secs() }),
        _ => return None,
    })
}

/// Returns the log line for a reload that SIGHUP has triggered.
pub(crate) fn reload_line(reloaded: &Result<ReloadView, String>) -> Line {
    match reloaded {
        Ok(outcome) => {
            let level = if outcome.warnings.is_empty() { Level::INFO } else { Level::WARN };
            Line::new("reloaded", outcome.text(), json!(outcome)).with_level(level)
        }
        Err(error) => {
            let text = format!("reload failed, configuration unchanged: {}", error.trim_end());
            Line::new("not-reloaded", text.clone(), json!({ "text": text })).with_level(Level::ERROR)
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit::core::quorum::NodeStatus;
    use bruit::core::wire::KeyIds;
    use bruit::core::{Incarnation, KeyId};
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, CliCommand};

    fn addr(host: u64) -> SocketAddr {
        format!("10.0.0.{host}:7946").parse().expect("an address")
    }

    /// Returns the message that an agent with these arguments logs for a notice.
    fn text(args: &[&str], notice: Notice<'static>) -> String {
        let cli = Cli::parse_from([&["bruit", "agent", "--cluster", "shop"], args].concat());
        let CliCommand::Agent(args) = cli.subcommand else { panic!("expected the agent command") };
        let config = config::load(&args.config, None).expect("valid");

        let member = |id: NodeId| MemberDetails {
            name: format!("web-{}", id.0),
            addr: Some(addr(id.0)),
            has_left: id == NodeId(2),
            votes: true,
        };
        let identity = Identity::of(&args, "host");
        let id = NodeId(9);
        let context = LogContext {
            identity,
            id,
            preset: args.config.preset,
            config,
            keys: args.keyring.map(|path| path.display().to_string()),
            member,
        };

        line(&DriverNotice::Node(notice), &context).text
    }

    #[test]
    fn message_about_a_duplicate_name_says_where_the_name_came_from() {
        let addr = SocketAddr::from(([10, 0, 0, 1], 7_946));
        let incarnation = Incarnation::default();
        let held = || Notice::NameHeld { addr, boot: 1, incarnation };
        let derived = text(&[], held());
        assert!(
            derived.contains("10.0.0.1:7946 already uses the name host-7946")
                && derived.contains("; override it with --name"),
            "{derived}"
        );

        let explicit = text(&["--name", "db"], held());
        assert!(explicit.contains("the name db;") && explicit.contains("set by --name"), "{explicit}");
        let number = text(&["--id", "42"], Notice::IdentityConflict { other: 1, stopped: true });
        assert!(number.contains("the id 42") && number.contains("set by --id"), "{number}");
        assert!(text(&["--name", ""], held()).contains("the name host-7946"), "an empty name is unset");
    }

    #[test]
    fn config_mismatch_message_includes_the_values_of_the_presets() {
        let text = text(&[], Notice::ConfigMismatch { id: NodeId(3), field: "lease" });
        for expected in [
            "web-3 has a different value for lease",
            "election.lease is 5s",
            "--preset is lan",
            "2s with local",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }

    #[test]
    fn reachability_messages_include_names_and_addresses() {
        let message = |notice| text(&[], notice);
        let unreached = |path, via| Notice::Unreached { id: NodeId(1), addr: addr(1), path, via };

        assert_eq!(
            message(unreached(Some(addr(3)), None)),
            "web-1 does not respond at its advertised address 10.0.0.1:7946, but is reachable at 10.0.0.3:7946"
        );
        assert_eq!(
            message(unreached(None, Some(NodeId(2)))),
            "web-1 does not respond at 10.0.0.1:7946, but is reachable through other members (now web-2); check whether the port is blocked between the two hosts"
        );
        assert_eq!(
            message(Notice::ReachedAgain { id: NodeId(1), addr: addr(1) }),
            "web-1 responds at 10.0.0.1:7946 again"
        );

        assert_eq!(
            message(Notice::NotReachedBy { id: NodeId(1) }),
            "web-1 gets no response from this member at 10.0.0.9:7946; check that the port is open in both directions: from \
             web-1 to this member, and back"
        );
        assert_eq!(
            message(Notice::Elsewhere { seen: addr(8) }),
            "other members see this member at 10.0.0.8:7946, not at its configured address 10.0.0.9:7946; check \
             --advertise"
        );
    }

    #[test]
    fn log_mentions_the_key_file_when_encryption_keys_do_not_match() {
        let message = |notice| text(&["--keyring", "/etc/bruit/keyring"], notice);
        let sender = NodeId(7);
        let key = KeyId(0x81aa_03ff);

        assert_eq!(
            message(Notice::NoSharedKey { id: sender, keys: KeyIds::new([key]) }),
            "web-7 has none of the keys in /etc/bruit/keyring, only 81aa03ff; use the same key file on both members"
        );
        assert_eq!(
            message(Notice::UnknownKey { from: addr(7), sender, key }),
            "10.0.0.7:7946 sends as web-7 with key 81aa03ff, which is not in /etc/bruit/keyring"
        );
        assert_eq!(
            message(Notice::Unsealed { from: addr(7), sender }),
            "10.0.0.7:7946 sends unencrypted datagrams as web-7, which are ignored"
        );

        let silent = || Notice::SeedSilent { addr: addr(1), tries: 3 };
        assert!(message(silent()).contains("check that the seed has a key from /etc/bruit/keyring"));
        assert!(text(&[], silent()).contains("if the cluster has a keyring, pass --keyring"));
    }

    #[test]
    fn voter_that_left_is_not_logged_as_down() {
        let status = |id| text(&[], Notice::NodeStatus { id: NodeId(id), status: NodeStatus::Down });
        assert_eq!(status(1), "web-1 is down");
        assert_eq!(status(2), "web-2 has left but still counts as a voter");
    }
}
