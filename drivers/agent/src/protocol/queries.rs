//! Queries and their responses.

use std::collections::BTreeMap;

use bruit::core;
use bruit::core::limits::QUERY_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::base::bytes::Bytes;
use crate::base::label::quoted;
use crate::base::label::{harmless, label};

/// The maximum number of member names in each list of the summary.
const NAMES_MAX: usize = 8;

/// A member's response to a query. Both fields are `None` if the member has no handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplyView {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) answer: Option<Bytes>,
    /// The reason why the handler failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failed: Option<String>,
}

impl ReplyView {
    pub(crate) fn of(reply: &core::Reply) -> Self {
        match reply {
            core::Reply::Payload(bytes) => Self { answer: Some(Bytes::of(bytes)), failed: None },
            core::Reply::Nothing => Self::default(),
            core::Reply::Failed(reason) => Self { answer: None, failed: Some(reason.clone()) },
        }
    }

    pub(crate) fn read(self) -> Result<core::Reply, String> {
        match self {
            Self { failed: Some(reason), .. } => Ok(core::Reply::Failed(reason)),
            Self { answer: Some(answer), .. } => {
                Ok(answer.to_vec().ok_or("the response is not hexadecimal")?.into())
            }
            Self { .. } => Ok(core::Reply::Nothing),
        }
    }
}

/// Returns the response for a failed handler. A long reason is truncated.
pub(crate) fn failed(mut reason: String) -> core::Reply {
    while reason.len() > QUERY_BYTES_MAX {
        reason.pop();
    }
    core::Reply::Failed(reason)
}

/// A query, and the filters that select its recipients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueryView {
    pub(crate) name: String,
    pub(crate) payload: Bytes,
    pub(crate) zone: String,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) within_ms: u64,
}

/// An incoming query that awaits this member's response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct IncomingQueryView {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The member that sent the query.
    pub(crate) from: String,
    pub(crate) payload: Bytes,
    pub(crate) within_ms: u64,
}

/// A response, and the member that sent it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ResponseView {
    pub(crate) member: String,
    pub(crate) id: String,
    #[serde(flatten)]
    pub(crate) reply: ReplyView,
}

impl ResponseView {
    /// Formats the response after the member's name. A multi-line response is indented.
    pub(crate) fn text(&self) -> String {
        let name = label(&self.member, &self.id);
        if let Some(reason) = &self.reply.failed {
            return format!("{name}: the handler failed ({})\n", harmless(reason));
        }

        let Some(answer) = &self.reply.answer else { return String::new() };
        let bytes = answer.to_vec().unwrap_or_default();
        let Ok(text) = str::from_utf8(&bytes) else { return format!("{name}: {}\n", answer.escaped()) };
        if !text.trim_end().contains('\n') {
            return format!("{name}: {}\n", harmless(text.trim_end()));
        }

        let lines =
            text.trim_end().lines().map(|line| format!("  {}\n", harmless(&line.replace('\t', "    "))));
        format!("{name}:\n{}", lines.collect::<String>())
    }
}

/// The summary of a completed query.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct QuerySummaryView {
    /// The number of members that have answered.
    pub(crate) answered: usize,
    /// The members that have no handler for the query.
    pub(crate) without: Vec<String>,
    /// The members whose handler failed.
    #[serde(default)]
    pub(crate) failed: Vec<String>,
    /// The members that did not respond in time.
    pub(crate) silent: Vec<String>,
    /// The members whose release does not support the query.
    pub(crate) unable: Vec<String>,
}

impl QuerySummaryView {
    /// Formats the summary as one human-readable line.
    pub(crate) fn text(&self, name: &str) -> String {
        let Self { answered, without, failed, silent, unable } = self;
        let total = answered + without.len() + failed.len() + silent.len() + unable.len();
        let mut text = match (total, answered) {
            (0, _) => return "no member matches the filter, so none was queried".to_owned(),
            (_, 0) if without.len() == total => {
                return format!(
                    "no member has a handler for the query {}; see `bruit agent --on-query` and `bruit \
                     answer`",
                    quoted(name)
                );
            }
            _ => format!("{answered} of {total} members responded"),
        };

        for (category, names) in [
            ("failed", failed),
            ("no handler", without),
            ("timed out", silent),
            ("without the data layer", unable),
        ] {
            if !names.is_empty() {
                text += &format!("; {category}: {}", abbreviate_names(names));
            }
        }
        text
    }
}

/// Joins up to [`NAMES_MAX`] names, and appends the number of omitted names.
pub(crate) fn abbreviate_names(names: &[String]) -> String {
    let shown: Vec<_> = names.iter().take(NAMES_MAX).map(|name| harmless(name)).collect();
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown.join(", "),
        others => format!("{} and {others} more", shown.join(", ")),
    }
}
