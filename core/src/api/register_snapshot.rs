//! What a watch of the [registers](crate::registers) yields.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::{fmt, ops};

use serde::{Deserialize, Serialize};

use crate::api::rows::Rows;
use crate::api::value::Register;
use crate::base::id::Version;

/// The registers with a watched prefix at one instant, ordered by key.
///
/// Snapshots share their memory, so a clone is cheap, and a later snapshot adds only the size of its changes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterSnapshot {
    pub(crate) rows: Rows,
    /// The rows of the watch's previous snapshot.
    pub(crate) previous: Rows,
    pub(crate) version: Version,
}

impl RegisterSnapshot {
    /// Creates the first snapshot of a watch, for example for a test.
    #[must_use]
    pub fn new(registers: impl IntoIterator<Item = (String, Register)>, version: Version) -> Self {
        Self { rows: registers.into_iter().collect(), previous: Rows::default(), version }
    }

    /// Returns the version of this state. The snapshot contains every write to its prefix up to that version,
    /// and no later one. For [`RegisterRequest::snapshot`](crate::registers::RegisterRequest::snapshot), it is
    /// only a version that no register exceeds.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }

    /// Returns each key that differs from the previous snapshot of this watch, with its register, or `None` if
    /// it was deleted. In the first snapshot, all keys have changed.
    #[doc(alias("diff", "events"))]
    pub fn changed(&self) -> impl Iterator<Item = (&String, Option<&Register>)> {
        self.rows.changed_since(&self.previous)
    }

    /// Returns this snapshot with [`changed`](Self::changed) counted from `earlier`, for a reader that has skipped
    /// the snapshots in between. Without one, all keys have changed.
    #[must_use]
    pub fn since(&self, earlier: Option<&Self>) -> Self {
        Self { previous: earlier.map(|earlier| earlier.rows.clone()).unwrap_or_default(), ..self.clone() }
    }

    /// Returns the register with a key, which includes the prefix.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Register> {
        self.rows.get(key)
    }

    /// Returns whether a key has a value.
    #[must_use]
    pub fn contains_key(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns the number of registers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.size().rows
    }

    /// Returns whether there is no register.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates over the keys and their registers.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Register)> + Clone {
        self.rows.iter().map(|row| (&row.key, &row.register))
    }

    /// Iterates over the keys.
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.iter().map(|(key, _)| key)
    }

    /// Iterates over the registers.
    pub fn values(&self) -> impl Iterator<Item = &Register> {
        self.iter().map(|(_, register)| register)
    }

    /// Copies all registers into a map, such as a list returns.
    #[must_use]
    pub fn to_map(&self) -> BTreeMap<String, Register> {
        self.iter().map(|(key, register)| (key.clone(), register.clone())).collect()
    }
}

impl<'a> IntoIterator for &'a RegisterSnapshot {
    type Item = (&'a String, &'a Register);
    type IntoIter = Box<dyn Iterator<Item = Self::Item> + Send + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

impl<K: AsRef<str> + ?Sized> ops::Index<&K> for RegisterSnapshot {
    type Output = Register;

    fn index(&self, key: &K) -> &Register {
        self.get(key.as_ref()).expect("the snapshot has the key")
    }
}

impl fmt::Debug for RegisterSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows.fmt(f)
    }
}
