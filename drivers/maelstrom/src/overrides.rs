//! Overrides of single settings, such as `broadcast.batch=120ms`.

use std::str::FromStr;

use bruit_core::{Config, overlay};
use serde::{Serialize, Serializer};
use serde_json::Value;

/// The path of a setting and its new value, as JSON or a plain string. Durations are written like `1500ms` or
/// `2s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    path: String,
    value: Value,
}

impl FromStr for Override {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (path, value) = text.split_once('=').ok_or_else(|| format!("`{text}` is not PATH=VALUE"))?;
        let value = serde_json::from_str(value).unwrap_or_else(|_| Value::from(value));
        Ok(Self { path: path.to_owned(), value })
    }
}

impl Serialize for Override {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}={}", self.path, self.value))
    }
}

/// Returns `config` with the overrides applied.
///
/// # Errors
///
/// Fails if a setting does not exist or cannot have the given value.
pub fn apply(config: &Config, overrides: &[Override]) -> Result<Config, String> {
    let mut config = config.clone();
    for Override { path, value } in overrides {
        config = overlay::set(&config, path, value.clone())?;
    }

    if !overrides.is_empty() {
        config.validate().map_err(|error| error.to_string())?;
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    use bruit_core::broadcast::FirstPhase;

    use crate::Preset;

    fn lan_with(texts: &[&str]) -> Result<Config, String> {
        let overrides: Result<Vec<Override>, _> = texts.iter().map(|text| text.parse()).collect();
        apply(&Config::lan("test"), &overrides?)
    }

    #[test]
    fn an_override_replaces_a_single_setting() {
        let config =
            lan_with(&["broadcast.batch=120ms", "mtu=1300", r#"broadcast.first={"push":{"fanout":3}}"#]);
        let config = config.expect("all are settings");
        assert_eq!((config.broadcast.batch, config.mtu), (Duration::from_millis(120), 1_300));
        assert_eq!(config.broadcast.first, FirstPhase::Push { fanout: 3 });
        assert_eq!(
            lan_with(&["broadcast.first=none"]).expect("a plain string is accepted").broadcast.first,
            FirstPhase::None
        );
        assert_eq!(lan_with(&[]), Ok(Config::lan("test")));
    }

    #[test]
    fn every_setting_can_be_given_as_json() {
        let presets: Vec<_> =
            <Preset as clap::ValueEnum>::value_variants().iter().map(|preset| preset.config()).collect();
        for (base, target) in presets.iter().flat_map(|base| presets.iter().map(move |target| (base, target)))
        {
            let tree = serde_json::to_value(target).expect("settings are JSON");
            let broadcast = tree["broadcast"].as_object().expect("the section is an object");
            let texts = broadcast.iter().map(|(key, value)| format!("broadcast.{key}={value}"));
            let overrides: Vec<Override> =
                texts.map(|text| text.parse().expect("the override is valid")).collect();
            assert_eq!(apply(base, &overrides).as_ref(), Ok(target));
        }
    }

    #[test]
    fn unknown_setting_or_a_wrong_value_is_refused() {
        for text in ["mtu", "mtu=9", "mtu=x", "nothing=1", "broadcast.nothing=1", "mtu.x=1"] {
            assert!(lan_with(&[text]).is_err(), "{text}");
        }
    }
}
