//! `bruit keygen`: generates a random encryption key, or derives a key from a passphrase.

use std::path::Path;

use bruit::settings::{KeyFile, new_key};
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::output::print;
use crate::config::key_source::reject_key_as_path;
use crate::offline::passphrase;

/// Generates a key, and adds it to a file or prints it. If `cluster` is set, the key is derived from a
/// passphrase.
pub(crate) fn keygen(
    add: Option<&Path>,
    cluster: Option<&str>,
    as_typed: bool,
    json: bool,
) -> Result<(), Failure> {
    let key = match cluster {
        Some(cluster) => passphrase::read().and_then(|phrase| passphrase::key(&phrase, as_typed, cluster))?,
        None => new_key().map_err(Failure::refused)?,
    };
    let id = key.id();

    let Some(path) = add else {
        if json {
            print(json!({ "id": id.to_string(), "key": key.reveal() }));
        } else {
            eprintln!("bruit: the key id is {id}");
            print(key.reveal());
        }
        return Ok(());
    };

    reject_key_as_path(path).map_err(Failure::Usage)?;
    KeyFile::new(path).add(&key).map_err(Failure::refused)?;
    if json {
        print(json!({ "id": id.to_string(), "file": path }));
    } else {
        print(format_args!("added {id} to {}", path.display()));
    }
    Ok(())
}
