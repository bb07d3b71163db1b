//! Overrides single settings of a preset. This is the one reader behind the agent's file, scenarios and
//! command lines, which convert their input to JSON. Errors name the unknown or invalid setting.
//!
//! A duration is a string such as `"500ms"` or `"1h30m"`, and a size may be one such as `"16 MiB"`. An optional
//! duration may also be `"off"`. An enum variant is given by name, in any letter case, or as a table
//! `{ name = content }`. Omitted settings keep their values. If the override selects a different variant, that
//! variant's omitted settings come from the broadcast preset that uses it. Serde's own forms work too.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{AdmissionPolicy, BroadcastConfig, Config, PersistSeen};
use crate::base::text::{choice, duration, size};

/// The settings of type `Option<Duration>`.
pub const OPTIONAL_DURATIONS: [&str; 2] = ["election.lease_term", "registers.timeout"];
/// Stands for `None`, because TOML has no null.
pub const OFF: &str = "off";

/// The settings that contain arbitrary text, instead of the name of a choice.
const TEXTS: [&str; 2] = ["cluster", "broadcast.first.multicast.group"];

/// Returns `config` with a tree of overrides applied. The result is not validated.
///
/// # Errors
///
/// Fails if a setting does not exist or cannot have the given value.
pub fn apply(config: &Config, overrides: Map<String, Value>) -> Result<Config, String> {
    let mut config = config.clone();
    for (key, value) in overrides {
        // Serde's errors have no path, so each setting is read separately.
        if let Value::Object(section) = value {
            for (name, value) in section {
                config = set(&config, &format!("{key}.{name}"), value)?;
            }
        } else {
            config = set(&config, &key, value)?;
        }
    }
    Ok(config)
}

/// Returns `config` with the setting at a path such as `election.lease` changed. The result is not validated.
///
/// # Errors
///
/// Fails like [`apply`].
pub fn set(config: &Config, path: &str, value: Value) -> Result<Config, String> {
    let nested = path.rsplit('.').fold(value, |value, key| json!({ key: value }));
    let mut tree = json!(config);
    merge(&mut tree, nested, "")?;

    Config::deserialize(tree).map_err(|error| format!("{path}: {error}"))
}

/// Overrides `setting`, which may be a section, with `value`.
fn merge(setting: &mut Value, value: Value, path: &str) -> Result<(), String> {
    if let Some(variants) = variants(path) {
        return select_variant(setting, value, &variants, path);
    }

    match value {
        Value::Object(overrides) if setting.is_object() && !is_duration(setting) => {
            for (key, value) in overrides {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                let Some(inner) = setting.get_mut(&key) else {
                    let known: Vec<&str> =
                        setting.as_object().into_iter().flat_map(Map::keys).map(String::as_str).collect();
                    return Err(format!("there is no setting {path}; there are {}", known.join(", ")));
                };
                merge(inner, value, &path)?;
            }
        }
        Value::Object(_)
        | Value::Array(_)
        | Value::String(_)
        | Value::Number(_)
        | Value::Bool(_)
        | Value::Null => {
            *setting = convert(setting, value, path)?;
        }
    }
    Ok(())
}

/// Returns each variant with its default content, if `path` is an enum whose variants have content.
fn variants(path: &str) -> Option<Vec<Value>> {
    let variants = match path {
        "broadcast.first" => json!([
            "none",
            BroadcastConfig::relay().first,
            BroadcastConfig::collected().first,
            BroadcastConfig::bimodal().first,
            BroadcastConfig::push_ack().first,
        ]),
        "broadcast.repair" => {
            json!(["none", BroadcastConfig::bimodal().repair, BroadcastConfig::pull().repair])
        }
        "broadcast.persist_seen" => {
            json!([PersistSeen::Never, PersistSeen::Every(Duration::ZERO), PersistSeen::BeforeDelivery])
        }
        "membership.admission" => json!([AdmissionPolicy::Open, AdmissionPolicy::Ask(Duration::ZERO)]),
        _ => return None,
    };
    variants.as_array().cloned()
}

/// Returns the name of a variant in serde's form.
fn variant_name(variant: &Value) -> &str {
    let with_content = || variant.as_object()?.keys().next().map(String::as_str);
    variant.as_str().or_else(with_content).unwrap_or_default()
}

/// Selects an enum variant, given by its name or by a table with its name and content.
fn select_variant(setting: &mut Value, value: Value, variants: &[Value], path: &str) -> Result<(), String> {
    if !value.is_string() && value.as_object().is_none_or(|table| table.len() != 1) {
        return Err(format!(
            "{path} is {value}, but must be the name of one choice, or a table with that name"
        ));
    }

    let typed = variant_name(&value);
    let is_chosen = |variant: &&Value| choice(typed, variant_name(variant)) == variant_name(variant);
    let Some(variant) = variants.iter().find(is_chosen) else {
        let known: Vec<String> = variants.iter().map(|variant| choice(variant_name(variant), "")).collect();
        return Err(format!("{path} is {typed:?}, but must be one of {}", known.join(", ")));
    };

    let name = variant_name(variant);
    if variant_name(setting) != name {
        setting.clone_from(variant);
    }

    let path = format!("{path}.{}", choice(name, ""));
    match (setting.get_mut(name), value.get(typed)) {
        (Some(content), Some(overrides)) => merge(content, overrides.clone(), &path),
        (Some(content), None) if is_duration(content) => {
            Err(format!("{path} needs a duration such as \"2s\""))
        }
        (None, Some(overrides)) if *overrides != json!({}) => Err(format!("{path} has no settings")),
        (Some(_) | None, _) => Ok(()),
    }
}

/// Converts `value` to the type of the setting that it replaces.
fn convert(setting: &Value, value: Value, path: &str) -> Result<Value, String> {
    if is_duration(setting) || OPTIONAL_DURATIONS.contains(&path) {
        return convert_duration(value, path);
    }
    if TEXTS.contains(&path) && (value.is_string() || value.is_null()) {
        return Ok(value);
    }

    match (setting, &value) {
        (Value::String(example), Value::String(typed)) => Ok(choice(typed, example).into()),
        (Value::Number(_), Value::String(text)) => {
            size(text).map(Value::from).map_err(|error| format!("{path}: {error}"))
        }
        (Value::Number(_), Value::Number(number)) if number.is_i64() && !number.is_u64() => {
            Err(format!("{path} is {number}, but must not be negative"))
        }
        (Value::Number(_), Value::Number(number)) if number.is_u64() => Ok(value),
        (Value::Bool(_), Value::Bool(_)) | (Value::Array(_), Value::Array(_)) => Ok(value),
        (Value::Array(_), Value::String(text)) if parse_range(text).is_some() => Ok(json!(parse_range(text))),
        _ => Err(format!("{path} is {value}, but must be {}", type_name(setting))),
    }
}

fn convert_duration(value: Value, path: &str) -> Result<Value, String> {
    let is_optional = OPTIONAL_DURATIONS.contains(&path);
    let is_off = value.is_null() || value.as_str().is_some_and(|text| text.eq_ignore_ascii_case(OFF));

    if is_optional && is_off {
        Ok(Value::Null)
    } else if let Some(text) = value.as_str() {
        duration(text).map(|duration| json!(duration)).map_err(|error| format!("{path}: {error}"))
    } else if is_duration(&value) {
        Ok(value)
    } else if is_optional {
        Err(format!("{path} is {value}, but must be a duration such as \"1s\", or \"{OFF}\""))
    } else if value == 0 {
        Ok(json!(Duration::ZERO))
    } else {
        Err(format!("{path} is {value}, but must be a duration such as \"500ms\" or \"2s\""))
    }
}

/// Parses a range such as `1 to 2`.
fn parse_range(text: &str) -> Option<[u8; 2]> {
    let (first, last) = text.split_once(" to ")?;
    Some([first.parse().ok()?, last.parse().ok()?])
}

const fn type_name(setting: &Value) -> &'static str {
    match setting {
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "an integer",
        Value::String(_) | Value::Null => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "a table",
    }
}

fn is_duration(value: &Value) -> bool {
    value
        .as_object()
        .is_some_and(|table| table.len() == 2 && table.contains_key("secs") && table.contains_key("nanos"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::config::FirstPhase;

    fn lan_with(path: &str, value: Value) -> Result<Config, String> {
        set(&Config::lan("Test"), path, value)
    }

    #[test]
    fn spellings_of_the_manual_and_of_other_tools_are_accepted() {
        let five_seconds = json!(Duration::from_secs(5));

        for (path, spelling, plain) in [
            ("broadcast.order", json!("Origin"), json!("origin")),
            ("broadcast.history", json!("SINCE-JOIN"), json!("since-join")),
            ("broadcast.first", json!("Push"), json!("push")),
            ("broadcast.repair", json!("Ask"), json!("ask")),
            ("broadcast.persist_seen", json!({ "Every": "5s" }), json!({ "every": five_seconds })),
            ("election.mode", json!("BULLY"), json!("bully")),
            ("election.lease_term", json!("OFF"), Value::Null),
            ("membership.admission", json!("open"), json!("Open")),
            ("membership.admission", json!({ "ask": "5s" }), json!({ "Ask": five_seconds })),
            ("membership.hearsay", json!("BELIEVE"), json!("Believe")),
            ("membership.flap_half_life", json!("2 min"), json!("120s")),
            ("membership.forget_after", json!("1h30m"), json!("90m")),
            ("store.quota_bytes", json!("16 MiB"), json!(16 << 20)),
        ] {
            assert_eq!(lan_with(path, spelling), Ok(lan_with(path, plain).expect(path)), "{path}");
        }
        assert_eq!(lan_with("cluster", json!("MyShop")).expect("the name is valid").cluster, "MyShop");
    }

    #[test]
    fn a_variant_is_selected_by_its_name_or_by_a_path_through_it() {
        let first = |path, value| lan_with(path, value).map(|config| config.broadcast.first);
        let every = Duration::from_secs(2);

        assert_eq!(first("broadcast.first", json!("push")), Ok(BroadcastConfig::push_ack().first));
        assert_eq!(first("broadcast.first.push.fanout", json!(7)), Ok(FirstPhase::Push { fanout: 7 }));
        let section = json!({ "first": { "collect": { "every": "2s" } } });
        assert_eq!(first("broadcast", section), Ok(FirstPhase::Collect { every }));
    }

    #[test]
    fn every_preset_can_be_given_in_the_form_of_serde() {
        for preset in [Config::fast("a"), Config::wan("b"), Config::small("c")] {
            let Value::Object(settings) = json!(preset) else { panic!("a configuration is a table") };
            assert_eq!(apply(&Config::lan("Test"), settings), Ok(preset));
        }
    }

    #[test]
    fn an_error_names_the_setting() {
        for (path, value, expected) in [
            ("election.leese", json!("3s"), "there is no setting election.leese"),
            ("election.mode", json!("king"), "election.mode: unknown variant `king`"),
            ("broadcast.first", json!({ "push": { "fanuot": 7 } }), "broadcast.first.push.fanuot"),
            ("broadcast.persist_seen", json!("every"), "broadcast.persist_seen.every needs a duration"),
            ("membership.forget_after", json!("5M"), "membership.forget_after: "),
            ("membership.name_wait", json!("18446744073709551615s 1000ms"), "membership.name_wait: "),
            ("store.quota_bytes", json!("32 MB"), "KiB, MiB or GiB"),
            ("mtu", json!(-1), "mtu is -1, but must not be negative"),
            ("mtu", json!(70_000), "mtu: invalid value"),
        ] {
            let error = lan_with(path, value).expect_err(path);
            assert!(error.contains(expected), "{error}");
        }
    }
}
