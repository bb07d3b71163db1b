//! The deserialised registers of a watch.

use std::collections::BTreeMap;

use bruit_core::registers::{Register, RegisterSnapshot};
use bruit_core::text::quoted;
use serde::de::DeserializeOwned;

use crate::driver::WatchItem;
use crate::error::ValueError;

#[derive(Debug)]
pub(crate) struct JsonValues<T> {
    values: BTreeMap<String, T>,
    /// The latest snapshot whose registers were all valid.
    decoded: Option<RegisterSnapshot>,
}

impl<T: DeserializeOwned> JsonValues<T> {
    pub(crate) const fn new() -> Self {
        Self { values: BTreeMap::new(), decoded: None }
    }

    /// Decodes the changes of a snapshot. If one is invalid, the next snapshot brings them all again.
    pub(crate) fn update(&mut self, item: WatchItem) -> Result<&BTreeMap<String, T>, ValueError> {
        let snapshot = item?.since(self.decoded.as_ref());
        let changes = snapshot.changed().map(|(key, register)| {
            let name_key = |error: serde_json::Error| -> serde_json::Error {
                serde::de::Error::custom(format_args!("register {}: {error}", quoted(key)))
            };
            Ok((key, register.map(Register::json).transpose().map_err(name_key)?))
        });

        for (key, value) in changes.collect::<Result<Vec<_>, serde_json::Error>>()? {
            match value {
                Some(value) => self.values.insert(key.clone(), value),
                None => self.values.remove(key),
            };
        }
        self.decoded = Some(snapshot.since(None));
        Ok(&self.values)
    }
}
