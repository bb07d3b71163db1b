//! The URL fragment that describes a run, such as `nodes=32&seed=7&12s=crash:n4&30s=heal&until=1m`.

use core::fmt::{self, Write as _};
use core::str::FromStr;
use core::time::Duration;

use bruit_core::{Command, Write};

use crate::base::Index;
use crate::base::names::{parse_group, print_group};
use crate::kernel::{Memory, Op};
use crate::network::{InFlight, Partition};

/// The maximum length of a message, a value or a name, in bytes.
const TEXT_MAX: usize = 100;

/// A run with a fixed number of members and no shards. [`Run`](crate::playground::Run) reads every URL of the
/// playground.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The number of members, from 1 to 100.
    pub nodes: u32,
    /// The seed.
    pub seed: u64,
    /// The user's actions, in time order.
    pub clicks: Vec<(Duration, Click)>,
    /// The time at which the page pauses.
    pub until: Option<Duration>,
}

impl Default for Address {
    fn default() -> Self {
        Self { nodes: 8, seed: 1, clicks: Vec::new(), until: None }
    }
}

/// A user action. Its text form is a verb followed by colon-separated arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Click {
    /// `crash:n4`: a member crashes.
    Crash(Index),
    /// `start:n4`: a member restarts with its persisted state.
    Start(Index),
    /// `cut:n1..n4,n7`: these members are partitioned from all others.
    Cut(Vec<Index>),
    /// `heal`: all partitions heal.
    Heal,
    /// `say:n4:hello`: a member broadcasts a message.
    Say(Index, String),
    /// `write:n4:colour:blue`: the member writes a KV key.
    Write(Index, String, String),
    /// `lock:n4:printer`: a member requests a lock and waits for the grant.
    Lock(Index, String),
    /// `unlock:n4:printer`: a member releases a lock.
    Unlock(Index, String),
}

impl Click {
    /// Returns the equivalent simulator operation.
    #[must_use]
    pub fn op(&self) -> Op {
        let command = |node: &Index, command| Op::Command { node: *node, command };
        match self {
            Self::Crash(node) => Op::Crash { node: *node },
            Self::Start(node) => Op::Restart { node: *node, memory: Memory::Disk },
            Self::Cut(group) => Op::Partition {
                cut: Partition::Split { groups: vec![group.clone()] },
                in_flight: InFlight::Drop,
                flap: None,
                lasts: None,
                gray: None,
            },
            Self::Heal => Op::HealAll,
            Self::Say(node, text) => {
                command(node, Command::Broadcast(bruit_core::Broadcast::new("", text.as_str())))
            }
            Self::Write(node, key, value) => {
                command(node, Command::Kv(vec![Write::put(key.as_str(), value.as_str())]))
            }
            Self::Lock(node, name) => command(node, Command::Lock(name.clone())),
            Self::Unlock(node, name) => command(node, Command::Unlock(name.clone())),
        }
    }

    pub(super) fn nodes(&self) -> &[Index] {
        match self {
            Self::Crash(node) | Self::Start(node) => core::slice::from_ref(node),
            Self::Say(node, _) | Self::Write(node, ..) => core::slice::from_ref(node),
            Self::Lock(node, _) | Self::Unlock(node, _) => core::slice::from_ref(node),
            Self::Cut(group) => group,
            Self::Heal => &[],
        }
    }
}

impl fmt::Display for Click {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash(node) => write!(f, "crash:{node}"),
            Self::Start(node) => write!(f, "start:{node}"),
            Self::Cut(group) => write!(f, "cut:{}", print_group(group).replace(' ', "")),
            Self::Heal => f.write_str("heal"),
            Self::Say(node, text) => write!(f, "say:{node}:{}", Escaped(text)),
            Self::Write(node, key, value) => write!(f, "write:{node}:{}:{}", Escaped(key), Escaped(value)),
            Self::Lock(node, name) => write!(f, "lock:{node}:{}", Escaped(name)),
            Self::Unlock(node, name) => write!(f, "unlock:{node}:{}", Escaped(name)),
        }
    }
}

impl FromStr for Click {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let node =
            |text: &str| Index::parse(text).ok_or_else(|| format!("`{text}` is not a member such as `n4`"));
        let group = |text: &str| {
            let group = parse_group(text).filter(|group| !group.is_empty());
            group.ok_or_else(|| format!("`{text}` is not a group such as `n1..n4,n7`"))
        };

        let parts: Vec<&str> = text.split(':').collect();
        Ok(match parts[..] {
            ["crash", target] => Self::Crash(node(target)?),
            ["start", target] => Self::Start(node(target)?),
            ["cut" | "partition", target] => Self::Cut(group(target)?),
            ["heal"] => Self::Heal,
            ["say", target, text] => Self::Say(node(target)?, unescape(text)?),
            ["write", target, key, value] => Self::Write(node(target)?, unescape(key)?, unescape(value)?),
            ["lock", target, name] => Self::Lock(node(target)?, unescape(name)?),
            ["unlock", target, name] => Self::Unlock(node(target)?, unescape(name)?),
            _ => {
                return Err(format!(
                    "`{text}` is not an action; use crash:n4, start:n4, cut:n1..n4, heal, \
                     say:n4:TEXT, write:n4:KEY:VALUE, lock:n4:NAME, unlock:n4:NAME, join or weight:n4:0"
                ));
            }
        })
    }
}

/// Percent-encodes a string for use in a URL.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.bytes().try_for_each(|byte| match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => f.write_char(byte.into()),
            _ => write!(f, "%{byte:02X}"),
        })
    }
}

fn unescape(text: &str) -> Result<String, String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let digits = part.get(..2).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.ok_or_else(|| format!("`{text}` has a % without two hexadecimal digits"))?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }

    if bytes.is_empty() || bytes.len() > TEXT_MAX {
        return Err(format!(
            "a message, key or name has {} bytes, but must have 1 to {TEXT_MAX}",
            bytes.len()
        ));
    }
    String::from_utf8(bytes).map_err(|_| format!("`{text}` is not UTF-8"))
}
