//! The local member's name and its source, which messages about name conflicts include.

use bruit::internal::StateDir;
use bruit::internal::options::default_name;

use crate::base::label::harmless;
use crate::cli::AgentArgs;
use crate::member::dev;

/// The name of the agent's own member, and its origin.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) name: String,
    origin: Origin,
}

#[derive(Clone, Copy, Debug)]
enum Origin {
    /// The id is set by `--id`, so conflicts concern the id and not the name.
    Id(u64),
    /// The name is set by `--name`.
    Name,
    /// The name is derived from the host name and the port.
    Host,
    /// The name is restored from the state directory, and differs from the name derived from the host name.
    /// This happens in a recreated container.
    Directory,
}

impl Identity {
    /// Takes the name from the arguments, the state directory or the host name, in that order. An empty name
    /// counts as unset, because it usually comes from an unset shell variable.
    pub(crate) fn of(args: &AgentArgs, host: &str) -> Self {
        let explicit = args.name.clone().filter(|name| !name.is_empty());
        let dev_name = || dev::Role::get().seat().map_or(dev::NAME, |seat| &seat.name).to_owned();
        let default = if args.dev { dev_name() } else { default_name(host, &args.bind) };

        if let Some(id) = args.id {
            return Self { name: explicit.unwrap_or(default), origin: Origin::Id(id) };
        }
        if let Some(name) = explicit {
            return Self { name, origin: Origin::Name };
        }
        match args.state.as_ref().and_then(StateDir::owner_name).filter(|name| *name != default) {
            Some(name) => Self { name, origin: Origin::Directory },
            None => Self { name: default, origin: Origin::Host },
        }
    }

    /// Returns the message to log if the name was restored from the state directory.
    pub(crate) fn restored_name_message(&self, args: &AgentArgs) -> Option<String> {
        let (Origin::Directory, Some(dir)) = (self.origin, &args.state) else { return None };
        let name = harmless(&self.name);
        let dir = dir.display();
        Some(format!(
            "using the name {name} from the state directory {dir}; to change it, pass --name and a new \
             state directory"
        ))
    }

    /// Describes the value that must be unique in the cluster, such as `the name web-1` or `the id 42`.
    pub(crate) fn label(&self) -> String {
        match self.origin {
            Origin::Id(id) => format!("the id {id}"),
            Origin::Name | Origin::Host | Origin::Directory => format!("the name {}", harmless(&self.name)),
        }
    }

    /// Describes the source of the name or id, and how to change it.
    pub(crate) const fn origin(&self) -> &'static str {
        match self.origin {
            Origin::Id(_) => "the id is set by --id and must be unique",
            Origin::Name => "the name is set by --name and must be unique",
            Origin::Host => "the default name is the host name and the port; override it with --name",
            Origin::Directory => {
                "the name comes from the state directory; to change it, pass --name and a new state \
                 directory"
            }
        }
    }
}
