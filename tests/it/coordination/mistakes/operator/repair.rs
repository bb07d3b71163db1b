//! The end of each round of mistakes: the operator follows the advice of health, until the cluster serves again.

use bruit::internal::health;
use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_core::quorum::RosterChange;
use bruit_core::registers::{Recovery, RegisterState};
use bruit_core::{Command, Node, Readiness, Write};
use bruit_sim::Index;

use super::{Mistake, Operator, PATIENCE, WORKERS};
use crate::coordination::mistakes::hosts::{CANDIDATES, CLUSTER, MEMBERS, id, voters_of};
use crate::coordination::mistakes::ledger::LOCK;
use crate::support::{Checked, secs};

impl Operator {
    /// Ends all faults, follows the advice of health, and checks that the cluster then serves all of its data.
    pub(super) fn settle(&mut self) -> Checked {
        self.log(format_args!("repair"));
        self.hosts.sim.heal_all()?;
        self.is_partitioned = false;

        let is_misconfigured =
            |host: &u32| self.unmounted.contains_key(host) || self.hosts.setup(*host).cluster != CLUSTER;
        self.stop(&(0..MEMBERS).filter(is_misconfigured).collect::<Vec<_>>())?;
        for host in 0..MEMBERS {
            if self.hosts.node(host).is_none() {
                self.start(host, Mistake::None)?;
            }
        }
        self.hosts.resolve_seeds()?;

        // An outdated list, rival rosters and lost registers each need one remedy.
        for _ in 0..4 {
            if self.await_service()? {
                self.has_moved_voter = false;
                return self.check_kv_store();
            }
            self.follow_advice()?;
        }
        self.fail(format!("no service after the remedies: {}", self.describe()))
    }

    /// Returns true once the lock has moved, and each worker has used its register twice.
    fn await_service(&mut self) -> Result<bool, bruit_sim::Violation> {
        let progress = |this: &Self| {
            let mut ledger = this.ledger.get();
            let successes =
                WORKERS.map(|worker| ledger.counters.entry(worker).or_default().successes).collect();
            (ledger.grants, successes)
        };
        let (grants, successes): (u64, Vec<u64>) = progress(self);
        WORKERS
            .into_iter()
            .try_for_each(|worker| self.hosts.command(worker, Command::Unlock(LOCK.into())))?;

        let serves = |this: &Self| {
            let (grants_now, successes_now) = progress(this);
            let is_ready =
                |(host, node): (u32, &Node)| node.readiness(this.hosts.now_of(host)) == Readiness::Ready;
            grants_now > grants
                && successes_now.iter().zip(&successes).all(|(now, before)| *now > before + 2)
                && this.hosts.nodes().all(is_ready)
        };
        self.work_until(PATIENCE, |this| serves(this) || this.needs_register_recovery())?;
        Ok(serves(self))
    }

    fn needs_register_recovery(&self) -> bool {
        self.hosts.nodes().any(|(host, node)| {
            let leads = node.election().token(self.hosts.now_of(host)).is_some();
            let is_lost = matches!(node.registers().state(), Some(RegisterState::NeedsRecovery(_)));
            leads && (is_lost || !node.registers().histories().is_empty())
        })
    }

    fn follow_advice(&mut self) -> Checked {
        let names_the_list = |(host, node): (u32, &Node)| {
            health::unconfirmed_warning(node, self.hosts.now_of(host))
                .is_some_and(|text| text.contains("BRUIT_VOTERS"))
        };

        // Rosters of two origins can block each other only if the cluster was founded again.
        let is_unverified = |voter: &u32| {
            self.origins.len() > 1
                && self.hosts.node(*voter).is_some_and(|node| node.quorum().is_unverified())
        };

        if self.needs_register_recovery() {
            self.recover_registers()
        } else if let Some(stale) = self.named_stale_member() {
            self.recover_without(stale)
        } else if self.hosts.nodes().any(names_the_list) {
            self.count("remedy: corrected the list");
            self.list.clone_from(&self.voters);
            let voters = Vec::from_iter(self.voters.clone());
            self.stop(&voters)?;
            voters.into_iter().try_for_each(|voter| self.start(voter, Mistake::None))
        } else if let Some(author) = self.voters.iter().copied().find(is_unverified) {
            self.count("remedy: forced one of two unverified rosters");
            let roster = self.hosts.node(author).and_then(|node| node.quorum().roster().cloned());
            self.age.recoveries += 1;
            self.hosts.command(
                author,
                Command::ChangeRoster(RosterChange::Force(roster.expect("it is unverified"))),
            )
        } else {
            self.fail(format!("no service, and no remedy: {}", self.describe()))
        }
    }

    /// Returns the member that health blames for a roster that nobody can confirm.
    fn named_stale_member(&self) -> Option<u32> {
        let warnings = self
            .hosts
            .nodes()
            .filter_map(|(host, node)| health::unconfirmed_warning(node, self.hosts.now_of(host)));
        let warnings: Vec<String> = warnings.filter(|text| text.contains("bruit recover")).collect();
        (0..MEMBERS).find(|host| {
            warnings.iter().any(|text| text.contains(&format!("{} is probably stale", Index(*host))))
        })
    }

    /// Stops the stale member and the former voters, and recovers with the present ones.
    fn recover_without(&mut self, stale: u32) -> Checked {
        self.count("remedy: recovered without a stale member");
        let is_stopped = |host: &u32| !self.voters.contains(host) && (*host == stale || *host < CANDIDATES);
        let stopped: Vec<u32> = (0..MEMBERS).filter(is_stopped).collect();
        self.stop(&stopped)?;

        for counter in self.ledger.get().counters.values_mut() {
            counter.acknowledged = None;
        }
        self.age.recoveries += 1;

        let sender = *self.voters.first().expect("there is a voter");
        let survivors = self.voters.iter().copied().map(id).collect();
        let request = AdminRequest::new(AdminOp::RecoverMajority(survivors)).within(PATIENCE);
        self.hosts.command(sender, Command::Administer(request))?;
        self.work_for(secs(60))?;
        stopped.into_iter().try_for_each(|host| self.start(host, Mistake::None))
    }

    fn recover_registers(&mut self) -> Checked {
        self.count("remedy: recovered the registers");
        let latest = self.voters.iter().filter_map(|voter| Some((self.table_version(*voter)?, *voter))).max();
        let source = latest.map_or(Recovery::Empty, |(_, voter)| Recovery::From(id(voter)));

        // The operator accepts that a recovery can lose writes. No backup from before it is used again.
        for counter in self.ledger.get().counters.values_mut() {
            counter.acknowledged = None;
        }
        self.age.recoveries += 1;

        let request = AdminRequest::new(AdminOp::RecoverRegisters(source)).within(PATIENCE);
        self.hosts.command(CANDIDATES, Command::Administer(request))?;
        self.work_until(PATIENCE, |this| !this.needs_register_recovery()).map(drop)
    }

    /// Checks that all members have the earlier keys, and a new one.
    fn check_kv_store(&mut self) -> Checked {
        let key = format!("written at {}", self.hosts.sim.now());
        self.hosts.command(CANDIDATES, Command::Kv(vec![Write::put(key.clone(), "value")]))?;
        self.ledger.get().keys.push(key);

        let missing = |this: &Self| {
            let is_missing = |key: &&String| this.hosts.nodes().any(|(_, node)| node.kv().get(key).is_none());
            this.ledger.get().keys.iter().find(is_missing).cloned()
        };
        self.work_until(PATIENCE, |this| missing(this).is_none())?;
        if let Some(key) = missing(self) {
            let lacking = self.hosts.nodes().filter(|(_, node)| node.kv().get(&key).is_none());
            let lacking: Vec<u32> = lacking.map(|(host, _)| host).collect();
            return self.fail(format!("the KV key {key:?} is lost on {lacking:?}: {}", self.describe()));
        }

        // A founding is a change of the voters, so the backups of the forgotten cluster are now outdated.
        self.age.recoveries += u32::from(core::mem::take(&mut self.ledger.get().is_forgotten));

        // KV writes are stored within a second.
        self.work_for(secs(2))
    }

    fn describe(&self) -> String {
        let describe = |(host, node): (u32, &Node)| {
            let readiness = node.readiness(self.hosts.now_of(host));
            let (origin, voters) = (node.quorum().generation(), voters_of(node));
            format!(
                "\n  {host}: {readiness:?}, voters {voters:?} of {origin:?}, {:?}",
                node.registers().state()
            )
        };
        self.hosts.nodes().map(describe).collect()
    }
}
