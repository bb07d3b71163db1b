//! Tests of encrypted clusters.

use core::time::Duration;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::api::action::Action;
use crate::api::command::{Broadcast, Command};
use crate::api::config::Config;
use crate::api::event::Event;
use crate::api::keyring::{Key, KeyChange, Keyring};
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Rank};
use crate::base::key_id::KeyId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::node::Node;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{self, Ask, DecodeError, Header, KeyIds, Kind, Message, describe};

fn key(byte: u8) -> Key {
    Key::new([byte; 32]).expect("a key")
}

/// Parses a key file with one line for each key number. The number 0 stands for `unsealed`.
fn keyring(lines: &[u8]) -> Keyring {
    let line = |byte: &u8| if *byte == 0 { "unsealed".to_string() } else { key(*byte).reveal() };
    lines.iter().map(line).collect::<Vec<String>>().join("\n").parse().expect("a keyring")
}

/// Returns a cluster whose nodes get this keyring before they join.
fn encrypted_cluster(nodes: u64, lines: &[u8]) -> Lan {
    let mut lan = Lan::new(0);
    for id in 1..=nodes {
        start(&mut lan, id, lines);
    }
    lan.run(20_000);
    lan
}

fn start(lan: &mut Lan, id: u64, lines: &[u8]) {
    start_in("test", lan, id, lines);
}

fn start_in(cluster: &str, lan: &mut Lan, id: u64, lines: &[u8]) {
    let node = Node::new(boot(id, 1), Config::lan(cluster), lan.now).expect("a valid configuration");
    lan.nodes.insert(id, node);
    lan.command(id, Command::SetKeyring(keyring(lines)));
    lan.command(id, Command::Join { seeds: vec![addr(1)] });
}

/// Runs for two seconds, and returns the distinct key ids of all datagrams sent.
fn keys_in_use(lan: &mut Lan) -> Vec<KeyId> {
    let mut keys = Vec::new();
    for _ in 0..2_000 {
        lan.run(1);
        keys.extend(
            lan.in_flight.values().map(|(_, _, bytes)| describe(bytes).expect("a valid encoding").key),
        );
    }
    keys.sort_unstable();
    keys.dedup();
    keys
}

fn down_notices(lan: &Lan) -> usize {
    let is_down = |notice: &Notice<'_>| matches!(notice, Notice::Member { change: MemberChange::Down, .. });
    lan.notices.iter().filter(|(_, notice)| is_down(notice)).count()
}

#[test]
fn encrypted_cluster_sends_no_plaintext() {
    let mut lan = encrypted_cluster(5, &[1]);
    assert!(lan.has_converged() && lan.nodes.values().all(|node| node.member_count() == 5));

    lan.command(2, Command::Broadcast(Broadcast::new("news", vec![7; 5_000])));
    assert_eq!(keys_in_use(&mut lan), [key(1).id()]);
    let delivered = |(_, notice): &&(u64, Notice<'static>)| matches!(notice, Notice::Delivered { .. });
    assert_eq!(lan.notices.iter().filter(delivered).count(), 5);
    assert_eq!(lan.nodes[&1].key_ids(NodeId(3)), Some(KeyIds::new([key(1).id()])));
}

// Rule F2.
#[test]
fn nodes_without_the_cluster_key_are_rejected() {
    let mut lan = encrypted_cluster(3, &[1]);
    start(&mut lan, 4, &[2]);
    lan.start(boot(5, 1), &Config::lan("test"));
    lan.run(20_000);
    assert!([1, 2, 3].iter().all(|id| lan.nodes[id].members().count() == 3));
    assert!([4, 5].iter().all(|id| lan.nodes[id].members().count() <= 1));

    let notified: Vec<&Notice<'_>> = lan
        .notices
        .iter()
        .filter_map(|(id, notice)| {
            let is_key_notice = matches!(notice, Notice::UnknownKey { .. } | Notice::Unsealed { .. });
            (*id == 1 && is_key_notice).then_some(notice)
        })
        .collect();
    let unknown = Notice::UnknownKey { from: addr(4), sender: NodeId(4), key: key(2).id() };
    assert_eq!(notified, [&unknown, &Notice::Unsealed { from: addr(5), sender: NodeId(5) }], "once each");

    let stats = lan.nodes[&1].stats();
    assert!(stats.dropped_unknown_key > 1 && stats.dropped_unsealed > 1);
}

#[test]
fn joiner_with_right_key_but_wrong_cluster_name_is_notified() {
    let mut lan = encrypted_cluster(3, &[1]);
    start_in("tset", &mut lan, 4, &[1]);
    lan.run(20_000);

    let notified =
        |notice: &Notice<'_>| lan.notices.iter().any(|(id, notified)| *id == 4 && notified == notice);
    assert!(notified(&Notice::SeedOfOtherCluster { addr: addr(1) }));
    let is_silent =
        |(id, notice): &(u64, Notice<'_>)| *id == 4 && matches!(notice, Notice::SeedSilent { .. });
    assert!(!lan.notices.iter().any(is_silent), "the seed has answered");
    assert!(lan.nodes[&1].stats().dropped_other_cluster > 0 && lan.nodes[&1].members().count() == 3);
}

/// Gives each member this key file in turn, and returns the keys in use afterwards.
fn roll_out(lan: &mut Lan, lines: &[u8]) -> Vec<KeyId> {
    let ids: Vec<u64> = lan.nodes.keys().copied().collect();
    for id in &ids {
        lan.command(*id, Command::SetKeyring(keyring(lines)));
        lan.run(5_000);
        let has_all_members = lan.nodes.values().all(|node| node.member_count() == ids.len());
        assert!(lan.has_converged() && has_all_members, "{lines:?} at {id}");
    }
    lan.run(10_000);
    keys_in_use(lan)
}

// Rule F3.
#[test]
fn rolling_key_change_causes_no_failures() {
    let mut lan = encrypted_cluster(4, &[1]);
    assert_eq!(roll_out(&mut lan, &[2, 1]), [key(2).id()]);
    assert_eq!(roll_out(&mut lan, &[2]), [key(2).id()]);
    assert_eq!(down_notices(&lan), 0);
}

#[test]
fn encryption_can_be_enabled_and_disabled_member_by_member() {
    let mut lan = Lan::new(4);
    lan.run(20_000);
    assert_eq!(keys_in_use(&mut lan), [KeyId::UNSEALED]);
    assert_eq!(roll_out(&mut lan, &[1, 0]), [key(1).id()], "optional encryption is used");
    assert_eq!(roll_out(&mut lan, &[1]), [key(1).id()], "encryption is required");
    assert_eq!(roll_out(&mut lan, &[1, 0]), [key(1).id()]);
    assert_eq!(roll_out(&mut lan, &[0]), [KeyId::UNSEALED]);
    assert!(lan.nodes.values().all(|node| node.keyring().is_none()));
    assert_eq!(down_notices(&lan), 0);
}

#[test]
fn missing_shared_key_is_reported_on_both_sides() {
    let mut lan = encrypted_cluster(3, &[1]);
    lan.command(2, Command::SetKeyring(keyring(&[1, 2])));
    lan.run(5_000);
    lan.command(2, Command::SetKeyring(keyring(&[2])));
    lan.run(5_000);

    let notified = |of: u64, expected: &Notice<'static>| {
        lan.notices.iter().filter(|(id, notice)| *id == of && notice == expected).count()
    };
    let keys = KeyIds::new([key(1).id()]);
    assert_eq!([1, 3].map(|id| notified(2, &Notice::NoSharedKey { id: NodeId(id), keys })), [1, 1], "once");
    let unknown = Notice::UnknownKey { from: addr(2), sender: NodeId(2), key: key(2).id() };
    assert_eq!([1, 3].map(|id| notified(id, &unknown)), [1, 1], "node 2's record is unreadable");
}

#[test]
#[cfg(feature = "replay")]
fn deserialised_node_sends_nothing_until_keys_are_restored() {
    let mut lan = encrypted_cluster(2, &[1]);
    let bytes = postcard::to_vec(&lan.nodes[&2]).expect("serialisation succeeds");
    let mut node: Node = postcard::from_bytes(&bytes).expect("a valid encoding");

    let is_sent = |action: &Action<'_>| matches!(action, Action::Send { .. });
    let at = node.next_wake().expect("the node is running");
    assert!(!node.clone().handle(Event::Tick, at).iter().any(is_sent));

    assert_eq!(node.restore_keys(&keyring(&[2])), Err(key(1).id()));
    assert_eq!(node.restore_keys(&keyring(&[2, 1])), Ok(()));
    let expected = lan.nodes.get_mut(&2).expect("the node is running").handle(Event::Tick, at);
    assert_eq!(node.handle(Event::Tick, at), expected);
}

// Rule F7.
#[test]
fn keys_never_appear_in_debug_output_errors_or_serialised_state() {
    let lan = encrypted_cluster(2, &[200]);
    let text = key(200).reveal();
    let bytes = [200; 8];
    let output = format!("{:?} {:?}", lan.nodes[&1], Command::SetKeyring(keyring(&[200])));
    let wrong = text.replacen('y', "?", 1).parse::<Keyring>().expect_err("no key");
    for output in [output, format!("{wrong} {wrong:?} {:?}", DecodeError::UnknownKey(key(200).id()))] {
        assert!(!output.contains(&text[..11]) && !output.contains("200, 200"), "{output}");
    }

    let holds_key = |held: &[u8]| held.windows(bytes.len()).any(|window| window == bytes);
    assert!(!holds_key(&postcard::to_vec(&lan.nodes[&1]).expect("serialisation succeeds")));
    let command = postcard::to_vec(&Command::SetKeyring(keyring(&[200]))).expect("serialisation succeeds");
    assert!(!holds_key(&command));
}

/// A cluster whose key files are updated as a driver would update them.
struct KeyFiles {
    lan: Lan,
    texts: SortedMap<u64, String>,
}

const START_UNIX_SECS: u64 = 1_772_649_000;

impl KeyFiles {
    /// Creates a cluster with key 1 and a `forget_after` of 20 minutes.
    fn new(nodes: u64) -> Self {
        let mut config = Config::lan("test");
        config.membership.forget_after = Duration::from_secs(1_200);
        let mut files = Self { lan: Lan::with(0, &config), texts: SortedMap::new() };
        for id in 1..=nodes {
            files.start(id, &config, key(1).reveal());
        }
        files.run(20);
        files
    }

    fn start(&mut self, id: u64, config: &Config, text: String) {
        let epoch = self.lan.now.as_nanos() + 1;
        let node = Node::new(boot(id, epoch), config.clone(), self.lan.now).expect("a valid configuration");
        self.lan.nodes.insert(id, node);
        self.write(id, text);
        self.lan.command(id, Command::Join { seeds: vec![addr(1), addr(2)] });
    }

    fn clock(&self) -> u64 {
        START_UNIX_SECS + self.lan.now.since(Time::ZERO).as_secs()
    }

    fn write(&mut self, id: u64, text: String) {
        let keyring = text.parse::<Keyring>().expect("a keyring").read_at(self.clock());
        self.texts.insert(id, text);
        self.lan.command(id, Command::SetKeyring(keyring));
    }

    /// Adds the key `new` to a node's file as an operator would, marked as the replacement of all its keys.
    fn rotate(&mut self, id: u64, new: u8, age: u64) {
        let file = &self.texts[&id];
        let keyring: Keyring = file.parse().expect("a keyring");
        let key = key(new);
        let replaces = KeyIds::new(keyring.ids());
        let text =
            KeyChange::Add { key, replaces, age: Duration::from_secs(age) }.apply_to(file, self.clock());
        self.write(id, text);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.lan.run(1_000);
            let ids: Vec<u64> = self.lan.nodes.keys().copied().collect();
            for id in ids {
                let requests = self.lan.key_changes.extract_if(.., |(member, _)| *member == id);
                let mut changes: Vec<KeyChange> = requests.map(|(_, change)| change).collect();
                changes.dedup();
                if changes.is_empty() {
                    continue;
                }

                let now = self.clock();
                let file = self.texts[&id].clone();
                let text = changes.iter().fold(file, |text, change| change.apply_to(&text, now));
                self.write(id, text);
                assert!(!changes.iter().any(|change| self.lan.nodes[&id].awaits_key_change(change)));
            }
        }
    }

    /// Returns the key numbers if all members have the same keys, and `None` otherwise.
    fn common_keys(&self) -> Option<Vec<u8>> {
        let numbers = |node: &Node| {
            let ids: Vec<KeyId> = node.keyring().expect("the node has keys").ids().collect();
            (1..9).filter(|number| ids.contains(&key(*number).id())).collect::<Vec<u8>>()
        };
        let mut held: Vec<_> = self.lan.nodes.values().map(numbers).collect();
        held.dedup();
        (held.len() == 1).then(|| held.remove(0))
    }
}

#[test]
#[ignore = "long"]
fn key_rotation_eventually_replaces_the_old_key_on_all_members() {
    let mut files = KeyFiles::new(5);
    files.rotate(3, 2, 0);
    files.run(20);
    assert_eq!(files.common_keys(), Some(vec![1, 2]));
    assert_eq!(keys_in_use(&mut files.lan), [key(2).id()]);

    files.run(1_000);
    assert_eq!(files.common_keys(), Some(vec![1, 2]), "an absent member may still need the old key");
    files.run(300);
    assert_eq!(files.common_keys(), Some(vec![2]));
    assert_eq!(down_notices(&files.lan), 0);
}

// Rule F4.
#[test]
fn a_key_change_is_repeated_with_a_backoff_until_the_node_gets_a_keyring() {
    let mut files = KeyFiles::new(2);
    files.rotate(1, 2, 0);

    // The requests come after 0, 1, 3, 7, 15 and 31 seconds, each at the next event.
    files.lan.run(45_000);
    assert_eq!(files.lan.key_changes.len(), 6);
    let printed = format!("{:?}", Action::ChangeKeys(files.lan.key_changes[0].1.clone()));
    assert!(printed.contains(&format!("key: Key({})", key(2).id())), "only the id is shown: {printed}");

    files.run(1);
    files.lan.run(45_000);
    assert_eq!((files.lan.key_changes.len(), files.common_keys()), (0, Some(vec![1, 2])));
}

// Rule F4.
#[test]
#[ignore = "long"]
fn forgotten_member_distributes_its_new_key_when_it_returns() {
    let mut files = KeyFiles::new(4);
    files.rotate(3, 2, 0);

    // Node 3 stops before it has sent the key, and restarts after `forget_after` with an empty view.
    let node = files.lan.nodes.remove(&3).expect("the node is running");
    let text = files.texts[&3].clone();
    files.lan.in_flight.clear();
    files.run(1_300);
    files.start(3, node.config(), text);
    files.run(30);

    let has_key =
        |node: &Node, number| node.keyring().is_some_and(|keyring| keyring.key(key(number).id()).is_some());
    assert!(files.lan.nodes.values().all(|node| has_key(node, 2)));
    assert!(has_key(&files.lan.nodes[&3], 1), "others may still lack the new key");

    files.run(700);
    assert_eq!(files.common_keys(), Some(vec![2]));
}

// Rule F4.
#[test]
#[ignore = "long"]
fn concurrent_rotations_keep_both_keys_until_next_rotation() {
    let mut files = KeyFiles::new(4);
    files.rotate(1, 2, 0);
    files.rotate(4, 3, 0);
    files.run(30);
    assert_eq!(files.common_keys(), Some(vec![1, 2, 3]));

    files.run(1_300);
    assert_eq!(files.common_keys(), Some(vec![2, 3]));

    files.rotate(2, 4, 1_200);
    files.run(60);
    assert_eq!(files.common_keys(), Some(vec![4]), "an old rotation retires replaced keys immediately");
    assert_eq!(down_notices(&files.lan), 0);
}

#[test]
fn key_is_not_distributed_unless_it_replaces_another_key() {
    let mut files = KeyFiles::new(3);
    let text = format!("{}\n{}", key(2).reveal(), files.texts[&1]);
    files.write(1, text);
    files.run(60);
    assert_eq!(files.lan.kinds.get(&Kind::NewKey), None);
    assert_eq!(files.common_keys(), None);
}

#[test]
fn key_file_with_more_lines_than_limit_is_refused() {
    let max = crate::base::limits::KEYRING_LINES_MAX;
    let lines: Vec<String> = (1..).take(max + 1).map(|byte| key(byte).reveal()).collect();
    let parse = |lines: &[String]| lines.join("\n").parse::<Keyring>().map(|keyring| keyring.ids().count());
    assert_eq!(parse(&lines[..max]), Ok(max));
    assert_eq!(parse(&lines), Err(crate::api::keyring::KeyringError::TooMany { line: max + 1 }));
}

// Rule F4.
#[test]
fn recently_started_member_does_not_retire_replaced_key() {
    // A long probe interval makes ten minutes cheap to simulate.
    let mut config = Config::lan("test");
    config.membership.probe_interval = Duration::from_secs(5);
    let mut files = KeyFiles { lan: Lan::new(0), texts: SortedMap::new() };
    for id in 1..=2 {
        files.start(id, &config, key(1).reveal());
    }
    files.run(20);

    // The rotation is older than `forget_after`, so the member keeps the replaced key only because it started
    // recently.
    files.rotate(1, 2, 2 * config.membership.forget_after.as_secs());
    files.run(crate::base::limits::ENDS_KEYS_AFTER.as_secs() - files.lan.now.since(Time::ZERO).as_secs() - 5);
    assert_eq!(files.common_keys(), Some(vec![1, 2]));
    files.run(60);
    assert_eq!(files.common_keys(), Some(vec![2]));
}

// Rule A2b.
#[test]
fn challenge_is_relayed_between_duplicates_with_different_keys() {
    let mut lan = encrypted_cluster(2, &[1]);
    lan.command(1, Command::SetKeyring(keyring(&[1, 0])));

    // The duplicate of member 2 has no key, and member 2 accepts no plaintext.
    let rank = Rank { seniority: 1, draws: 0, boot: 7 };
    let header = Header {
        cluster: wire::cluster_tag("test"),
        sender: NodeId(2),
        incarnation: lan.nodes[&2].incarnation(),
        boot: rank.boot,
        receiver: NodeId(1),
        sequence: 1,
    };
    let mut body = Vec::new();
    Message::from(Ask { id: NodeId(2), nonce: 77, rank }).encode(&mut body);
    lan.event(1, Event::Datagram { from: addr(9), bytes: &wire::compose(&header, &body) });
    lan.run(10);

    let is_claim = |bytes| describe(bytes).expect("a valid encoding").kinds().any(|kind| kind == Kind::Claim);
    assert!(lan.undeliverable.iter().any(|(_, to, bytes)| *to == addr(9) && is_claim(bytes)));
}
