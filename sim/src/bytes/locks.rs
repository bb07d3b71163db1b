//! A leader that gives out named locks, and two members that ask it. Their datagrams are lost, come late, and come again.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use bruit_core::quorum::{Roster, RosterChange, Seat};
use bruit_core::wire::{
    self, Ack, Header, Lock, LockEntries, LockEntry, LockOp, Locks, Message, Swim, cluster_tag,
};
use bruit_core::{Action, Command, Config, ElectionMode, Event, Node, NodeId, Outbox, Time, virtual_addr};

use super::choices::Choices;
use super::group::{CLUSTER, Group};

const NAMES: [&str; 2] = ["x", "y"];
/// The most old datagrams that may come again.
const OLD_MAX: usize = 64;

/// The election takes longer than most inputs, so it runs once.
static ELECTED: LazyLock<Trio> = LazyLock::new(Trio::elected);

/// The body of the fuzz target `locks`. Two members want names, hold them and give them up, as a correct member does. So does the leader itself.
///
/// # Panics
/// Two of them hold one name at a time, or a token does not rise.
pub fn locks(bytes: &[u8]) {
    let mut choices = Choices::new(bytes);
    let mut group = ELECTED.clone();
    while !choices.is_empty() {
        group.step(&mut choices);
    }
}

/// What a member has to do with a name.
#[derive(Clone, Copy, Debug)]
struct Own {
    wish: u64,
    /// The token, and until when it counts.
    held: Option<(u64, Time)>,
    wants: bool,
}

#[derive(Clone)]
struct Trio {
    node: Node,
    others: Vec<Header>,
    now: Time,
    out: Outbox,
    own: BTreeMap<(usize, &'static str), Own>,
    /// The greatest token of each name.
    highest: BTreeMap<&'static str, u64>,
    /// Datagrams that have been sent to the leader, without their headers.
    old: Vec<(usize, Vec<u8>)>,
}

impl Trio {
    /// Forms the group and waits until the node leads.
    fn elected() -> Self {
        let mut config = Config::lan(CLUSTER);
        config.election.mode = ElectionMode::Lease;
        let Group { node, others, now, .. } = Group::acquainted(&config);
        let out = Outbox::new();
        let mut group =
            Self { node, others, now, out, own: BTreeMap::new(), highest: BTreeMap::new(), old: Vec::new() };
        let nodes = [(NodeId(1), Seat::voter("n1"))].into();
        let roster = RosterChange::Replace(Roster { nodes, ..Roster::default() });
        group.give(Event::Command(Command::ChangeRoster(roster)), true);
        while group.node.election().token(group.now).is_none() {
            group.run(Duration::from_millis(500));
        }
        group
    }

    fn step(&mut self, choices: &mut Choices<'_>) {
        let (place, name) = (choices.position(2), NAMES[choices.position(2)]);
        // An answer is lost now and then.
        let arrives = choices.byte() < 200;
        match choices.byte() % 8 {
            0 | 1 => {
                let wish =
                    self.now.as_nanos().max(self.own.get(&(place, name)).map_or(0, |own| own.wish + 1));
                self.own.insert((place, name), Own { wish, held: None, wants: true });
                self.ask(place, name, arrives);
            }
            2 | 3 => self.ask(place, name, arrives),
            4 => {
                if let Some(own) = self.own.get_mut(&(place, name)) {
                    (own.held, own.wants) = (None, false);
                }
                self.ask(place, name, arrives);
            }
            5 if !self.old.is_empty() => {
                let (place, body) = self.old[choices.position(self.old.len())].clone();
                self.send(place, &body, arrives);
            }
            6 => {
                let command = if choices.byte() < 128 { Command::Lock } else { Command::Unlock };
                self.give(Event::Command(command(name.to_owned())), arrives);
            }
            _ => self.run(choices.step().min(Duration::from_secs(30))),
        }
    }

    /// Lets the time pass.
    fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while let Some(wake) = self.node.next_wake().filter(|wake| *wake <= until) {
            self.now = wake.max(self.now);
            self.give(Event::Tick, true);
        }
        self.now = until;
        self.check();
    }

    /// A member tells the leader what it has to do with a name.
    fn ask(&mut self, place: usize, name: &'static str, arrives: bool) {
        let Some(own) = self.own.get(&(place, name)) else { return };
        let (says, number) = match own.held {
            Some((token, until)) if self.now < until => (LockOp::Holds, token),
            None if own.wants => (LockOp::Waits, 0),
            _ => (LockOp::Nothing, 0),
        };
        let Some(lease) = self.node.election().token(self.now) else { return };
        let (mut words, mut body) = (Vec::new(), Vec::new());
        LockEntry { says, wish: own.wish, number, age: 0, name }.put(&mut words);
        let (boot, sent) = (self.others[place].boot, self.now.as_nanos());
        let question = Lock { lease, boot, sent, lasts: 0, words: LockEntries::of(&words) };
        Message::from(question).encode(&mut body);
        self.old.truncate(OLD_MAX - 1);
        self.old.insert(0, (place, body.clone()));
        self.send(place, &body, arrives);
    }

    fn send(&mut self, place: usize, body: &[u8], arrives: bool) {
        let header = &mut self.others[place];
        header.sequence += 1;
        let (from, bytes) = (virtual_addr(header.sender.0), wire::compose(header, body));
        self.give(Event::Datagram { from, bytes: &bytes }, arrives);
    }

    /// Gives the leader an event. The others answer its pings, and hear its other answers if these arrive.
    fn give(&mut self, event: Event<'_>, arrives: bool) {
        self.out.clear();
        self.node.handle_into(event, self.now, &mut self.out);
        self.node.check();
        let (mut pings, mut answers) = (Vec::new(), Vec::new());
        for action in self.out.iter() {
            let Action::Send { to, bytes } = action else { continue };
            let Some(place) = self.others.iter().position(|other| virtual_addr(other.sender.0) == to) else {
                continue;
            };
            let datagram = wire::open(&bytes, cluster_tag(CLUSTER)).expect("a node sends readable datagrams");
            for message in datagram.messages {
                let message = message.expect("a node sends readable messages");
                if let Message::Swim(Swim::Ping(ping)) = message {
                    pings.push((place, ping.seq));
                } else if let (Message::Locks(Locks::Lock(answer)), true) = (message, arrives) {
                    let word =
                        |word: LockEntry<'_>| (word.says, word.wish, word.number, word.name.to_owned());
                    let until = Time::from_nanos(answer.sent) + Duration::from_millis(answer.lasts.into());
                    answers.push((place, until, answer.words.iter().map(word).collect::<Vec<_>>()));
                }
            }
        }
        for (place, until, words) in answers {
            for (says, wish, number, name) in words {
                self.hear(place, until, (says, wish, number), &name);
            }
        }
        self.check();
        for (place, seq) in pings {
            let mut body = Vec::new();
            Message::from(Ack { seq, roots: None, kv: None }).encode(&mut body);
            self.send(place, &body, true);
        }
    }

    /// A member receives the leader's response for a lock. It applies to the current lock request.
    fn hear(&mut self, place: usize, until: Time, (says, wish, number): (LockOp, u64, u64), name: &str) {
        let name = NAMES.into_iter().find(|other| *other == name).expect("the leader invents no name");
        let Some(own) = self.own.get_mut(&(place, name)).filter(|own| own.wish == wish) else { return };
        match (own.held, says) {
            (None, LockOp::Holds) if own.wants && self.now < until => {
                own.held = Some((number, until));
                let highest = self.highest.insert(name, number).unwrap_or_default();
                assert!(number > highest, "{name}: {number} comes after {highest}");
            }
            (Some((token, before)), LockOp::Holds) if token == number => {
                own.held = Some((token, before.max(until)));
            }
            (Some(_), LockOp::Nothing) => (own.held, own.wants) = (None, false),
            _ => {}
        }
    }

    fn check(&mut self) {
        for name in NAMES {
            let holds = |place| {
                self.own
                    .get(&(place, name))
                    .and_then(|own| own.held)
                    .is_some_and(|(_, until)| self.now < until)
            };
            let own = self.node.locks().token(name, self.now);
            let holders =
                (0..self.others.len()).filter(|place| holds(*place)).count() + usize::from(own.is_some());
            assert!(holders <= 1, "{holders} hold {name}");
            if let Some(token) = own {
                let highest = self.highest.entry(name).or_default();
                assert!(token >= *highest, "{name}: {token} comes after {highest}");
                *highest = token;
            }
        }
    }
}
