//! A node accepts settings and commands at their limits, and rejects larger values.

use std::collections::BTreeMap;
use std::string::String;
use std::vec::Vec;

use crate::api::boot::Boot;
use crate::api::command::{Command, Query};
use crate::api::config::Config;
use crate::api::error::{ConfigError, Field, Rejected};
use crate::base::id::NodeId;
use crate::base::limits::{
    CLUSTER_BYTES_MAX, META_BYTES_MAX, MTU_MAX, MTU_MIN, NAME_BYTES_MAX, PINGS_MAX, QUERY_NAME_BYTES_MAX,
    SEEDS_MAX, TAGS_BYTES_MAX, ZONE_BYTES_MAX,
};
use crate::base::time::Time;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};

fn error_of(boot: Boot, config: Config) -> Option<ConfigError> {
    Node::new(boot, config, Time::ZERO).err()
}

/// Returns a single tag whose encoded size is `len` bytes.
fn tags(len: usize) -> BTreeMap<String, String> {
    BTreeMap::from([("key".into(), "x".repeat(len - 5))])
}

#[test]
fn mtu_outside_its_limits_is_refused() {
    let error = |mtu| error_of(boot(1, 1), Config { mtu, ..Config::lan("test") });
    assert_eq!([MTU_MIN, MTU_MAX].map(error), [None, None]);
    for mtu in [MTU_MIN - 1, MTU_MAX + 1] {
        let value = mtu.into();
        let min = MTU_MIN.into();
        let max = MTU_MAX.into();
        assert_eq!(error(mtu), Some(ConfigError::OutOfRange { field: "mtu", value, min, max }));
    }
}

#[test]
fn cluster_name_above_its_limit_is_refused() {
    let error = |len| error_of(boot(1, 1), Config::lan("c".repeat(len)));
    let len = CLUSTER_BYTES_MAX + 1;
    let max = CLUSTER_BYTES_MAX;
    assert_eq!(error(max), None);
    assert_eq!(error(len), Some(ConfigError::Length { field: "cluster", len, min: 1, max }));
}

#[test]
fn boot_field_above_its_limit_is_refused() {
    let check = |field, max: usize, with_len: fn(usize) -> Boot| {
        let error = |len| error_of(with_len(len), Config::lan("test"));
        assert_eq!(error(max), None);
        assert_eq!(error(max + 1), Some(ConfigError::Length { field, len: max + 1, min: 0, max }));
    };

    check("boot.name", NAME_BYTES_MAX, |len| Boot { name: "n".repeat(len), ..boot(1, 1) });
    check("boot.zone", ZONE_BYTES_MAX, |len| Boot { zone: "z".repeat(len), ..boot(1, 1) });
    check("boot.meta", META_BYTES_MAX, |len| Boot { meta: vec![0; len], ..boot(1, 1) });
    check("boot.tags", TAGS_BYTES_MAX, |len| Boot { tags: tags(len), ..boot(1, 1) });
}

#[test]
fn command_field_above_its_limit_is_refused() {
    let mut lan = Lan::new(1);
    let mut check = |what, max: usize, with_len: fn(usize) -> Command| {
        lan.command(1, with_len(max));
        assert_eq!(lan.refused(1, with_len(max + 1)), Rejected::Oversized { what, len: max + 1, max });
    };

    check(Field::Meta, META_BYTES_MAX, |len| Command::SetMeta(vec![0; len]));
    check(Field::Tags, TAGS_BYTES_MAX, |len| Command::SetTags(tags(len)));
    check(Field::QueryName, QUERY_NAME_BYTES_MAX, |len| Command::Query(Query::new("q".repeat(len), "")));
}

#[test]
fn seeds_and_peers_above_their_shared_limit_are_refused() {
    let seeds: Vec<u64> = (1..=SEEDS_MAX as u64).collect();
    let mut lan = Lan::new(0);
    lan.start_with_seeds(1, boot(1, 1), &Config::lan("test"), &seeds);
    for command in [Command::AddPeer(addr(200)), Command::SetPeers(vec![addr(200)])] {
        let refused = lan.refused(1, command);
        core::assert_matches!(refused, Rejected::TooMany { max: SEEDS_MAX, .. });
    }

    lan.nodes.insert(2, Node::new(boot(2, 1), Config::lan("test"), lan.now).expect("a valid configuration"));
    let join = Command::Join { seeds: (100..=100 + SEEDS_MAX as u64).map(addr).collect() };
    let len = SEEDS_MAX + 1;
    let max = SEEDS_MAX;
    assert_eq!(lan.refused(2, join), Rejected::TooMany { what: Field::Seeds, len, max });
}

#[test]
fn a_ping_is_refused_while_too_many_are_in_flight() {
    let mut lan = Lan::new(1);
    let ping = || Command::Ping { id: NodeId(2), addr: addr(2) };
    for _ in 0..PINGS_MAX {
        lan.command(1, ping());
    }
    let len = PINGS_MAX + 1;
    let max = PINGS_MAX;
    assert_eq!(lan.refused(1, ping()), Rejected::TooMany { what: Field::Pings, len, max });

    lan.run(10_000);
    lan.command(1, ping());
}
