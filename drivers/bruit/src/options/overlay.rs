//! Overrides individual settings of a preset from text. Errors name the unknown or invalid setting.
//!
//! A duration is a string such as `"500ms"` or `"1h30m"`, and a size may be one such as `"16 MiB"`. An enum
//! variant is given by name, in any letter case, or, if it has settings, as a table `{ name = { settings }
//! }`. Omitted settings keep their values. If the override selects a different enum variant, that variant's
//! omitted settings take their values from the broadcast preset that uses the variant. An optional duration
//! may also be `"off"`.

use bruit_core::text::{choice, duration, size};
use bruit_core::{BroadcastConfig, Config};
use serde::de::DeserializeOwned;
use toml::{Table, Value};

/// The optional settings, which a serialised preset may omit.
const OPTIONAL_SETTINGS: [&str; 1] = ["broadcast.first.multicast.group"];

/// The settings of type `Option<Duration>`. TOML has no null, so `None` is [`OFF`].
const OPTIONAL_DURATIONS: [&str; 2] = ["election.lease_term", "registers.timeout"];
const OFF: &str = "off";

/// Returns `config` with the overrides in `overrides` applied. The result is not validated.
///
/// # Errors
///
/// Fails if a setting does not exist or cannot have the given value. The error names the setting.
pub fn apply(config: &Config, overrides: Table) -> Result<Config, String> {
    let mut table = to_table(config)?;
    merge(&mut table, overrides, "")?;

    for (section, key) in OPTIONAL_DURATIONS.iter().filter_map(|path| path.split_once('.')) {
        section_mut(&mut table, section).retain(|name, value| name != key || value.as_str() != Some(OFF));
    }
    deserialize(table)
}

/// Returns all settings, including those that are off, in the form that [`apply`] accepts.
///
/// # Errors
///
/// Fails if a value is too large for TOML.
pub fn to_table(config: &Config) -> Result<Table, String> {
    let mut table = Table::try_from(config).map_err(|error| error.to_string())?;
    for (section, key) in OPTIONAL_DURATIONS.iter().filter_map(|path| path.split_once('.')) {
        section_mut(&mut table, section).entry(key).or_insert_with(|| OFF.into());
    }
    Ok(table)
}

/// Returns a section, which is created if it is missing.
fn section_mut<'a>(table: &'a mut Table, name: &str) -> &'a mut Table {
    let section = table.entry(name).or_insert_with(|| Table::new().into());
    section.as_table_mut().expect("an override cannot change the type of a section")
}

fn deserialize<T: DeserializeOwned>(table: Table) -> Result<T, String> {
    table.try_into().map_err(|error: toml::de::Error| {
        let text = error.to_string().trim_end().replace('\n', " ");
        text.replace("struct Duration", "a duration such as \"500ms\"")
    })
}

/// Overrides the settings in `base` with those in `overrides`. `path` is the dotted name of their section.
fn merge(base: &mut Table, overrides: Table, path: &str) -> Result<(), String> {
    for (key, value) in overrides {
        let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
        if OPTIONAL_SETTINGS.contains(&path.as_str()) {
            base.insert(key, non_negative(value, &path)?);
            continue;
        }

        let Some(slot) = base.get_mut(&key) else {
            let known: Vec<_> = base.keys().map(String::as_str).collect();
            return Err(format!("there is no setting {path}; there are {}", known.join(", ")));
        };

        match (slot, value) {
            (slot, value) if OPTIONAL_DURATIONS.contains(&path.as_str()) => {
                *slot = optional_duration(value, &path)?
            }
            (slot, value) if is_broadcast_strategy(&path) => select_variant(slot, value, &path)?,
            (Value::Table(inner), Value::Table(overrides)) if !is_duration(inner) => {
                merge(inner, overrides, &path)?
            }
            (slot, value) => *slot = convert(slot, value, &path)?,
        }
    }
    Ok(())
}

/// Returns whether `path` is one of the two enum settings that choose how a broadcast is first sent and how
/// it is repaired. Their variants have nested settings.
fn is_broadcast_strategy(path: &str) -> bool {
    matches!(path, "broadcast.first" | "broadcast.repair")
}

/// Selects an enum variant, given by its name or by a table with its name and settings.
fn select_variant(slot: &mut Value, value: Value, path: &str) -> Result<(), String> {
    let (name, overrides) = split_variant(value, path)?;
    let variants = variants(path)?;
    let Some(&(name, ref content)) = variants.iter().find(|(known, _)| known.eq_ignore_ascii_case(&name))
    else {
        let known: Vec<_> = variants.iter().map(|(known, _)| *known).collect();
        return Err(format!("{path} is {name:?}, but must be one of {}", known.join(", ")));
    };

    if slot.get(name).is_none() {
        *slot = content.clone();
    }
    match slot.get_mut(name).and_then(Value::as_table_mut) {
        Some(settings) => merge(settings, overrides, &format!("{path}.{name}")),
        None if overrides.is_empty() => Ok(()),
        None => Err(format!("{path}.{name} has no settings")),
    }
}

/// Splits an enum value into the variant's name and its overrides.
fn split_variant(value: Value, path: &str) -> Result<(String, Table), String> {
    let error = format!("{path} is {value}, but must be the name of one choice, or a table with that name");
    if let Some(name) = value.as_str() {
        return Ok((name.to_owned(), Table::new()));
    }

    let Value::Table(table) = value else { return Err(error) };
    let mut choices = table.into_iter();
    match (choices.next(), choices.next()) {
        (Some((name, Value::Table(overrides))), None) => Ok((name, overrides)),
        (Some((name, other)), None) => {
            Err(format!("{path}.{name} is {other}, but must be a table of settings"))
        }
        _ => Err(error),
    }
}

/// Returns the variants of a broadcast phase, each with its default settings.
fn variants(path: &str) -> Result<Vec<(&'static str, Value)>, String> {
    let none = ("none", Ok(Value::from("none")));
    let choices = if path == "broadcast.first" {
        let multicast = Value::try_from(BroadcastConfig::bimodal().first);
        let push = Value::try_from(BroadcastConfig::push_ack().first);
        let relay = Value::try_from(BroadcastConfig::relay().first);
        let collect = Value::try_from(BroadcastConfig::collected().first);
        vec![none, ("relay", relay), ("collect", collect), ("multicast", multicast), ("push", push)]
    } else {
        let tell = Value::try_from(BroadcastConfig::bimodal().repair);
        let ask = Value::try_from(BroadcastConfig::pull().repair);
        vec![none, ("tell", tell), ("ask", ask)]
    };

    let to_entry = |(name, value): (_, Result<Value, toml::ser::Error>)| {
        Ok((name, value.map_err(|error| error.to_string())?))
    };
    choices.into_iter().map(to_entry).collect()
}

/// Converts `value` to the type of the setting that it replaces.
fn convert(setting: &Value, value: Value, path: &str) -> Result<Value, String> {
    match (setting, value) {
        (Value::Table(table), Value::String(text)) if is_duration(table) => parse_duration(&text, path),
        (Value::Table(table), Value::Integer(0)) if is_duration(table) => parse_duration("0s", path),
        (Value::Table(table), value) if is_duration(table) && !value.as_table().is_some_and(is_duration) => {
            Err(format!("{path} is {value}, but must be a duration such as \"500ms\" or \"2s\""))
        }
        // An enum setting changes from a variant without data (a string) to a variant with a duration (a
        // table).
        (Value::String(example), Value::Table(variant)) => {
            let fields = variant.into_iter().map(|(key, value)| {
                let duration = value.as_str().map(|text| parse_duration(text, path)).transpose()?;
                Ok((choice(&key, example), duration.unwrap_or(value)))
            });
            Ok(Value::Table(fields.collect::<Result<_, String>>()?))
        }
        // Apart from the name of the cluster, which is in no section, every string is a choice.
        (Value::String(example), Value::String(typed)) if path.contains('.') => {
            Ok(choice(&typed, example).into())
        }
        (Value::Integer(_), Value::String(text)) => parse_size(&text, path),
        (Value::Array(_), Value::String(text)) if parse_range(&text).is_some() => {
            Ok(parse_range(&text).unwrap_or_default().into())
        }
        (setting, value) if setting.same_type(&value) => non_negative(value, path),
        (setting, value) => {
            Err(format!("{path} is {value}, but must be {}", with_article(setting.type_str())))
        }
    }
}

fn parse_size(text: &str, path: &str) -> Result<Value, String> {
    let number = size(text).map_err(|error| format!("{path}: {error}"))?;
    i64::try_from(number).map(Value::from).map_err(|_| format!("{path} is {text:?}, which is too large"))
}

/// Parses a range such as `1 to 2`.
fn parse_range(text: &str) -> Option<Vec<u8>> {
    let (first, last) = text.split_once(" to ")?;
    [first, last].into_iter().map(|number| number.parse().ok()).collect()
}

fn optional_duration(value: Value, path: &str) -> Result<Value, String> {
    match value.as_str() {
        Some(text) if text.eq_ignore_ascii_case(OFF) => Ok(OFF.into()),
        Some(text) => parse_duration(text, path),
        None if value.as_table().is_some_and(is_duration) => Ok(value),
        None => Err(format!("{path} is {value}, but must be a duration such as \"1s\", or \"{OFF}\"")),
    }
}

/// Rejects negative numbers, which no setting accepts. Unlike the deserialiser, this check can name the
/// setting.
fn non_negative(value: Value, path: &str) -> Result<Value, String> {
    match value.as_integer().filter(|number| *number < 0) {
        Some(number) => Err(format!("{path} is {number}, but must not be negative")),
        None => Ok(value),
    }
}

fn with_article(kind: &str) -> String {
    let vowel = kind.starts_with(['a', 'e', 'i', 'o', 'u']);
    format!("{} {kind}", if vowel { "an" } else { "a" })
}

fn is_duration(table: &Table) -> bool {
    table.len() == 2 && table.contains_key("secs") && table.contains_key("nanos")
}

fn parse_duration(text: &str, path: &str) -> Result<Value, String> {
    let duration = duration(text).map_err(|error| format!("{path}: {error}"))?;
    Value::try_from(duration).map_err(|error| format!("{path}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_the_manual_and_of_other_tools_are_accepted() {
        let with = |line: &str| apply(&Config::lan("Test"), line.parse().expect("the line is TOML"));

        for (spelling, plain) in [
            ("broadcast.order = 'Origin'", "broadcast.order = 'origin'"),
            ("election.mode = 'BULLY'", "election.mode = 'bully'"),
            ("membership.admission = 'open'", "membership.admission = 'Open'"),
            ("membership.admission = { ask = '5s' }", "membership.admission = { Ask = '5s' }"),
            ("broadcast.persist_seen = { Every = '1s' }", "broadcast.persist_seen = { every = '1s' }"),
            ("broadcast.repair = 'Ask'", "broadcast.repair = 'ask'"),
            ("membership.flap_half_life = '2 min'", "membership.flap_half_life = '120s'"),
            ("membership.forget_after = '1h30m'", "membership.forget_after = '90m'"),
            ("store.quota_bytes = '16 MiB'", "store.quota_bytes = 16777216"),
        ] {
            assert_eq!(with(spelling), Ok(with(plain).expect("the plain spelling is valid")), "{spelling}");
        }

        assert_eq!(with("cluster = 'MyShop'").expect("the name is valid").cluster, "MyShop");
        assert!(with("membership.forget_after = '5M'").is_err());
        assert!(with("membership.name_wait = '18446744073709551615s 1000ms'").is_err());
        assert!(with("store.quota_bytes = '32 MB'").is_err_and(|error| error.contains("KiB, MiB or GiB")));
    }
}
