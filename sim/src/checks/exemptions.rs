//! The exemptions: every condition under which a check accepts a case that breaks its property.
//!
//! A check evaluates the case first, and applies an exemption only to a violation, so that a sweep can count
//! what each exemption has suppressed. The bounds and the shared preconditions, such as a steady cluster, are
//! part of the properties.

macro_rules! exemptions {
    (
        safety { $($(#[$safety_doc:meta])* $safety:ident: $sentence:literal,)* }
        liveness { $($(#[$liveness_doc:meta])* $liveness:ident,)* }
    ) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[doc(hidden)]
        pub enum Exemption {
            $($(#[$safety_doc])* $safety,)*
            $($(#[$liveness_doc])* $liveness,)*
        }

        /// The names of the exemptions, each with its quotation if it applies to a safety check.
        pub const EXEMPTIONS: &[(&str, Option<&str>)] =
            &[$((stringify!($safety), Some($sentence)),)* $((stringify!($liveness), None),)*];
    };
}

exemptions! {
    // Each needs an injected fault or an operator's command, and quotes its limit in `docs/guarantees.md`.
    safety {
        /// Two processes have had the id of a voter, or a voter has resumed from a snapshot (rule E8).
        DuplicateVoter: "Run each voter as one process",
        /// A spoofer has voted in place of a voter.
        ForgedVote: "nobody forges datagrams",
        /// A spoofer has sent a lock message, such as a grant in place of the leader.
        ForgedGrant: "nobody forges datagrams",
        /// A member has led under a roster whose successor one of its voters had lost with its disk. An unrecognised
        /// snapshot has skipped the confirmation, or half or more of the voters were wiped and had an outdated list.
        OutdatedRoster: "Do not return a voter to a snapshot from before",
        /// A voter has restarted without its promises since the earlier token was issued (rule E5).
        ForgottenPromises: "If a majority of the voters is wiped or restored, that relies on their wall clocks",
        /// The member has resumed from a snapshot, so its copy shares the boot of its original.
        ResumedSnapshot: "A process that resumes from a memory snapshot shares its boot with the original",
        /// A pause or a late tick has delayed the notice of a lost shard.
        DelayedOwner: "A paused holder is notified late, and has less time to stop",
        /// Two processes have had the member's id.
        DuplicateId: "Two processes with one id can reuse message ids and map versions until they meet",
        /// The receiver's application has vetoed the sender, or was asked to admit it.
        Veto: "A member neither delivers nor reports the broadcasts of a sender that it has not admitted",
        /// The sender has lost its disk or the write of its epoch, and has met no member that remembers it.
        LostEpoch: "A member that restarts without its disk can repeat an incarnation, or use a lower epoch",
        /// The member has restarted without its disk, and with a wall clock that was set back.
        ClockSetBack: "A member that restarts without its disk can repeat an incarnation",
        /// The message was sent before the receiver's first contact, or just after it (rule C4).
        JoinTolerance: "It was sent more than 50 ms after the receiver joined",
        /// The receiver has restored its record of deliveries from a boot that may have delivered the
        /// message.
        EarlierBoot: "[no redelivery after a restart]",
        /// The receiver has crashed since the send, and may have had the message.
        RestartedReceiver: "If your application crashes before it has handled a message",
        /// A spoofer may have acknowledged the message in place of the receiver.
        ForgedAck: "nobody forges datagrams",
        /// The process has started from an earlier content of its disk.
        RestoredBackup: "one member that has it keeps running or restarts with its disk",
        /// An attacker has replayed a datagram that names no receiver.
        UnaddressedReplay: "except for multicast datagrams",
        /// An operator has requested a recovery of the registers.
        Recovery: "and no [recovery](registers.md#recovery) runs",
        /// Disks were wiped or restored, so that no replica can notice the loss of a write (rule I2).
        HiddenLoss: "if every disk that had the write is restored",
        /// Faults have destroyed all copies of the registers, and the leader's disk has no record of them.
        UninformedLeader: "a voter of each roster in use keeps a copy",
        /// The same, but a copy survives at a member that the leader does not know.
        SecondTable: "a voter, or a member that the voters reach, has kept its directory since the first request",
        /// A replica has restarted from a backup, and trusts it.
        TrustedRestore: "trusts those of a snapshot, which can lose acknowledged writes",
        /// All members of a former replica set have returned with old disks.
        FormerReplicaSet: "all voters of an earlier roster return from snapshots of that time",
        /// A spoofer has responded in place of a register leader or replica.
        ForgedRegisterMessage: "nobody forges datagrams",
        /// The replica has restored a log that may not continue its restored snapshot.
        RestoredLog: "A file or block that has returned to an earlier valid content",
        /// A majority of a replica set has had wiped or restored disks at the same time.
        LostMajority: "Lost registers need a recovery, and do not start empty",
        /// A forced roster has dropped a voter or a replica, and no recovery has settled that.
        ForcedRoster: "They still need a majority of the previous voters, or a [recovery]",
        /// A member has stored the registers of a cluster that was created separately.
        OtherGeneration: "keeps both until an operator chooses one",
        /// An operator has removed a voter with the command that does not wait for evidence.
        UncheckedRemoval: "`Command::ChangeRoster` does not [wait for responses]",
    }

    // These apply only to progress. A timed check gets no exemption for a rare coincidence, which is a miss.
    liveness {
        /// With the tiny limits for tests, a leader resigns and rejects requests under load by design.
        TinyLimits,
        /// The leader's lock table is full of entries that running members want.
        FullLockTable,
        /// A lease's token has fallen or repeats, so that the leader steps down for an earlier one (rules E5
        /// and E34).
        FallenLease,
        /// The leader's registers wait for a disk that has been busy for half a lease, and a majority has
        /// faster disks (rule I13).
        SlowDisk,
        /// A lost disk has left the leader with another register history than a voter (rule I13).
        OtherHistory,
        /// A failing member refuses shards (rule H8).
        ShardBackoff,
        /// The registers wait for an operator. CR6 checks that a fault has caused this.
        AwaitsOperator,
        /// The receiver has delivered a message from a later epoch of the sender (rule C1).
        LaterEpoch,
        /// The receiver knows two later epochs of the sender, which close the earlier ones (rule C1). So does the
        /// departure of so many members that the sender's tombstone is displaced (rule B11).
        ClosedEpoch,
        /// A member is behind a NAT, whose idle mappings expire.
        Nat,
        /// A delivery waits for a slow disk.
        DeliveryAwaitsDisk,
        /// Some members have no direct link, and poll each other in vain.
        IndirectLinks,
        /// The observer's record describes a previous process of the member.
        FormerProcess,
        /// The observer's record has a previous address of the member.
        FormerAddress,
        /// The member has moved unannounced, and the observer has not reached it since.
        UnknownAddress,
        /// No member knows both processes, so their groups have not met. CM7 checks that the groups merge.
        UnmetGroups,
        /// Two groups have only just met.
        MergingGroups,
        /// An observer without a quorum does not damp a voter whose link has a fault (rule B14).
        NeededVoter,
        /// The victim has moved unannounced, so that the observer cannot tell it from the spoofer.
        SilentVictim,
        /// A recent delete can win against the write, if its member's clock is ahead.
        EarlierDelete,
        /// One-way links form a cycle between the sides, in which gossip circulates. Counts skipped checks.
        OneWayCycle,
        /// The only process waits for seeds that have gone. Counts waived requests and skipped checks.
        StrandedProcess,
        /// A duplicate in the oracle's group waits for its id (rule A2a). Counts waived requests.
        WaitingDuplicate,
    }
}

impl Exemption {
    pub(super) const fn when(self, applies: bool) -> Option<Self> {
        if applies { Some(self) } else { None }
    }
}
