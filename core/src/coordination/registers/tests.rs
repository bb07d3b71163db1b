//! Tests of the registers. This file has the shared set-up for tests with whole nodes.

mod admin;
mod availability;
mod contention;
#[cfg(any(clippy, not(debug_assertions)))]
mod creation_model;
mod failures;
mod fences;
mod formats;
mod histories;
mod history;
mod large;
mod model;
mod overload;
mod prefixes;
mod prior_use;
mod quota;
mod random;
mod requests;
mod retries;
mod sizes;
mod timeouts;
mod voters;
mod watches;

use std::string::String;
use std::vec::Vec;

use super::{RegisterError, RegisterRequest, RegisterResponse, RegisterState, RequestId};
use crate::api::command::{Answer, Command};
use crate::api::config::{Config, ElectionMode};
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot, Version};
use crate::membership::quorum::{Roster, RosterChange, Seat, Voters};
use crate::node::Node;
use crate::tests::lan::{Lan, addr};

type RegisterResult = Result<RegisterResponse, RegisterError>;

fn config() -> Config {
    let mut config = Config::lan("test");
    config.election.mode = ElectionMode::Lease;
    config
}

fn roster_of(ids: &[u64]) -> Roster {
    let seat = |id: &u64| (NodeId(*id), Seat::voter(format!("node-{id}")));
    Roster { nodes: ids.iter().map(seat).collect(), ..Roster::default() }
}

fn node_ids(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn unavailable(state: RegisterState) -> RegisterResult {
    Err(RegisterError::Unavailable(state))
}

/// Four members with disks. Members 1 to 3 are voters, and member 3 is the first leader.
struct Cluster {
    lan: Lan,
}

impl Cluster {
    fn unused(configure: impl FnOnce(&mut Lan)) -> Self {
        Self::with_voters(&[1, 2, 3], configure)
    }

    fn with_voters(voters: &[u64], configure: impl FnOnce(&mut Lan)) -> Self {
        let mut cluster = Self { lan: Lan::new(0) };
        cluster.lan.confirms_all_writes = true;
        configure(&mut cluster.lan);
        for id in 1..=4 {
            cluster.start(id, |node| node);
        }

        cluster.lan.run(4_000);
        cluster.lan.command(1, Command::ChangeRoster(RosterChange::Replace(roster_of(voters))));
        cluster.lan.run(8_000);
        assert_eq!(Some(&cluster.leader()), voters.last());
        cluster
    }

    /// Returns a cluster in which the register `key` has the value `first`.
    fn new() -> Self {
        let mut cluster = Self::unused(|_| {});
        cluster.put("first");
        cluster
    }

    fn without_trusted_disks() -> Self {
        let mut cluster = Self::unused(|lan| lan.configure(|config| config.registers.trust_disk = false));
        cluster.put("first");
        cluster
    }

    fn start(&mut self, id: u64, adapt: fn(Node) -> Node) {
        let node = Node::new(self.lan.boot_from_disk(id), self.lan.configured(config()), self.lan.now);
        self.lan.nodes.insert(id, adapt(node.expect("the slots are valid")));
        self.lan.notices.retain(|(member, _)| *member != id);
        self.lan.command(id, Command::Join { seeds: (1..=4).map(addr).collect() });
    }

    /// Restarts members at the same time, and waits for the cluster to settle.
    fn restart_as(&mut self, ids: &[u64], adapt: fn(Node) -> Node) {
        for id in ids {
            self.start(*id, adapt);
        }
        self.lan.run(25_000);
    }

    fn restart(&mut self, ids: &[u64]) {
        self.restart_as(ids, |node| node);
    }

    /// Gives the voters their list, so that they confirm a roster after they were wiped, and waits for a leader.
    fn name_voters(&mut self, ids: &[u64]) {
        for id in ids {
            let voters = Voters::with_ids(ids.iter().map(|id| (NodeId(*id), format!("node-{id}"))));
            self.lan.command(*id, Command::NameVoters(voters));
        }
        self.lan.run(15_000);
    }

    fn crash(&mut self, id: u64) {
        self.lan.nodes.remove(&id);
    }

    /// Undoes the members' writes to the register slots, except for the cluster's first `keep` writes.
    fn roll_back_registers(&mut self, ids: &[u64], keep: usize) {
        let later = self.lan.stored.split_off(keep).into_iter();
        let is_undone = |id, slot| ids.contains(&id) && matches!(slot, Slot::Registers | Slot::RegistersLog);
        self.lan.stored.extend(later.filter(|(id, slot, ..)| !is_undone(*id, *slot)));
    }

    fn leader(&self) -> u64 {
        let mut leaders =
            self.lan.nodes.iter().filter(|(_, node)| node.election().token(self.lan.now).is_some());
        *leaders.next().expect("a member leads").0
    }

    fn submit(&mut self, id: u64, command: Command) -> RequestId {
        self.lan.command(id, command);
        let Some((_, Ok(Answer::Requested(request)))) = self.lan.answers.pop() else {
            panic!("no request id")
        };
        request
    }

    fn await_result(&mut self, member: u64, request: RequestId) -> RegisterResult {
        for _ in 0..120 {
            self.lan.run(100);
            for (receiver, notice) in &self.lan.notices {
                if let Notice::Register { id, result } = notice
                    && (*receiver, *id) == (member, request)
                {
                    return result.clone();
                }
            }
        }
        panic!("the request has no result after its timeout");
    }

    fn execute(&mut self, id: u64, command: Command) -> RegisterResult {
        let request = self.submit(id, command);
        self.await_result(id, request)
    }

    /// Executes a request on member 4, which is not a voter.
    fn request(&mut self, request: RegisterRequest) -> RegisterResult {
        self.execute(4, Command::Register(request))
    }

    fn get(&mut self) -> RegisterResult {
        self.request(RegisterRequest::get("key"))
    }

    #[track_caller]
    fn put(&mut self, value: &str) -> Version {
        self.put_on(4, value)
    }

    #[track_caller]
    fn put_on(&mut self, id: u64, value: &str) -> Version {
        match self.execute(id, Command::Register(RegisterRequest::put("key", value))) {
            Ok(RegisterResponse::Written(version)) => version,
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn value(&mut self) -> String {
        match self.get() {
            Ok(RegisterResponse::Value(Some(register))) => String::from_utf8_lossy(&register.value).into(),
            other => panic!("{other:?}"),
        }
    }
}
