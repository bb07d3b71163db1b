//! Runs the test of an [`App`] on one input of a fuzzer.
//!
//! The nodes boot once, without the application. Each input gets copies of them, so no input can affect another.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;
use std::sync::Arc;

use bruit_core::{Node, Notice};

use super::final_states::FinalStates;
use super::nodes::NodeSettings;
use super::run::{Observers, Runner, Target};
use super::target::AppTest;
use super::{App, Context, Failure, Hosted};
use crate::base::{Index, hash_bytes, panics};
use crate::explain::Story;
use crate::faults::fuzzed::{self, Scripts};
use crate::faults::{Plan, app, lost_member, start};
use crate::kernel::cluster::downcast;
use crate::kernel::{Cluster, Sim, Violation};
use crate::process::{Epochs, Process, Untyped};
use crate::report::Report;

/// The longest wait for the boot, and then for the owners of the shards, in leases.
const WAIT_LEASES: u32 = 6;

/// Stands in for the application during the boot, and keeps the notices for it.
#[derive(Debug, Default)]
struct BootNotices(Vec<Notice<'static>>);

impl App for BootNotices {
    fn notice(&mut self, notice: Notice<'_>, _: &mut Context<'_>) {
        self.0.push(notice.into_owned());
    }
}

type Booted = Sim<Untyped>;

thread_local! {
    /// The latest booted cluster. It is not part of the test, because a fuzz target builds its test for each input.
    static BOOTED: RefCell<Option<(NodeSettings, Rc<Booted>)>> = const { RefCell::new(None) };
}

/// Starts the nodes, and runs until they know each other and have a leader. The result depends only on `settings`.
fn boot(settings: &NodeSettings, observers: Observers) -> Booted {
    let mut sim = settings.clone().simulation(0, |node| Box::new(Hosted::new(BootNotices::default(), node)));
    for observer in observers {
        sim.check(observer);
    }

    let plan = app::generate(0, &(settings.members..=settings.members), &[], false);
    let is_ready =
        |cluster: &Cluster<_>| cluster.agree() && (settings.voters == 0 || cluster.leaders().count() == 1);
    start::begin(&mut sim, &Plan { epochs: Epochs::Clock, ..plan })
        .and_then(|()| sim.run_until(settings.config.election.lease * WAIT_LEASES, is_ready))
        .expect("the boot has no check that can fail");
    sim
}

fn boot_once(settings: &NodeSettings) -> Rc<Booted> {
    BOOTED.with_borrow_mut(|booted| {
        booted.take_if(|(earlier, _)| earlier != settings);
        let (_, sim) = booted.get_or_insert_with(|| (settings.clone(), Rc::new(boot(settings, Vec::new()))));
        Rc::clone(sim)
    })
}

fn has_owners_for_all_shards(cluster: &Cluster<Untyped>) -> bool {
    let owned = |name: &str| -> usize {
        cluster.nodes().filter_map(|(_, node)| node.shards(name)).map(|set| set.owned().count()).sum()
    };
    let mut sets = cluster.nodes().flat_map(|(_, node)| node.open_shards());
    sets.all(|set| owned(&set.options().name) >= set.options().count.into())
}

/// A test with one decoded input.
struct FuzzedTest<'a> {
    test: &'a AppTest<'a>,
    settings: NodeSettings,
    plan: Plan,
    scripts: Arc<Scripts>,
}

/// Returns the members that an input may lose. A rehearsal for each input would be too slow, so an application
/// that names its own voters loses none.
fn dispensable_members(test: &AppTest<'_>, members: u32) -> Vec<Index> {
    if !test.setup.options.loses_member || test.setup.voters == 0 && test.may_use_leases() {
        return Vec::new();
    }

    let voters: Vec<Index> = (0..test.setup.voters.min(members)).map(Index).collect();
    lost_member::dispensable(members, &voters, voters.len())
}

pub(super) fn run(test: &AppTest<'_>, data: &[u8]) -> Result<(), Box<Failure>> {
    let nodes =
        test.setup.voters.max(3).clamp(*test.setup.options.nodes.start(), *test.setup.options.nodes.end());
    let dispensable = dispensable_members(test, nodes);
    let (mut plan, scripts) = fuzzed::decode(
        data,
        nodes,
        &test.setup.options.faults,
        dispensable,
        test.setup.config.election.lease,
    );
    test.apply_host_limits(&mut plan);

    let target =
        FuzzedTest { test, settings: NodeSettings::new(test.setup, &plan), plan, scripts: Arc::new(scripts) };
    let runner = Runner { options: &test.setup.options, target: &target };

    // This also keeps a panic from the hook of libFuzzer, which would abort before the failure is explained.
    panics::quietly(|| {
        let (_, result) = runner.run(&target.plan, Vec::new());
        result.map_err(|violation| {
            let failure = runner.failure(hash_bytes(data), target.plan.clone(), &violation);
            Box::new(Failure { input: Some(data.to_vec()), ..failure })
        })
    })
}

impl Target for FuzzedTest<'_> {
    fn plan(&self, _seed: u64) -> Plan {
        self.plan.clone()
    }

    fn simulation(&self, _: &Plan) -> Sim<Untyped> {
        let state = (self.test.setup.new_state)();
        let shared = state.clone();
        let (new, scripts) = (Arc::clone(&self.test.host), Arc::clone(&self.scripts));
        let host = move |node: Node, notices: &[Notice<'static>]| new(&state, node, &scripts, notices);

        let settings = self.settings.clone();
        let restart = host.clone();
        let convert = |booted: &dyn Process| {
            let node = booted.copy_of_node().expect("a hosted process has a node");
            host(node, &downcast::<Hosted<BootNotices>>(booted).0)
        };
        let mut sim = boot_once(&self.settings)
            .fork(&convert, Arc::new(move |boot, _| restart(settings.node(boot), &[])));
        sim.share(shared);
        sim
    }

    fn has_workload(&self) -> bool {
        self.test.has_workload()
    }

    fn is_fuzzed(&self) -> bool {
        true
    }

    fn start(&self, sim: &mut Sim<Untyped>, _: &Plan) -> Result<(), Violation> {
        // Without this wait, most short inputs would end before any request reaches a shard.
        let limit: Duration = self.settings.config.election.lease * WAIT_LEASES;
        sim.start_applications()?;
        sim.poll_until(limit, limit, &mut has_owners_for_all_shards).map(drop)
    }

    fn record_boot(&self, story: &Story, report: &Report) {
        boot(&self.settings, vec![Box::new(story.clone()), Box::new(report.clone())]);
    }

    fn members_min(&self) -> u32 {
        self.settings.members
    }

    fn nondeterminism_message(&self) -> String {
        self.test.nondeterminism_message()
    }

    fn recorders(&self, final_states: &FinalStates) -> Observers {
        self.test.recorders(final_states)
    }
}
