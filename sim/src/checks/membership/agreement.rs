//! CM7: after the bound, the members of each side consider exactly the running members of that side alive,
//! and have equal root hashes.

use bruit_core::NodeId;

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Violation};

/// Checks that connected members have the same view (CM7). The check runs at the end, if the members have had
/// time to converge since the last change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Agreement;

impl Agreement {
    fn check_side(side: &[Index], cx: &CheckContext<'_>) -> Result<(), Violation> {
        let mut expected: Vec<NodeId> = side.iter().map(|node| cx.world.id(*node)).collect();
        expected.sort_unstable();

        for observer in side {
            cx.count_evaluation();
            let live = cx.nodes.live(*observer);
            if live != expected {
                let missing: Vec<_> = expected.iter().filter(|id| !live.contains(id)).collect();
                let unexpected: Vec<_> = live.iter().filter(|id| !expected.contains(id)).collect();
                let text = format!(
                    "wrong view: it is missing the reachable members {missing:?}, and wrongly \
                     considers {unexpected:?} alive"
                );
                return cx.fail(*observer, text);
            }
        }

        let mut roots = side.iter().filter_map(|node| Some((*node, cx.nodes.roots(*node)?)));
        let Some((first, root)) = roots.next() else { return Ok(()) };
        for (node, other) in roots {
            if other != root {
                let text =
                    format!("its root hashes differ from those of {first}, long after the last change");
                return cx.fail(node, text);
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Agreement {
    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for side in cx.settled_sides(cx.bounds.agreement) {
            // Clusters with different names never merge, so each is checked separately.
            let mut clusters: Vec<(String, Vec<Index>)> = Vec::new();
            for index in side {
                let Some(node) = cx.node(index) else { continue };
                let cluster = &node.config().cluster;
                match clusters.iter_mut().find(|(name, _)| name == cluster) {
                    Some((_, members)) => members.push(index),
                    None => clusters.push((cluster.clone(), vec![index])),
                }
            }

            for (_, members) in &clusters {
                Self::check_side(members, cx)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::Fixture;
    use bruit_core::MemberChange::Down;

    #[test]
    fn member_missing_from_a_view_is_detected() {
        let mut history = Fixture::new(3, "CM7");
        history
            .all_members_up()
            .reports(2, Down, 1)
            .settles()
            .ends()
            .assert_violation("is missing the reachable members [NodeId(1)]");
    }

    #[test]
    fn crashed_member_still_considered_alive_is_detected() {
        let mut history = Fixture::new(3, "CM7");
        history
            .all_members_up()
            .crashes(2)
            .settles()
            .ends()
            .assert_violation("wrongly considers [NodeId(3)] alive");
    }

    #[test]
    fn unequal_root_hashes_are_detected() {
        let mut history = Fixture::new(3, "CM7");
        history.all_members_up().has_root_hash(1, 9).settles().ends().assert_violation("root hashes differ");
    }

    #[test]
    fn views_may_differ_until_they_have_had_a_chance_to_converge() {
        let mut history = Fixture::new(3, "CM7");
        history.all_members_up().partitions(0, 2).partitions(1, 2);
        for (observer, id) in [(0, 3), (1, 3), (2, 1), (2, 2)] {
            history.reports(observer, Down, id);
        }
        history.has_root_hash(2, 7).settles().ends().assert_passes();
        history.heals().ends().assert_passes();
    }
}
