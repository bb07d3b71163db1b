//! Something that is wrong with the service.

use core::fmt;

use super::load::LoadKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) enum Subject {
    Readiness,
    /// The data at rest.
    Stock,
    Load(LoadKind),
    Traffic,
}

#[derive(Clone, Debug)]
pub(super) struct Symptom {
    pub(super) subject: Subject,
    text: String,
}

impl Symptom {
    pub(super) const fn new(subject: Subject, text: String) -> Self {
        Self { subject, text }
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject {
            Subject::Load(kind) => write!(f, "{kind:?}: {}", self.text),
            Subject::Readiness | Subject::Stock | Subject::Traffic => f.write_str(&self.text),
        }
    }
}

pub(super) fn describe(symptoms: &[Symptom]) -> String {
    symptoms.iter().map(Symptom::to_string).collect::<Vec<_>>().join("; ")
}
