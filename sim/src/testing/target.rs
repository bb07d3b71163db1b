//! The plans and the processes of a test of an [`App`].

use core::any::type_name;
use core::time::Duration;

use bruit_core::{ElectionMode, Node, Time};

use super::final_states::FinalStates;
use super::run::{Observers, Target};
use super::{App, Hosted, Test};
use crate::base::Index;
use crate::faults::{Act, Kind, Plan, app};
use crate::kernel::{Op, Sim};
use crate::process::resources::QUEUE_BYTES;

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
        plan
    }

    fn simulation(&self, plan: &Plan) -> Sim<Hosted<A>> {
        let mut config = self.config.clone();
        for setting in &plan.settings {
            setting.apply(&mut config);
        }

        let voters = self.voters.min(plan.nodes);
        let durable_voters = if self.has_config { 0 } else { u64::from(voters) };
        if voters > 0 {
            config.election.mode = ElectionMode::Lease;
        }

        let state = (self.new_state)();
        let shared = state.clone();
        let Self { new, extended, workload, .. } = self.clone();
        let mut sim = Sim::new(plan.seed, move |boot| {
            let mut config = config.clone();
            config.election.durable |= boot.id.0 <= durable_voters;
            let node = Node::new_extended(boot, config, extended.clone(), Time::ZERO)
                .expect("the configuration was validated");
            Hosted::new(new(&state), node).with(workload.clone())
        });

        sim.share(shared);
        sim.voters = voters;
        sim.is_new_cluster = voters > 0;
        sim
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
