//! CE2: each leader has a greater token than all before it in its life of the cluster (rule E5).

use std::collections::BTreeMap;

use bruit_core::election::Leadership;
use bruit_core::{ElectionMode, Life, Notice};

use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CE2: judged when a process is told that it leads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tokens {
    highest: BTreeMap<Life, u64>,
}

impl Check<CheckContext<'_>> for Tokens {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let settings = &scene.config.election;
        if settings.mode != ElectionMode::Lease || scene.world.has_duplicate_voter() {
            return Ok(());
        }
        match *happening {
            Happening::Notice { node, notice: Notice::Leadership(Leadership::Leading { token }) }
                if !scene.world.voters.may_have_forgotten(scene.config) =>
            {
                scene.judges();
                let highest = self.highest.entry(super::life(node, scene)).or_default();
                if *token <= *highest {
                    let text = format!(
                        "fencing token did not increase: leads with token {token}, but an earlier one was \
                     {highest}"
                    );
                    return Err(scene.violation(node, text));
                }
                *highest = *token;
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{leader, leased};
    use crate::checks::fixture::{Fixture, config, node};
    use bruit_core::Notice;
    use bruit_core::election::Leadership;

    const fn leads(token: u64) -> Notice<'static> {
        Notice::Leadership(Leadership::Leading { token })
    }

    #[test]
    fn a_token_that_falls_is_found() {
        let mut history = Fixture::configured(2, "CE2", leased());
        history.notices(0, &leads(7)).notices(1, &leads(8)).is_silent();
        history.notices(0, &leads(8)).fires("an earlier one was 8");
    }

    #[test]
    fn a_voter_that_has_forgotten_its_promise_may_let_it_fall() {
        let mut history = Fixture::configured(2, "CE2", leased());
        history.becomes(1, leader(2, core::time::Duration::ZERO).0);
        history.notices(0, &leads(7)).crashes(1).restarts(1, node(2, 2, config()));
        history.notices(1, &leads(6)).is_silent();
    }
}
