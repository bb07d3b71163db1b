//! Changes of the voters, and the mistakes that bring back a roster from before them.

use bruit_core::Command;
use bruit_core::admin::{AdminOp, AdminRequest};
use bruit_sim::{Index, Partition};

use super::{Mistake, Operator, PATIENCE};
use crate::mistakes::hosts::{CANDIDATES, CLUSTER, DISKLESS_WORKER, List, id, voters_of};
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
        self.hosts.command(sender, Command::Administer(request))?;

        let is_done = |this: &Self| {
            let has_next = |voter: &u32| {
                this.hosts
                    .node(*voter)
                    .is_none_or(|node| voters_of(node) == next && this.table_version(*voter).is_some())
            };
            next.iter().all(has_next)
        };
        if !self.work_until(PATIENCE, is_done)? {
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

    /// Restores the voters of an earlier roster from their backups of that time. They reach only a new worker.
    pub(super) fn restore_former_voters(&mut self) -> Checked {
        let mut former = Vec::new();
        for host in 0..CANDIDATES {
            let mut backups = self.backups.get(&host).into_iter().flatten();
            let Some(backup) = backups.find(|(_, age)| age.recoveries == self.age.recoveries) else {
                continue;
            };

            let voters = voters_of(&backup.0.open(host, CLUSTER).expect("the backup is intact"));
            if voters != self.voters && voters.contains(&host) && former.len() <= voters.len() / 2 {
                former.push((host, backup.clone()));
            }
        }
        if former.is_empty() {
            return Ok(());
        }

        self.count("restored former voters");
        let side: Vec<u32> = former.iter().map(|(host, _)| *host).chain([DISKLESS_WORKER]).collect();
        self.stop(&side)?;
        self.partition(&side)?;

        for (host, backup) in former {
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
