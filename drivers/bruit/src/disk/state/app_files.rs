//! The files of a hosted application, which are stored as `app-NAME.file`.
//!
//! ```text
//! name length u64  name …  content …  crc-32c u32      (little-endian)
//! ```

use std::collections::BTreeMap;

use super::file::SpaceBudget;
use super::{CRC, StateDir, StateError, io_error};

const PREFIX: &str = "app-";
const SUFFIX: &str = ".file";

impl StateDir {
    /// Replaces a file of the application atomically and durably.
    pub(crate) fn write_app_file(&self, name: &str, content: &[u8]) -> Result<(), StateError> {
        let mut bytes = [&(name.len() as u64).to_le_bytes(), name.as_bytes(), content].concat();
        bytes.extend(CRC.checksum(&bytes).to_le_bytes());

        self.ensure_locked()?;
        self.replace(&self.path.join(file_name(name)), &bytes, SpaceBudget::KeepReserve)
    }

    /// Reads all files of the application, by name.
    pub(crate) fn read_app_files(&self) -> Result<BTreeMap<String, Vec<u8>>, StateError> {
        let entries = self.fs.list(&self.path).map_err(|source| io_error("list", &self.path, source))?;
        let is_app_file = |entry: &&str| entry.starts_with(PREFIX) && entry.ends_with(SUFFIX);

        let mut files = BTreeMap::new();
        for entry in entries.iter().filter_map(|entry| entry.to_str()).filter(is_app_file) {
            let path = self.path.join(entry);
            let bytes = self.read(&path)?.unwrap_or_default();
            let Some((name, content)) = decode(&bytes).filter(|(name, _)| file_name(name) == entry) else {
                return Err(StateError::Corrupt { path, reason: "the checksum or the name does not match" });
            };
            files.insert(name.to_owned(), content.to_vec());
        }
        Ok(files)
    }
}

/// Escapes a name, so that it stays inside the directory, and stays distinct on a file system that ignores case.
fn file_name(name: &str) -> String {
    let escape = |byte| match byte {
        b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => char::from(byte).to_string(),
        _ => format!("%{byte:02x}"),
    };
    format!("{PREFIX}{}{SUFFIX}", name.bytes().map(escape).collect::<String>())
}

fn decode(bytes: &[u8]) -> Option<(&str, &[u8])> {
    let (body, crc) = bytes.split_last_chunk()?;
    if CRC.checksum(body) != u32::from_le_bytes(*crc) {
        return None;
    }

    let (len, rest) = body.split_first_chunk()?;
    let (name, content) = rest.split_at_checked(u64::from_le_bytes(*len).try_into().ok()?)?;
    Some((str::from_utf8(name).ok()?, content))
}
