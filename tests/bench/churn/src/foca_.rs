//! A foca member with `Config::new_lan`, the postcard codec and a renewable identity.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use foca::{Config, Foca, Identity, NoCustomBroadcast, Notification, PostcardCodec, Runtime, Timer};
use rand::SeedableRng as _;
use rand_xorshift::XorShiftRng;
use serde::{Deserialize, Serialize};

use crate::experiment::{MEMBERS, addr};
use crate::network::{Datagrams, Input, Protocol};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    addr: SocketAddr,
    number: u32,
    renewals: u32,
}

impl Id {
    fn new(number: u32) -> Self {
        Self { addr: addr(number), number, renewals: 0 }
    }
}

impl Identity for Id {
    type Addr = SocketAddr;

    fn renew(&self) -> Option<Self> {
        Some(Self { renewals: self.renewals + 1, ..*self })
    }

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.number, self.renewals) > (adversary.number, adversary.renewals)
    }
}

#[derive(Default)]
struct Effects {
    now: Duration,
    datagrams: Datagrams,
    /// The timers in the order of their deadlines.
    timers: VecDeque<(Duration, Timer<Id>)>,
}

impl Runtime<Id> for Effects {
    fn notify(&mut self, _: Notification<'_, Id>) {}

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.datagrams.push((to.addr, data.to_vec()));
    }

    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        let due = self.now + after;
        self.timers.insert(self.timers.partition_point(|(other, _)| *other <= due), (due, timer));
    }
}

pub struct Member {
    foca: Foca<Id, PostcardCodec, XorShiftRng, NoCustomBroadcast>,
    effects: Effects,
    /// A member stops after its leave, or it would renew its identity and rejoin.
    has_left: bool,
}

impl Protocol for Member {
    type Settings = ();

    fn new(number: u32, (): &(), _: Duration) -> Self {
        let config = Config::new_lan(NonZeroU32::new(MEMBERS).expect("the cluster has members"));
        let foca =
            Foca::new(Id::new(number), config, XorShiftRng::seed_from_u64(number.into()), PostcardCodec);
        Self { foca, effects: Effects::default(), has_left: false }
    }

    fn handle(&mut self, input: Input<'_>, now: Duration) -> Datagrams {
        let Self { foca, effects, has_left } = self;
        effects.now = now;

        // An error rejects only one input, such as the first member's announcement to itself.
        _ = match input {
            _ if *has_left => Ok(()),
            Input::Join { seed } => foca.announce(Id::new(seed), &mut *effects),
            Input::Leave => {
                *has_left = true;
                foca.leave_cluster(&mut *effects)
            }
            Input::Tick => {
                let (_, timer) = effects.timers.pop_front().expect("a timer is due");
                foca.handle_timer(timer, &mut *effects)
            }
            Input::Datagram { bytes, .. } => foca.handle_data(bytes, &mut *effects),
        };
        std::mem::take(&mut effects.datagrams)
    }

    fn next_wake(&self) -> Option<Duration> {
        self.effects.timers.front().filter(|_| !self.has_left).map(|(due, _)| *due)
    }

    fn live_count(&self) -> Option<usize> {
        Some(self.foca.num_members() + 1)
    }
}
