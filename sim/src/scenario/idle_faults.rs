//! Finds the faults of a scenario that have had no effect.

use bruit_core::Time;

use crate::base::Index;
use crate::checks::timeline::Line;
use crate::faults::Act;
use crate::kernel::{Happening, Op};
use crate::network::{Partition, PartitionId};

/// The trace event by which a fault shows that it has had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    Healed(PartitionId),
    Crashed(Index),
    Restarted(Index),
    Paused(Index),
    Resumed(Index),
}

/// The faults that have had no effect so far.
#[derive(Debug, Default)]
pub(super) struct IdleFaults(Vec<(Option<Effect>, Line)>);

/// Returns why a partition can block no link of a scenario, if it cannot.
fn flaw_of(partition: &Partition) -> Option<&'static str> {
    let has_empty_group = match partition {
        Partition::Zone { .. } => return Some("the members of a scenario have no zones"),
        Partition::Pair { a, b } => return (a == b).then_some("it names one process twice"),
        Partition::Split { groups } => groups.is_empty() || groups.iter().any(Vec::is_empty),
        Partition::Isolate { nodes } | Partition::Egress { nodes } | Partition::Ingress { nodes } => {
            nodes.is_empty()
        }
        Partition::OneWay { from: left, to: right } | Partition::Bridge { left, right } => {
            left.is_empty() || right.is_empty()
        }
    };
    has_empty_group.then_some("a group is empty; a range must ascend, as n1..n3 does")
}

impl IdleFaults {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other operations are commands, or always apply")]
    pub(super) fn new(steps: &[Act]) -> Self {
        let expect = |step: &Act| {
            let (effect, reason) = match step.op {
                Op::Partition { ref cut, .. } => (None, flaw_of(cut)?),
                Op::WallClock { .. } => (None, "the members of a scenario do not read the wall clock"),
                Op::Heal { cut } => (Some(Effect::Healed(cut)), "no such partition is active"),
                Op::Crash { node } => (Some(Effect::Crashed(node)), "the process has already crashed"),
                Op::Restart { node, .. } => (Some(Effect::Restarted(node)), "the process has not crashed"),
                Op::Pause { node } => (Some(Effect::Paused(node)), "the process is not running"),
                Op::Resume { node, .. } => (Some(Effect::Resumed(node)), "the process is not paused"),
                _ => return None,
            };
            let text = format!("the step `{}` has no effect: {reason}", step.op.name());
            Some((effect, Line { at: Time::ZERO + step.at, node: None, kind: "rejected", text }))
        };
        Self(steps.iter().filter_map(expect).collect())
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "few events are the effect of a fault")]
    pub(super) fn observe(&mut self, happening: &Happening<'_>, now: Time) {
        let effect = match *happening {
            Happening::Healed { id } => Effect::Healed(id),
            Happening::Crashed { node } => Effect::Crashed(node),
            Happening::Restarted { node, .. } => Effect::Restarted(node),
            Happening::Paused { node } => Effect::Paused(node),
            Happening::Resumed { node } => Effect::Resumed(node),
            _ => return,
        };
        self.0.retain(|(expected, line)| (*expected, line.at) != (Some(effect), now));
    }

    /// Describes the faults whose time has come by `now`.
    pub(super) fn lines(&self, now: Time) -> impl Iterator<Item = Line> {
        self.0.iter().map(|(_, line)| line.clone()).filter(move |line| line.at <= now)
    }
}

#[cfg(all(test, feature = "toml"))]
mod tests {
    use crate::scenario::{Rejections, Scenario, run};

    #[test]
    fn only_faults_without_an_effect_are_listed() {
        let text = r#"
            name = "idle"
            about = "Every second step does nothing."
            nodes = 3
            for = "9s"
            step = [
              { at = "1s", op = "partition", partition.split.groups = ["n1..n2"] },
              { at = "2s", op = "partition", partition.split.groups = ["n3..n1"] },
              { at = "3s", op = "heal", cut = 1 },
              { at = "4s", op = "heal", cut = 1 },
              { at = "5s", op = "pause", node = "n1" },
              { at = "6s", op = "restart", node = "n2", memory = "disk" },
              { at = "7s", op = "resume", node = "n1" },
              { at = "8s", op = "wall-clock", node = "n2", clock = { ahead = "1h" } },
            ]"#;
        let scenario = Scenario::parse(text).expect("the scenario is valid");
        let rejections = Rejections::for_scenario(&scenario);
        let _ = run(&scenario, 1, vec![Box::new(rejections.clone())]);

        let times: Vec<String> = rejections.lines().iter().map(|line| line.at.to_string()).collect();
        assert_eq!(times, ["2.000s", "4.000s", "6.000s", "8.000s"]);
    }
}
