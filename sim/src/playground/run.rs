//! A run as the playground's URL describes it, such as
//! `nodes=10&seed=7&shards=30&12s=crash:n4&30s=join&until=1m`.

use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use super::CLICK_DELAY;
use super::address::{Address, Click};
use crate::base::{Index, panics, span};
use crate::checks::Checks;
use crate::faults::start::begin;
use crate::faults::trial::{self, Observers, Outcome};
use crate::faults::{Act, DELAY, Field, Plan, Preset, Setting};
use crate::kernel::{Op, Violation};
use crate::network::{Link, NetworkConfig};
use crate::process::Epochs;

/// The maximum number of members, including those that join. More do not fit on a screen.
const NODES_MAX: u32 = 100;
/// The maximum number of shards.
const SHARDS_MAX: u16 = 256;
/// The maximum length of a run.
pub(super) const RUN_DURATION_MAX: Duration = Duration::from_secs(3_600);
/// How long a run continues after its last action, unless the URL sets `until`.
const TAIL_DURATION: Duration = Duration::from_secs(30);
/// The number of voters. The first members are the voters, and joining members use them as seeds.
const VOTERS: u32 = 5;
/// The name of the shard set.
pub(super) const SHARD_SET_NAME: &str = "work";

/// A run of the playground. It is parsed from a URL, and displayed as the URL's part after `#`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// The number of initial members, from 1 to 100.
    pub nodes: u32,
    /// The seed.
    pub seed: u64,
    /// The time at which the page pauses.
    pub until: Option<Duration>,
    /// The size of the shard set that all members open; 0 if there is none.
    pub(super) shards: u16,
    /// The user's actions, in time order.
    pub(super) actions: Vec<(Duration, Action)>,
}

/// An action of the user. It wraps [`Click`], because that public enum must not gain variants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Click(Click),
    /// `join`: a new member starts.
    Join,
    /// `weight:n4:0`: a member changes its weight in the shard set. Weight 0 drains it.
    Weight(Index, u16),
}

impl Action {
    pub(super) const fn click(&self) -> Option<&Click> {
        if let Self::Click(click) = self { Some(click) } else { None }
    }

    fn nodes(&self) -> &[Index] {
        match self {
            Self::Click(click) => click.nodes(),
            Self::Join => &[],
            Self::Weight(node, _) => core::slice::from_ref(node),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Click(click) => click.fmt(f),
            Self::Join => f.write_str("join"),
            Self::Weight(node, weight) => write!(f, "weight:{node}:{weight}"),
        }
    }
}

impl FromStr for Action {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some(rest) = text.strip_prefix("weight:") else {
            return if text == "join" { Ok(Self::Join) } else { text.parse().map(Self::Click) };
        };
        let action =
            rest.split_once(':').and_then(|(node, weight)| Index::parse(node).zip(weight.parse().ok()));
        let action = action.map(|(node, weight)| Self::Weight(node, weight));
        action.ok_or_else(|| format!("`{text}` needs a member and a weight up to 65535, such as weight:n4:0"))
    }
}

impl From<Address> for Run {
    fn from(Address { nodes, seed, clicks, until }: Address) -> Self {
        let actions = clicks.into_iter().map(|(at, click)| (at, Action::Click(click))).collect();
        Self { nodes, seed, until, shards: 0, actions }
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nodes={}&seed={}", self.nodes, self.seed)?;
        if self.shards > 0 {
            write!(f, "&shards={}", self.shards)?;
        }
        self.actions.iter().try_for_each(|(at, action)| write!(f, "&{}={action}", span::print(*at)))?;
        self.until.map_or(Ok(()), |until| write!(f, "&until={}", span::print(until)))
    }
}

impl FromStr for Run {
    type Err = String;

    /// Parses a URL, or its part after `#`.
    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.split_once('#').map_or(text, |(_, part)| part);
        let mut run = Self::from(Address::default());

        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let invalid = |reason: &str| format!("`{pair}` in the URL: {reason}");
            let time = |text| span::parse(text).filter(|at| *at <= RUN_DURATION_MAX);
            match key {
                "nodes" => run.nodes = value.parse().map_err(|_| invalid("expected a number"))?,
                "seed" => run.seed = value.parse().map_err(|_| invalid("expected a number below 2^64"))?,
                "shards" => {
                    let shards = value.parse().ok().filter(|shards| *shards <= SHARDS_MAX);
                    run.shards = shards.ok_or_else(|| invalid(&format!("expected 0 to {SHARDS_MAX}")))?;
                }
                "until" => run.until = Some(time(value).ok_or_else(|| invalid("expected a time up to 1h"))?),
                _ => {
                    let at = time(key).ok_or_else(|| {
                        invalid("expected nodes=, seed=, until=, shards= or a time up to 1h")
                    })?;
                    let action = value.parse().map_err(|error: String| invalid(&error))?;
                    run.actions.insert(run.actions.partition_point(|(other, _)| *other <= at), (at, action));
                }
            }
        }

        run.validate()?;
        Ok(run)
    }
}

impl Run {
    /// Returns the same run as an [`Address`], if that type can describe it.
    pub(super) fn into_address(self) -> Option<Address> {
        let Self { nodes, seed, until, shards: 0, actions } = self else { return None };
        let clicks = actions.iter().map(|(at, action)| Some((*at, action.click()?.clone())));
        Some(Address { nodes, seed, clicks: clicks.collect::<Option<_>>()?, until })
    }

    /// Checks the number of members, and that each action names only members that have started.
    ///
    /// # Errors
    /// There are too many members, or an action cannot be applied.
    pub fn validate(&self) -> Result<(), String> {
        if !(1..=NODES_MAX).contains(&self.nodes) {
            return Err(format!("`nodes` is {}, and must be 1 to {NODES_MAX}", self.nodes));
        }

        let joins = self.actions.iter().filter(|(_, action)| *action == Action::Join);
        if joins.clone().nth((NODES_MAX - self.nodes) as usize).is_some() {
            return Err(format!("too many joins: a run is limited to {NODES_MAX} members"));
        }

        let mut joins = joins.peekable();
        let mut members = self.nodes;
        for (at, action) in &self.actions {
            // Count only strictly earlier joins, because actions with the same time run in any order.
            while joins.next_if(|(joined, _)| joined < at).is_some() {
                members += 1;
            }

            if let Some(node) = action.nodes().iter().max().filter(|node| node.0 >= members) {
                return Err(format!("there is no {node}, only n1 to n{members}"));
            }
            if self.shards == 0 && matches!(action, Action::Weight(..)) {
                return Err(format!("`{action}` needs a shard set; add shards=30 to the URL"));
            }
        }
        Ok(())
    }

    /// Returns the run as a fault plan, which [`trial::run`](crate::faults::trial::run) runs with all checks.
    /// At its end all faults heal, and the members must converge.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let mut config = Preset::Lan.config("playground");
        let settings = vec![Setting { field: Field::Election, value: 2 }];
        for setting in &settings {
            setting.apply(&mut config);
        }

        let mut acts = self.setup_acts();
        acts.extend(self.actions.iter().map(|(at, action)| Act { at: *at, op: self.op(action) }));

        let last = self.actions.last().map_or(Duration::ZERO, |(at, _)| *at);
        Plan {
            seed: self.seed,
            nodes: self.nodes,
            preset: Preset::Lan,
            settings,
            epochs: Epochs::default(),
            broadcast: config.broadcast,
            zones: 1,
            kinds: Vec::new(),
            network: NetworkConfig::uniform(Link::with_delay(DELAY)),
            safety: self.until.map_or(last + TAIL_DURATION, |until| until.max(last + CLICK_DELAY)),
            stay_down: Vec::new(),
            acts,
        }
    }

    /// Runs the plan with all checks until its last action has taken effect, or until the time in the URL.
    #[must_use]
    pub fn run(&self, observers: Observers) -> Outcome {
        let plan = self.plan();
        let mut sim = trial::nodes_for(plan.seed, plan.config(), plan.acts.iter().map(|act| &act.op));
        for observer in observers {
            sim.check(observer);
        }

        let checks = Checks::new(&plan.config(), trial::ROUND_TRIP, 0);
        let audit = checks.audit();
        sim.check(checks);
        let result = panics::catch(|| begin(&mut sim, &plan).and_then(|()| sim.run_for(plan.safety)));
        let result = result.unwrap_or_else(|text| Err(Violation::new("panic", sim.now(), text)));
        Outcome::of(&sim, &audit, result)
    }

    pub(super) fn voters(&self) -> u32 {
        VOTERS.min(self.nodes)
    }

    /// Returns the scheduled operations that create the roster and open the shard set.
    fn setup_acts(&self) -> Vec<Act> {
        // Named voters create the roster whenever they first all run. A cluster that is declared new skips
        // the start-up wait.
        let mut ops = vec![Op::NameVoters { voters: self.voters() }, Op::NewCluster];
        if self.shards > 0 {
            ops.push(Op::OpenShards {
                name: SHARD_SET_NAME.to_owned(),
                count: self.shards,
                min_members: self.nodes,
                ttl: None,
            });
        }

        ops.into_iter().map(|op| Act { at: Duration::ZERO, op }).collect()
    }

    pub(super) fn op(&self, action: &Action) -> Op {
        match *action {
            Action::Click(ref click) => click.op(),
            Action::Join => Op::Spawn { count: 1, through: None, seeds: self.voters() },
            Action::Weight(node, weight) => Op::ShardWeight { node, weight },
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Run::from(self.clone()).fmt(f)
    }
}

impl FromStr for Address {
    type Err = String;

    /// Parses a URL, or its part after `#`.
    fn from_str(text: &str) -> Result<Self, String> {
        let address = text.parse::<Run>()?.into_address();
        address.ok_or_else(|| "the URL uses shards or joins; parse it as a `Run`".to_owned())
    }
}

impl Address {
    /// See [`Run::validate`].
    ///
    /// # Errors
    /// There are too many members, or an action names a member that does not exist.
    pub fn validate(&self) -> Result<(), String> {
        Run::from(self.clone()).validate()
    }

    /// See [`Run::plan`].
    #[must_use]
    pub fn plan(&self) -> Plan {
        Run::from(self.clone()).plan()
    }
}
