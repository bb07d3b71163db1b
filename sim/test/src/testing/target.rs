//! The plans and the processes of a test of an [`App`](super::App).
//!
//! Nothing here is generic, so the simulator is compiled with this crate, and not with each test.

use core::time::Duration;
use std::sync::Arc;

use bruit_core::{ElectionMode, Node, Notice};

use super::final_states::FinalStates;
use super::nodes::NodeSettings;
use super::run::{Observers, Runner, Target};
use super::setup::Setup;
use super::{DEPLOYMENT_FAULTS, Failure, Summary, failure};
use crate::base::Index;
use crate::faults::fuzzed::Scripts;
use crate::faults::{Act, Kind, Plan, app};
use crate::kernel::{Op, SharedState, Sim};
use crate::process::resources::QUEUE_BYTES;
use crate::process::{Process, Untyped};

/// Creates an application, and combines it with a node and the notices that the node has already emitted.
type NewProcess =
    Arc<dyn Fn(&SharedState, Node, &Arc<Scripts>, &[Notice<'static>]) -> Box<dyn Process> + Send + Sync>;

pub(super) struct AppTest<'a> {
    pub(super) setup: &'a Setup,
    pub(super) app_type: &'static str,
    pub(super) has_workload: bool,
    pub(super) host: NewProcess,
}

impl AppTest<'_> {
    pub(super) fn try_run(&self) -> Result<Summary, Box<Failure>> {
        if let Some(text) = self.setup.options.unsupported_faults(&[&Kind::BASIC, DEPLOYMENT_FAULTS].concat())
        {
            failure::warn(&text);
        }
        self.runner().try_run()
    }

    pub(super) fn runner(&self) -> Runner<'_> {
        Runner { options: &self.setup.options, target: self }
    }

    /// Limits the clock drift, the links and the CPUs of a plan as the test requires.
    pub(super) fn apply_host_limits(&self, plan: &mut Plan) {
        if self.may_use_leases() {
            app::limit_drift(plan);
        }

        for node in (0..plan.nodes).map(Index) {
            if self.setup.link_kbit > 0 {
                let op = Op::LinkRate { node, kbit: self.setup.link_kbit, queue_bytes: QUEUE_BYTES };
                plan.acts.insert(0, Act { at: Duration::ZERO, op });
            }
            if !self.setup.event_cost.is_zero() {
                let op = Op::EventCost { node, cost: self.setup.event_cost };
                plan.acts.insert(0, Act { at: Duration::ZERO, op });
            }
        }
    }
}

impl Target for AppTest<'_> {
    fn plan(&self, seed: u64) -> Plan {
        let mut plan =
            app::generate(seed, &self.setup.options.nodes, &self.setup.options.faults, self.has_workload);
        plan.broadcast = self.setup.config.broadcast.clone();
        if self.setup.is_stressed {
            app::stress(&mut plan, &self.setup.config, self.setup.options.faults.contains(&Kind::Pauses));
        }
        if self.setup.options.is_aged {
            app::age(&mut plan, self.has_workload);
        }

        self.apply_host_limits(&mut plan);
        plan
    }

    fn simulation(&self, plan: &Plan) -> Sim<Untyped> {
        let state = (self.setup.new_state)();
        let shared = state.clone();
        let (new, scripts) = (Arc::clone(&self.host), Arc::default());
        let host = move |node| new(&state, node, &scripts, &[]);

        let mut sim = NodeSettings::new(self.setup, plan).simulation(plan.seed, host);
        sim.share(shared);
        sim
    }

    fn may_use_leases(&self) -> bool {
        self.setup.voters > 0 || self.setup.config.election.mode == ElectionMode::Lease
    }

    fn has_workload(&self) -> bool {
        self.has_workload
    }

    fn nondeterminism_message(&self) -> String {
        format!(
            "{} is not deterministic: two runs of this seed differ. Look for HashMap iteration order, the \
             wall clock, threads, or random numbers that do not come from `Context::random`",
            self.app_type
        )
    }

    fn recorders(&self, final_states: &FinalStates) -> Observers {
        vec![Box::new(final_states.clone())]
    }
}
