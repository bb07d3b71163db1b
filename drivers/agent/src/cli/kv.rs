//! The commands for keys and values.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use bruit::core::Version;
use clap::{Args, Subcommand};

use super::values::{key, version};

/// A key and its new value.
#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    /// The key, at most 255 bytes.
    #[arg(value_parser = key)]
    pub(crate) key: String,
    /// The value, or - to read raw bytes from standard input.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// Expire the value after this time, such as 30s.
    #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
    pub(crate) ttl: Option<Duration>,
    /// Write only if the key currently has this version. Each write prints the new version.
    #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with = "if_absent")]
    pub(crate) if_version: Option<Version>,
    /// Write only if the key has no value.
    #[arg(long)]
    pub(crate) if_absent: bool,
    /// Skip the write if the key already has this value, and print the unchanged version. A write with a TTL
    /// is never skipped.
    #[arg(long)]
    pub(crate) if_changed: bool,
}

/// The commands for the KV store.
#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Write a key and print its new version.
    ///
    /// The value replicates asynchronously and outlives this member.
    ///
    /// A conditional write waits up to 20s for the initial sync. The empty key is valid in the store, but
    /// this command rejects it, because it usually comes from an unset shell variable.
    Put(PutArgs),
    /// Print the value of a key.
    ///
    /// The exit code is 1 if the key has no value. --json adds the version and the remaining TTL.
    Get {
        /// The key.
        key: String,
        /// Print the raw bytes without a trailing newline. Control characters are not escaped, even on a
        /// terminal.
        #[arg(long)]
        raw: bool,
    },
    /// Delete a key or all keys under a prefix, regardless of which member wrote them.
    Delete {
        /// The key.
        key: String,
        /// Delete only if the key has this version.
        #[arg(long, value_name = "VERSION", value_parser = version)]
        if_version: Option<Version>,
        /// Delete all keys that start with KEY. Keys that have not yet replicated to this member are not
        /// deleted.
        #[arg(long, alias = "recurse", conflicts_with = "if_version")]
        prefix: bool,
    },
    /// List keys and their values.
    List {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Print changed keys and their new values until Ctrl-C.
    Watch {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Print the current values first, then every later change without a gap.
        ///
        /// The first line gives the number of values: {"initial":{"values":3}} with --json.
        #[arg(long)]
        initial: bool,
    },
    /// Print a backup of all keys and values as JSON lines.
    Export {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Restore a backup made by `export`, or an export of etcd or Consul. Other keys are kept.
    ///
    /// Each line is a JSON object such as {"key":"flags/dark","value":"on"}. The optional field `life_ms` is
    /// a TTL in milliseconds. Unknown fields are ignored with a warning. The output of `etcdctl get --prefix
    /// -w json` and of `consul kv export` is read too.
    ///
    /// A value is a string, {"text":".."} or {"hex":".."}. TTLs restart at the import, which assigns new
    /// versions and uses the last line of each key. The limits are 1 MiB per line, 1 GiB of repeated keys,
    /// and 256 MiB for a UTF-16 file or such an export.
    Import {
        /// The file, or - for standard input.
        file: PathBuf,
        /// Skip keys that already have a value.
        #[arg(long)]
        if_absent: bool,
    },
}
