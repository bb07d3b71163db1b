//! The command `aside`: what a state directory keeps of other clusters and of earlier lives. It needs no agent.

use std::io::{IsTerminal, Write, stdout};
use std::path::Path;

use bruit_driver::state::Aside;
use serde_json::{Value, json};

use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::label::harmless;
use crate::base::label::quoted;
use crate::base::output::{print, print_raw};
use crate::base::roster::{HEAD, RosterFile};

/// Prints each roster as the TOML that `bruit roster set` takes, and the keys of each map as comments above it. With a key it prints the
/// value of that one.
pub(crate) fn aside(
    state: &Path,
    cluster: Option<&str>,
    key: Option<&str>,
    json: bool,
) -> Result<(), Failure> {
    let mut listed = Aside::list(state).map_err(Failure::refused)?;
    if let Some(wanted) = cluster {
        let is_wanted = |aside: &Aside| aside.mark == wanted || aside.cluster.as_deref() == Some(wanted);
        let labels = listed.iter().map(label).collect::<Vec<_>>().join(", ");
        listed.retain(is_wanted);
        if listed.is_empty() {
            let there = if labels.is_empty() { "none".to_owned() } else { labels };
            let (wanted, state) = (harmless(wanted), state.display());
            return Err(Failure::Refused(format!(
                "no archived state of {wanted} in {state}; available: {there}"
            )));
        }
    }
    if let Some(key) = key {
        return print_value(&listed, key, json);
    }
    if json {
        print(json!({ "aside": listed.iter().map(value).collect::<Vec<_>>() }));
    } else if listed.is_empty() {
        print(format_args!("# no archived state in {}", state.display()));
    } else {
        listed.iter().for_each(|aside| print_raw(&text(aside)));
    }
    Ok(())
}

/// Prints the value of a key: for people in a terminal, and its bytes elsewhere.
fn print_value(listed: &[Aside], key: &str, json: bool) -> Result<(), Failure> {
    let value_in = |aside| Some((aside, value_of(aside, key)?));
    let found: Vec<(&Aside, &[u8])> = listed.iter().filter_map(value_in).collect();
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
        print(value.shown());
    } else {
        stdout().write_all(bytes).map_err(Failure::refused)?;
    }
    Ok(())
}

fn value_of<'a>(aside: &'a Aside, key: &str) -> Option<&'a [u8]> {
    let of_map = aside.keys.iter().position(|known| known == key).and_then(|place| aside.values.get(place));
    let of_cluster = || aside.kv.iter().find(|(known, _)| known == key).map(|(_, value)| value);
    of_map.or_else(of_cluster).map(Vec::as_slice)
}

/// What `--cluster` takes to choose this one.
fn label(aside: &Aside) -> String {
    harmless(aside.cluster.as_ref().unwrap_or(&aside.mark))
}

fn text(aside: &Aside) -> String {
    let Aside { mark, cluster, roster, keys, kv, damaged, .. } = aside;
    let mut text = match cluster {
        Some(cluster) => format!("{HEAD}{mark}: of cluster {}\n", harmless(cluster)),
        None => format!("{HEAD}{mark}\n"),
    };
    for path in damaged {
        text += &format!("# damaged: {}\n", path.display());
    }
    text += &format!("# member map keys: {}\n", keys.len());
    for key in keys {
        text += &format!("#   {}\n", harmless(key));
    }
    if !kv.is_empty() {
        text += &format!("# KV keys: {}\n", kv.len());
        kv.iter().for_each(|(key, _)| text += &format!("#   {}\n", harmless(key)));
    }
    match roster {
        Some(roster) => text += &RosterFile::of(roster).text(),
        None => text += "# no roster\n",
    }
    text
}

fn value(aside: &Aside) -> Value {
    json!({
        "mark": aside.mark,
        "cluster": aside.cluster,
        "roster": aside.roster.as_ref().map(RosterFile::of),
        "keys": aside.keys,
        "kv": aside.kv.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        "damaged": aside.damaged,
    })
}
