//! Groups of nodes with keys.

use core::time::Duration;
use std::collections::BTreeMap;
use std::string::{String, ToString};
use std::vec::Vec;

use crate::api::action::{Action, MemberChange, Notice};
use crate::api::command::{Broadcast, Command};
use crate::api::event::Event;
use crate::base::id::NodeId;
use crate::lan::{Lan, addr, boot};
use crate::wire::{DecodeError, KeyIds, Kind, describe};
use crate::{Config, Key, KeyChange, KeyId, Keyring, Node, Time};

fn key(byte: u8) -> Key {
    Key::new([byte; 32]).expect("a key")
}

/// The keyring of a key file with these lines; 0 stands for `unsealed`.
fn keyring(lines: &[u8]) -> Keyring {
    let line = |byte: &u8| if *byte == 0 { "unsealed".to_string() } else { key(*byte).reveal() };
    lines.iter().map(line).collect::<Vec<String>>().join("\n").parse().expect("a keyring")
}

/// A group whose nodes have this keyring before they join.
fn sealed(nodes: u64, lines: &[u8]) -> Lan {
    let mut lan = Lan::new(0);
    (1..=nodes).for_each(|id| start(&mut lan, id, lines));
    lan.run(20_000);
    lan
}

fn start(lan: &mut Lan, id: u64, lines: &[u8]) {
    start_in("test", lan, id, lines);
}

fn start_in(cluster: &str, lan: &mut Lan, id: u64, lines: &[u8]) {
    let node = Node::new(boot(id, 1), Config::lan(cluster), lan.now).expect("a good configuration");
    lan.nodes.insert(id, node);
    lan.command(id, Command::SetKeyring(keyring(lines)));
    lan.command(id, Command::Join { seeds: vec![addr(1)] });
}

/// The keys of the datagrams that are under way, each once.
fn keys_in_use(lan: &mut Lan) -> Vec<KeyId> {
    let mut keys = Vec::new();
    for _ in 0..2_000 {
        lan.run(1);
        keys.extend(lan.wires.values().map(|(_, _, bytes)| describe(bytes).expect("readable").key));
    }
    keys.sort_unstable();
    keys.dedup();
    keys
}

fn downs(lan: &Lan) -> usize {
    let is_down = |notice: &Notice<'_>| matches!(notice, Notice::Member { change: MemberChange::Down, .. });
    lan.notices.iter().filter(|(_, notice)| is_down(notice)).count()
}

#[test]
fn a_sealed_group_sends_nothing_unsealed_and_works_as_any_other() {
    let mut lan = sealed(5, &[1]);
    assert!(lan.agree() && lan.nodes.values().all(|node| node.member_count() == 5));
    lan.command(2, Command::Broadcast(Broadcast::new("news", vec![7; 5_000])));
    assert_eq!(keys_in_use(&mut lan), [key(1).id()]);
    let delivered = |(_, notice): &&(u64, Notice<'static>)| matches!(notice, Notice::Delivered { .. });
    assert_eq!(lan.notices.iter().filter(delivered).count(), 5);
    assert_eq!(lan.nodes[&1].key_ids(NodeId(3)), Some(KeyIds::new([key(1).id()])));
}

// Rule F2.
#[test]
fn an_outsider_and_a_group_do_not_hear_each_other_and_the_group_is_told() {
    let mut lan = sealed(3, &[1]);
    start(&mut lan, 4, &[2]);
    lan.start(boot(5, 1), &Config::lan("test"));
    lan.run(20_000);
    assert!([1, 2, 3].iter().all(|id| lan.nodes[id].members().count() == 3));
    assert!([4, 5].iter().all(|id| lan.nodes[id].members().count() <= 1));
    let told: Vec<&Notice<'_>> = lan
        .notices
        .iter()
        .filter_map(|(id, notice)| {
            let is_of_keys = matches!(notice, Notice::UnknownKey { .. } | Notice::Unsealed { .. });
            (*id == 1 && is_of_keys).then_some(notice)
        })
        .collect();
    let unknown = Notice::UnknownKey { from: addr(4), sender: NodeId(4), key: key(2).id() };
    assert_eq!(told, [&unknown, &Notice::Unsealed { from: addr(5), sender: NodeId(5) }], "each once");
    let stats = lan.nodes[&1].stats();
    assert!(stats.dropped_unknown_key > 1 && stats.dropped_unsealed > 1);
}

#[test]
fn who_has_the_key_and_another_cluster_is_told_of_the_cluster() {
    let mut lan = sealed(3, &[1]);
    start_in("tset", &mut lan, 4, &[1]);
    lan.run(20_000);
    let told = |notice: &Notice<'_>| lan.notices.iter().any(|(id, told)| *id == 4 && told == notice);
    assert!(told(&Notice::SeedOfOtherCluster { addr: addr(1) }));
    let is_silent =
        |(id, notice): &(u64, Notice<'_>)| *id == 4 && matches!(notice, Notice::SeedSilent { .. });
    assert!(!lan.notices.iter().any(is_silent), "the seed has answered");
    assert!(lan.nodes[&1].stats().dropped_other_cluster > 0 && lan.nodes[&1].members().count() == 3);
}

/// Gives all members this key file, one after the other, and returns the keys that they use then.
fn change(lan: &mut Lan, lines: &[u8]) -> Vec<KeyId> {
    let ids: Vec<u64> = lan.nodes.keys().copied().collect();
    for id in &ids {
        lan.command(*id, Command::SetKeyring(keyring(lines)));
        lan.run(5_000);
        let know_all = lan.nodes.values().all(|node| node.member_count() == ids.len());
        assert!(lan.agree() && know_all, "{lines:?} at {id}");
    }
    lan.run(10_000);
    keys_in_use(lan)
}

// Rule F3.
#[test]
fn a_group_changes_its_key_member_by_member() {
    let mut lan = sealed(4, &[1]);
    assert_eq!(change(&mut lan, &[2, 1]), [key(2).id()]);
    assert_eq!(change(&mut lan, &[2]), [key(2).id()]);
    assert_eq!(downs(&lan), 0);
}

#[test]
fn a_group_becomes_sealed_and_unsealed_again_member_by_member() {
    let mut lan = Lan::new(4);
    lan.run(20_000);
    assert_eq!(keys_in_use(&mut lan), [KeyId::UNSEALED]);
    assert_eq!(change(&mut lan, &[1, 0]), [key(1).id()], "accept: all that can seal do so");
    assert_eq!(change(&mut lan, &[1]), [key(1).id()], "require");
    assert_eq!(change(&mut lan, &[1, 0]), [key(1).id()]);
    assert_eq!(change(&mut lan, &[0]), [KeyId::UNSEALED]);
    assert!(lan.nodes.values().all(|node| node.keyring().is_none()));
    assert_eq!(downs(&lan), 0);
}

#[test]
fn who_loses_the_key_of_the_group_is_told_and_so_are_the_others() {
    let mut lan = sealed(3, &[1]);
    lan.command(2, Command::SetKeyring(keyring(&[1, 2])));
    lan.run(5_000);
    lan.command(2, Command::SetKeyring(keyring(&[2])));
    lan.run(5_000);
    let told = |of: u64, expected: &Notice<'static>| {
        lan.notices.iter().filter(|(id, notice)| *id == of && notice == expected).count()
    };
    let keys = KeyIds::new([key(1).id()]);
    assert_eq!([1, 3].map(|id| told(2, &Notice::NoSharedKey { id: NodeId(id), keys })), [1, 1], "once");
    let unknown = Notice::UnknownKey { from: addr(2), sender: NodeId(2), key: key(2).id() };
    assert_eq!([1, 3].map(|id| told(id, &unknown)), [1, 1], "they cannot read its record");
}

#[test]
fn a_serialised_node_has_no_key_and_is_silent_until_it_gets_it_back() {
    let mut lan = sealed(2, &[1]);
    let bytes = postcard::to_allocvec(&lan.nodes[&2]).expect("serialised");
    let mut node: Node = postcard::from_bytes(&bytes).expect("just written");
    let is_sent = |action: &Action<'_>| matches!(action, Action::Send { .. });
    let at = node.next_wake().expect("it runs");
    assert!(!node.clone().handle(Event::Tick, at).iter().any(is_sent));
    assert_eq!(node.unlock(&keyring(&[2])), Err(key(1).id()));
    assert_eq!(node.unlock(&keyring(&[2, 1])), Ok(()));
    let expected = lan.nodes.get_mut(&2).expect("it runs").handle(Event::Tick, at);
    assert_eq!(node.handle(Event::Tick, at), expected);
}

// Rule F7.
#[test]
fn no_text_shows_a_key() {
    let lan = sealed(2, &[200]);
    let (text, bytes) = (key(200).reveal(), [200; 8]);
    let shown = format!("{:?} {:?}", lan.nodes[&1], Command::SetKeyring(keyring(&[200])));
    let wrong = text.replacen('y', "?", 1).parse::<Keyring>().expect_err("no key");
    for shown in [shown, format!("{wrong} {wrong:?} {:?}", DecodeError::UnknownKey(key(200).id()))] {
        assert!(!shown.contains(&text[..11]) && !shown.contains("200, 200"), "{shown}");
    }
    let holds_key = |held: &[u8]| held.windows(bytes.len()).any(|window| window == bytes);
    assert!(!holds_key(&postcard::to_allocvec(&lan.nodes[&1]).expect("serialised")));
    let command = postcard::to_allocvec(&Command::SetKeyring(keyring(&[200]))).expect("serialised");
    assert!(!holds_key(&command));
}

/// The key files of a group, which its nodes change by themselves.
struct Files {
    lan: Lan,
    texts: BTreeMap<u64, String>,
}

const START: u64 = 1_772_649_000;

impl Files {
    /// A group with the key 1, whose members forget after 20 minutes.
    fn new(nodes: u64) -> Self {
        let mut config = Config::lan("test");
        config.membership.forget_after = Duration::from_secs(1_200);
        let mut files = Self { lan: Lan::with(0, &config), texts: BTreeMap::new() };
        for id in 1..=nodes {
            files.start(id, &config, key(1).reveal());
        }
        files.run(20);
        files
    }

    fn start(&mut self, id: u64, config: &Config, text: String) {
        let epoch = self.lan.now.as_nanos() + 1;
        let node = Node::new(boot(id, epoch), config.clone(), self.lan.now).expect("a good configuration");
        self.lan.nodes.insert(id, node);
        self.write(id, text);
        self.lan.command(id, Command::Join { seeds: vec![addr(1), addr(2)] });
    }

    fn clock(&self) -> u64 {
        START + self.lan.now.since(Time::ZERO).as_secs()
    }

    fn write(&mut self, id: u64, text: String) {
        let keyring = text.parse::<Keyring>().expect("a keyring").read_at(self.clock());
        self.texts.insert(id, text);
        self.lan.command(id, Command::SetKeyring(keyring));
    }

    /// An operator makes this key at a node, which replaces all keys of its file.
    fn rotate(&mut self, id: u64, new: u8, age: u64) {
        let file = &self.texts[&id];
        let keyring: Keyring = file.parse().expect("a keyring");
        let (key, replaces) = (key(new), KeyIds::new(keyring.ids()));
        let text =
            KeyChange::Add { key, replaces, age: Duration::from_secs(age) }.apply_to(file, self.clock());
        self.write(id, text);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.lan.run(1_000);
            let ids: Vec<u64> = self.lan.nodes.keys().copied().collect();
            for id in ids {
                let changes: Vec<KeyChange> = self.lan.nodes[&id].key_changes().collect();
                if changes.is_empty() {
                    continue;
                }
                let now = self.clock();
                let file = self.texts[&id].clone();
                let text = changes.iter().fold(file, |text, change| change.apply_to(&text, now));
                self.write(id, text);
                assert_eq!(self.lan.nodes[&id].key_changes().count(), 0, "the file has what it must");
            }
        }
    }

    /// The keys that all members have, by their numbers; `None` if some have others.
    fn all_have(&self) -> Option<Vec<u8>> {
        let numbers = |node: &Node| {
            let ids: Vec<KeyId> = node.keyring().expect("it has keys").ids().collect();
            (1..9).filter(|number| ids.contains(&key(*number).id())).collect::<Vec<u8>>()
        };
        let mut held: Vec<_> = self.lan.nodes.values().map(numbers).collect();
        held.dedup();
        (held.len() == 1).then(|| held.remove(0))
    }
}

#[test]
#[ignore = "long"]
fn a_new_key_comes_to_all_members_and_the_old_one_ends_when_nobody_needs_it() {
    let mut files = Files::new(5);
    files.rotate(3, 2, 0);
    files.run(20);
    assert_eq!(files.all_have(), Some(vec![1, 2]));
    assert_eq!(keys_in_use(&mut files.lan), [key(2).id()]);
    files.run(1_000);
    assert_eq!(files.all_have(), Some(vec![1, 2]), "who is away may come back");
    files.run(300);
    assert_eq!(files.all_have(), Some(vec![2]));
    assert_eq!(downs(&files.lan), 0);
}

// Rule F4.
#[test]
#[ignore = "long"]
fn who_returns_after_a_day_with_a_new_key_gives_it_to_the_others() {
    let mut files = Files::new(4);
    files.rotate(3, 2, 0);
    // It stops before anybody has the key, and starts when the day has passed: it knows nobody yet.
    let (node, text) = (files.lan.nodes.remove(&3).expect("it runs"), files.texts[&3].clone());
    files.lan.wires.clear();
    files.run(1_300);
    files.start(3, node.config(), text);
    files.run(30);
    let reads =
        |node: &Node, number| node.keyring().is_some_and(|keyring| keyring.key(key(number).id()).is_some());
    assert!(files.lan.nodes.values().all(|node| reads(node, 2)));
    assert!(reads(&files.lan.nodes[&3], 1), "others may still lack the new key");
    files.run(700);
    assert_eq!(files.all_have(), Some(vec![2]));
}

// Rule F4.
#[test]
#[ignore = "long"]
fn two_operators_may_rotate_at_once_and_the_next_rotation_replaces_both_keys() {
    let mut files = Files::new(4);
    files.rotate(1, 2, 0);
    files.rotate(4, 3, 0);
    files.run(30);
    assert_eq!(files.all_have(), Some(vec![1, 2, 3]));
    files.run(1_300);
    assert_eq!(files.all_have(), Some(vec![2, 3]));
    files.rotate(2, 4, 1_200);
    files.run(60);
    assert_eq!(files.all_have(), Some(vec![4]), "one whose day has passed ends the old ones at once");
    assert_eq!(downs(&files.lan), 0);
}

#[test]
fn a_key_of_which_no_line_says_that_it_replaces_another_is_never_passed_on() {
    let mut files = Files::new(3);
    let text = format!("{}\n{}", key(2).reveal(), files.texts[&1]);
    files.write(1, text);
    files.run(60);
    assert_eq!(files.lan.kinds.get(&Kind::NewKey), None);
    assert_eq!(files.all_have(), None);
}

#[test]
fn a_key_file_with_more_lines_than_the_limit_is_refused() {
    let max = crate::limits::KEYRING_LINES_MAX;
    let lines: Vec<String> = (1..).take(max + 1).map(|byte| key(byte).reveal()).collect();
    let parse = |lines: &[String]| lines.join("\n").parse::<Keyring>().map(|keyring| keyring.ids().count());
    assert_eq!(parse(&lines[..max]), Ok(max));
    assert_eq!(parse(&lines), Err(crate::KeyringError::TooMany { line: max + 1 }));
}

// Rule F4.
#[test]
fn a_member_that_has_just_started_retires_no_replaced_key() {
    // Rare probes make ten minutes cheap to simulate.
    let mut config = Config::lan("test");
    config.membership.probe_interval = Duration::from_secs(5);
    let mut files = Files { lan: Lan::new(0), texts: BTreeMap::new() };
    (1..=2).for_each(|id| files.start(id, &config, key(1).reveal()));
    files.run(20);
    // The rotation is older than `forget_after`, so only the uptime keeps the replaced key.
    files.rotate(1, 2, 2 * config.membership.forget_after.as_secs());
    files.run(crate::limits::ENDS_KEYS_AFTER.as_secs() - files.lan.now.since(Time::ZERO).as_secs() - 5);
    assert_eq!(files.all_have(), Some(vec![1, 2]));
    files.run(60);
    assert_eq!(files.all_have(), Some(vec![2]));
}
