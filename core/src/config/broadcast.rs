//! The settings of the broadcast, and its presets.

use alloc::vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{at_most, ms, range};
use crate::base::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX, TOPIC_BYTES_MAX};
use crate::error::ConfigError;

/// The settings of the broadcast.
///
/// A broadcast travels in two phases, and each is a choice (`docs/internals/rules.md`, part C). The **first phase** sends a
/// message to all members soon. The **repair** finds the members that have missed it. The presets combine them:
/// [`relay`](Self::relay) (the default), [`collected`](Self::collected), [`bimodal`](Self::bimodal),
/// [`push_ack`](Self::push_ack) and [`pull`](Self::pull).
///
/// ```
/// use std::time::Duration;
/// use bruit_core::{BroadcastConfig, Config};
/// use bruit_core::broadcast::{Order, PersistSeen};
///
/// let mut config = Config::lan("shop");
/// config.broadcast = BroadcastConfig {
///     order: Order::Origin,                                     // each origin's messages in its order
///     persist_seen: PersistSeen::Every(Duration::from_secs(1)), // repeat little after a restart; needs a disk
///     lost_after: Duration::from_secs(120),                     // wait longer for members that are cut off
///     ..BroadcastConfig::relay()
/// };
/// assert!(config.validate().is_ok());
///
/// config.broadcast.pending_bytes_max = config.broadcast.cache_bytes_max;
/// let error = config.validate().unwrap_err();
/// assert!(error.to_string().starts_with("broadcast.pending_bytes_max is 4194304"));
/// ```
///
/// Members may choose differently, except for the setting marked **Shared**: a message says how it came and is
/// passed on in that way, and a member serves whoever asks, whatever its own phases are. Durations must lie between
/// 1 ms and one day, except `batch`. Where only one value is given, it is that of every preset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BroadcastConfig {
    /// How an own message first goes out. [`Broadcast::first`](crate::Broadcast) overrides it for one message.
    ///
    /// `relay` has `Relay { fanout: 12 }` (measured: 8 needs one step more in a group of 1 000, 16 gains nothing),
    /// `collected` has `Collect { every: 100 ms }` (a guess), `bimodal` has `Multicast { group: None }` (pbcast),
    /// `push_ack` has `Push { fanout: 3 }` (gogossip's number), `pull` has `None`.
    pub first: FirstPhase,
    /// How a member that has missed a message finds it. The comparison of marks, which travels on every ping, comes on top of it
    /// (rule C3).
    ///
    /// `relay` and `collected` have `None`: what the relay does not bring is rare, and the marks find it. `bimodal` has pbcast's
    /// rounds (`Tell`), `push_ack` shorter ones, and `pull` asks (`Ask`).
    pub repair: Repair,
    /// In which order this node delivers messages.
    ///
    /// Default `Arrival`. `Origin` keeps each origin's own order and delays messages behind a missing one, at the longest
    /// until that is `Lost`. There is no order between origins.
    pub order: Order,
    /// Whether this node delivers messages that were sent before it joined (rule C4).
    ///
    /// Default `SinceJoin`. Choose `Cached` where a member that joins, or returns after a restart, must catch up on what the others
    /// still cache, and where two groups that merge must end with one history.
    pub history: History,
    /// Whether the set of delivered messages survives a restart (rule C2).
    ///
    /// Default `Never`: with `History::Cached` a restarted member may receive again what the others still cache. The other
    /// choices need a driver with a state directory.
    pub persist_seen: PersistSeen,
    /// Cross the border between two zones ([`Boot::zone`](crate::Boot::zone)) once for each message, if possible.
    ///
    /// Default `false`. Switch it on where links between zones are slow or cost money. Messages then may take one step more.
    pub prefer_zone: bool,
    /// How long the first phase collects messages for one receiver before it sends them, at most one second.
    ///
    /// Default 0: send at once, but no more than one datagram a millisecond to the same member while messages are short. Raise it where many small messages make too many datagrams. Each step of the relay adds it to the
    /// delay.
    pub batch: Duration,
    /// How long `Push` waits for acknowledgements before it offers the message to more members, and how long an origin waits,
    /// beyond the time of a batch, for its message to come back from the hub of `Collect`.
    ///
    /// Default 300 ms (gogossip's `AckTimeout`). Set it above two round trips plus `batch`. Too low: needless offers, or messages
    /// that are sent twice. Too high: a push that reached too few members, or a hub that has failed, costs that much delay.
    pub ack_timeout: Duration,
    /// How long a message must have been missing before this node asks for it: it may come by itself (rule C7).
    ///
    /// Default 150 ms (a guess: the relay reaches 1 000 simulated members in 40 ms); [`Config::local`](crate::Config::local) has
    /// 100 ms, `pull` 1 ms, because it has no first phase. Raise it on slow links and with `batch`. Too low: messages come twice.
    /// Too high: a lost message comes late.
    pub request_delay: Duration,
    /// How long this node waits for the answer to a request before it asks the next member (rule C7).
    ///
    /// Default 300 ms (a guess); [`Config::local`](crate::Config::local) has 150 ms. Set it above the slowest round
    /// trip. Too low: messages are served twice. Too high: a lost answer costs that much delay.
    pub request_timeout: Duration,
    /// How long an origin must be silent before its highest number takes part in the comparison of marks, which
    /// finds the last message of an origin that then falls silent (rule C3).
    ///
    /// Default 2 s (a guess). Too low: members compare while messages are still on their way, and differences mean
    /// nothing. Too high: a member that missed the last message learns of it late.
    pub quiet_after: Duration,
    /// A message that has been missing for this time is given up, and told as [`Notice::Lost`](crate::Notice::Lost), if after
    /// that `lost_peers` members say that they do not hold it (rule C1).
    ///
    /// Default 30 s (a guess). Raise it above the longest partition after which a message should still arrive. Too
    /// low: messages are given up while a member that holds them is out of reach. Too high: `Order::Origin` holds
    /// messages back for that long.
    pub lost_after: Duration,
    /// How many members must have said that they do not hold a message before it is given up (see `lost_after`), or
    /// all members, if there are fewer. 1 to 255.
    ///
    /// Default 64: in a group of up to 65 nothing is given up that a reachable member holds. Raise it in larger groups where a
    /// message may survive in few caches only. Lower it to be told sooner, and at the risk that it is wrong.
    pub lost_peers: u8,
    /// How many bytes of payloads are kept to serve others, 256 KiB to 1 GiB. When it is full, the origin that
    /// holds most gives up its oldest payload (rule C5). Store updates in transit have a separate budget of the
    /// same size.
    ///
    /// Default 4 MiB (a guess). This is how much can be made up after a partition, so set it to the rate of
    /// broadcasts times the longest partition that should cost nothing. Each member needs the memory.
    pub cache_bytes_max: u32,
    /// How many bytes of own broadcasts may be under way, or wait to be sent, 1 to half of `cache_bytes_max`. A broadcast beyond
    /// it is refused with [`Rejected::Busy`](crate::Rejected::Busy), unless no other one is under way.
    ///
    /// Default 1 MiB (a guess). Low values refuse bursts; high values let the delay of the last message of a burst
    /// grow.
    pub pending_bytes_max: u32,
    /// How many bytes a second this node may send in datagrams that carry broadcasts only, 64 KiB at least; at most
    /// an eighth of it at once. Messages beyond it wait, unless they fit into a datagram that is sent anyway. One member is sent
    /// at most a quarter of it at its request.
    ///
    /// Default [`u32::MAX`], with which the rate follows the receivers: it begins at 16 MiB (a guess), and what arrives is not counted
    /// while no member lags.
    /// Set it where the network carries less. It counts what this node sends, relayed messages included.
    pub rate_bytes_max: u32,
    /// **Shared.** The longest payload in bytes, 1 to 73 600 (what the fragments of one message carry beside a topic).
    ///
    /// Default 65 536 (a guess). A member drops a longer one and counts it as misbehaviour
    /// ([`Stats::misbehavior_oversized`](crate::Stats)). Long payloads are sent in pieces of 1 024 bytes.
    pub payload_bytes_max: u32,
}

/// How a message first goes out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FirstPhase {
    /// The message is not sent unasked. The repair spreads it.
    None,
    /// The message is relayed: each receiver answers for an arc of the ring of members, and gives parts of it to others
    /// (rule C9). Every member gets one copy, and the origin learns how many have it.
    Relay {
        /// Into how many parts an arc is split at most, 2 to 32. Higher values take fewer steps, and each relaying member sends more
        /// copies.
        fanout: u8,
    },
    /// The message goes to one member, the hub, which sends all that it gets within a time to every member, in one datagram
    /// each. For many origins that say little each. A long message is relayed.
    Collect {
        /// For how long the hub collects, 1 ms to one day.
        every: Duration,
    },
    /// The origin sends the message once to every member, and no member passes it on (pbcast's first phase).
    ///
    /// Least delay and no relays. Without a group it costs the origin a datagram a member.
    Multicast {
        /// The multicast group that all drivers have joined; `None` sends a datagram to each member.
        group: Option<SocketAddr>,
    },
    /// Each member that learns the message sends it to `fanout` random members. A receiver acknowledges it if it is
    /// new. If no majority does in `ack_timeout`, it is offered to twice as many others (gogossip).
    Push {
        /// How many members receive it, 1 to 32.
        fanout: u8,
    },
}

/// How a missed message is found, beside the comparison of marks (rule C3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Repair {
    /// By the comparison of marks alone.
    None,
    /// By pbcast's anti-entropy: in each round, as long as there is something to tell, this node states what it has to random
    /// members, who ask for what they lack.
    Tell(Rounds),
    /// By asking: in each round this node asks random members what they have that it lacks.
    Ask(Rounds),
}

/// The rounds of the repair (pbcast §4). The values of the presets are those of `bimodal`, where no other is named.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rounds {
    /// How many members are told or asked in each round, 1 to 32; see also `beta`.
    ///
    /// 1 (pbcast), in `pull` 2 (a guess).
    pub fanout: u8,
    /// The share of the other members that is told or asked beside these: `fanout` + ⌊β · others⌋ members in all.
    ///
    /// 1/1 000: one member up to a group of 1 000, as in pbcast. A greater share repairs sooner and costs traffic
    /// in proportion.
    pub beta: Ratio,
    /// The greatest number of members in a round, whatever `beta` says.
    ///
    /// 8 (a guess). It bounds the traffic of large groups.
    pub fanout_max: u8,
    /// The time between two rounds, 1 ms to one day, varied by a tenth.
    ///
    /// `bimodal` 100 ms (pbcast §4), `push_ack` 500 ms (a guess: its first phase misses less), `pull` 200 ms (gogossip). Lower
    /// values repair sooner; below the round trip, members ask for what is already on its way.
    pub period: Duration,
    /// For how many rounds after its last message an origin is listed, at most until it has been silent for `quiet_after`. 1 to
    /// 255.
    ///
    /// 10 (pbcast §4), `push_ack` 2 (a guess: the comparison of marks finds what they miss).
    pub rounds: u8,
}

/// A ratio of two integers. The core has no floats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ratio {
    /// The numerator.
    pub of: u32,
    /// The denominator, not zero.
    pub out_of: u32,
}

/// In which order messages are delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Messages are delivered as they arrive.
    Arrival,
    /// The messages of one origin are delivered in the order in which it sent them. A message behind a missing one is held
    /// back until that has come or is `Lost`. When held messages take a quarter of the cache, further ones are not taken, and are
    /// asked for later.
    Origin,
}

/// Whether messages are delivered that were sent before this node joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum History {
    /// Only messages are delivered that were sent since this node joined. Clocks run at different speeds, so a message may be
    /// older by an eighth of the time since then.
    SinceJoin,
    /// Messages that the other members still cache are delivered, too.
    Cached,
}

/// When the set of delivered messages is written to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PersistSeen {
    /// Never. A restarted member may deliver again what others still cache.
    Never,
    /// At this interval (1 ms at least), while the set changes. A restart repeats nothing that the last written set
    /// contains.
    Every(Duration),
    /// Before each delivery. No message is ever delivered twice, at the cost of a write before each delivery; a
    /// crash between the write and the delivery loses the message for this member.
    BeforeDelivery,
}

impl BroadcastConfig {
    /// Every message is relayed along arcs of the ring of members: the default, and right for almost everything.
    #[must_use]
    pub const fn relay() -> Self {
        Self { first: FirstPhase::Relay { fanout: 12 }, ..Self::common() }
    }

    /// Small messages of many origins travel together: one member collects them and sends them to all in batches.
    ///
    /// For groups of up to some hundred members in which the number of datagrams matters more than a tenth of a second.
    #[must_use]
    pub const fn collected() -> Self {
        Self { first: FirstPhase::Collect { every: ms(100) }, ..Self::common() }
    }

    /// pbcast (Birman et al., TOCS 17(2), 1999): an unreliable multicast, then anti-entropy rounds.
    ///
    /// For one network with multicast (name the group), or few members and least delay.
    #[must_use]
    pub const fn bimodal() -> Self {
        Self {
            first: FirstPhase::Multicast { group: None },
            repair: Repair::Tell(Rounds::pbcast()),
            ..Self::common()
        }
    }

    /// gogossip: each member pushes a new message to three others, who acknowledge it.
    ///
    /// For an early sign that a message spreads ([`Notice::Pushed`](crate::Notice::Pushed)).
    #[must_use]
    pub const fn push_ack() -> Self {
        Self {
            first: FirstPhase::Push { fanout: 3 },
            repair: Repair::Tell(Rounds { rounds: 2, period: ms(500), ..Rounds::pbcast() }),
            ..Self::common()
        }
    }

    /// Sends no message unasked: every 200 ms each node asks two others what is new (gogossip's later design).
    ///
    /// For a constant load where delay does not matter.
    #[must_use]
    pub const fn pull() -> Self {
        Self {
            first: FirstPhase::None,
            repair: Repair::Ask(Rounds { fanout: 2, period: ms(200), ..Rounds::pbcast() }),
            request_delay: ms(1),
            ..Self::common()
        }
    }

    /// The settings that all presets share. Each field documents the source of its number.
    const fn common() -> Self {
        Self {
            first: FirstPhase::None,
            repair: Repair::None,
            order: Order::Arrival,
            history: History::SinceJoin,
            persist_seen: PersistSeen::Never,
            prefer_zone: false,
            batch: Duration::ZERO,
            ack_timeout: ms(300),
            request_delay: ms(150),
            request_timeout: ms(300),
            quiet_after: ms(2_000),
            lost_after: ms(30_000),
            lost_peers: 64,
            cache_bytes_max: 4 << 20,
            pending_bytes_max: 1 << 20,
            rate_bytes_max: u32::MAX,
            payload_bytes_max: 64 << 10,
        }
    }

    /// Whether what arrives may be followed by as much at once.
    pub(crate) const fn follows_receivers(&self) -> bool {
        self.rate_bytes_max == u32::MAX
    }

    /// How many bytes a second this node sends whether they arrive or not.
    pub(crate) const fn steady_rate(&self) -> u32 {
        if self.follows_receivers() { 16 << 20 } else { self.rate_bytes_max }
    }

    /// How many bytes a second one member is sent at its request.
    #[must_use]
    pub const fn served_rate(&self) -> u32 {
        self.steady_rate() / 4
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        let day = Duration::from_secs(24 * 3_600);
        let mut times = vec![
            ("broadcast.ack_timeout", self.ack_timeout),
            ("broadcast.request_delay", self.request_delay),
            ("broadcast.request_timeout", self.request_timeout),
            ("broadcast.quiet_after", self.quiet_after),
            ("broadcast.lost_after", self.lost_after),
        ];
        if let Repair::Tell(rounds) | Repair::Ask(rounds) = self.repair {
            times.push(("broadcast.repair.period", rounds.period));
            range("broadcast.repair.fanout", rounds.fanout.into(), 1, 32)?;
            range("broadcast.repair.fanout_max", rounds.fanout_max.into(), rounds.fanout.into(), 255)?;
            range("broadcast.repair.beta.out_of", rounds.beta.out_of.into(), 1, u32::MAX.into())?;
            range("broadcast.repair.rounds", rounds.rounds.into(), 1, 255)?;
        }
        match self.first {
            FirstPhase::None | FirstPhase::Multicast { .. } => {}
            FirstPhase::Relay { fanout } => range("broadcast.first.fanout", fanout.into(), 2, 32)?,
            FirstPhase::Push { fanout } => range("broadcast.first.fanout", fanout.into(), 1, 32)?,
            FirstPhase::Collect { every } => times.push(("broadcast.first.every", every)),
        }
        if let PersistSeen::Every(interval) = self.persist_seen {
            times.push(("broadcast.persist_seen", interval));
        }
        for (field, value) in times {
            at_most(field, value, "one day", day)?;
            at_most("one millisecond", ms(1), field, value)?;
        }
        at_most("broadcast.batch", self.batch, "one second", ms(1_000))?;
        let payload_limit = (FRAGMENTS_MAX * FRAGMENT_BYTES - TOPIC_BYTES_MAX - 64) as u64;
        let numbers = [
            ("broadcast.lost_peers", u64::from(self.lost_peers), 1, 255),
            ("broadcast.payload_bytes_max", self.payload_bytes_max.into(), 1, payload_limit),
            ("broadcast.cache_bytes_max", self.cache_bytes_max.into(), 256 << 10, 1 << 30),
            (
                "broadcast.pending_bytes_max",
                self.pending_bytes_max.into(),
                1,
                u64::from(self.cache_bytes_max) / 2,
            ),
            ("broadcast.rate_bytes_max", self.rate_bytes_max.into(), 1 << 16, u32::MAX.into()),
        ];
        numbers.iter().try_for_each(|&(field, value, min, max)| range(field, value, min, max))
    }
}

impl Rounds {
    /// One random member each 100 ms, for ten rounds (pbcast §4).
    const fn pbcast() -> Self {
        Self { fanout: 1, beta: Ratio { of: 1, out_of: 1_000 }, fanout_max: 8, period: ms(100), rounds: 10 }
    }
}
