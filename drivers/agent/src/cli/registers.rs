//! The commands for registers.

use std::ffi::OsString;
use std::path::PathBuf;

use bruit::core::Version;
use clap::{Args, Subcommand};

use super::values::{key, version};

/// Whether a request carries a fencing token.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct FenceArgs {
    /// Fail if the lock has a later holder, and stop earlier holders from using the registers.
    ///
    /// This is the default under `bruit lock`, which sets `BRUIT_LOCK` and `BRUIT_TOKEN`, for requests to any
    /// agent of the lock's cluster. --fenced=false opts out. A fenced read that is refused exits with 6.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, ignore_case = true, default_missing_value = "true")]
    pub(crate) fenced: Option<bool>,
}

/// The changes and the conditions of an atomic write.
#[derive(Debug, Args)]
pub(crate) struct WriteArgs {
    /// Set this key to this value. The value - reads raw bytes from standard input.
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_hyphen_values = true, required_unless_present_any = ["delete", "delete_prefix"])]
    pub(crate) put: Vec<String>,
    /// Delete this key.
    #[arg(long, value_name = "KEY")]
    pub(crate) delete: Vec<String>,
    /// Delete all keys with this prefix, before the other changes.
    #[arg(long, value_name = "PREFIX")]
    pub(crate) delete_prefix: Vec<String>,
    /// Write only if the keys with this prefix are still those in FILE, the output of `bruit register export PREFIX`.
    #[arg(long, num_args = 2, value_names = ["PREFIX", "FILE"])]
    pub(crate) if_exported: Vec<String>,
    /// Write only if this key has this version. The write need not change it.
    #[arg(long, num_args = 2, value_names = ["KEY", "VERSION"])]
    pub(crate) if_version: Vec<String>,
    /// Write only if this key has no value. The write need not change it.
    #[arg(long, value_name = "KEY")]
    pub(crate) if_absent: Vec<String>,
    #[command(flatten)]
    pub(crate) fence: FenceArgs,
}

/// The commands for registers.
#[derive(Debug, Subcommand)]
pub(crate) enum RegisterCommand {
    /// Print the latest value of a register.
    ///
    /// The exit code is 1 if the register has no value. --json adds `.register.version`, which is the
    /// argument of --if-version.
    Get {
        /// The key.
        key: String,
        /// Print the raw bytes without a trailing newline. Control characters are not escaped, even on a
        /// terminal.
        #[arg(long)]
        raw: bool,
        #[command(flatten)]
        fence: FenceArgs,
    },
    /// Write a register and print its new version.
    ///
    /// The command succeeds once a majority of the voters has stored the value.
    Put {
        /// The key, at most 255 bytes.
        #[arg(value_parser = key)]
        key: String,
        /// The value, or - to read raw bytes from standard input. 64 KiB always fit.
        #[arg(allow_negative_numbers = true)]
        value: OsString,
        /// Write only if the register currently has this version (compare-and-set).
        #[arg(long, value_name = "VERSION", value_parser = version, conflicts_with = "if_absent")]
        if_version: Option<Version>,
        /// Write only if the register has no value.
        #[arg(long)]
        if_absent: bool,
        #[command(flatten)]
        fence: FenceArgs,
    },
    /// Delete a register, if it exists.
    Delete {
        /// The key.
        key: String,
        /// Delete only if the register has this version.
        #[arg(long, value_name = "VERSION", value_parser = version)]
        if_version: Option<Version>,
        /// Delete all registers that start with KEY, atomically.
        #[arg(long, conflicts_with = "if_version")]
        prefix: bool,
        #[command(flatten)]
        fence: FenceArgs,
    },
    /// Change several registers atomically, and print their new version.
    ///
    /// Either all conditions hold and all changes happen, or nothing changes. Each option can be repeated. The keys
    /// and values take at most 65 KiB together.
    Write(WriteArgs),
    /// List registers with their values and versions.
    List {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Only this many registers, those with the lowest keys.
        #[arg(long, value_name = "COUNT")]
        limit: Option<usize>,
        /// Start after this key, which is the last one of the previous page.
        #[arg(long, value_name = "KEY")]
        after: Option<String>,
        #[command(flatten)]
        fence: FenceArgs,
    },
    /// Print the registers with a prefix, and again after each change.
    ///
    /// Each table is an atomic snapshot, and states can be skipped. A line `stale` means that the last table may be
    /// outdated.
    Watch {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Print only what has changed: a line `put` or `delete` for each key, and then a line `snapshot`.
        ///
        /// The first snapshot puts all keys.
        #[arg(long)]
        changes: bool,
    },
    /// Show whether the registers serve requests, and if not, why.
    ///
    /// The command also lists each voter's copy. It never creates the registers.
    Status,
    /// Print an atomic backup of the registers as JSON lines.
    Export {
        /// Only keys with this prefix.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        fence: FenceArgs,
    },
    /// Restore a backup made by `export`, or an export of etcd or Consul. Other registers are kept.
    ///
    /// Each line is a JSON object such as {"key":"schema","value":"7"}. The output of `etcdctl get --prefix
    /// -w json` and of `consul kv export` is read too. The import writes atomic batches of 65 KiB, and assigns
    /// new versions. It writes nothing if a line is invalid, or the result would exceed the quota.
    Import {
        /// The file, or - for standard input.
        file: PathBuf,
        /// Skip registers that already have a value.
        #[arg(long)]
        if_absent: bool,
        #[command(flatten)]
        fence: FenceArgs,
    },
    /// Resume after a majority of the copies is permanently lost, or choose between two histories.
    ///
    /// Acknowledged writes may be lost. Make sure that the lost voters never run with their old disks again,
    /// and start all current voters. By default, the recovery continues from the latest copy. Without
    /// --yes, it only prints each voter's copy.
    Recover {
        /// Continue from this member's copy, even if it belongs to another history or generation.
        #[arg(long, value_name = "MEMBER", conflicts_with = "empty")]
        from: Option<String>,
        /// Continue without any data.
        #[arg(long)]
        empty: bool,
        /// Confirm the recovery.
        #[arg(long)]
        yes: bool,
    },
}
