//! The kinds of fault that a plan may have.

use serde::{Deserialize, Serialize};

macro_rules! kinds {
    ($($section:ident: [$($(#[$doc:meta])* $kind:ident = $name:literal,)*])*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Kind {
            $($($(#[$doc])* $kind,)*)*
        }

        impl Kind {
            $(
                #[doc = concat!("The kinds of ", stringify!($section), " plans, in the order in which they are generated.")]
                pub const $section: [Self; [$(Self::$kind),*].len()] = [$(Self::$kind),*];
            )*

            /// Returns the name of the kind in plans.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $($(Self::$kind => $name,)*)* }
            }

            /// All kinds, starting with those of basic plans.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(&Self::$section[..]),*].into_iter().flatten().copied()
            }
        }
    };
}

kinds! {
    BASIC: [
        /// Datagrams are lost independently of each other.
        Loss = "loss",
        /// Datagrams are lost in bursts.
        Bursts = "bursts",
        /// Datagrams arrive twice.
        Duplicates = "duplicates",
        /// Datagrams are held back, so that others overtake them.
        Reordering = "reordering",
        /// Datagrams are corrupted.
        Damage = "damage",
        /// The network is partitioned into groups.
        Split = "split",
        /// Some members are isolated from all others.
        Isolation = "isolation",
        /// Datagrams are blocked in one direction.
        OneWay = "one-way",
        /// Two groups cannot reach each other; the other members reach both.
        Bridge = "bridge",
        /// A partition is intermittent.
        Flapping = "flapping",
        /// Some members lose many datagrams, and their remaining datagrams are delayed.
        Gray = "gray",
        /// Members crash, and restart with their disk or stay down.
        Crashes = "crashes",
        /// Members crash, and restart with an empty or stale disk.
        Amnesia = "amnesia",
        /// Members are paused for a while.
        Pauses = "pauses",
        /// Clocks run fast or slow.
        Clocks = "clocks",
        /// Ticks are delivered late.
        LateTicks = "late-ticks",
        /// Members move to other addresses.
        Moves = "moves",
        /// A second process with the id of a member is started.
        Twins = "twins",
    ]
    WIDE: [
        /// Members leave permanently. Some processes keep running, and some exit. In an application test:
        /// a rolling restart with shutdown signals.
        Leaves = "leaves",
        /// Members leave and join again in the same process.
        Rejoins = "rejoins",
        /// Processes start after the cluster has formed.
        LateJoins = "late-joins",
        /// A process starts as a cluster of one. Later it is given the address of a member, or a member is
        /// given its address. The address is given again when all faults heal.
        Peers = "peers",
        /// An operator removes a running or crashed member.
        Removals = "removals",
        /// Members change their metadata, several times in a row.
        Metadata = "metadata",
        /// Nodes ask their operator before they admit a member. The operator admits the member, refuses it or
        /// does not respond. Eventually the operator admits all members.
        Admission = "admission",
        /// A member moves to the address of a crashed member.
        Takeovers = "takeovers",
        /// A process with a new id starts at the address of a crashed member.
        Replacements = "replacements",
        /// A process starts under a name that is in use, with a correct or wrong clock. The old process keeps
        /// running, leaves, crashes or is paused.
        Newcomers = "newcomers",
        /// Two or three duplicate processes start. They use the id of one member, or the ids of several
        /// members.
        SeveralTwins = "several-twins",
        /// A snapshot of a running member resumes as a second process at a different address.
        Copies = "copies",
        /// A member keeps running after a snapshot, crashes, and resumes from the snapshot at its old
        /// address.
        Snapshots = "snapshots",
        /// A member's wall clock is changed, and the member restarts. The wall clock of a running member also
        /// jumps, and is later corrected.
        ClockSteps = "clock-steps",
        /// All disk writes fail for a while. In an application test, disks may be slow instead.
        DiskFailures = "disk-failures",
        /// Very few datagrams are lost.
        RareLoss = "rare-loss",
        /// One member is paused for 200 ms, once.
        ShortPause = "short-pause",
        /// A crash, a pause and a partition occur while the cluster forms.
        EarlyFaults = "early-faults",
        /// Ticks are delivered later than the node tolerates (`membership.late_slack`).
        LongLateTicks = "long-late-ticks",
        /// Links have an MTU that drops the largest datagrams. In an application test, a link has a low rate
        /// instead.
        NarrowLinks = "narrow-links",
        /// The small inbox of a paused member overflows.
        FullInboxes = "full-inboxes",
        /// Members restart repeatedly with an empty or stale disk.
        RepeatedAmnesia = "repeated-amnesia",
        /// The network is partitioned into three or four groups.
        ManySplits = "many-splits",
        /// Links have unusual delays: constant, exponential, different for each link, or order-preserving.
        Delays = "delays",
        /// The members elect a leader, with leases or the bully algorithm. The leader is isolated, paused or
        /// crashed.
        Elections = "elections",
    ]
    LIVES: [
        /// Members crash, and restart with the disk of another cluster that has the same name.
        ForeignDisks = "foreign-disks",
        /// Members crash, and restart with an earlier copy of their disk.
        OldDisks = "old-disks",
        /// The network is partitioned before there is a roster (list of voters), and an operator sets a first
        /// roster on each side.
        FirstRosters = "first-rosters",
        /// An operator forces a new roster (list of voters), without the agreement of a majority.
        ForcedRosters = "forced-rosters",
        /// All members stop, and start in any order. Some have lost their disks, except in an application
        /// test.
        FullStops = "full-stops",
        /// All members stop, and most lose their disks. An operator creates a new first roster (list of
        /// voters). The remaining members then return with their old disks.
        Rebuilds = "rebuilds",
    ]
    ROADS: [
        /// Some members are in a separate network, and one member connects the two networks.
        Faces = "faces",
        /// Member addresses change without notification.
        Slips = "slips",
        /// Members are behind NATs.
        Translators = "translators",
        /// All members join through one load-balanced address.
        Services = "services",
        /// A spoofer impersonates a member from a different address.
        Thieves = "thieves",
        /// Most members crash simultaneously. They stay down, or return when all faults heal.
        Blackouts = "blackouts",
    ]
    LOCKS: [
        /// Members hold named locks, and wait for them.
        Locks = "locks",
    ]
    STORE: [
        /// Processes start before any seed address can be resolved.
        LateNames = "late-names",
        /// Members write a KV key and crash permanently, less than a second after other hosts have
        /// disappeared.
        LastWrites = "last-writes",
        /// After all faults heal, the members are replaced one at a time. Each replacement starts as soon as
        /// all members are ready.
        Renewals = "renewals",
    ]
}
