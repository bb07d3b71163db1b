//! Simulates the applications that use registers, and the operator who recovers them.

use std::collections::BTreeMap;

use bruit_core::registers::{Recovery, RegisterOp, RegisterRequest, RegisterState};
use bruit_core::{Command, Expect, Node, NodeId, Phase, Write};

use super::check::Violation;
use super::op::RegisterAction;
use super::sim::Sim;
use crate::base::Index;
use crate::process::Process;
use crate::process::register_clients::FenceSource;

impl<P: Process> Sim<P> {
    pub(super) fn register_request(
        &mut self,
        node: Index,
        action: RegisterAction,
        key: String,
        bytes: u32,
    ) -> RegisterRequest {
        let first: String = key.chars().take(1).collect();
        match action {
            RegisterAction::Get => RegisterRequest::get(key),
            RegisterAction::Put => RegisterRequest::put(key, self.generate_payload(node, bytes as usize)),
            RegisterAction::Delete => RegisterRequest::delete(key),
            RegisterAction::List => RegisterRequest::list(key),
            RegisterAction::ListFirst => RegisterRequest::list_first(key, 2),
            RegisterAction::ListAfter => RegisterRequest::list_after(first, key, 2),
            RegisterAction::Replace => {
                let put = Write::put(&key, self.generate_payload(node, bytes as usize));
                RegisterRequest::write([Write::check(first, Expect::Nothing), Write::delete_prefix(key), put])
            }
            RegisterAction::Create => {
                let put = Write::put(&key, self.generate_payload(node, bytes as usize));
                RegisterRequest::write([Write::check_prefix(key, &BTreeMap::<String, _>::new()), put])
            }
            RegisterAction::Write => {
                let mut shared = Write::delete(first);
                shared.value = (!self.serial.is_multiple_of(3)).then(|| self.generate_payload(node, 0));
                RegisterRequest::write([shared, Write::put(key, self.generate_payload(node, bytes as usize))])
            }
        }
    }

    pub(super) fn submit_register_request(
        &mut self,
        node: Index,
        mut request: RegisterRequest,
        if_unchanged: bool,
        fence: Option<FenceSource>,
    ) -> Result<(), Violation> {
        let clients = &mut self.engine.register_clients;
        request.fence = fence.and_then(|source| clients.latest_fence(node, source));
        let (key, expect) = if let RegisterOp::Write(writes) = &mut request.op
            && let Some(Write { key, expect, .. }) = writes.last_mut()
        {
            (key, expect)
        } else {
            (&mut request.key, &mut request.expect)
        };
        if if_unchanged {
            *expect = clients.last_seen(node, key);
        }

        clients.submitted_key = Some(key.clone());
        let result = self.command(node, Command::Register(request));
        self.engine.register_clients.submitted_key = None;
        result
    }

    pub(super) fn recover_registers(&mut self, force: bool) -> Result<(), Violation> {
        let Some((index, leader)) = self.cluster.nodes().find(|(index, _)| self.cluster.leads(*index)) else {
            return Ok(());
        };

        // A replica that is only unreachable may still serve elsewhere, so the operator must not give it up.
        let may_force = force && self.cluster.all_know_all();

        // The seed chooses between histories, because each of them must be recoverable.
        let histories = leader.registers().histories();
        if !histories.is_empty() {
            let chosen = &histories[usize::from(self.seed.to_le_bytes()[0]) % histories.len()];
            let command = Command::RecoverRegisters(Recovery::From(chosen.holders[0]));
            return if may_force { self.command(index, command) } else { Ok(()) };
        }

        let is_lost = |id: &NodeId| {
            let is_replica = |node: &Node| node.id() == *id && node.phase() == Phase::Running;
            !leader.quorum().votes(*id) && !self.cluster.nodes().any(|(_, node)| is_replica(node))
        };
        let is_needed = match leader.registers().state() {
            // Check CR6 fails the run unless an injected fault explains this state.
            Some(RegisterState::NeedsRecovery(_)) => true,
            Some(RegisterState::WaitingFor(ids)) => may_force && !ids.is_empty() && ids.iter().all(is_lost),
            _ => false,
        };

        let source = best_source(leader);
        if is_needed && (may_force || source == Recovery::Latest) {
            self.command(index, Command::RecoverRegisters(source))?;
        }
        Ok(())
    }
}

/// Prefers a copy of the leader's generation, then a copy of another generation, and then no data.
fn best_source(leader: &Node) -> Recovery {
    let copies = leader.registers().replicas().into_iter().filter(|replica| replica.version.is_some());
    match copies.max_by_key(|replica| (!replica.is_foreign, replica.version)) {
        Some(replica) if replica.is_foreign => Recovery::From(replica.id),
        Some(_) => Recovery::Latest,
        None => Recovery::Empty,
    }
}
