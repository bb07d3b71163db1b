//! The name of the agent's own member, and where it comes from: messages about it tell both.

use std::process;

use bruit_driver::StateDir;
use bruit_udp::core::limits::NAME_BYTES_MAX;

use crate::base::label::harmless;
use crate::base::units::shortened;
use crate::cli::AgentArgs;
use crate::member::dev;

/// The address that an agent without `--bind` has, in short.
const USUAL_BIND: &str = ":7946";

/// The name of the agent's own member, and its origin.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) name: String,
    origin: Origin,
}

#[derive(Clone, Copy, Debug)]
enum Origin {
    /// `--id` gives the id. The name is not compared then.
    Id(u64),
    /// `--name` gives the name.
    Name,
    /// The name is made of the host's name and the port.
    Host,
    /// The state directory records this name, and the host name would give a different one, as in a recreated
    /// container.
    Directory,
}

impl Identity {
    /// Takes the name from the arguments, or else from the state directory, or else makes one from that of the host. An empty name is
    /// none: a variable in a script had no value.
    pub(crate) fn of(args: &AgentArgs, host: &str) -> Self {
        let given = args.name.clone().filter(|name| !name.is_empty());
        let by_host = if args.dev { dev::NAME.to_owned() } else { default_name(host, &args.bind) };
        if let Some(id) = args.id {
            return Self { name: given.unwrap_or(by_host), origin: Origin::Id(id) };
        }
        if let Some(name) = given {
            return Self { name, origin: Origin::Name };
        }
        match args.state.as_ref().and_then(StateDir::owner_name).filter(|name| *name != by_host) {
            Some(name) => Self { name, origin: Origin::Directory },
            None => Self { name: by_host, origin: Origin::Host },
        }
    }

    /// What to tell if the name is that of the state directory.
    pub(crate) fn taken_over(&self, args: &AgentArgs) -> Option<String> {
        let (Origin::Directory, Some(dir)) = (self.origin, &args.state) else { return None };
        let (name, dir) = (harmless(&self.name), dir.display());
        Some(format!(
            "using the name {name} from the state directory {dir}; to change it, pass --name and a new \
             state directory"
        ))
    }

    /// What must be unique in the cluster: `the name web-1`, or `the id 42`.
    pub(crate) fn label(&self) -> String {
        match self.origin {
            Origin::Id(id) => format!("the id {id}"),
            Origin::Name | Origin::Host | Origin::Directory => format!("the name {}", harmless(&self.name)),
        }
    }

    /// Where that comes from, and how to change it.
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

/// A name made of the host's name and the port, so that two agents on one machine differ.
fn default_name(host: &str, bind: &str) -> String {
    let bind = if bind.is_empty() { USUAL_BIND } else { bind };
    let end = match bind.rsplit_once(':') {
        Some((_, port)) if port != "0" => format!("-{port}"),
        _ => format!("-{}", process::id()),
    };
    shortened(host, NAME_BYTES_MAX.saturating_sub(end.len())) + &end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_host_name_is_shortened_and_stays_unique() {
        assert_eq!(default_name("web-1", "0.0.0.0:7946"), "web-1-7946");
        assert_eq!(default_name("web-1", ""), "web-1-7946");
        let pod = |end| format!("payments-api-5d9c7b6f4d-x2x9k.payments.svc.cluster.local.eu-{end}");
        let [one, two] = ["1", "2"].map(|end| default_name(&pod(end), "0.0.0.0:7946"));
        assert!(one.len() <= NAME_BYTES_MAX && one.starts_with("payments-api-5d9c7b6f4d"), "{one}");
        assert!(one != two && one.ends_with("-7946"), "{one} {two}");
        assert!(shortened(&"ü".repeat(60), 64).len() <= 64);
    }
}
