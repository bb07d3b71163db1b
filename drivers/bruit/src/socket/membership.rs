//! Keeps the membership in a multicast group when its interface is created again, or gets another address.
//!
//! A membership ends with its interface, and no call reports that. The event loop therefore renews it
//! regularly.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bruit_core::Time;
use socket2::{Domain, Socket, Type};

use crate::socket::NodeSocket;

/// The interval between renewals, and thus about the longest time for which a member misses the group's
/// datagrams.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// The local network interface to use for a multicast group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    /// The interface with this address, for an IPv4 group.
    Addr(Ipv4Addr),
    /// The interface with this index, as `ip link` lists it, for an IPv6 group.
    Index(u32),
}

/// A group, and the address or the index of its interface.
#[derive(Clone, Copy, Debug)]
pub(super) enum Membership {
    V4(Ipv4Addr, Ipv4Addr),
    V6(Ipv6Addr, u32),
}

impl Membership {
    fn add_to(self, socket: &Socket) -> io::Result<()> {
        match self {
            Self::V4(group, interface) => socket.join_multicast_v4(&group, &interface),
            Self::V6(group, interface) => socket.join_multicast_v6(&group, interface),
        }
    }

    /// Returns a new socket that receives nothing, and only holds this membership.
    fn hold(self) -> io::Result<Socket> {
        let domain = if matches!(self, Self::V4(..)) { Domain::IPV4 } else { Domain::IPV6 };
        let socket = Socket::new(domain, Type::DGRAM, None)?;
        self.add_to(&socket).map(|()| socket)
    }
}

/// Finds the current address or index of an interface that the application has chosen by its name.
#[derive(Clone)]
pub struct InterfaceLookup(Arc<dyn Fn() -> Option<Interface> + Send + Sync>);

impl InterfaceLookup {
    /// Wraps a function that returns `None` while the interface is missing.
    pub fn new(find: impl Fn() -> Option<Interface> + Send + Sync + 'static) -> Self {
        Self(Arc::new(find))
    }
}

// A builder with a lookup stays unwind safe. The function only reads the state of the system.
impl UnwindSafe for InterfaceLookup {}
impl RefUnwindSafe for InterfaceLookup {}

impl fmt::Debug for InterfaceLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InterfaceLookup")
    }
}

/// A membership, and the socket that receives the group's datagrams.
#[derive(Debug)]
pub(super) struct JoinedGroup {
    membership: Membership,
    lookup: Option<InterfaceLookup>,
    receiver: Socket,
}

impl JoinedGroup {
    pub(super) fn join(
        membership: Membership,
        lookup: Option<InterfaceLookup>,
        receiver: &Socket,
    ) -> io::Result<Self> {
        membership.add_to(receiver)?;
        let receiver = receiver.try_clone()?;

        // On Windows a clone is inheritable, so a child process would keep the port bound.
        #[cfg(windows)]
        receiver.set_no_inherit(true)?;
        Ok(Self { membership, lookup, receiver })
    }

    /// Returns the membership on the interface as it is now.
    fn current(&self) -> Membership {
        match (self.membership, self.lookup.as_ref().and_then(|lookup| lookup.0())) {
            (Membership::V4(group, _), Some(Interface::Addr(addr))) => Membership::V4(group, addr),
            (Membership::V6(group, _), Some(Interface::Index(index))) => Membership::V6(group, index),
            (first, _) => first,
        }
    }
}

/// The renewals of a node's membership.
#[derive(Debug, Default)]
pub(crate) struct Renewal {
    due: Time,
    /// Linux keeps the receiver's memberships on deleted interfaces. They block a join on an interface with
    /// the same index, and after 20 they block every join. But it delivers the datagrams of a group that any
    /// socket has joined.
    holder: Option<Socket>,
}

impl Renewal {
    pub(crate) fn is_due(&self, now: Time) -> bool {
        now >= self.due
    }

    /// Joins the socket's group again, if it has one. Errors are expected: all calls fail without the
    /// interface, and the receiver's join also fails if nothing has changed.
    pub(crate) fn renew(&mut self, socket: &NodeSocket, now: Time) {
        self.due = now + RENEWAL_INTERVAL;
        let (Some(group), Ok(sending)) = (&socket.group, socket.options()) else { return };
        let membership = group.current();

        // The system has remembered the interface's former index and address.
        match membership {
            Membership::V4(_, interface) => _ = sending.set_multicast_if_v4(&interface),
            Membership::V6(_, interface) => {
                socket.set_default_scope(interface);
                let _ = sending.set_multicast_if_v6(interface);
            }
        }

        // The old holder must close first, or it would end the new membership on an interface with the old
        // index.
        self.holder = None;
        let _ = membership.add_to(&group.receiver);
        self.holder = membership.hold().ok();
    }
}
