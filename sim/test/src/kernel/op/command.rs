//! Reads a node's command inside an operation.

use bruit_core::Command;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Deserializes a command through `Value`. The buffer that serde uses for a tagged enum cannot parse the
/// numeric keys of a roster, which JSON writes as strings.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Command, D::Error> {
    Command::deserialize(Value::deserialize(deserializer)?).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use bruit_core::quorum::{Roster, RosterChange};

    use super::*;
    use crate::base::Index;
    use crate::kernel::op::Op;

    #[test]
    fn operation_with_a_roster_survives_json() {
        let command = Command::ChangeRoster(RosterChange::Replace(Roster::of_voters(["n1", "n2"])));
        let op = Op::Command { node: Index(0), command };

        let text = serde_json::to_string(&op).expect("an operation can be written");
        assert_eq!(serde_json::from_str::<Op>(&text).expect("it can be read"), op);
    }
}
