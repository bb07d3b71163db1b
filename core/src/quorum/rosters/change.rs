//! Changing the roster.

use core::time::Duration;

use super::{RosterEvent, Rosters};
use crate::api::command::Answer;
use crate::api::life::Life;
use crate::api::roster::{Roster, RosterChange, RosterVersion, Rule, Seat};
use crate::api::roster_ref::RosterRef;
use crate::base::id::NodeId;
use crate::config::ElectionMode;
use crate::context::Ctx;
use crate::error::Rejected;
use crate::membership::Peers;

impl Rosters {
    /// Changes the roster. `token` is that of the lease, if this node has it.
    pub(crate) fn change(
        &mut self,
        change: RosterChange,
        token: Option<u64>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        self.must_know_the_rest(&change, peers)?;
        let is_forced = matches!(change, RosterChange::Force(_));
        let empty = Roster::default();
        let mut roster = self.own.roster.as_ref().unwrap_or(&empty).changed(change, self.own.me)?;
        roster.leased = cx.config.election.mode == ElectionMode::Lease
            || !is_forced && self.own.roster.as_ref().is_some_and(|held| held.leased);
        if !is_forced && roster.leased {
            self.must_be_a_step(&roster, token, peers, cx)?;
        }
        if roster.rule == Rule::ActiveDomains {
            // An inactive node must be found when it is called back, also by members that have forgotten it.
            let missing = roster.nodes.iter_mut().filter(|(_, seat)| seat.addr.is_none());
            missing.for_each(|(id, seat)| seat.addr = peers.addr(*id));
        }
        if self.own.roster.as_ref() != Some(&roster) {
            let is_first = self.own.roster.is_none();
            let life = if is_first { Life::drawn(self.rng.next_u64()) } else { self.own.life() };
            let begins_turn = is_forced && !is_first;
            let life = if begins_turn { life.forced().ok_or(Rejected::RosterFinal)? } else { life };
            self.publish(roster, life, 1 + u32::from(is_forced), cx)?;
        }
        Ok(Answer::Roster(self.own.held.version))
    }

    /// Adopts a roster, its number `step` beyond all known ones. An operator means it, so it is awake.
    fn publish(&mut self, roster: Roster, life: Life, step: u32, cx: &mut Ctx<'_>) -> Result<(), Rejected> {
        let later = self.fetch.as_ref().map_or(0, |fetch| fetch.held.version.number());
        let number = self.own.held.version.number().max(later) + step;
        if number > RosterVersion::NUMBER_MAX {
            return Err(Rejected::RosterFinal);
        }
        self.fetch = None;
        let bytes = roster.bytes();
        let held =
            RosterRef { life: Some(life), version: RosterVersion::of(number, &bytes), is_verified: true }
                .in_place_of(self.own.held);
        self.adopt(roster, held, bytes, RosterEvent::Own, cx);
        Ok(())
    }

    /// A partial change requires the latest roster (rule E12). An unverified roster may be stale, so only a
    /// forced change replaces it (rule E17).
    fn must_know_the_rest(&self, change: &RosterChange, peers: Peers<'_>) -> Result<(), Rejected> {
        match change {
            RosterChange::Force(_) => return Ok(()),
            _ if self.own.held.is_unverified() => {
                return Err(Rejected::RosterSleeps(self.own.together(peers)));
            }
            RosterChange::Replace(_) => return Ok(()),
            _ if self.fetch.is_some() => return Err(Rejected::RosterOutdated),
            RosterChange::Add { .. } | RosterChange::Remove(_) => {}
            RosterChange::SetActive { .. } | RosterChange::Move { .. } => {}
        }
        let roster = self.own.roster.as_ref().ok_or(Rejected::NoRoster)?;
        // A dormant node hears of no later ones. It may call its domain back, or begin if all are dormant.
        let calls_back = matches!(change, RosterChange::SetActive { active: true, .. });
        let are_others_active = || roster.nodes.values().any(|seat| roster.is_active(&seat.domain));
        if roster.is_silent(self.own.me) && !calls_back && are_others_active() {
            return Err(Rejected::InactiveDomain);
        }
        Ok(())
    }

    /// With leases only the leader changes the roster, one voter at a time, once a majority holds its last
    /// change. So any two majorities that can grant a lease share a voter (rule E2). The first one is free.
    fn must_be_a_step(
        &mut self,
        roster: &Roster,
        token: Option<u64>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> Result<(), Rejected> {
        if self.own.roster.is_none() && self.fetch.is_some() {
            return Err(Rejected::RosterOutdated);
        }
        self.own.must_have_majority(roster, peers)?;
        let Some(held) = &self.own.roster else { return Ok(()) };
        let token = token.ok_or(Rejected::NotLeader)?;
        let changed = roster.voters_beside(held).count() + held.voters_beside(roster).count();
        if changed > 1 {
            return Err(Rejected::VotersAtOnce);
        }
        if let Some(id) = roster.voters_beside(held).find(|id| peers.gives_up_vote(*id)) {
            // This leader, or the next one, would take the vote away again.
            return Err(Rejected::GaveUpVote(id));
        }
        if self.published_by != token {
            // A former leader may have made one change that no majority knows. This number is beyond it.
            self.published_by = token;
            let life = self.own.life();
            self.publish(held.clone(), life, 2, cx)?;
        }
        // A lease that the voters before the last change have granted must have ended, too.
        let pause = if changed == 0 { Duration::ZERO } else { cx.config.election.grant() };
        match self.settled {
            Some(since) if since + pause <= cx.now => Ok(()),
            _ => Err(Rejected::RosterUnsettled),
        }
    }

    /// Notes since when a majority of the voters holds this roster.
    pub(super) fn note_settled(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        let is_leased = cx.config.election.mode == ElectionMode::Lease;
        if self.settled.is_none() && is_leased && self.is_held_by_majority(peers) {
            self.settled = Some(cx.now);
        }
    }

    /// Whether a majority of the voters holds this roster.
    pub(super) fn is_held_by_majority(&self, peers: Peers<'_>) -> bool {
        let of = |id| if id == self.own.me { self.named } else { peers.held(id) };
        let holds = |(id, _): &(NodeId, &Seat)| of(*id).followed() == self.own.held.version;
        self.own.voters().filter(holds).count() > self.own.voters().count() / 2
    }
}
