//! Every order of the inputs of a start, on a coarse clock (rules D12, D15 and D16).
//!
//! The expected waits are written in seconds, for a probe interval and a join interval of one second.

use std::vec::Vec;

use super::*;

const MEMBER: NodeId = NodeId(2);
const SEED: SocketAddr = SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::new(10, 0, 0, 2)), 7);

#[derive(Clone, Copy, Debug)]
enum Input {
    Wait(u64),
    Restart,
    Join,
    Contact,
    Refusal,
    Progress,
    Proof,
    MapsArrive,
    ToggleSource,
    ToggleSilentSeed,
    ToggleWithholder,
}

const INPUTS: [Input; 12] = [
    Input::Wait(2),
    Input::Wait(9),
    Input::Restart,
    Input::Join,
    Input::Contact,
    Input::Refusal,
    Input::Progress,
    Input::Proof,
    Input::MapsArrive,
    Input::ToggleSource,
    Input::ToggleSilentSeed,
    Input::ToggleWithholder,
];

/// A starting member, and what has happened to it.
#[derive(Clone, Copy, Debug)]
struct World {
    startup: Startup,
    now: Time,
    facts: Facts,
    prospects: Prospects,
    keys_began: Time,
    maps_began: Option<Time>,
    /// The end of the longest wait that a past event has caused.
    promised: Time,
}

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn config() -> Config {
    let mut config = Config::lan("test");
    config.membership.probe_interval = secs(1);
    config.membership.join_interval = secs(1);
    config.broadcast.quiet_after = secs(1);
    config
}

impl World {
    fn new(mut startup: Startup, now: Time) -> Self {
        startup.restart(now);
        let facts =
            Facts { contact: Contact::Missing, proof: None, has_partner: false, is_fetching_maps: false };
        let prospects = Prospects::default();
        Self { startup, now, facts, prospects, keys_began: now, maps_began: None, promised: now }
    }

    fn apply(&mut self, input: Input, config: &Config) {
        let Self { startup, now, facts, prospects, promised, .. } = self;
        match input {
            Input::Wait(count) => return self.run(secs(count), config),
            Input::Restart => *self = Self::new(*startup, *now),
            Input::Join => facts.contact = Contact::Settled { has_seeds: true },
            Input::Contact => {
                startup.on_contact(*now);
                *promised = (*now + secs(3)).max(*promised);
            }
            Input::Refusal => {
                startup.on_refused(SEED, *now);
                *promised = (*now + secs(30)).max(*promised);
            }
            Input::Progress => {
                prospects.progress = Some((MEMBER, *now));
                facts.has_partner = true;
                *promised = (*now + secs(10)).max(*promised);
            }
            Input::Proof => facts.proof = Some(Proof::Partner),
            Input::MapsArrive => facts.is_fetching_maps = false,
            Input::ToggleSource => prospects.source = prospects.source.xor(Some(MEMBER)),
            Input::ToggleSilentSeed => prospects.silent_seed = prospects.silent_seed.xor(Some(SEED)),
            Input::ToggleWithholder => prospects.withholder = prospects.withholder.xor(Some(MEMBER)),
        }
        self.advance(config);
    }

    /// Advances the clock, and wakes the member only when it has asked for that.
    fn run(&mut self, duration: Duration, config: &Config) {
        let end = self.now + duration;
        while let Some(due) = self.startup.next_wake().filter(|due| *due <= end) {
            assert!(due > self.now, "{self:?}");
            self.now = due;
            self.advance(config);
        }
        self.now = end;
    }

    /// Performs the steps, and checks that none of them comes while a wait holds.
    fn advance(&mut self, config: &Config) {
        let (now, prospects) = (self.now, self.prospects);
        while let Some(step) = self.startup.advance(self.facts, || prospects, config, now) {
            assert_ne!(self.facts.contact, Contact::Missing);
            match step {
                Step::FetchKeys => self.keys_began = now,
                Step::FetchMaps => {
                    assert_eq!(self.maps_began.replace(now), None);
                    self.facts.is_fetching_maps = true;
                }
                Step::KeysComplete { is_proven: true } => assert!(self.facts.proof.is_some()),
                Step::KeysComplete { is_proven: false } => {
                    let wait = secs(if prospects.silent_seed.is_some() { 12 } else { 10 });
                    assert!(now >= self.promised.max(self.keys_began + wait), "{self:?}");
                    assert_eq!((prospects.source, prospects.withholder), (None, None));
                }
                Step::Synced => {
                    let began = self.maps_began.expect("the maps were requested");
                    assert!(!self.facts.is_fetching_maps || now >= began + secs(10), "{self:?}");
                }
            }
        }

        let is_fetching = matches!(self.startup.stage(), Stage::Keys { .. });
        assert_eq!(self.startup.cause(prospects, config, now).is_some(), is_fetching);
        assert!(!is_fetching || self.facts.proof.is_none(), "a proof ends every wait for the keys");
    }

    /// Ends all lasting causes, and checks that the waits end after them.
    fn assert_waits_end(mut self, config: &Config) {
        self.prospects = Prospects { source: None, withholder: None, ..self.prospects };
        self.apply(Input::Join, config);

        let refusal_end = self.startup.refusal.map_or(self.now, |(_, at)| at + secs(30));
        self.run(refusal_end.since(self.now).max(secs(12)), config);
        assert!(!self.startup.is_syncing(), "{self:?}");

        self.run(secs(10), config);
        assert_eq!((self.startup.stage(), self.startup.next_wake()), (Stage::Synced, None));
    }

    fn explore(self, depth: usize, config: &Config) {
        self.assert_waits_end(config);
        for input in INPUTS.into_iter().filter(|_| depth > 0) {
            let mut next = self;
            next.apply(input, config);
            next.explore(depth - 1, config);
        }
    }
}

fn explore(depth: usize) {
    let config = config();
    let mut world = World::new(Startup::default(), Time::ZERO);
    world.explore(depth, &config);

    // Most waits matter only at the timeout, which would otherwise use up the depth.
    world.apply(Input::Join, &config);
    world.apply(Input::Wait(9), &config);
    world.explore(depth, &config);
}

#[test]
fn no_order_of_four_inputs_ends_a_wait_early_or_never() {
    explore(4);
}

#[test]
#[ignore = "long"]
fn no_order_of_six_inputs_ends_a_wait_early_or_never() {
    explore(6);
}

fn joined_world() -> World {
    let mut world = World::new(Startup::default(), Time::ZERO);
    world.apply(Input::Join, &config());
    world
}

#[test]
fn transfer_has_its_full_time_after_the_withholding_ends() {
    let mut world = joined_world();
    let withholding = [Input::ToggleWithholder, Input::Wait(7), Input::ToggleWithholder];

    // The withholding begins and ends during another wait.
    for input in [Input::Refusal, Input::Wait(22)].into_iter().chain(withholding).chain([Input::Wait(9)]) {
        world.apply(input, &config());
    }
    assert!(world.startup.is_syncing());
}

#[test]
fn equal_root_counts_only_once_it_covers_all_earlier_writes() {
    let stage_after = |at| {
        let mut world = joined_world();
        world.facts.proof = Some(Proof::EqualRoot(Time::from_secs(at)));
        world.startup.advance(world.facts, Prospects::default, &config(), Time::from_secs(5));
        world.startup.stage()
    };
    assert_eq!([1, 2].map(stage_after), [Stage::Keys { began: Time::ZERO }, Stage::Maps]);
}

#[test]
fn the_most_specific_cause_is_reported() {
    let config = config();
    let mut world = joined_world();
    let inputs =
        [Input::Contact, Input::ToggleSilentSeed, Input::ToggleSource, Input::Refusal, Input::Progress];

    let cause_after = |input| {
        world.apply(input, &config);
        world.startup.cause(world.prospects, &config, world.now)
    };
    let causes: Vec<SyncWait> = inputs.into_iter().filter_map(cause_after).collect();

    let expected = [
        SyncWait::OtherMembers,
        SyncWait::SilentSeed { seed: SEED },
        SyncWait::SilentSource { member: MEMBER },
        SyncWait::Refused { seed: SEED },
        SyncWait::Fetching { member: MEMBER },
    ];
    assert_eq!(causes, expected);
}
