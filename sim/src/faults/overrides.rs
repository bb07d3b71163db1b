//! Settings by their path in the configuration, for [`Op::Set`] and [`Op::SetFor`].

use std::collections::BTreeMap;

use bruit_core::{Config, ExtendedConfig, NodeId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Act;
use crate::kernel::Op;

/// Applies the settings of a plan or scenario that belong to `config`, and validates all settings.
pub(crate) fn apply(acts: &[Act], config: &mut Config) -> Result<(), String> {
    for act in acts {
        if let Op::Set { setting, value } = &act.op
            && !is_extended(setting)
        {
            *config = with(config, setting, value)?;
        }
    }
    config.validate().map_err(|error| error.to_string())?;

    let ExtendedConfigs { common, by_member } = ExtendedConfigs::new(acts.iter().map(|act| &act.op))?;
    for extended in by_member.values().chain([&common]) {
        extended.validate(config).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// The [`ExtendedConfig`] of every member of a run.
#[derive(Debug, Default)]
pub(crate) struct ExtendedConfigs {
    common: ExtendedConfig,
    by_member: BTreeMap<NodeId, ExtendedConfig>,
}

impl ExtendedConfigs {
    pub(crate) fn new<'a>(ops: impl Iterator<Item = &'a Op> + Clone) -> Result<Self, String> {
        let mut common = ExtendedConfig::default();
        for op in ops.clone() {
            if let Op::Set { setting, value } = op
                && is_extended(setting)
            {
                common = with(&common, setting, value)?;
            }
        }

        let mut by_member = BTreeMap::new();
        for op in ops {
            let Op::SetFor { nodes, setting, value } = op else { continue };
            if !is_extended(setting) {
                return Err(format!(
                    "setting `{setting}`: `set-for` accepts only the settings of `ExtendedConfig`, such as \
                     `election.lease_term`"
                ));
            }
            for node in nodes {
                let own = by_member.entry(NodeId(u64::from(node.0) + 1)).or_insert_with(|| common.clone());
                *own = with(own, setting, value)?;
            }
        }
        Ok(Self { common, by_member })
    }

    pub(crate) fn of(&self, id: NodeId) -> ExtendedConfig {
        self.by_member.get(&id).unwrap_or(&self.common).clone()
    }
}

/// Whether a path names a setting of [`ExtendedConfig`]. A whole section belongs to [`Config`].
fn is_extended(setting: &str) -> bool {
    setting.contains('.') && json!(ExtendedConfig::default()).pointer(&pointer(setting)).is_some()
}

fn pointer(setting: &str) -> String {
    format!("/{}", setting.replace('.', "/"))
}

/// Returns a copy of `config` with one setting changed.
fn with<T: Serialize + DeserializeOwned>(config: &T, setting: &str, value: &Value) -> Result<T, String> {
    let tree = serde_json::to_value(config).map_err(|error| error.to_string())?;
    let read = |value: Value| {
        let mut tree = tree.clone();
        let slot = tree.pointer_mut(&pointer(setting));
        *slot.ok_or("unknown setting; use a path such as `election.mode`")? = value;
        serde_json::from_value::<T>(tree).map_err(|error| error.to_string())
    };

    // TOML has no null, so `off` also stands for `None`.
    read(value.clone())
        .or_else(|error| read(in_serde_form(value)).map_err(|_| error))
        .or_else(|error| if value == "off" { read(Value::Null).map_err(|_| error) } else { Err(error) })
        .map_err(|error| format!("setting `{setting}`: {error}"))
}

/// Converts durations such as `2s` and variants such as `since-join` to the form that serde expects.
fn in_serde_form(value: &Value) -> Value {
    let Some(text) = value.as_str() else { return value.clone() };
    let capitalize = |word: &str| {
        let mut chars = word.chars();
        chars.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(chars).collect::<String>()
    };
    match bruit_core::text::duration(text) {
        Ok(duration) => json!(duration),
        Err(_) => text.split(['-', '_']).map(capitalize).collect::<String>().into(),
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::ElectionMode;

    use super::*;

    #[test]
    fn numbers_durations_and_variants_can_be_set() {
        let set = |setting, value| with(&Config::lan("x"), setting, &value);
        assert_eq!(set("mtu", json!(1_300)).map(|config| config.mtu), Ok(1_300));
        assert_eq!(
            set("election.lease", json!("3s")).map(|it| it.election.lease),
            Ok(Duration::from_secs(3))
        );
        assert_eq!(set("election.mode", json!("lease")).map(|it| it.election.mode), Ok(ElectionMode::Lease));
        assert!(set("election.mode", json!("king")).is_err_and(|error| error.contains("king")));
        assert!(set("election.leese", json!("3s")).is_err_and(|error| error.contains("unknown setting")));
    }
}
