//! Serializes operations, and supplies the defaults of omitted fields.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use super::Op;
use crate::process::WallClock;

pub(super) const fn first_network() -> u8 {
    1
}

pub(super) const fn one() -> u32 {
    1
}

pub(super) fn is_clock_correct(clock: &WallClock) -> bool {
    *clock == WallClock::Right
}

pub(super) const fn queue_bytes() -> u32 {
    crate::process::resources::QUEUE_BYTES
}

pub(super) const fn inbox_bytes() -> u32 {
    crate::process::host::INBOX_BYTES
}

impl Serialize for Op {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for Op {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_value(Value::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// Deserializes an operation. All formats go through `Value`, so that the large derived code is compiled
/// once. It is inline so that a crate that reads no plans does not compile it at all.
#[inline]
fn from_value(value: Value) -> Result<Op, serde_json::Error> {
    Op::deserialize(value)
}

#[cfg(test)]
mod tests {
    use super::Op;

    #[test]
    fn partition_is_read_under_both_field_names() {
        let parse = |text: &str| serde_json::from_str::<Op>(text).expect("the operation is valid");
        assert_eq!(parse(r#"{"op": "heal", "partition": 1}"#), parse(r#"{"op": "heal", "cut": 1}"#));
    }
}
