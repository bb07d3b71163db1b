//! The plans and the processes of a test of an [`App`].

use core::any::type_name;
use core::time::Duration;
use std::sync::Arc;

use bruit_core::ElectionMode;

use super::final_states::FinalStates;
use super::nodes::NodeSettings;
use super::run::{Observers, Target};
use super::{App, Hosted, Test};
use crate::base::Index;
use crate::faults::{Act, Kind, Plan, app};
use crate::kernel::{Op, Sim};
use crate::process::resources::QUEUE_BYTES;

impl<A: App> Test<A> {
    /// Limits the clock drift, the links and the CPUs of a plan as the test requires.
    pub(super) fn apply_host_limits(&self, plan: &mut Plan) {
        if self.may_use_leases() {
            app::limit_drift(plan);
        }

        for node in (0..plan.nodes).map(Index) {
            if self.link_kbit > 0 {
                let op = Op::LinkRate { node, kbit: self.link_kbit, queue_bytes: QUEUE_BYTES };
                plan.acts.insert(0, Act { at: Duration::ZERO, op });
            }
            if !self.event_cost.is_zero() {
                let op = Op::EventCost { node, cost: self.event_cost };
                plan.acts.insert(0, Act { at: Duration::ZERO, op });
            }
        }
    }
}

impl<A: App> Target<Hosted<A>> for Test<A> {
    fn plan(&self, seed: u64) -> Plan {
        let mut plan =
            app::generate(seed, &self.options.nodes, &self.options.faults, self.workload.is_some());
        plan.broadcast = self.config.broadcast.clone();
        if self.is_stressed {
            app::stress(&mut plan, &self.config, self.options.faults.contains(&Kind::Pauses));
        }
        if self.options.is_aged {
            app::age(&mut plan, self.workload.is_some());
        }

        self.apply_host_limits(&mut plan);
        plan
    }

    fn simulation(&self, plan: &Plan) -> Sim<Hosted<A>> {
        let state = (self.new_state)();
        let shared = state.clone();
        let Self { new, workload, .. } = self.clone();
        let host = move |node| Hosted::new(new(&state), node).with(workload.clone(), Arc::default());

        let mut sim = NodeSettings::new(self, plan).simulation(plan.seed, host);
        sim.share(shared);
        sim
    }

    fn may_use_leases(&self) -> bool {
        self.voters > 0 || self.config.election.mode == ElectionMode::Lease
    }

    fn has_workload(&self) -> bool {
        self.workload.is_some()
    }

    fn nondeterminism_message(&self) -> String {
        format!(
            "{} is not deterministic: two runs of this seed differ. Look for HashMap iteration order, the \
             wall clock, threads, or random numbers that do not come from `Context::random`",
            type_name::<A>()
        )
    }

    fn recorders(&self, final_states: &FinalStates) -> Observers<Hosted<A>> {
        vec![Box::new(final_states.clone())]
    }
}
