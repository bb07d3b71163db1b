//! The commands for keys and values.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use bruit_udp::core::Version;
use clap::{Args, Subcommand};

use super::values::{key, version};

/// A key and its new value.
#[derive(Debug, Args)]
pub(crate) struct PutArgs {
    /// The key, at most 255 bytes.
    #[arg(value_parser = key)]
    pub(crate) key: String,
    /// The value, or - to read it from standard input, as any bytes.
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// The time after which the value ends by itself, such as 30s.
    #[arg(long, value_name = "DURATION", value_parser = crate::base::duration::positive, allow_hyphen_values = true)]
    pub(crate) ttl: Option<Duration>,
    /// Write only if the key has this version, as the last write of it has printed it.
    #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with = "if_absent")]
    pub(crate) if_version: Option<Version>,
    /// Write only if the key has no value.
    #[arg(long)]
    pub(crate) if_absent: bool,
}

/// The commands for the keys of the cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum KvCommand {
    /// Give a key of the cluster a value. It stays when this member goes. It prints the version of the value.
    Put(PutArgs),
    /// Print the value of a key. The exit code is 1 if it has none. With --json, also its version and when it ends.
    Get {
        /// The key.
        key: String,
        /// Print the value byte for byte, without a new line at its end. On a terminal it may do harm.
        #[arg(long)]
        raw: bool,
    },
    /// Delete a key or all keys under a prefix, regardless of which member wrote them.
    Delete {
        /// The key.
        #[arg(value_parser = key)]
        key: String,
        /// Delete only if the key has this version.
        #[arg(long, value_name = "VERSION", value_parser = version)]
        if_version: Option<Version>,
        /// Delete all keys that start with KEY. Keys that have not reached this member yet remain.
        #[arg(long, alias = "recurse", conflicts_with = "if_version")]
        prefix: bool,
    },
    /// List the keys and their values.
    List {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Print the keys that change from now on, with their new values, until Ctrl-C.
    Watch {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Print the current values first. No change between them and the watch is missed.
        #[arg(long)]
        initial: bool,
    },
    /// Print all keys and values as lines of JSON, for a backup.
    Export {
        /// Only keys that begin with this text.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Write the keys of a backup that `export` has printed. Other keys stay.
    ///
    /// Each line is a JSON object such as {"key":"flags/dark","value":"on"}. The optional field `life_ms` is a TTL in
    /// milliseconds. Unknown fields are ignored with a warning.
    Import {
        /// The file, or - to read it from standard input.
        file: PathBuf,
        /// Leave keys as they are that have a value.
        #[arg(long)]
        if_absent: bool,
    },
}
