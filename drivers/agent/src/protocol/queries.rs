//! Queries and their responses.

use std::collections::BTreeMap;

use bruit_udp::core;
use bruit_udp::core::limits::QUERY_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::base::bytes::Bytes;
use crate::base::label::quoted;
use crate::base::label::{harmless, label};

/// The most names in a line for people.
const NAMES_MAX: usize = 8;

/// What a member answers to a query. It has neither an answer nor a failure if nobody answers this query there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplyView {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) answer: Option<Bytes>,
    /// Why the command has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failed: Option<String>,
}

impl ReplyView {
    pub(crate) fn of(reply: &core::Reply) -> Self {
        match reply {
            core::Reply::This(bytes) => Self { answer: Some(Bytes::of(bytes)), failed: None },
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

/// The reply of a member whose command has failed. A long reason is cut.
pub(crate) fn failed(mut reason: String) -> core::Reply {
    while reason.len() > QUERY_BYTES_MAX {
        reason.pop();
    }
    core::Reply::Failed(reason)
}

/// What is asked, and whom.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AskView {
    pub(crate) name: String,
    pub(crate) payload: Bytes,
    pub(crate) zone: String,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) within_ms: u64,
}

/// A query that waits for the answer of this member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueriedView {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The member that asks.
    pub(crate) from: String,
    pub(crate) payload: Bytes,
    pub(crate) within_ms: u64,
}

/// The answer of one member.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AnsweredView {
    pub(crate) member: String,
    pub(crate) id: String,
    #[serde(flatten)]
    pub(crate) reply: ReplyView,
}

impl AnsweredView {
    /// The answer behind the name of its member. Further lines are indented.
    pub(crate) fn text(&self) -> String {
        let name = label(&self.member, &self.id);
        if let Some(reason) = &self.reply.failed {
            return format!("{name}: the handler failed ({})\n", harmless(reason));
        }
        let Some(answer) = &self.reply.answer else { return String::new() };
        let bytes = answer.to_vec().unwrap_or_default();
        let Ok(text) = str::from_utf8(&bytes) else { return format!("{name}: {}\n", answer.shown()) };
        if !text.trim_end().contains('\n') {
            return format!("{name}: {}\n", harmless(text.trim_end()));
        }
        let lines =
            text.trim_end().lines().map(|line| format!("  {}\n", harmless(&line.replace('\t', "    "))));
        format!("{name}:\n{}", lines.collect::<String>())
    }
}

/// How a query has ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EndView {
    /// The number of members that have answered.
    pub(crate) answered: usize,
    /// The members where nobody answers this query.
    pub(crate) without: Vec<String>,
    /// The members whose command for this query has failed.
    #[serde(default)]
    pub(crate) failed: Vec<String>,
    /// The members that have said nothing in time.
    pub(crate) silent: Vec<String>,
    /// The members that cannot answer, because they are of an earlier version.
    pub(crate) unable: Vec<String>,
}

impl EndView {
    /// One line for people.
    pub(crate) fn text(&self, name: &str, feature: &str) -> String {
        let Self { answered, without, failed, silent, unable } = self;
        let all = answered + without.len() + failed.len() + silent.len() + unable.len();
        let mut text = match (all, answered) {
            (0, _) => return "no member matches the filter, so none was queried".to_owned(),
            (_, 0) if without.len() == all => {
                return format!(
                    "no member has a handler for the query {}; see `bruit agent --on-query` and `bruit \
                     answer`",
                    quoted(name)
                );
            }
            _ => format!("{answered} of {all} members responded"),
        };
        for (what, names) in [
            ("failed", failed),
            ("no handler", without),
            ("timed out", silent),
            (&format!("older version without {feature}"), unable),
        ] {
            if !names.is_empty() {
                text += &format!("; {what}: {}", some(names));
            }
        }
        text
    }
}

/// The first of these names, and how many more there are.
pub(crate) fn some(names: &[String]) -> String {
    let shown: Vec<_> = names.iter().take(NAMES_MAX).map(|name| harmless(name)).collect();
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown.join(", "),
        others => format!("{} and {others} more", shown.join(", ")),
    }
}
