//! The local member's name and its source, which messages about name conflicts include.

use std::process;

use bruit_driver::StateDir;
use bruit_udp::core::limits::NAME_BYTES_MAX;

use crate::base::format::shortened;
use crate::base::label::harmless;
use crate::cli::AgentArgs;
use crate::member::dev;

/// The short form of the default bind address.
const DEFAULT_BIND: &str = ":7946";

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
        let default = if args.dev { dev::NAME.to_owned() } else { default_name(host, &args.bind) };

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

/// Returns the host name followed by the port, so that agents on the same host get different names.
fn default_name(host: &str, bind: &str) -> String {
    let bind = if bind.is_empty() { DEFAULT_BIND } else { bind };
    let suffix = match bind.rsplit_once(':') {
        Some((_, port)) if port != "0" => format!("-{port}"),
        _ => format!("-{}", process::id()),
    };
    shortened(host, NAME_BYTES_MAX.saturating_sub(suffix.len())) + &suffix
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_host_names_stay_unique() {
        assert_eq!(default_name("web-1", "0.0.0.0:7946"), "web-1-7946");
        assert_eq!(default_name("web-1", ""), "web-1-7946");

        let pod = |suffix| format!("payments-api-5d9c7b6f4d-x2x9k.payments.svc.cluster.local.eu-{suffix}");
        let [one, two] = ["1", "2"].map(|suffix| default_name(&pod(suffix), "0.0.0.0:7946"));
        assert!(one.len() <= NAME_BYTES_MAX && one.starts_with("payments-api-5d9c7b6f4d"), "{one}");
        assert!(one != two && one.ends_with("-7946"), "{one} {two}");
        assert!(shortened(&"ü".repeat(60), 64).len() <= 64);
    }
}
