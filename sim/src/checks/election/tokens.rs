//! CE2: each leader has a greater fencing token than all earlier leaders of its generation (rule E5).

use bruit_core::election::Leadership;
use bruit_core::sorted::SortedMap;
use bruit_core::{Generation, Notice, Time};

use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// A token that appears this many grants after a voter's restart comes from a lease that a majority has
/// renewed since, and therefore remembers: one grant for the lease, and three for a lock's TTL.
const RENEWAL_GRANTS: u32 = 4;

/// The latest fencing token of each resource, and when it appeared.
pub(in crate::checks) type TokenHistory<K> = SortedMap<K, (u64, Time)>;

/// Records a resource's new token, and fails with a reason unless it exceeds the previous one.
pub(in crate::checks) fn record_token<K: Ord>(
    history: &mut TokenHistory<K>,
    resource: K,
    token: u64,
    exemption: Option<Exemption>,
    cx: &CheckContext<'_>,
) -> Result<(), String> {
    let (earlier, issued_at) = history.get(&resource).copied().unwrap_or_default();
    if exemption.is_none() {
        history.insert(resource, (token, cx.at));
    }

    let may_be_forgotten =
        |forgot_at: Time| issued_at <= forgot_at + cx.config.election.grant() * RENEWAL_GRANTS;
    let forgotten =
        Exemption::ForgottenPromises.when(cx.world.voters.forgot_at.is_some_and(may_be_forgotten));
    if cx.finds(token <= earlier, forgotten.or(exemption)) {
        return Err(format!(
            "fencing token did not increase: it is {token}, but an earlier one was {earlier}"
        ));
    }
    Ok(())
}

/// Checks that leader fencing tokens increase (CE2). The check runs whenever a process becomes the leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tokens {
    latest: TokenHistory<Generation>,
}

impl Check<CheckContext<'_>> for Tokens {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Notice { node, notice: Notice::Leadership(Leadership::Leading { token }) } = *event
        {
            let generation = super::generation_of(node, cx);
            record_token(&mut self.latest, generation, *token, None, cx)
                .map_err(|reason| cx.violation(node, reason))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{leader, lease_config};
    use crate::checks::tests::fixture::Fixture;
    use bruit_core::Notice;
    use bruit_core::election::Leadership;

    const fn leads(token: u64) -> Notice<'static> {
        Notice::Leadership(Leadership::Leading { token })
    }

    #[test]
    fn repeated_leader_token_is_detected() {
        let mut history = Fixture::with_leases(2, "CE2");
        history.notices(0, &leads(7)).notices(1, &leads(8)).assert_passes();
        history.notices(0, &leads(8)).assert_violation("an earlier one was 8");
    }

    #[test]
    fn only_a_token_from_before_the_loss_of_a_disk_may_be_forgotten() {
        let mut history = Fixture::with_leases(2, "CE2");
        history.sets_node(1, leader(2, core::time::Duration::ZERO).0);
        history.notices(0, &leads(7)).crashes(1).restarts(1, 2);
        history.notices(1, &leads(6)).assert_passes();

        history.after(lease_config().election.grant() * 5).notices(0, &leads(9));
        history.notices(1, &leads(8)).assert_violation("an earlier one was 9");
    }
}
