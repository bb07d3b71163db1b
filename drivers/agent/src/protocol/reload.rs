//! The response of `bruit reload`.

use serde::{Deserialize, Serialize};

use crate::base::label::harmless;

/// The result of a configuration reload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReloadView {
    /// The names of the changed settings that have taken effect.
    pub(crate) applied: Vec<String>,
    /// The names of the changed settings that need a restart.
    pub(crate) restart: Vec<String>,
    /// The warnings that a start with this configuration would log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

impl ReloadView {
    pub(crate) fn text(&self) -> String {
        let names = |names: &[String]| harmless(&names.join(", "));
        let mut text = match (self.applied.as_slice(), self.restart.as_slice()) {
            ([], []) => "nothing has changed".to_owned(),
            (applied, []) => format!("changed: {}", names(applied)),
            ([], restart) => format!("needs a restart: {}", names(restart)),
            (applied, restart) => format!("changed: {}; needs a restart: {}", names(applied), names(restart)),
        };

        for warning in &self.warnings {
            text += &format!("; warning: {}", harmless(warning));
        }
        text
    }
}
