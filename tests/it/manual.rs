//! The programs in the documents compile: this crate has them as documentation tests.

/// Takes over the programs of these documents.
macro_rules! documents {
    ($($document:ident: $path:literal,)*) => {$(
        #[cfg(doctest)]
        #[doc = include_str!($path)]
        struct $document;
    )*};
}

documents! {
    Repository: "../../README.md",
    PageTutorial: "../../docs/tutorial.md",
    PageLibrary: "../../docs/library.md",
    PageEmbedding: "../../docs/embedding.md",
    PageSimulator: "../../docs/simulator.md",
    PageSimulatorReference: "../../docs/internals/simulator-reference.md",
    PageFuzzing: "../../docs/fuzzing.md",
    PageBroadcast: "../../docs/broadcast.md",
    PageStore: "../../docs/store.md",
    PageRegisters: "../../docs/registers.md",
    PageLeaderAndLocks: "../../docs/leader-and-locks.md",
    PageSchedules: "../../docs/schedules.md",
    PageShards: "../../docs/shards.md",
    PageAgent: "../../docs/agent.md",
    PageAgentReference: "../../docs/agent-reference.md",
    PageControlProtocol: "../../docs/control-protocol.md",
    PageSettings: "../../docs/settings.md",
    PageEncryption: "../../docs/encryption.md",
    PageOperations: "../../docs/operations.md",
    PageIndex: "../../docs/README.md",
    PageConcepts: "../../docs/concepts.md",
    PageTroubleshooting: "../../docs/troubleshooting.md",
    PageGuarantees: "../../docs/guarantees.md",
    PagePerformance: "../../docs/performance.md",
    PageArchitecture: "../../docs/internals/architecture.md",
    PageGlossary: "../../docs/internals/glossary.md",
    PageRules: "../../docs/internals/rules.md",
    PageIdentityRules: "../../docs/internals/rules/identity-rules.md",
    PageMembershipRules: "../../docs/internals/rules/membership-rules.md",
    PageBroadcastRules: "../../docs/internals/rules/broadcast-rules.md",
    PageStoreRules: "../../docs/internals/rules/store-rules.md",
    PageElectionRules: "../../docs/internals/rules/election-rules.md",
    PageEncryptionRules: "../../docs/internals/rules/encryption-rules.md",
    PageCoreRules: "../../docs/internals/rules/core-rules.md",
    PageShardRules: "../../docs/internals/rules/shard-rules.md",
    PageRegisterRules: "../../docs/internals/rules/register-rules.md",
    PageRequestRules: "../../docs/internals/rules/request-rules.md",
    PageWireFormat: "../../docs/internals/wire-format.md",
    PageLowLevelSimulator: "../../docs/internals/low-level-simulator.md",
    PageBareNode: "../../docs/bare-node.md",
    PageRecovery: "../../docs/recovery.md",
    PageChecks: "../../docs/internals/checks.md",
    Agent: "../../drivers/agent/README.md",
    Core: "../../core/README.md",
}
