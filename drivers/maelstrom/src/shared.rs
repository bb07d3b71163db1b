//! Sets and counters on member maps. Each node writes only its own map, and a read merges all maps, so no
//! coordination is needed.

use bruit_core::{Command, Time, Write, limits::KEY_BYTES_MAX};

use crate::member::Member;
use crate::message::{Code, RequestError};
use crate::output::Output;

/// The key prefix of set elements. The rest of the key is the element.
const ELEMENT_PREFIX: &str = "element/";
/// The key of a node's part of the counter.
const TOTAL_KEY: &str = "total";

impl Member {
    fn write(&mut self, key: String, value: String, now: Time, out: &mut Output) -> Result<(), RequestError> {
        let answer = self.command(Command::Write(vec![Write::put(key, value)]), now, out);
        answer.map(drop).map_err(|error| RequestError::new(Code::TemporarilyUnavailable, error.to_string()))
    }

    /// Adds an element to the set. The element is JSON text.
    pub(crate) fn add_element(
        &mut self,
        element: &str,
        now: Time,
        out: &mut Output,
    ) -> Result<(), RequestError> {
        let max = KEY_BYTES_MAX - ELEMENT_PREFIX.len();
        if element.len() > max {
            let text = format!("the element has {} bytes, and may have {max}", element.len());
            return Err(RequestError::malformed(text));
        }
        self.write(format!("{ELEMENT_PREFIX}{element}"), String::new(), now, out)
    }

    /// Returns the elements in all local replicas, as a JSON array.
    pub(crate) fn elements(&self) -> String {
        let keys = self.node().store().keys(ELEMENT_PREFIX);
        let elements: Vec<&str> = keys.into_iter().map(|key| &key[ELEMENT_PREFIX.len()..]).collect();
        format!("[{}]", elements.join(","))
    }

    /// Adds a number to the counter.
    pub(crate) fn add_delta(&mut self, delta: i64, now: Time, out: &mut Output) -> Result<(), RequestError> {
        let subtotal = self
            .node()
            .store()
            .get(self.node().id(), TOTAL_KEY)
            .map_or(0, |value| parse_subtotal(&value.bytes));
        self.write(TOTAL_KEY.to_owned(), (subtotal + i128::from(delta)).to_string(), now, out)
    }

    /// Returns the sum of all nodes' subtotals in the local replicas.
    pub(crate) fn total(&self) -> i128 {
        let parts = self.node().store().get_all(TOTAL_KEY).filter_map(|holding| holding.value);
        parts.map(|value| parse_subtotal(&value.bytes)).sum()
    }
}

fn parse_subtotal(bytes: &[u8]) -> i128 {
    std::str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}
