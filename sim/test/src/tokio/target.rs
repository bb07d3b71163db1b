//! The plans and the processes of a test of a service.
//!
//! Nothing here is generic, so the simulator is compiled with this crate, and not with each test.

use core::time::Duration;
use std::sync::{Arc, Mutex};

use super::environment::HostSettings;
use super::hand_overs::HandOvers;
use super::logs;
use super::process::{NewMain, NoServiceFails, Service, Workload, World};
use super::warnings::Warnings;
use super::watchdog::Watchdog;
use crate::faults::{Kind, Plan, app};
use crate::kernel::{SharedState, Sim, Violation};
use crate::network::Delay;
use crate::process::Untyped;
use crate::testing::options::Options;
use crate::testing::run::{Runner, Target};
use crate::testing::{DEPLOYMENT_FAULTS, FAULTS, Failure, Summary};
use crate::timeline::Line;

/// The supported kinds of fault that are off by default.
const OPTIONAL_FAULTS: &[Kind] = &[Kind::Damage, Kind::Amnesia];

type NewState = Arc<dyn Fn() -> SharedState + Send + Sync>;

#[derive(Clone)]
pub(super) struct ServiceTest {
    pub(super) options: Options,
    pub(super) step_limit: Duration,
    pub(super) settings: HostSettings,
    pub(super) workload: Option<Workload>,
    warnings: Arc<Warnings>,
    new_state: NewState,
    new_main: NewMain,
    watchdog: Arc<Watchdog>,
}

impl ServiceTest {
    pub(super) fn new(new_state: NewState, new_main: NewMain) -> Self {
        let mut options = Options::new([FAULTS, DEPLOYMENT_FAULTS].concat(), None);
        options.add_check(|| NoServiceFails);
        Self {
            options,
            step_limit: Duration::from_secs(10),
            settings: HostSettings::default(),
            workload: None,
            warnings: Arc::default(),
            new_state,
            new_main,
            watchdog: Arc::default(),
        }
    }

    #[track_caller]
    pub(super) fn try_run(&self) -> Result<Summary, Box<Failure>> {
        if let Some(text) =
            self.options.unsupported_faults(&[FAULTS, DEPLOYMENT_FAULTS, OPTIONAL_FAULTS].concat())
        {
            panic!("{text}");
        }

        let watchdog = Arc::<Watchdog>::default();
        let test = Self { watchdog: Arc::clone(&watchdog), warnings: Arc::default(), ..self.clone() };
        let run = move || {
            let result = Runner { options: &test.options, target: &test }.try_run();
            test.warnings.print();
            result
        };

        watchdog.watch(self.step_limit, run).unwrap_or_else(|step| {
            let text = format!(
                "a task of {} has run for {:?} of real time at {}. Look for a blocking call, a deadlock, or a \
                 loop that never sleeps. If the task is only slow, raise `step_limit`",
                step.node, step.age, step.at
            );
            let violation = Violation::new("time advances", step.at, text).at_node(step.node);
            Err(Box::new(Failure::unexplained(self.plan(step.seed), violation)))
        })
    }
}

impl Target for ServiceTest {
    fn plan(&self, seed: u64) -> Plan {
        let mut plan = app::generate(seed, &self.options.nodes, &self.options.faults, self.has_workload());
        app::adapt_to_locks(&mut plan);
        if self.options.is_aged {
            app::age_service(&mut plan);
        }
        if let Some(delay) = self.settings.link_delay {
            plan.network.link.delay = Delay::Constant(delay);
        }
        plan
    }

    fn simulation(&self, plan: &Plan) -> Sim<Untyped> {
        let state = (self.new_state)();
        let world = Arc::new(World {
            seed: plan.seed,
            members: plan.nodes,
            state: state.clone(),
            new_main: Arc::clone(&self.new_main),
            workload: self.workload.clone(),
            step: self.watchdog.add_run(),
            ports: Mutex::default(),
            settings: self.settings.clone(),
            warnings: Arc::clone(&self.warnings),
        });

        let mut sim = Sim::with_applier(
            plan.seed,
            Arc::new(move |boot, _| Box::new(Service::new(Arc::clone(&world), boot))),
            Sim::apply,
        );
        sim.share(state);
        sim.check(HandOvers::new(plan.seed, Arc::clone(&self.warnings)));
        sim.sends_commands = false;
        sim.crashed = Some(Vec::new());
        sim
    }

    fn has_workload(&self) -> bool {
        self.workload.is_some()
    }

    fn can_delay_requests(&self) -> bool {
        true
    }

    fn schedule_prefix(&self) -> Option<&'static str> {
        Some(bruit::internal::schedule::KEY_PREFIX)
    }

    fn nondeterminism_message(&self) -> String {
        let tokio = if cfg!(tokio_unstable) {
            "Look"
        } else {
            "`tokio::select!` and `tokio::sync::watch` make random choices: run \
             `RUSTFLAGS=\"--cfg tokio_unstable\" cargo test` to seed them, or begin each `select!` with \
             `biased;`. Also look"
        };
        format!(
            "the service is not deterministic: two runs of this seed differ. {tokio} for HashMap iteration \
             order, `std::time`, threads, static variables, or random numbers that do not come from \
             `Host::random`"
        )
    }

    fn capture_warnings(&self, run: &mut dyn FnMut()) -> Vec<Line> {
        logs::capture(run)
    }

    /// Returns the smallest cluster size for shrinking. The service names its own voters, so a smaller
    /// cluster might fail merely for lack of a quorum.
    fn members_min(&self) -> u32 {
        *self.options.nodes.start()
    }
}
