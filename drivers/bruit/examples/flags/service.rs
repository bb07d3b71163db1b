//! A feature-flag service. Each member reads its local replica, and any member can change a flag. The same
//! code runs on both drivers and in a simulator test.

use bruit_core::kv::Keys;
use bruit_core::{Expect, NodeId, Write};

/// The flags that this release knows, with their initial values.
const FLAGS: [(&str, &str); 3] = [("dark-mode", "off"), ("new-cart", "20%"), ("search", "on")];

fn key(flag: &str) -> String {
    format!("flags/{flag}")
}

/// Writes each flag that has no value yet. The writes are rejected until the initial sync completes.
pub(crate) fn defaults(keys: Keys<'_>) -> Vec<Write> {
    let new = FLAGS.iter().filter(|(flag, _)| keys.get(&key(flag)).is_none());
    new.map(|(flag, value)| Write::put(key(flag), *value).expect(Expect::Nothing)).collect()
}

/// Sets a flag cluster-wide: `on`, `off`, or a percentage of users, such as `20%`.
pub(crate) fn set(flag: &str, value: &str) -> Result<Write, String> {
    let share = value.strip_suffix('%').and_then(|share| share.parse().ok());
    if matches!(value, "on" | "off") || share.is_some_and(|share: u8| share <= 100) {
        Ok(Write::put(key(flag), value))
    } else {
        Err(format!("{value:?} is not on, off, or a share such as 20%"))
    }
}

/// Returns whether a feature is enabled for a user. A percentage always selects the same users.
pub(crate) fn is_on(keys: Keys<'_>, flag: &str, user: &str) -> bool {
    let value = keys.get(&key(flag)).and_then(|value| core::str::from_utf8(value).ok());
    let share = value.and_then(|value| value.strip_suffix('%')).and_then(|share| share.parse().ok());
    value == Some("on")
        || share.is_some_and(|share| NodeId::from_name(&format!("{flag} {user}")).0 % 100 < share)
}
