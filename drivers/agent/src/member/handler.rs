//! Handles the requests that arrive on the local socket.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bruit::Bruit;
use bruit::coordination::Leadership;
use bruit::core::limits::{KEY_BYTES_MAX, TOPIC_BYTES_MAX};
use bruit::core::quorum::RosterChange;
use bruit::core::{Broadcast, Command, Field, KeyId, MemberState, Node, NodeId, Readiness, Rejected};
use bruit::data::RegisterRequest;
use bruit::internal::clock::calendar_nanos;
use bruit::internal::metrics::gauges::queue_usage;
use bruit::settings::{ElectionMode, Retire};

use crate::base::duration::millis;
use crate::base::failure::error_chain;
use crate::base::format::state_name;
use crate::base::label::node_label;
use crate::base::label::quoted;
use crate::base::roster::RosterFile;
use crate::base::voters::is_voter;
use crate::member::control::Caller;
use crate::member::hooks::QueryResponders;
use crate::member::hub::NoticeHub;
use crate::member::live_config::LiveConfig;
use crate::member::locks::Locks;
use crate::member::publications::Publications;
use crate::member::recent::RecentActivity;
use crate::member::routers::Routers;
use crate::member::unknown_senders::UnknownSenders;
use crate::member::{errors, rotation, vote};
use crate::protocol::election::LeaderView;
use crate::protocol::health::HealthView;
use crate::protocol::info::InfoView;
use crate::protocol::keyring::KeyView;
use crate::protocol::member::MemberView;
use crate::protocol::probation::MemberEntryView;
use crate::protocol::quorum::{DomainView, StatusView};
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::registers::{list_request, put_request, write_request};
use crate::protocol::shards;
use crate::protocol::top::TopView;
use crate::protocol::warnings::HealthWarning;
use crate::protocol::{
    DownReasonView, Metrics, PeerView, REVISION, Reply, Request, Response, probation, warnings,
};

/// What a permanent leave does if the vote is not removed in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OnTimeout {
    Leave,
    Stay,
}

/// Handles the requests for one member.
#[derive(Debug)]
pub(crate) struct RequestHandler {
    pub(crate) bruit: Bruit,
    pub(crate) hub: Arc<NoticeHub>,
    pub(crate) live_config: Arc<LiveConfig>,
    pub(crate) responders: Arc<QueryResponders>,
    pub(crate) recent: Arc<RecentActivity>,
    pub(crate) unknown_senders: Arc<UnknownSenders>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) publications: Publications,
    pub(crate) routers: Routers,
    /// The member names that were passed to `--voters`.
    pub(crate) voters: Vec<String>,
    pub(crate) transport: bruit::transport::Transport,
}

impl RequestHandler {
    /// Handles a request, and returns its final response. Intermediate responses are sent directly to
    /// `caller`.
    pub(crate) fn handle(&self, request: Request, caller: &Caller<'_>) -> Response {
        match self.reply(request, caller) {
            Ok(reply) => Response::Ok(reply),
            Err(reason) => Response::Refused(reason),
        }
    }

    fn reply(&self, request: Request, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let bruit = &self.bruit;
        match request {
            Request::Hello {} => {
                Ok(Reply::Hello { protocol: REVISION, version: env!("CARGO_PKG_VERSION").to_owned() })
            }
            Request::Members {} => Ok(Reply::Members(self.member_entries())),
            Request::Join { seeds } => {
                bruit.join(&seeds).map_err(|error| error_chain(&error))?;
                self.live_config.lock().add_seeds(&seeds);
                Ok(Reply::Done {})
            }
            Request::PeersAdd { addr } => {
                self.command(Command::AddPeer(addr))?;
                self.live_config.lock().add_seeds(&[addr.to_string()]);
                Ok(Reply::Done {})
            }
            Request::ForceLeave { member } => self.command(Command::RemovePeer(self.find(&member)?)),
            Request::PeersList {} => Ok(Reply::Peers(self.peers())),
            Request::Ping { member, addr } => self.ping(&member, addr),
            Request::Keyring {} => Ok(Reply::Keyring(bruit.read(KeyView::all))),
            Request::Strangers {} => Ok(Reply::Strangers(bruit.read(|node| self.unknown_senders.all(node)))),
            Request::RotateKeys { now, within_ms } => {
                let retire = if now { Retire::Soon } else { Retire::Later };
                Ok(Reply::Rotated(rotation::rotate(bruit, retire, Duration::from_millis(within_ms))?))
            }
            Request::Stats {} => Ok(Reply::Stats(self.stats())),
            Request::Leave { within_ms, for_good, stay_on_timeout } => {
                let within = Duration::from_millis(within_ms);
                match (for_good, stay_on_timeout) {
                    (true, true) => self.leave_permanently(within, OnTimeout::Stay),
                    (true, false) => self.leave_permanently(within, OnTimeout::Leave),
                    (false, true) => Err(Refusal::invalid("`stay_on_timeout` requires `for_good`")),
                    (false, false) => self.leave(within).map_err(|rejected| self.refusal_for(&rejected)),
                }
            }
            Request::Why { member } => self.why(&member),
            Request::Broadcast { topic, payload, report_ms } => {
                let payload =
                    payload.to_vec().ok_or_else(|| Refusal::invalid("the payload is not hexadecimal"))?;
                let report = report_ms.map(Duration::from_millis);
                let mut broadcast = Broadcast::new(topic, payload);
                broadcast.report = report;
                self.broadcast(broadcast, caller)
            }
            Request::TopPing { id } => self.ping_without_logging(&id),
            Request::Top {} => Ok(Reply::Top(Box::new(self.top()))),
            Request::Query(query) => self.send_query(None, query, caller),
            Request::QueryTo { members, query } => self.send_query(Some(&members), query, caller),
            Request::Queries { name } => self.queries(&name, caller),
            Request::Respond { query, reply } => self.respond(&query, reply),
            Request::Listen { topic } => {
                if let Some(topic) = &topic {
                    self.check_name_len(Field::Topic, topic, TOPIC_BYTES_MAX)?;
                }
                self.listen(topic, caller)
            }
            Request::Messages { topic, max } => Ok(Reply::Messages(self.messages(topic.as_deref(), max))),
            Request::Tags { member } => self.tags(member.as_deref()),
            Request::ChangeTags { set, unset } => self.change_tags(set, &unset),
            Request::Status {} => {
                let status = bruit.read(|node| StatusView::of(node, bruit.clock().now()));
                Ok(Reply::Status(Box::new(status.with_warnings(self.health_warnings()))))
            }
            Request::Info {} => {
                let mut info = bruit.read(|node| InfoView::of(node, &self.transport, bruit.clock().now()));
                let standbys = bruit.uncontested_standbys().into_iter();
                info.uncontested_ms = standbys.map(|(name, time)| (name, millis(time))).collect();
                info.health = info.health.with_warnings(&self.health_warnings());
                Ok(Reply::Info(Box::new(info)))
            }
            Request::Monitor {} => self.monitor(caller),
            Request::Config {} => Ok(Reply::Config(self.live_config.settings(bruit))),
            Request::Reload {} => Ok(Reply::Reloaded(self.live_config.reload(bruit)?)),
            Request::Health {} => Ok(Reply::Health(self.health())),
            Request::Domains {} => Ok(Reply::Domains(bruit.read(DomainView::all))),
            Request::Lock(_) => unreachable!("the server passes these connections to the locks"),
            Request::AcceptLock {} | Request::ReleaseLock { .. } => {
                Err(Refusal::new(Code::NotFound, "this connection has no lock"))
            }
            Request::GuardLock { user, group } => {
                self.locks.groups.register(user, group, caller.process())?;
                Ok(Reply::Done {})
            }
            Request::Locks { prefix } => self.locks(&prefix),
            Request::Shards { name, key } => Ok(self.bruit.read(|node| {
                shards::read(node, name.as_deref(), key.as_deref(), self.wait(node).as_deref())
            })?),
            Request::Roster {} => {
                let roster = bruit.read(|node| node.quorum().roster().map(RosterFile::of));
                roster.map(Reply::Roster).ok_or_else(|| "there is no roster".into())
            }
            Request::SetRoster { roster, force, member } => {
                let change = if force { RosterChange::Force } else { RosterChange::Replace };
                self.change_roster(&change(roster.roster()), member.as_deref(), caller)
            }
            Request::AddVoter { member } => self.add_voter(&member, caller),
            Request::RemoveVoter { member } => self.remove_voter(&member, caller),
            Request::CanStop { voter, within_ms } => {
                self.can_stop(voter.as_deref(), Duration::from_millis(within_ms), caller)
            }
            Request::Recover { survivors } => self.recover_majority(&survivors, caller),
            Request::Leader {} => Ok(Reply::Leader(self.leader())),
            Request::Token {} => {
                let not_leader = || format!("this member is not the leader; {}", bruit.read(errors::leader));
                let token = bruit.token().ok_or_else(not_leader)?;
                Ok(Reply::Token { token: token.to_string() })
            }
            Request::Elect { .. } | Request::Resign {} if self.is_election_disabled() => {
                Err("leader election is disabled on this agent; start it with --elect".into())
            }
            Request::Elect { priority } => {
                if let Some(priority) = priority {
                    self.command(Command::SetPriority(priority))?;
                }
                self.command(Command::Stand)
            }
            Request::Resign {} => self.command(Command::Resign),
            Request::SetDomain { domain, active } => {
                self.change_roster(&RosterChange::SetActive { domain, active }, None, caller)
            }
            Request::Write(write) => self.write(write),
            Request::Get { key, owner } => self.get(&key, owner.as_deref()),
            Request::GetAll { key } => self.get_all(&key),
            Request::Keys { prefix } => self.keys(&prefix),
            Request::Snapshot {} => self.snapshot(),
            Request::Watch { prefix, initial } => self.watch(&prefix, initial.into(), caller),
            Request::Publish { key, value, ttl_ms } => {
                self.publish(&key, &value, ttl_ms.map(Duration::from_millis), caller)
            }
            Request::ShardRequest { set, key, payload, timeout_ms } => {
                self.shard_request(&set, &key, &payload, timeout_ms.map(Duration::from_millis))
            }
            Request::LiveViews { prefix } => self.live_views(prefix, caller),
            Request::KvWrite { writes } => self.kv_write(writes, caller),
            Request::KvImport { writes, .. } => self.kv_import(writes),
            Request::KvGet { key } => {
                self.check_name_len(Field::Key, &key, KEY_BYTES_MAX)?;
                self.kv_get(&key)
            }
            Request::KvUsage {} => Ok(self.kv_usage()),
            Request::KvList { prefix } => self.kv_list(&prefix),
            Request::KvWatch { prefix, initial } => self.kv_watch(&prefix, initial.into(), caller),
            Request::RegisterGet { key, fence } => self.register_get(key, fence),
            Request::RegisterPut { key, value, expect, fence } => {
                self.register_write(put_request(key, &value)?, expect.as_deref(), fence)
            }
            Request::RegisterDelete { key, expect, fence } => {
                self.register_write(RegisterRequest::delete(key), expect.as_deref(), fence)
            }
            Request::RegisterList { prefix, fence, inspect, limit, after } => {
                self.register_list(list_request(prefix, inspect == Some(true), limit, after), fence)
            }
            Request::RegisterWrite { writes, fence } => {
                self.register_write(write_request(writes)?, None, fence)
            }
            Request::RegisterWatch { prefix, changes } => {
                self.register_watch(prefix, changes == Some(true), caller)
            }
            Request::RegisterImport { entries, if_absent, fence } => {
                self.register_import(entries, if_absent, fence)
            }
            Request::RegisterStatus {} => Ok(self.register_status()),
            Request::RegisterQuota {} => self.register_quota(),
            Request::RegisterTimeout {} => Ok(self.register_timeout()),
            Request::RegisterRecover { source } => self.register_recover(source, caller),
            Request::Pending {} => Ok(Reply::Pending(bruit.read(queue_usage))),
        }
    }

    /// Refuses a read request with an oversized name, because the node does not validate reads.
    fn check_name_len(&self, what: Field, name: &str, max: usize) -> Result<(), Refusal> {
        if name.len() > max {
            return Err(self.refusal_for(&Rejected::Oversized { what, len: name.len(), max }));
        }
        Ok(())
    }

    pub(super) fn command(&self, command: Command) -> Result<Reply, Refusal> {
        self.bruit.command(command).map(|_| Reply::Done {}).map_err(|rejected| self.refusal_for(&rejected))
    }

    /// Explains to the user why a command was rejected.
    pub(crate) fn refusal_for(&self, rejected: &Rejected) -> Refusal {
        let text = self.bruit.read(|node| {
            let wait =
                matches!(rejected, Rejected::NoRoster).then(|| errors::roster_wait(node, &self.voters));
            wait.flatten().unwrap_or_else(|| errors::explain_rejection(node, rejected))
        });
        Refusal::new(Code::of(rejected), text)
    }

    fn leave(&self, within: Duration) -> Result<Reply, Rejected> {
        self.locks.stop_jobs();
        let alone = self.is_alone();
        let (votes, vote) =
            self.bruit.read(|node| (is_voter(node, node.id()), vote::still_voter_message(node)));
        let acknowledged = self.bruit.leave(within).inspect_err(|_| self.locks.resume())?;
        Ok(Reply::Left { acknowledged, alone, votes, vote })
    }

    fn leave_permanently(&self, within: Duration, on_timeout: OnTimeout) -> Result<Reply, Refusal> {
        let refused = |rejected| self.bruit.read(|node| vote::refused(node, &rejected));
        let alone = self.is_alone();
        let was_voter = self.bruit.read(|node| is_voter(node, node.id()));

        // The jobs keep running for as long as the member may stay.
        let started = Instant::now();
        if on_timeout == OnTimeout::Stay && !self.bruit.give_up_vote(within).map_err(refused)? {
            return Err(self.bruit.read(vote::stays_message).into());
        }
        let remaining = within.saturating_sub(started.elapsed());

        self.locks.stop_jobs();
        let left =
            self.bruit.leave_permanently(remaining).inspect_err(|_| self.locks.resume()).map_err(refused)?;
        let vote = was_voter.then(|| self.bruit.read(|node| vote::describe_removal(node, left)));
        Ok(Reply::Left { acknowledged: left.acknowledged, alone, votes: left.votes, vote })
    }

    fn is_alone(&self) -> bool {
        self.bruit.live_members().len() <= 1
    }

    fn is_election_disabled(&self) -> bool {
        self.bruit.read(|node| node.config().election.mode == ElectionMode::Off)
    }

    /// The name of a member; empty if the member is unknown.
    pub(crate) fn name_of(&self, id: NodeId) -> String {
        self.bruit.read(|node| node.member(id).map(|member| member.name.into_owned())).unwrap_or_default()
    }

    /// Returns whether the member has a key or a certificate, even if it still accepts unencrypted traffic.
    pub(crate) fn has_encryption(&self) -> bool {
        let has_key =
            |node: &Node| node.keyring().is_some_and(|keys| keys.ids().any(|id| id != KeyId::UNSEALED));
        self.transport.has_tls() || self.bruit.read(has_key)
    }

    pub(crate) fn health(&self) -> HealthView {
        self.bruit
            .read(|node| HealthView::of(node, self.bruit.clock().now()).with_wait(self.wait(node)))
            .with_warnings(&self.health_warnings())
    }

    /// Returns the health warnings: the node's current conditions, and recent non-fatal errors.
    fn health_warnings(&self) -> Vec<HealthWarning> {
        self.with_own_warnings(self.bruit.metrics().warnings)
    }

    fn with_own_warnings(&self, of_driver: Vec<HealthWarning>) -> Vec<HealthWarning> {
        let now = self.bruit.clock().now();
        let mut health_warnings = self.recent.merged_with(of_driver);
        if let Readiness::Unstored(slot) = self.bruit.read(|node| node.readiness(now)) {
            health_warnings.extend(self.recent.overdue_write(slot));
        }
        health_warnings.extend(self.live_config.misplaced_option());
        health_warnings
    }

    pub(crate) fn leader(&self) -> LeaderView {
        self.bruit.read(|node| LeaderView::of(node, self.bruit.clock().now()))
    }

    /// Pings a member without logging the result.
    fn ping_without_logging(&self, id: &str) -> Result<Reply, Refusal> {
        let id = self.find(id)?;
        let member = self.bruit.member(id).ok_or_else(|| format!("{id} is not a known member"))?;

        self.recent.begin_ping(id);
        let response = self.bruit.ping(id, member.addr).map_err(|rejected| {
            self.recent.end_ping(id);
            self.refusal_for(&rejected)
        })?;

        let round_trip = response.ok_or_else(|| format!("{id} did not respond"))?;
        let round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
        Ok(Reply::Pong { member: id.to_string(), addr: member.addr, round_trip_us })
    }

    fn top(&self) -> TopView {
        let leader = |node: &Node| {
            let leadership = node.election().elected();
            if let Leadership::Following { leader, .. } = leadership {
                return Some(node_label(node, leader));
            }
            matches!(leadership, Leadership::Leading { .. }).then(|| node_label(node, node.id()))
        };

        TopView {
            name: self.name_of(self.bruit.id()),
            cluster: self.bruit.read(|node| node.config().cluster.clone()),
            health: self.health(),
            leader: self.bruit.read(leader),
            members: self.member_entries(),
            changes: self.recent.changes(),
            events: self.recent.events(),
        }
    }

    pub(crate) fn members(&self) -> Vec<MemberView> {
        let now = self.bruit.clock().now();
        let view =
            |node: &Node| node.members().map(|member| MemberView::seen_by(node, &member, now)).collect();
        let mut members: Vec<MemberView> = self.bruit.read(view);
        members.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        members
    }

    /// Returns the members. If a member is reported as down only because it has been flapping, its entry
    /// includes the time until it is reported as up.
    pub(crate) fn member_entries(&self) -> Vec<MemberEntryView> {
        let now = self.bruit.clock().now();
        let on_probation: BTreeMap<String, (u64, bool)> = self.bruit.read(|node| {
            let left = |id| Some((id, probation::left_ms(node, id, now)?));
            let left = node.damped_members().filter_map(|member| left(member.id));
            left.map(|(id, left)| (id.to_string(), (left, node.has_bad_link(id)))).collect()
        });

        let listed = |member: MemberView| {
            let (probation_ms, bad_link) = on_probation.get(&member.id).copied().unzip();
            MemberEntryView { member, probation_ms, bad_link: bad_link == Some(true) }
        };
        self.members().into_iter().map(listed).collect()
    }

    fn tags(&self, member: Option<&str>) -> Result<Reply, Refusal> {
        // This member has no record until it knows its address.
        let Some(member) = member else {
            return Ok(Reply::Tags(self.live_config.lock().tags.tags().clone()));
        };

        let id = self.find(member)?;
        let member = self.bruit.member(id).ok_or_else(|| format!("{id} is not a known member"))?;
        Ok(Reply::Tags(member.tags.to_map()))
    }

    /// Changes some of this member's tags. Callers are serialised, so that none undoes another's change.
    fn change_tags(&self, set: BTreeMap<String, String>, unset: &[String]) -> Result<Reply, Refusal> {
        let mut state = self.live_config.lock();
        let me = self.bruit.me().ok_or("this member has not started yet")?;
        let mut tags = me.tags.to_map();
        if let Some(key) = unset.iter().find(|key| !tags.contains_key(*key)) {
            return Err(format!("this member has no tag {}", quoted(key)).into());
        }

        tags.retain(|key, _| !unset.contains(key));
        tags.extend(set);
        let tags = state.tags.with_tags(tags);
        match state.set_tags(tags, &self.bruit).map_err(|rejected| self.refusal_for(&rejected))? {
            None => Ok(Reply::Done {}),
            Some(warning) => Err(format!("the tags were set, but {warning}").into()),
        }
    }

    /// Lists the literal seeds, followed by the DNS names and the peers file with their resolved addresses.
    fn peers(&self) -> Vec<PeerView> {
        let sources = self.bruit.sources();
        let configured = self.live_config.lock().seeds();
        let local = self.bruit.local_addr();

        let is_reachable = |addr: &SocketAddr| {
            addr.is_ipv4() == local.is_ipv4() || local.is_ipv6() && local.ip().is_unspecified()
        };
        let responders: Vec<_> = self.bruit.read(|node| node.seed_members().collect());
        let members = |addrs: &[SocketAddr]| {
            responders.iter().filter(|(addr, _)| addrs.contains(addr)).map(|(_, id)| id.to_string()).collect()
        };
        let view = |peer: &String, from: &str, addrs: Vec<SocketAddr>| PeerView {
            peer: peer.clone(),
            from: from.to_owned(),
            unreachable: !addrs.is_empty() && !addrs.iter().any(is_reachable),
            members: members(&addrs),
            addrs,
        };

        let literal = configured.iter().filter(|seed| sources.iter().all(|source| source.text != **seed));
        let seeds = literal.map(|seed| view(seed, "given", seed.parse().into_iter().collect()));
        let sourced = sources.iter().map(|source| {
            let from = if configured.contains(&source.text) { "given" } else { "peers file" };
            view(&source.text, from, source.addrs.clone())
        });
        seeds.chain(sourced).collect()
    }

    /// Resolves a member name, or parses an id such as `n42` or `42`. The id need not belong to a known
    /// member.
    pub(crate) fn find(&self, text: &str) -> Result<NodeId, Refusal> {
        let named = self.bruit.read(|node| node.member_by_name(text).map(|member| member.id));
        let number = || text.strip_prefix('n').unwrap_or(text).parse().ok().map(NodeId);
        named.or_else(number).ok_or_else(|| {
            let text = quoted(text);
            format!("{text} is neither a member name nor an id such as n42; has it joined yet?").into()
        })
    }

    fn ping(&self, member: &str, addr: Option<SocketAddr>) -> Result<Reply, Refusal> {
        let id = self.find(member)?;
        let (label, known) = self.bruit.read(|node| {
            (
                node_label(node, id),
                node.member(id).map(|member| (member.addr, probation::state_of(node, &member))),
            )
        });
        let addr = addr
            .or(known.map(|(addr, _)| addr))
            .ok_or_else(|| format!("{label} is not a known member; pass its address as well"))?;

        match self.bruit.ping(id, addr).map_err(|rejected| self.refusal_for(&rejected))? {
            Some(round_trip) => {
                let round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
                Ok(Reply::Pong { member: label, addr, round_trip_us })
            }
            None => {
                let state = known
                    .map_or_else(String::new, |(_, state)| format!("; this member considers it {state}"));
                Err(format!("{label} at {addr} did not respond to 3 pings{state}").into())
            }
        }
    }

    pub(crate) fn stats(&self) -> Metrics {
        // The agent's warnings quote its own log, and include those of its hooks.
        let mut metrics = self.bruit.metrics();
        metrics.warnings = self.with_own_warnings(metrics.warnings);
        metrics
    }

    fn why(&self, member: &str) -> Result<Reply, Refusal> {
        let id = self.find(member)?;
        let now = self.bruit.clock().now();
        let health_warnings = if id == self.bruit.id() { self.health_warnings() } else { Vec::new() };

        self.bruit.read(|node| match node.why_down(id).filter(|_| !node.has_bad_link(id)) {
            Some(report) => Ok(Reply::Why(DownReasonView::of(node, id, report, now))),
            None => {
                let label = node_label(node, id);
                if let Some(note) = probation::note(node, id, now) {
                    return Err(note.into());
                }

                let clock_skew =
                    if id == node.id() { None } else { warnings::clock_ahead(node, id, calendar_nanos()) };
                let notes = health_warnings.into_iter().map(|concern| concern.text).chain(clock_skew);
                let notes: String = notes.map(|text| format!("; {text}")).collect();

                let text = match node.member(id).map(|member| member.state) {
                    Some(MemberState::Down) => {
                        format!("{label} is down, but the reason is no longer recorded")
                    }
                    Some(state) => format!("{label} is not down: its state is {}{notes}", state_name(state)),
                    None => format!("{label} is not a known member"),
                };
                Err(text.into())
            }
        })
    }
}
