//! Changes of the voters, and the mistakes that bring back a roster from before them.

use bruit_core::Command;
use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_sim::{Index, Partition};

use super::{Mistake, Operator, PATIENCE};
use crate::coordination::mistakes::hosts::{CANDIDATES, DISKLESS_WORKER, List, id, voters_of};
use crate::support::{Checked, secs};

/// The worker that has a state directory, and so keeps its roster while it is stopped.
const WORKER_WITH_DISK: u32 = CANDIDATES;

impl Operator {
    /// Adds or removes a voter, sometimes while another member is isolated, which then keeps the former roster.
    pub(super) fn change_voters(&mut self) -> Checked {
        let changed = u32::try_from(self.random.position(CANDIDATES as usize)).expect("a small number");
        if self.voters == List::from([changed]) {
            return Ok(());
        }

        if self.random.chance(500_000) {
            self.hosts.sim.partition(&Partition::Isolate { nodes: vec![Index(DISKLESS_WORKER)] })?;
            self.is_partitioned = true;
        }
        self.toggle_vote(changed, WORKER_WITH_DISK)
    }

    /// Gives a host a vote or takes it away, with a command on the member `sender`.
    fn toggle_vote(&mut self, changed: u32, sender: u32) -> Checked {
        let next: List = self.voters.symmetric_difference(&[changed].into()).copied().collect();
        self.log(format_args!("change of the voters to {next:?}"));
        let op = if next.contains(&changed) { AdminOp::AddVoter } else { AdminOp::RemoveVoter };
        let request = AdminRequest::new(op(id(changed))).within(PATIENCE);
        self.ledger.get().is_outcome_unknown = false;
        self.hosts.command(sender, Command::Administer(request.clone()))?;

        let is_done = |this: &Self| {
            let has_next = |voter: &u32| {
                this.hosts
                    .node(*voter)
                    .is_none_or(|node| voters_of(node) == next && this.table_version(*voter).is_some())
            };
            next.iter().all(has_next)
        };
        let mut has_changed = self.work_until(PATIENCE, is_done)?;
        if !has_changed && self.ledger.get().is_outcome_unknown {
            self.count("repeated a change with an unknown outcome");
            self.hosts.command(sender, Command::Administer(request))?;
            has_changed = self.work_until(PATIENCE, is_done)?;
        }
        if !has_changed {
            return self.fail(format!("the voters have not changed to {next:?}"));
        }
        self.work_for(secs(10))?;

        if !self.is_careless {
            self.list.clone_from(&next);
        }
        self.voters = next;
        self.age.voter_changes += 1;
        self.count("changed the voters");
        Ok(())
    }

    /// Backs up a majority of the voters, and changes the voters until the others can do without them. Then restores
    /// those backups, which reach only a new worker.
    pub(super) fn restore_former_voters(&mut self) -> Checked {
        let mut former = self.some_of(self.voters.clone(), 1_000_000);
        former.truncate(self.voters.len() / 2 + 1);
        let backups: Vec<_> = former.iter().map(|host| (self.hosts.directory(*host), self.age)).collect();

        for host in 0..CANDIDATES {
            if !self.voters.contains(&host) {
                self.toggle_vote(host, WORKER_WITH_DISK)?;
            }
        }
        for host in &former[1..] {
            self.toggle_vote(*host, WORKER_WITH_DISK)?;
        }

        self.count("restored former voters");
        let side = [&former[..], &[DISKLESS_WORKER]].concat();
        self.stop(&side)?;
        self.partition(&side)?;

        for (host, backup) in former.into_iter().zip(backups) {
            self.chosen_backup = Some(backup);
            self.start(host, Mistake::Restore)?;
        }
        self.start(DISKLESS_WORKER, Mistake::None)?;
        self.hosts.resolve_seeds()?;
        self.work_for(secs(60))
    }

    /// Replaces one of three voters, and changes back when its replacement fails. A worker misses all of that, and
    /// supplies its roster after all voters are wiped. The replacement then returns, and reaches one voter.
    pub(super) fn change_voters_back(&mut self) -> Checked {
        let voters = self.some_of(self.voters.clone(), 1_000_000);
        let replacement = (0..CANDIDATES).find(|host| !self.voters.contains(host)).expect("one is spare");
        self.stop(&[WORKER_WITH_DISK])?;

        self.toggle_vote(replacement, DISKLESS_WORKER)?;
        self.toggle_vote(voters[0], DISKLESS_WORKER)?;
        self.stop(&[replacement])?;
        self.toggle_vote(voters[0], DISKLESS_WORKER)?;
        self.toggle_vote(replacement, DISKLESS_WORKER)?;
        self.count("changed the voters back");

        self.stop(&[&voters[..], &[DISKLESS_WORKER]].concat())?;
        self.start(WORKER_WITH_DISK, Mistake::None)?;
        voters.iter().try_for_each(|voter| self.start(*voter, Mistake::Wipe))?;
        self.work_for(secs(45))?;

        self.partition(&[voters[1], replacement, DISKLESS_WORKER])?;
        self.start(replacement, Mistake::None)?;
        self.work_for(secs(10))?;
        self.start(DISKLESS_WORKER, Mistake::None)?;
        self.work_for(secs(60))
    }
}
