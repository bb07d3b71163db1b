//! The records of a segment, and the running hash of all actions so far.

use core::fmt;
use core::hash::Hasher;
use std::borrow::Cow;
use std::net::SocketAddr;

use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::quorum::RosterChange;
use bruit_core::{Action, Boot, Command, Config, Discovery, Event, Slot, Time};
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

/// The header, which is the first frame of a segment.
///
/// The version must remain the first field, because other versions read only that field.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) crate_version: String,
    pub(super) boot: Boot,
    pub(super) config: Config,
    /// The time that was passed to `Node::new`.
    pub(super) started: Time,
    /// The running hash of all the node's actions before this segment.
    pub(super) hash: u64,
}

impl Head {
    /// Returns the value to serialise: the header, followed by the scope id of this node's address, if any.
    pub(super) fn with_scope(&self) -> (&Self, Option<u32>) {
        (self, Some(scope(self.boot.addr)).filter(|scope| *scope != 0))
    }

    /// Decodes a header.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let (mut head, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        // Without trailing bytes, the address has no scope id.
        if let Ok(Some(scope)) = postcard::from_bytes::<Option<u32>>(rest) {
            set_scope(&mut head.boot.addr, scope);
        }
        Some(head)
    }
}

/// The serialised form of an event. Datagram bytes are borrowed for both encoding and decoding.
///
/// Serde omits the scope id that a link-local IPv6 address needs, so the `Scoped` variants store it
/// separately.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum EventRecord<'a> {
    Datagram { from: SocketAddr, bytes: &'a [u8] },
    Tick,
    Command(Cow<'a, Command>),
    Stored { slot: Slot, serial: u64 },
    Seed([u8; 32]),
    ScopedDatagram { from: SocketAddr, scope: u32, bytes: &'a [u8] },
    ScopedCommand { command: Cow<'a, Command>, scopes: Vec<u32> },
}

impl<'a> EventRecord<'a> {
    pub(super) fn of(event: &'a Event<'a>) -> Self {
        match event {
            Event::Datagram { from, bytes } => match scope(*from) {
                0 => Self::Datagram { from: *from, bytes },
                scope => Self::ScopedDatagram { from: *from, scope, bytes },
            },
            Event::Tick => Self::Tick,
            Event::Command(command) => {
                let scopes = scopes(command);
                let command = Cow::Borrowed(command);
                if scopes.iter().all(|scope| *scope == 0) {
                    return Self::Command(command);
                }
                Self::ScopedCommand { command, scopes }
            }
            Event::Stored { slot, serial } => Self::Stored { slot: *slot, serial: *serial },
            Event::Seed(seed) => Self::Seed(*seed),
        }
    }

    /// Returns whether the event contains an address with a scope id.
    pub(super) const fn has_scopes(&self) -> bool {
        matches!(self, Self::ScopedDatagram { .. } | Self::ScopedCommand { .. })
    }

    pub(super) fn into_event(self) -> Event<'a> {
        match self {
            Self::Datagram { from, bytes } => Event::Datagram { from, bytes },
            Self::Tick => Event::Tick,
            Self::Command(command) => Event::Command(command.into_owned()),
            Self::Stored { slot, serial } => Event::Stored { slot, serial },
            Self::Seed(seed) => Event::Seed(seed),
            Self::ScopedDatagram { mut from, scope, bytes } => {
                set_scope(&mut from, scope);
                Event::Datagram { from, bytes }
            }
            Self::ScopedCommand { command, scopes } => {
                let mut command = command.into_owned();
                for (addr, scope) in addrs(&mut command).into_iter().zip(scopes) {
                    set_scope(addr, scope);
                }
                Event::Command(command)
            }
        }
    }
}

/// Returns the IPv6 scope id of an address, or 0 if it has none.
pub(super) const fn scope(addr: SocketAddr) -> u32 {
    match addr {
        SocketAddr::V4(_) => 0,
        SocketAddr::V6(addr) => addr.scope_id(),
    }
}

const fn set_scope(addr: &mut SocketAddr, scope: u32) {
    if let SocketAddr::V6(addr) = addr {
        addr.set_scope_id(scope);
    }
}

/// Returns the scope id of each address in a command.
fn scopes(command: &Command) -> Vec<u32> {
    if matches!(
        command,
        Command::Broadcast(_)
            | Command::Write(_)
            | Command::Kv(_)
            | Command::WriteIfChanged(_)
            | Command::KvIfChanged(_)
            | Command::Register(_)
            | Command::SendDatagram { .. }
            | Command::RegisterWithin { .. }
            | Command::Respond { .. }
    ) {
        // Avoid the clone: these commands can be large, and contain no address.
        return Vec::new();
    }

    addrs(&mut command.clone()).into_iter().map(|addr| scope(*addr)).collect()
}

/// The addresses in a command.
#[expect(clippy::wildcard_enum_match_arm, reason = "all others have no address")]
fn addrs(command: &mut Command) -> Vec<&mut SocketAddr> {
    match command {
        Command::Join { seeds } | Command::SetPeers(seeds) | Command::Discovery(Discovery::Found(seeds)) => {
            seeds.iter_mut().collect()
        }
        Command::SetAddr(addr) | Command::AddPeer(addr) | Command::Ping { addr, .. } => vec![addr],
        Command::ChangeRoster(change)
        | Command::ChangeRosterChecked(change)
        | Command::Administer(AdminRequest { op: AdminOp::ChangeRoster(change), .. }) => match change {
            RosterChange::Replace(roster) | RosterChange::Force(roster) => {
                roster.nodes.values_mut().filter_map(|seat| seat.addr.as_mut()).collect()
            }
            RosterChange::Add { seat, .. } => seat.addr.iter_mut().collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// A chained SipHash-2-4 of all the node's actions so far. Each hash is the key for computing the next one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RunningHash(pub(super) u64);

impl RunningHash {
    /// Adds the actions of one event. `WakeAt` is left out, because it only repeats the node's state.
    pub(super) fn absorb<'a>(&mut self, actions: impl Iterator<Item = Action<'a>>) {
        let mut hasher = ActionHasher(SipHasher24::new_with_keys(self.0, 0));
        for action in actions {
            hasher.action(&action);
        }
        self.0 = hasher.0.finish();
    }
}

/// A hasher that implements `fmt::Write`. Datagrams and slots are hashed as bytes. Other actions are hashed
/// as their `Debug` text, which is the same on every host for one version of this crate.
struct ActionHasher(SipHasher24);

impl ActionHasher {
    fn action(&mut self, action: &Action<'_>) {
        let printed = match action {
            Action::Send { to, bytes } => {
                self.bytes(bytes);
                fmt::Write::write_fmt(self, format_args!("send {to}"))
            }
            Action::SendFromNewPort { to, bytes, reuse } => {
                self.bytes(bytes);
                fmt::Write::write_fmt(self, format_args!("send from a new port {to} {reuse}"))
            }
            Action::Store { slot, serial, bytes } => {
                self.bytes(bytes);
                fmt::Write::write_fmt(self, format_args!("store {slot:?} {serial}"))
            }
            Action::Append { slot, serial, to, offset, bytes } => {
                self.bytes(bytes);
                fmt::Write::write_fmt(self, format_args!("append {slot:?} {serial} {to:?} {offset}"))
            }
            Action::Answer(answer) => fmt::Write::write_fmt(self, format_args!("answer {answer:?}")),
            Action::Notify(notice) => fmt::Write::write_fmt(self, format_args!("notify {notice:?}")),
            Action::Reseed => fmt::Write::write_str(self, "reseed"),
            Action::Archive { tag, .. } => fmt::Write::write_fmt(self, format_args!("archive {tag}")),
            // A journal omits the keys that members offer, so a replay may request a change at another event.
            Action::ChangeKeys(_) | Action::WakeAt(_) => return,
        };
        printed.expect("printing into a hash cannot fail: write_str below always succeeds");

        self.0.write_u8(0xff);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.0.write_u64(bytes.len() as u64);
        self.0.write(bytes);
    }
}

impl fmt::Write for ActionHasher {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_address_in_a_roster_change_keeps_its_scope() {
        let mut roster = bruit_core::quorum::Roster::of_voters(["a"]);
        for seat in roster.nodes.values_mut() {
            seat.addr = Some("[fe80::1%3]:7569".parse().expect("the address is valid"));
        }

        for command in [Command::ChangeRoster, Command::ChangeRosterChecked] {
            assert_eq!(scopes(&command(RosterChange::Replace(roster.clone()))), [3]);
        }
    }

    #[test]
    fn discovered_link_local_address_keeps_its_scope() {
        let addr = "[fe80::1%3]:7569".parse().expect("the address is valid");
        let event = Event::Command(Command::Discovery(Discovery::Found(vec![addr])));

        let bytes = postcard::to_vec(&EventRecord::of(&event)).expect("the record can be encoded");
        let record: EventRecord<'_> = postcard::from_bytes(&bytes).expect("the record can be decoded");
        assert_eq!(record.into_event(), event);
    }
}
