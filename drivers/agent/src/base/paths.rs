//! The directory of local sockets: `$XDG_RUNTIME_DIR/bruit`, or a private directory below the temporary directory.

use std::fs::DirBuilder;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::base::failure::Failure;
use crate::base::units::{HASH_DIGITS, hash, shortened};

/// The longest path of a socket, in bytes. The system keeps it in an array of this size, with a zero at its end.
const PATH_BYTES_MAX: usize = if cfg!(any(target_os = "linux", target_os = "android")) { 107 } else { 103 };

/// The directory of this user's sockets. It may not exist yet.
pub(crate) fn directory() -> PathBuf {
    match std::env::var_os("XDG_RUNTIME_DIR") {
        Some(dir) if Path::new(&dir).is_absolute() => PathBuf::from(dir).join("bruit"),
        _ => std::env::temp_dir().join(format!("bruit-{}", rustix::process::getuid().as_raw())),
    }
}

/// The path of the socket for an agent without `--control`. Its directory is created.
pub(crate) fn default_socket(cluster: &str, name: &str) -> Result<PathBuf, Failure> {
    let dir = directory();
    let room = PATH_BYTES_MAX.saturating_sub(dir.as_os_str().len() + "/.sock".len());
    let refused = |reason: &str| {
        let dir = dir.display();
        Failure::Refused(format!(
            "cannot create the control socket in {dir}: {reason}; choose a path with --control PATH"
        ))
    };
    if room < 2 * HASH_DIGITS {
        return Err(refused("the path is too long"));
    }
    make_private(&dir).map_err(|reason| refused(&reason))?;
    Ok(dir.join(format!("{}.sock", stem(cluster, name, room))))
}

/// The file name of a socket without its end: `CLUSTER-NAME`. Where that could be the name of another pair, it has a `+` in the
/// middle or a hash at its end.
fn stem(cluster: &str, name: &str, max: usize) -> String {
    let between = if cluster.contains('-') { '+' } else { '-' };
    let (exact, stem) =
        (format!("{cluster}{between}{name}"), format!("{}{between}{}", plain(cluster), plain(name)));
    let stem = if stem == exact { stem } else { format!("{stem}-{}", hash(&exact)) };
    shortened(&stem, max)
}

/// Creates the directory, and checks that it belongs to this user alone. Another user's directory at this place would
/// let that user read our requests.
fn make_private(dir: &Path) -> Result<(), String> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    made.map_err(|error| error.to_string())?;
    let about = fs::symlink_metadata(dir).map_err(|error| error.to_string())?;
    if !about.is_dir() || about.uid() != rustix::process::getuid().as_raw() {
        return Err("the directory is not owned by this user".to_owned());
    }
    if about.permissions().mode() & 0o077 != 0 {
        return Err("other users can access the directory (remove their permissions)".to_owned());
    }
    Ok(())
}

/// A name in a form that can be part of a file name.
fn plain(name: &str) -> String {
    name.chars().map(|c| if c.is_alphanumeric() || matches!(c, '-' | '_' | '.') { c } else { '_' }).collect()
}

/// Refuses a path that is too long for a socket, in words.
pub(crate) fn must_fit(path: &Path) -> Result<(), Failure> {
    let len = path.as_os_str().as_bytes().len();
    if len <= PATH_BYTES_MAX {
        return Ok(());
    }
    let path = path.display();
    Err(Failure::Usage(format!(
        "--control: socket path too long: {path} is {len} bytes, maximum {PATH_BYTES_MAX}; try a relative \
         path"
    )))
}

/// The sockets in the directory, sorted by name.
pub(crate) fn sockets() -> Vec<PathBuf> {
    let entries = fs::read_dir(directory()).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut sockets: Vec<_> =
        entries.filter(|path| path.extension().is_some_and(|end| end == "sock")).collect();
    sockets.sort();
    sockets
}

/// The place of a default socket that is asked for as `CLUSTER-NAME.sock`, where it has a `+` in the middle.
pub(crate) fn with_plus(path: &Path) -> Option<PathBuf> {
    let wanted = path.file_name()?.to_str()?;
    let dir = directory();
    let mut sockets = sockets().into_iter().filter(|_| path.parent() == Some(&dir));
    sockets.find(|socket| {
        let name = socket.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| name != wanted && name.replacen('+', "-", 1) == wanted)
    })
}

/// The default sockets of the members with this name, each in another cluster.
pub(crate) fn of_member(name: &Path) -> Vec<PathBuf> {
    let Some(name) = name.to_str().filter(|name| !name.is_empty() && !name.contains('/')) else {
        return Vec::new();
    };
    let is_of = |socket: &PathBuf| {
        let stem = socket.file_stem().and_then(|stem| stem.to_str());
        stem.and_then(|stem| stem.strip_suffix(name)).is_some_and(|rest| rest.ends_with(['-', '+']))
    };
    sockets().into_iter().filter(is_of).collect()
}

/// Setting a timeout fails on some systems if the other end has gone. What it sent before can still be read.
pub(crate) fn unless_gone(set: io::Result<()>) -> io::Result<()> {
    set.or_else(|error| if error.kind() == io::ErrorKind::InvalidInput { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_cluster_and_name_have_a_socket_of_their_own() {
        assert_eq!(stem("shop", "eu-1", 90), "shop-eu-1", "where nothing else can have it");
        let pairs = [
            ("shop", "eu-1"),
            ("shop-eu", "1"),
            ("shop-eu", "a/b"),
            ("shop-eu", "a_b"),
            ("shop-eu", "a b"),
            ("s", "a b"),
        ];
        let stems: BTreeSet<_> = pairs.iter().map(|(cluster, name)| stem(cluster, name, 90)).collect();
        assert_eq!(stems.len(), pairs.len(), "{stems:?}");
    }

    #[test]
    fn a_long_name_is_shortened_and_stays_unique() {
        let name = "payments-api-5d9c7b6f4d-x2x9k.payments.svc.cluster.local";
        let [one, two] = ["1", "2"].map(|end| stem("payments-production", &format!("{name}-{end}"), 60));
        assert!(one.len() <= 60 && one.starts_with("payments-production+payments-api"), "{one}");
        assert_ne!(one, two);
    }
}
