//! Random datagram loss, either independent or in bursts. Each link has its own burst state.

use super::link::LinkProfile;
use crate::base::{Index, Lookup, Random};

/// Whether each bursty link is currently in a burst.
#[derive(Clone, Debug, Default)]
pub(super) struct Bursts {
    in_burst: Lookup<(u32, u32), bool>,
}

impl Bursts {
    pub(super) fn loses(
        &mut self,
        profile: &LinkProfile,
        from: Index,
        to: Index,
        random: &mut Random,
    ) -> bool {
        let Some(burst) = profile.burst else { return profile.loss.hits(random.next_u64()) };

        // The probability that a link starts in a burst equals its long-run loss rate.
        let initial = match self.in_burst.get(&(from.0, to.0)) {
            Some(_) => false,
            None => profile.loss.hits(random.next_u64()),
        };
        let in_burst = self.in_burst.entry((from.0, to.0), initial);

        let draw = random.next_u64();
        *in_burst = if *in_burst { !burst.end.hits(draw) } else { burst.begin.hits(draw) };
        *in_burst
    }
}
