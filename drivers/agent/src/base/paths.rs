//! The directory of local sockets: `$XDG_RUNTIME_DIR/bruit`, or a private directory below the temporary
//! directory.

use std::fs::DirBuilder;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::base::failure::Failure;
use crate::base::format::{HASH_DIGITS, hash, shortened};

/// The maximum length of a socket path in bytes: the size of `sun_path` minus the terminating NUL.
const PATH_BYTES_MAX: usize = if cfg!(any(target_os = "linux", target_os = "android")) { 107 } else { 103 };

/// The directory of this user's sockets. It may not exist yet.
pub(crate) fn directory() -> PathBuf {
    match std::env::var_os("XDG_RUNTIME_DIR") {
        Some(dir) if Path::new(&dir).is_absolute() => PathBuf::from(dir).join("bruit"),
        _ => std::env::temp_dir().join(format!("bruit-{}", rustix::process::getuid().as_raw())),
    }
}

/// Returns the socket path for an agent without `--control`, and creates its directory.
pub(crate) fn default_socket(cluster: &str, name: &str) -> Result<PathBuf, Failure> {
    let dir = directory();
    let stem_len_max = PATH_BYTES_MAX.saturating_sub(dir.as_os_str().len() + "/.sock".len());
    let refused = |reason: &str| {
        let dir = dir.display();
        Failure::Refused(format!(
            "cannot create the control socket in {dir}: {reason}; choose a path with --control PATH"
        ))
    };

    if stem_len_max < 2 * HASH_DIGITS {
        return Err(refused("the path is too long"));
    }
    create_private_dir(&dir).map_err(|reason| refused(&reason))?;
    Ok(dir.join(format!("{}.sock", stem(cluster, name, stem_len_max))))
}

/// Returns a socket's file stem, `CLUSTER-NAME`. Two rules keep stems unique:
/// - If the cluster name contains `-`, the separator is `+`.
/// - If characters that are unsafe in a file name had to be replaced, a hash is appended.
fn stem(cluster: &str, name: &str, max: usize) -> String {
    let separator = if cluster.contains('-') { '+' } else { '-' };
    let exact = format!("{cluster}{separator}{name}");
    let stem = format!("{}{separator}{}", sanitize(cluster), sanitize(name));
    let stem = if stem == exact { stem } else { format!("{stem}-{}", hash(&exact)) };
    shortened(&stem, max)
}

/// Creates the directory, and checks that it is private.
fn create_private_dir(dir: &Path) -> Result<(), String> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.map_err(|error| error.to_string())?;
    check_private(dir)
}

/// Checks that only this user can access a directory. Otherwise another user could intercept requests.
fn check_private(dir: &Path) -> Result<(), String> {
    let metadata = fs::symlink_metadata(dir).map_err(|error| error.to_string())?;
    if !metadata.is_dir() || metadata.uid() != rustix::process::getuid().as_raw() {
        return Err("the directory is not owned by this user".to_owned());
    }
    if metadata.permissions().mode() & 0o077 != 0 {
        return Err("other users can access the directory (remove their permissions)".to_owned());
    }
    Ok(())
}

/// Replaces the characters that are unsafe in a file name.
fn sanitize(name: &str) -> String {
    name.chars().map(|c| if c.is_alphanumeric() || matches!(c, '-' | '_' | '.') { c } else { '_' }).collect()
}

/// Rejects a path that is too long for a socket, with a message that states the limit.
pub(crate) fn check_socket_path_len(path: &Path) -> Result<(), Failure> {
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

/// Returns the value of `--control` for a job, which may change its working directory. The value stays as it
/// is if it is a member name, or if the absolute path is too long for a socket.
pub(crate) fn socket_for_job(control: PathBuf) -> PathBuf {
    let absolute = bruit::internal::anchored(&control);
    let is_socket = absolute.metadata().is_ok_and(|file| file.file_type().is_socket());
    if is_socket && check_socket_path_len(&absolute).is_ok() { absolute } else { control }
}

/// Returns the sockets in the directory, unless another user could have put them there.
pub(crate) fn trusted_sockets() -> Result<Vec<PathBuf>, Failure> {
    // The check follows the listing, so that nobody can create the directory in between.
    let sockets = sockets();
    let dir = directory();
    match check_private(&dir) {
        Err(reason) if !sockets.is_empty() => Err(Failure::Refused(format!(
            "cannot trust the sockets in {}: {reason}; name the agent's socket with --control PATH",
            dir.display()
        ))),
        Ok(()) | Err(_) => Ok(sockets),
    }
}

/// The sockets in the directory, sorted by name.
fn sockets() -> Vec<PathBuf> {
    let entries = fs::read_dir(directory()).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut sockets: Vec<_> =
        entries.filter(|path| path.extension().is_some_and(|suffix| suffix == "sock")).collect();
    sockets.sort();
    sockets
}

/// Finds the default socket `CLUSTER+NAME.sock` when the user has passed `CLUSTER-NAME.sock`.
pub(crate) fn find_with_plus_separator(path: &Path) -> Option<PathBuf> {
    let wanted = path.file_name()?.to_str()?;
    if path.parent() != Some(&directory()) {
        return None;
    }

    sockets().into_iter().find(|socket| {
        let name = socket.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| name != wanted && name.replacen('+', "-", 1) == wanted)
    })
}

/// Returns the default sockets of all agents with this member name, at most one per cluster.
pub(crate) fn member_sockets(name: &Path) -> Result<Vec<PathBuf>, Failure> {
    let Some(name) = name.to_str().filter(|name| !name.is_empty() && !name.contains('/')) else {
        return Ok(Vec::new());
    };

    let has_name = |socket: &PathBuf| {
        let stem = socket.file_stem().and_then(|stem| stem.to_str());
        stem.and_then(|stem| stem.strip_suffix(name)).is_some_and(|rest| rest.ends_with(['-', '+']))
    };
    Ok(trusted_sockets()?.into_iter().filter(has_name).collect())
}

/// Ignores the error that some systems return when a timeout is set on a disconnected socket. The data that
/// the peer has already sent can still be read.
pub(crate) fn ignore_disconnect(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::InvalidInput { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn socket_stem_is_unique_per_cluster_and_name() {
        assert_eq!(stem("shop", "eu-1", 90), "shop-eu-1", "an unambiguous stem is unchanged");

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
    fn shortened_socket_file_names_stay_unique() {
        let name = "payments-api-5d9c7b6f4d-x2x9k.payments.svc.cluster.local";
        let [one, two] =
            ["1", "2"].map(|suffix| stem("payments-production", &format!("{name}-{suffix}"), 60));
        assert!(one.len() <= 60 && one.starts_with("payments-production+payments-api"), "{one}");
        assert_ne!(one, two);
    }
}
