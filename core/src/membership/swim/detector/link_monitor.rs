//! Decides whether this node's own link is bad, and sets the flag in its record that says so (rule B29).
//!
//! Only the member itself sees both halves of the evidence. The others suspect it, and its own probes get no
//! response even from the helpers. A refutation under these conditions is an *incident*.

use core::time::Duration;

use serde::Serialize;

use crate::api::config::Config;
use crate::base::time::Time;
use crate::membership::swim::Members;
use crate::transport::context::Ctx;
use crate::wire::Capability;

/// The incidents in a row that set the flag. A partition causes one, and two can be a coincidence.
const INCIDENTS_TO_FLAG: u32 = 3;
/// An incident needs this many of the last eight probes to be silent. About 41 % of the probes are silent if
/// the link loses 80 % in one direction, and 4 % if all links lose 25 %.
const SILENT_PROBES_MIN: u32 = 2;
/// For this many probe intervals after an incident or a delay, further failures probably have the same cause.
const SAME_CAUSE_PERIODS: u32 = 4;
/// The whole network is lossy if, between two incidents, there was a refutation for one in this many members.
const WIDESPREAD_ONE_IN: u32 = 4;
/// An incident counts for this many probe intervals: two minutes with `lan`. A bad link has several in that
/// time.
const MEMORY_PERIODS: u32 = 140;

/// What a member has seen of its own bad link. See [`Node::bad_link`](crate::Node::bad_link).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BadLink {
    /// How often the others have suspected this member while its own probes got no response.
    pub incidents: u32,
    /// The time of the first of these incidents.
    pub since: Time,
    /// When the member withdraws its report, unless there is another incident.
    pub until: Time,
}

/// The evidence about this node's own link.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct LinkMonitor {
    /// One bit for each of the last probes, which is set if none of its helpers responded.
    silent_probes: u8,
    /// Whether this node has been isolated since the last incident.
    was_isolated: bool,
    /// The refutations by other members since the last incident, except those of this node's suspicions.
    other_refutations: u32,
    /// No incident counts before this time.
    counts_from: Time,
    /// The current series of incidents, its start, and when it ends without another incident.
    incidents: u32,
    since: Time,
    until: Time,
}

impl LinkMonitor {
    const fn is_bad(&self) -> bool {
        self.incidents >= INCIDENTS_TO_FLAG
    }

    pub(in crate::membership::swim) fn report(&self) -> Option<BadLink> {
        self.is_bad().then_some(BadLink { incidents: self.incidents, since: self.since, until: self.until })
    }

    pub(super) const fn on_answered_probe(&mut self) {
        self.silent_probes <<= 1;
    }

    pub(super) const fn on_silent_probe(&mut self) {
        self.silent_probes = self.silent_probes << 1 | 1;
    }

    pub(in crate::membership::swim) const fn on_isolation(&mut self) {
        self.was_isolated = true;
    }

    pub(in crate::membership::swim) const fn on_other_refutation(&mut self) {
        self.other_refutations = self.other_refutations.saturating_add(1);
    }

    /// Discards the evidence, because a late wake-up or a late ack explains it. Both show an overload, which
    /// a hidden member would pass on to the others. A flag that is already set expires as usual.
    pub(in crate::membership::swim) fn on_delay(&mut self, cx: &Ctx<'_>) {
        self.restart_evidence(cx);
        if !self.is_bad() {
            self.incidents = 0;
        }
    }

    fn restart_evidence(&mut self, cx: &Ctx<'_>) {
        self.silent_probes = 0;
        self.was_isolated = false;
        self.other_refutations = 0;
        self.counts_from = cx.now + cx.config.membership.probe_interval * SAME_CAUSE_PERIODS;
    }

    fn on_refutation(&mut self, members: u32, cx: &Ctx<'_>) {
        if self.silent_probes.count_ones() < SILENT_PROBES_MIN || cx.now < self.counts_from {
            return;
        }

        // Another deaf member makes many others refute, but cannot explain why nothing at all has arrived
        // here.
        let is_widespread = self.other_refutations > members / WIDESPREAD_ONE_IN && !self.was_isolated;
        if self.incidents == 0 || is_widespread && !self.is_bad() {
            self.incidents = 0;
            self.since = cx.now;
        }

        self.incidents = self.incidents.saturating_add(1);
        self.until = cx.now + incident_memory(cx.config);
        self.restart_evidence(cx);
    }
}

/// Returns for how long an incident counts, and thus how long a flag outlasts the repair of its link.
pub(in crate::membership::swim) fn incident_memory(config: &Config) -> Duration {
    config.membership.probe_interval * MEMORY_PERIODS
}

impl Members {
    /// Counts a refutation by this node as evidence about its link.
    pub(in crate::membership::swim) fn note_own_refutation(&mut self, cx: &mut Ctx<'_>) {
        if self.uses_link_flags(cx.config) {
            self.link_monitor.on_refutation(self.cluster_size(), cx);
            self.publish_link_flag(cx);
        }
    }

    /// Ends a series of incidents that has not continued, or whose flag only a newcomer would apply. The caller repeats
    /// this in each probe period.
    pub(super) fn expire_link_incidents(&mut self, cx: &mut Ctx<'_>) {
        let has_expired = self.link_monitor.incidents > 0 && cx.now >= self.link_monitor.until;

        // The newcomer would hide this member, which reports itself as ready. A link that is still bad sets a new flag.
        let is_misleading =
            self.link_monitor.is_bad() && self.link_flags.disagrees_with_newcomer(self.table.live());
        if has_expired || is_misleading {
            self.link_monitor.incidents = 0;
            self.publish_link_flag(cx);
        }
    }

    fn publish_link_flag(&mut self, cx: &mut Ctx<'_>) {
        let is_bad = self.link_monitor.is_bad();
        if self.set_capability(Capability::BadLink, is_bad) {
            self.publish_change(cx);
            if is_bad {
                self.link_flags.on_set(self.local.id);
            }
        }
    }
}

#[cfg(test)]
impl LinkMonitor {
    /// Returns a monitor whose verdict never expires.
    pub(in crate::membership::swim) fn fixed(is_bad: bool) -> Self {
        Self { incidents: if is_bad { INCIDENTS_TO_FLAG } else { 0 }, until: Time::MAX, ..Self::default() }
    }
}
