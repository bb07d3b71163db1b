//! Access to the control socket for a Unix group.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, lchown};
use std::path::Path;

use nix::unistd::Group;

use crate::base::failure::Failure;
use crate::base::label::quoted;

/// The id of the Unix group that `--control-group` names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SocketGroup(u32);

impl SocketGroup {
    /// Resolves `--control-group`, which is a group name or id. `control` is the value of `--control`.
    pub(crate) fn resolve(group: Option<&str>, control: Option<&Path>) -> Result<Option<Self>, Failure> {
        let Some(group) = group.filter(|group| !group.is_empty()) else { return Ok(None) };
        if control.is_none() {
            let text = "--control-group needs --control PATH, because the default directory is private";
            return Err(Failure::Usage(text.to_owned()));
        }

        // Exclude the largest id, which `chown` treats as "unchanged". The agent's primary group would
        // otherwise get access.
        if let Ok(id) = group.parse()
            && id != u32::MAX
        {
            return Ok(Some(Self(id)));
        }

        let name = quoted(group);
        match Group::from_name(group) {
            Ok(Some(found)) => Ok(Some(Self(found.gid.as_raw()))),
            Ok(None) => Err(Failure::Usage(format!(
                "--control-group: unknown group {name}; create it, or pass a numeric id"
            ))),
            Err(error) => Err(Failure::Refused(format!("--control-group: cannot resolve {name}: {error}"))),
        }
    }

    /// Gives the group access to a socket. The socket's group is changed before its permissions, so that no
    /// other group ever has access.
    pub(crate) fn grant(self, socket: &Path) -> Result<(), Failure> {
        lchown(socket, None, Some(self.0))
            .and_then(|()| fs::set_permissions(socket, Permissions::from_mode(0o660)))
            .map_err(|error| {
                Failure::Usage(format!(
                    "--control-group: cannot give {} to group {}: {error}; add the agent's user to the group",
                    socket.display(),
                    self.0
                ))
            })
    }
}
