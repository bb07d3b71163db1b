//! `bruit archived`: lists a state directory's archives of other clusters and earlier generations, and its
//! replaced or damaged copies of the registers.

use std::io::{IsTerminal, stdout};
use std::path::Path;

use bruit::internal::state::Archive;
use serde_json::{Value, json};

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::label::harmless;
use crate::base::label::quoted;
use crate::base::output::{print, print_bytes, print_raw, warn};
use crate::base::register::RegisterView;
use crate::base::roster::{ARCHIVE_HEADING_PREFIX, RosterFile};

/// Prints each archived roster in the TOML format of `bruit roster set`, preceded by the archived keys as
/// comments. With `key`, prints only that key's value.
pub(crate) fn aside(
    state: &Path,
    cluster: Option<&str>,
    key: Option<&str>,
    json: bool,
) -> Result<(), Failure> {
    let archives = select(state, cluster)?;
    if let Some(key) = key {
        return print_value(&archives, key, json);
    }

    if json {
        print(json!({ "aside": archives.iter().map(to_json).collect::<Vec<_>>() }));
    } else if archives.is_empty() {
        print(format_args!("# no archived state in {}", state.display()));
    } else {
        for aside in &archives {
            print_raw(&text(aside));
        }
    }
    Ok(())
}

/// Prints the registers of one archive as the JSON lines that `bruit register import` reads.
pub(crate) fn export_registers(state: &Path, tag: &str) -> Result<(), Failure> {
    let archive = select_for_export(state, tag)?;
    if archive.registers.is_empty() {
        return Err(Failure::Refused(format!("no readable registers in the archive {}", harmless(tag))));
    }

    for (key, register) in &archive.registers {
        print(json!(RegisterView::new(key.clone(), register)));
    }
    Ok(())
}

/// Prints the KV keys of one archive as the JSON lines that `bruit kv import` reads.
pub(crate) fn export_kv(state: &Path, tag: &str) -> Result<(), Failure> {
    let archive = select_for_export(state, tag)?;
    if archive.kv.is_empty() {
        return Err(Failure::Refused(format!("no readable KV keys in the archive {}", harmless(tag))));
    }

    for (key, value) in &archive.kv {
        print(json!({ "key": key, "value": Bytes::of(value) }));
    }
    Ok(())
}

/// Returns the only archive with this tag, and warns about its damaged files.
fn select_for_export(state: &Path, tag: &str) -> Result<Archive, Failure> {
    let [archive] = <[Archive; 1]>::try_from(select(state, Some(tag))?).map_err(|archives| {
        let tags = archives.iter().map(|aside| harmless(&aside.mark)).collect::<Vec<_>>().join(", ");
        Failure::Refused(format!("several archives match; pass one of these tags: {tags}"))
    })?;

    for path in &archive.damaged {
        warn(&format!(
            "warning: {} is damaged or missing, so values may be missing, outdated or corrupt; check them \
             before you import them",
            path.display()
        ));
    }
    Ok(archive)
}

/// Returns the archives with this cluster name or tag, or all archives.
fn select(state: &Path, cluster: Option<&str>) -> Result<Vec<Archive>, Failure> {
    let mut archives = Archive::list(state).map_err(Failure::refused)?;
    if let Some(wanted) = cluster {
        let is_wanted = |aside: &Archive| aside.mark == wanted || aside.cluster.as_deref() == Some(wanted);
        let labels = archives.iter().map(label).collect::<Vec<_>>().join(", ");
        archives.retain(is_wanted);
        if archives.is_empty() {
            let available = if labels.is_empty() { "none".to_owned() } else { labels };
            let wanted = harmless(wanted);
            let state = state.display();
            return Err(Failure::Refused(format!(
                "no archived state of {wanted} in {state}; available: {available}"
            )));
        }
    }

    Ok(archives)
}

/// Prints the value of a key: escaped on a terminal, and as raw bytes otherwise.
fn print_value(archives: &[Archive], key: &str, json: bool) -> Result<(), Failure> {
    let value_in = |aside| Some((aside, value_of(aside, key)?));
    let found: Vec<(&Archive, &[u8])> = archives.iter().filter_map(value_in).collect();
    let [(_, bytes)] = found.as_slice() else {
        let labels = found.iter().map(|(aside, _)| label(aside)).collect::<Vec<_>>().join(", ");
        return Err(Failure::Refused(if labels.is_empty() {
            format!("key {} not found in the archived state; `bruit archived` lists the keys", quoted(key))
        } else {
            format!("several archives contain the key {}; select one with --cluster: {labels}", quoted(key))
        }));
    };

    let value = Bytes::of(bytes);
    if json {
        print(json!({ "value": { "key": key, "value": value } }));
    } else if stdout().is_terminal() {
        print(value.escaped());
    } else {
        print_bytes(bytes);
    }
    Ok(())
}

fn value_of<'a>(aside: &'a Archive, key: &str) -> Option<&'a [u8]> {
    let in_map = aside.keys.iter().position(|known| known == key).and_then(|index| aside.values.get(index));
    let in_kv = || aside.kv.iter().find(|(known, _)| known == key).map(|(_, value)| value);
    in_map.or_else(in_kv).map(Vec::as_slice)
}

/// Returns the `--cluster` argument that selects this archive.
fn label(aside: &Archive) -> String {
    harmless(aside.cluster.as_ref().unwrap_or(&aside.mark))
}

fn text(aside: &Archive) -> String {
    let Archive { mark, cluster, roster, keys, kv, registers, damaged, .. } = aside;
    let mut text = match cluster {
        Some(cluster) => format!("{ARCHIVE_HEADING_PREFIX}{mark}: of cluster {}\n", harmless(cluster)),
        None => format!("{ARCHIVE_HEADING_PREFIX}{mark}\n"),
    };
    for path in damaged {
        text += &format!("# damaged: {}\n", path.display());
    }

    if !registers.is_empty() {
        text += &format!("# registers: {} (export them with --registers {mark})\n", registers.len());
        if roster.is_none() && keys.is_empty() && kv.is_empty() {
            return text;
        }
    }

    text += &format!("# member map keys: {}\n", keys.len());
    for key in keys {
        text += &format!("#   {}\n", harmless(key));
    }
    if !kv.is_empty() {
        text += &format!("# KV keys: {} (export them with --kv {mark})\n", kv.len());
        for (key, _) in kv {
            text += &format!("#   {}\n", harmless(key));
        }
    }

    match roster {
        Some(roster) => text += &RosterFile::of(roster).text(),
        None => text += "# no roster\n",
    }
    text
}

fn to_json(aside: &Archive) -> Value {
    json!({
        "mark": aside.mark,
        "cluster": aside.cluster,
        "roster": aside.roster.as_ref().map(RosterFile::of),
        "keys": aside.keys,
        "kv": aside.kv.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        "registers": aside.registers.keys().collect::<Vec<_>>(),
        "damaged": aside.damaged,
    })
}
