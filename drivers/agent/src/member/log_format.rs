//! The agent's log: one line per notice, as text or JSON. Event names, levels and messages come from
//! [`bruit_driver::log`]. This module adds the JSON fields, and remedies that name options and commands.

#![expect(clippy::wildcard_enum_match_arm, reason = "each function has the fields or the advice of its part")]

use std::net::SocketAddr;

use bruit_driver::log::{self, Kind, Words};
use bruit_udp::core::broadcast::Reached;
use bruit_udp::core::election::Leadership;
use bruit_udp::core::locks::LockState;
use bruit_udp::core::{Config, NodeId, Notice};
use bruit_udp::{DriverNotice, Trouble};
use clap::ValueEnum;
use serde_json::{Value, json};
use tracing::Level;

use crate::base::label::{harmless, label, without_keys};
use crate::base::units::versions;
use crate::cli::Preset;
use crate::config;
use crate::member::identity::Identity;
use crate::member::log_line::Line;
use crate::protocol::member::MemberView;
use crate::protocol::messages::{LostView, MessageView, shortened};
use crate::protocol::reload::ReloadView;
use crate::protocol::words::tags_text;

/// The details of this agent and of other members that log lines include.
#[derive(Debug)]
pub(crate) struct Known<F> {
    pub(crate) identity: Identity,
    /// The id of this agent's own member.
    pub(crate) id: NodeId,
    pub(crate) preset: Preset,
    pub(crate) config: Config,
    /// Where the keys of this agent stand, if it has some.
    pub(crate) keys: Option<String>,
    /// Returns what is known of a member.
    pub(crate) member: F,
}

/// The details of a member that log lines include.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) name: String,
    /// The address in its record.
    pub(crate) addr: Option<SocketAddr>,
    pub(crate) has_left: bool,
    pub(crate) votes: bool,
}

impl<F: Fn(NodeId) -> Seen> Known<F> {
    fn name(&self, id: NodeId) -> String {
        (self.member)(id).name
    }

    fn label(&self, id: NodeId) -> String {
        label(&self.name(id), &id.to_string())
    }

    fn words(&self, notice: &DriverNotice) -> String {
        let known = log::Known {
            own: self.identity.label(),
            addr: (self.member)(self.id).addr,
            keys: self.keys.clone().unwrap_or_else(|| "the key file".to_owned()),
            label: |id| self.label(id),
        };
        Words::of(notice, &known).text
    }
}

/// The line for a notice. All that the agent prints is news.
pub(crate) fn line(notice: &DriverNotice, known: &Known<impl Fn(NodeId) -> Seen>) -> Line {
    let Kind { event, level, .. } = Kind::of(notice);
    let (text, fields) = match notice {
        DriverNotice::Node(notice_of_node) => {
            let text = own_words(notice_of_node, known)
                .unwrap_or_else(|| known.words(notice) + &advice(notice_of_node, known));
            (text, fields(notice_of_node, known))
        }
        DriverNotice::Trouble(trouble) => {
            let text = if let Trouble::IdWanted { by } = trouble {
                let (label, origin) = (known.identity.label(), known.identity.origin());
                format!(
                    "a process at {by} was also started with {label} and is waiting for it to become free \
                     ({origin})"
                )
            } else {
                without_keys(&trouble.to_string())
            };
            (text.clone(), json!({ "text": text }))
        }
        DriverNotice::Lagged { missed } => (known.words(notice), json!({ "missed": missed })),
    };
    Line::new(event, text, fields).at(level.min(Level::INFO))
}

/// The words for what other commands print in the same way.
fn own_words(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> Seen>) -> Option<String> {
    Some(match notice {
        Notice::Member { member, .. } => {
            let view = MemberView::of(member);
            let tags =
                if view.tags.is_empty() { String::new() } else { format!(", {}", tags_text(&view.tags)) };
            format!("{} at {}{tags}", view.label(), view.addr)
        }
        Notice::Delivered { id, topic, payload, .. } => {
            let view = MessageView::of(*id, known.name(id.origin), topic, payload);
            view.line(&shortened(&view.payload))
        }
        Notice::Lost { origin, epoch, first, last } => {
            LostView::of(*origin, known.name(*origin), *epoch, *first, *last).line()
        }
        Notice::NodeStatus { id, .. } => match (known.member)(*id) {
            Seen { has_left: true, votes: false, .. } => format!("{} has left", known.label(*id)),
            Seen { has_left: true, votes: true, .. } => {
                format!("{} has left but still counts as a voter", known.label(*id))
            }
            Seen { .. } => return None,
        },
        _ => return None,
    })
}

/// What to type or to look at, behind the words.
fn advice(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> Seen>) -> String {
    let Known { identity, id: own_id, preset, config, keys, member } = known;
    match notice {
        Notice::SeedSilent { .. } => {
            let key = match keys {
                Some(keys) => format!("; check that the seed has a key from {keys}"),
                None => "; if the cluster is encrypted, pass --keyring".to_owned(),
            };
            // A member answers where the record says, and a wrong --advertise looks like a blocked port.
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
        Notice::RosterSleeps { .. } => {
            "; if the missing voters are permanently lost, run `bruit roster set FILE --force`".to_owned()
        }
        Notice::LeftAside { .. } => "; `bruit archived --state DIR` lists the archived state".to_owned(),
        Notice::Elsewhere { .. } => "; check --advertise".to_owned(),
        _ => String::new(),
    }
}

/// What to do about a member that runs with another value of a setting. Its value is not known, but may be that of another preset.
fn mismatch_advice(field: &str, preset: Preset, config: &Config) -> String {
    let (setting, value) = shared_setting(field, config);
    let value_of = |preset| shared_setting(field, &config::preset(preset, "any")).1;
    let others = [Preset::Lan, Preset::Wan, Preset::Local];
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
    preset.to_possible_value().map_or_else(String::new, |it| it.get_name().to_owned())
}

/// The full name of a setting that all members must share, and its value.
fn shared_setting(field: &str, config: &Config) -> (String, String) {
    let (part, value) = match field {
        "lease" => ("election.", format!("{:?}", config.election.lease)),
        "drift_ppm" => ("election.", config.election.drift_ppm.to_string()),
        "forget_after" => ("membership.", format!("{:?}", config.membership.forget_after)),
        "members_max" => ("membership.", config.membership.members_max.to_string()),
        "grace" => ("store.", format!("{:?}", config.store.grace)),
        "quota_bytes" => ("store.", config.store.quota_bytes.to_string()),
        "payload_bytes_max" => ("broadcast.", config.broadcast.payload_bytes_max.to_string()),
        _ => ("", "different".to_owned()),
    };
    (format!("{part}{field}"), value)
}

/// The fields of a line in JSON. Their names are for programs, and stay.
fn fields(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> Seen>) -> Value {
    let name = |id: &NodeId| known.name(*id);
    match notice {
        Notice::Member { member, .. } => json!({ "member": MemberView::of(member) }),
        Notice::Joined { via: id } | Notice::AdmissionAsked { id } | Notice::PingFailed { id, .. } => {
            json!({ "id": id.to_string() })
        }
        Notice::SeedSilent { addr, tries } => json!({ "addr": addr, "tries": tries }),
        Notice::SeedOfOtherCluster { addr } | Notice::AddressLearnt { addr } => json!({ "addr": addr }),
        Notice::Reincarnated { incarnation } => json!({ "incarnation": incarnation.to_string() }),
        Notice::NameHeld { addr, boot, incarnation } | Notice::NameTaken { addr, boot, incarnation } => {
            json!({ "addr": addr, "boot": format!("{boot:016x}"), "incarnation": incarnation.to_string() })
        }
        Notice::IdentityConflict { other, stopped } => {
            json!({ "boot": format!("{other:016x}"), "stopped": stopped })
        }
        Notice::Departed { acknowledged, alone } => json!({ "acknowledged": acknowledged, "alone": alone }),
        Notice::ConfigMismatch { id, field } => {
            let (setting, value) = shared_setting(field, &known.config);
            let (id, preset) = (id.to_string(), preset_name(known.preset));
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
            let addr = (known.member)(known.id).addr;
            json!({ "id": id.to_string(), "name": name(id), "addr": addr })
        }
        Notice::Elsewhere { seen } => json!({ "addr": (known.member)(known.id).addr, "seen": seen }),
        Notice::NoSharedKey { id, keys } => {
            let keys: Vec<_> = keys.iter().map(|key| key.to_string()).collect();
            json!({ "id": id.to_string(), "keys": keys })
        }
        Notice::UnknownKey { from, sender, key } => {
            json!({ "from": from, "id": sender.to_string(), "key": key.to_string() })
        }
        Notice::Unsealed { from, sender } => json!({ "from": from, "id": sender.to_string() }),
        other => {
            quorum_fields(other, known).or_else(|| data_fields(other, known)).unwrap_or_else(|| json!({}))
        }
    }
}

/// The fields of the lines about the roster and the leader.
fn quorum_fields(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> Seen>) -> Option<Value> {
    Some(match notice {
        Notice::Standing { standing, reason } => {
            json!({ "standing": standing, "reason": reason.to_string() })
        }
        Notice::Leadership(Leadership::Leading { token }) => {
            json!({ "leads": true, "token": token.to_string() })
        }
        Notice::Leadership(Leadership::Following { leader: id, addr, token }) => {
            let leader = known.label(*id);
            json!({ "leads": false, "leader": leader, "id": id.to_string(), "addr": addr, "token": token.to_string() })
        }
        Notice::Leadership(nobody) => json!({ "leads": false, "reason": nobody.to_string() }),
        Notice::Lock { name, state: LockState::Held { token } } => {
            json!({ "lock": name, "state": "held", "token": token.to_string() })
        }
        Notice::Lock { name, state: LockState::Lost { token } } => {
            json!({ "lock": name, "state": "lost", "token": token.to_string() })
        }
        Notice::Lock { name, .. } => json!({ "lock": name, "state": "waits" }),
        Notice::NodeStatus { id, status } => {
            let has_left = (known.member)(*id).has_left;
            json!({ "id": id.to_string(), "status": status, "left": has_left })
        }
        Notice::Roster { version, overruled } => {
            json!({ "version": version.to_string(), "overruled": overruled })
        }
        Notice::RosterSleeps { tally, missing } => {
            json!({ "up": tally.up, "voters": tally.voters, "missing": missing })
        }
        Notice::LeftAside { life, version, keys, to, .. } => {
            json!({ "life": life.to_string(), "version": version.to_string(), "keys": keys, "to": to.to_string() })
        }
        Notice::LeaveEndsQuorum { tally } => json!({ "up": tally.up, "voters": tally.voters }),
        Notice::LivesMet { id, life, version } => {
            json!({ "id": id.to_string(), "life": life.to_string(), "version": version.to_string() })
        }
        _ => return None,
    })
}

/// The fields of the lines about messages, queries and keys.
fn data_fields(notice: &Notice<'_>, known: &Known<impl Fn(NodeId) -> Seen>) -> Option<Value> {
    Some(match notice {
        Notice::Delivered { id, topic, payload, .. } => {
            json!({ "message": MessageView::of(*id, known.name(id.origin), topic, payload) })
        }
        Notice::Lost { origin, epoch, first, last } => {
            json!({ "lost": LostView::of(*origin, known.name(*origin), *epoch, *first, *last) })
        }
        Notice::Unstored { slot, messages } => json!({ "messages": messages, "file": slot.file_name() }),
        Notice::Pushed { id, acked, contacted } => {
            json!({ "id": id.to_string(), "acked": acked, "contacted": contacted })
        }
        Notice::Report { id, reached } => {
            let labels = |ids: &[NodeId]| ids.iter().map(|id| known.label(*id)).collect::<Vec<_>>();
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
            json!({ "id": id.to_string(), "from": known.name(id.origin), "query": name })
        }
        Notice::Response { query, .. } | Notice::QueryEnded { query, .. } => {
            json!({ "query": query.to_string() })
        }
        Notice::KvReturned { key } => json!({ "key": key }),
        Notice::KvNotHandedOver { keys } => json!({ "keys": keys }),
        Notice::KvForgetful { after } => json!({ "after_s": after.as_secs() }),
        _ => return None,
    })
}

/// The line for a reload that a signal has asked for.
pub(crate) fn reload_line(reloaded: &Result<ReloadView, String>) -> Line {
    match reloaded {
        Ok(done) => {
            let fields = json!({ "applied": done.applied, "restart": done.restart });
            Line::new("reloaded", done.text(), fields)
        }
        Err(error) => {
            let text = format!("reload failed, configuration unchanged: {}", error.trim_end());
            Line::new("not-reloaded", text.clone(), json!({ "text": text })).at(Level::ERROR)
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit_udp::core::quorum::NodeStatus;
    use bruit_udp::core::wire::KeyIds;
    use bruit_udp::core::{Incarnation, KeyId};
    use clap::Parser;

    use super::*;
    use crate::cli::{Cli, CliCommand};

    fn addr(host: u64) -> SocketAddr {
        format!("10.0.0.{host}:7946").parse().expect("an address")
    }

    /// The text of a notice that an agent with these arguments prints.
    fn text(args: &[&str], notice: Notice<'static>) -> String {
        let cli = Cli::parse_from([&["bruit", "agent", "--cluster", "shop"], args].concat());
        let CliCommand::Agent(args) = cli.does else { panic!("it is the agent") };
        let (config, _) = config::load(&args.config, None).expect("valid");
        let member = |id: NodeId| Seen {
            name: format!("web-{}", id.0),
            addr: Some(addr(id.0)),
            has_left: id == NodeId(2),
            votes: true,
        };
        let (identity, id) = (Identity::of(&args, "host"), NodeId(9));
        let known = Known {
            identity,
            id,
            preset: args.config.preset,
            config,
            keys: args.keyring.map(|path| path.display().to_string()),
            member,
        };
        line(&DriverNotice::Node(notice), &known).text
    }

    #[test]
    fn a_name_that_another_process_has_is_named_with_its_origin() {
        let (addr, incarnation) = (SocketAddr::from(([10, 0, 0, 1], 7_946)), Incarnation::default());
        let held = || Notice::NameHeld { addr, boot: 1, incarnation };
        let made = text(&[], held());
        assert!(
            made.contains("10.0.0.1:7946 already uses the name host-7946")
                && made.contains("; override it with --name"),
            "{made}"
        );
        let given = text(&["--name", "db"], held());
        assert!(given.contains("the name db;") && given.contains("set by --name"), "{given}");
        let number = text(&["--id", "42"], Notice::IdentityConflict { other: 1, stopped: true });
        assert!(number.contains("the id 42") && number.contains("set by --id"), "{number}");
        assert!(text(&["--name", ""], held()).contains("the name host-7946"), "an empty variable is no name");
    }

    #[test]
    fn another_preset_is_named_with_the_setting_and_both_values() {
        let text = text(&[], Notice::ConfigMismatch { id: NodeId(3), field: "lease" });
        for part in [
            "web-3 has a different value for lease",
            "election.lease is 5s",
            "--preset is lan",
            "2s with local",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn who_does_not_reach_whom_is_told_with_names_and_addresses() {
        let told = |notice| text(&[], notice);
        let unreached = |path, via| Notice::Unreached { id: NodeId(1), addr: addr(1), path, via };
        assert_eq!(
            told(unreached(Some(addr(3)), None)),
            "web-1 does not respond at its advertised address 10.0.0.1:7946, but is reachable at 10.0.0.3:7946"
        );
        assert_eq!(
            told(unreached(None, Some(NodeId(2)))),
            "web-1 does not respond at 10.0.0.1:7946, but is reachable through other members (now web-2); check whether UDP is blocked between the two hosts"
        );
        assert_eq!(
            told(Notice::ReachedAgain { id: NodeId(1), addr: addr(1) }),
            "web-1 responds at 10.0.0.1:7946 again"
        );
        assert_eq!(
            told(Notice::NotReachedBy { id: NodeId(1) }),
            "web-1 gets no response from this member at 10.0.0.9:7946; check that UDP passes in both directions: from \
             web-1 to this member, and back"
        );
        assert_eq!(
            told(Notice::Elsewhere { seen: addr(8) }),
            "other members see this member at 10.0.0.8:7946, not at its configured address 10.0.0.9:7946; check \
             --advertise"
        );
    }

    #[test]
    fn members_and_strangers_with_other_keys_are_told_with_the_key_file() {
        let told = |notice| text(&["--keyring", "/etc/bruit/keyring"], notice);
        let (sender, key) = (NodeId(7), KeyId(0x81aa_03ff));
        assert_eq!(
            told(Notice::NoSharedKey { id: sender, keys: KeyIds::new([key]) }),
            "web-7 has none of the keys in /etc/bruit/keyring, only 81aa03ff; use the same key file on both members"
        );
        assert_eq!(
            told(Notice::UnknownKey { from: addr(7), sender, key }),
            "10.0.0.7:7946 sends as web-7 with key 81aa03ff, which is not in /etc/bruit/keyring"
        );
        assert_eq!(
            told(Notice::Unsealed { from: addr(7), sender }),
            "10.0.0.7:7946 sends unencrypted datagrams as web-7, which are ignored"
        );
        let silent = || Notice::SeedSilent { addr: addr(1), tries: 3 };
        assert!(told(silent()).contains("check that the seed has a key from /etc/bruit/keyring"));
        assert!(text(&[], silent()).contains("if the cluster is encrypted, pass --keyring"));
    }

    #[test]
    fn a_voter_that_has_left_is_not_called_down() {
        let status = |id| text(&[], Notice::NodeStatus { id: NodeId(id), status: NodeStatus::Down });
        assert_eq!(status(1), "web-1 is down");
        assert_eq!(status(2), "web-2 has left but still counts as a voter");
    }
}
