//! Settings by their path in the configuration, for [`Op::Set`].

use bruit_core::Config;
use serde_json::{Value, json};

use super::Act;
use crate::kernel::Op;

/// Applies every [`Op::Set`] of a plan or scenario, and validates the result.
pub(crate) fn apply(acts: &[Act], config: &mut Config) -> Result<(), String> {
    for act in acts {
        if let Op::Set { setting, value } = &act.op {
            *config =
                with(config, setting, value).map_err(|error| format!("setting `{setting}`: {error}"))?;
        }
    }
    config.validate().map_err(|error| error.to_string())
}

fn with(config: &Config, setting: &str, value: &Value) -> Result<Config, String> {
    let tree = serde_json::to_value(config).map_err(|error| error.to_string())?;
    let pointer = format!("/{}", setting.replace('.', "/"));
    let read = |value: Value| {
        let mut tree = tree.clone();
        *tree.pointer_mut(&pointer).ok_or("unknown setting; use a path such as `election.mode`")? = value;
        serde_json::from_value::<Config>(tree).map_err(|error| error.to_string())
    };
    read(value.clone()).or_else(|error| read(in_serde_form(value)).map_err(|_| error))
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
