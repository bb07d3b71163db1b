//! A versioned configuration in several registers, with atomic changes and a rollback.

use std::collections::BTreeMap;

use bruit::data::{Register, Write};
use bruit::errors::RegisterError;
use bruit::tokio::{Expect, Registers};

pub(crate) type Config = BTreeMap<String, Vec<u8>>;

fn parts<'a>(rows: impl IntoIterator<Item = (&'a String, &'a Register)>, prefix: &str) -> Config {
    rows.into_iter()
        .filter_map(|(key, row)| Some((key.strip_prefix(prefix)?.into(), row.value.clone())))
        .collect()
}

/// Replaces the configuration, or with `None` restores the previous one. A concurrent change causes a conflict.
pub(crate) async fn change(registers: &Registers, new: Option<Config>) -> Result<(), RegisterError> {
    let rows = registers.list("config/").await?;
    let head = rows.get("config/head").map_or(Expect::Nothing, |head| Expect::Version(head.version));
    let new = new.unwrap_or_else(|| parts(&rows, "config/old/"));

    let mut writes: Vec<Write> = rows.keys().map(Write::delete).collect();
    writes.push(Write::put("config/head", "").expect(head));
    for (prefix, config) in [("config/old/", parts(&rows, "config/now/")), ("config/now/", new)] {
        writes.extend(config.into_iter().map(|(name, value)| Write::put(format!("{prefix}{name}"), value)));
    }
    registers.write(writes).await.map(drop)
}

/// Calls `apply` with the current configuration, and again after each change.
pub(crate) async fn follow(registers: &Registers, mut apply: impl FnMut(Config)) {
    let mut snapshots = registers.watch("config/now/");
    while let Some(snapshot) = snapshots.next().await {
        match snapshot {
            Ok(rows) => apply(parts(&rows, "config/now/")),
            Err(error) => eprintln!("the configuration may be stale: {error}"),
        }
    }
}
