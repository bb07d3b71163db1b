//! Health warnings: conditions that need an operator's attention although the member is healthy.

mod capacity;
mod changes;
mod id;
mod recent;
pub mod registers;

use std::cmp::Reverse;
use std::path::Path;
use std::time::Duration;

use bruit_core::election::Leadership;
use bruit_core::election::{StartupWait, WaitReason};
use bruit_core::quorum::{FirstRoster, NodeStatus, Roster};
use bruit_core::requests::ShardRequest;
use bruit_core::sorted::SortedSet;
use bruit_core::text::quoted;
use bruit_core::{ElectionMode, Member, Node, NodeId, Phase, Readiness, Time};
use serde::{Deserialize, Serialize};

pub(crate) use capacity::refused_join;
pub(crate) use changes::WarningChanges;
pub use id::WarningId;
pub(crate) use recent::RecentWarnings;
pub use recent::warning_id;

use crate::base::text::{harmless, node_label, span};
use crate::options::voter_list_flaw;

/// A member warns if another member's wall clock is ahead of the local clock by more than this.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
/// A member warns about a shard whose task has not asked for its waiting requests for this long.
const STUCK_AFTER: Duration = ShardRequest::TIMEOUT;
/// The maximum number of peers that a warning's message names.
const NAMED_PEERS_MAX: usize = 3;

/// The prefix of the warning that not all `--voters` are alive to create the first roster.
const NO_VOTERS_YET: &str = "there are no voters yet";

/// A condition that needs an operator's attention, although the member may be ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HealthWarning {
    /// The category, such as `disk`. Alert rules may depend on it.
    pub kind: String,
    /// The description and the remedy, which may change between releases.
    pub text: String,
    /// The names of all affected peers, in a warning of the kind `congestion` or `mtu`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<String>,
    /// The condition. Match on it instead of the text.
    #[serde(default, skip_serializing_if = "WarningId::is_unknown")]
    pub id: WarningId,
}

impl HealthWarning {
    #[doc(hidden)]
    #[must_use]
    pub fn new(id: WarningId, text: String) -> Self {
        Self { kind: id.kind().to_owned(), text, peers: Vec::new(), id }
    }
}

/// Returns the warnings that follow from the node's state. `voter_names` are the configured voters.
pub fn of(node: &Node, now: Time, wall_nanos: u64, voter_names: &[String]) -> Vec<HealthWarning> {
    let latest = node.live_members().max_by_key(|member| member.incarnation.epoch).map(|member| member.id);
    let clock = ignored_clock(wall_nanos).or_else(|| clock_ahead(node, latest?, wall_nanos));

    // The readiness of an unconfirmed voter already gives the same reason, but names no stale member.
    let is_repetition =
        node.readiness(now) == Readiness::Unconfirmed && node.quorum().displaced_roster().is_none();
    let election = blocked_election(node, now).filter(|_| !is_repetition);

    let warnings = [
        election.map(|text| HealthWarning::new(WarningId::ElectionBlocked, text)),
        clock.map(|text| HealthWarning::new(WarningId::ClockSkew, text)),
        replication(node, now),
        congestion(node, now),
        lag(node, now),
        timed_out_sync(node),
        bad_link(node, now),
        small_mtu(node),
        mixed_layers(node),
        reduced_voters(node),
        voters(node, voter_names),
        unseen_voters(node, now),
        roster_without_leases(node),
        other_leases(node),
        long_wait(node, now).map(|text| HealthWarning::new(WarningId::LongWait, text)),
        shards_without_voters(node, now, voter_names),
        diskless_voter(node),
        stuck_shards(node, now),
    ];
    warnings
        .into_iter()
        .flatten()
        .chain(capacity::warning(node))
        .chain(registers::warnings(node, now))
        .collect()
}

/// Returns a warning if this member has accepted writes that are not replicated to any other member.
fn replication(node: &Node, now: Time) -> Option<HealthWarning> {
    let stall = span(node.replication_stall(now)?);
    let text = format!(
        "replication stalled: writes have reached no other member for {stall}, and are lost if this member \
         fails; check the network for loss of large datagrams (`mtu`), and `broadcast.rate_bytes_max`"
    );
    Some(HealthWarning::new(WarningId::ReplicationStalled, text))
}

/// The warning that this member has more data for some peers than they can receive.
fn congestion(node: &Node, now: Time) -> Option<HealthWarning> {
    let peers: Vec<_> =
        node.congested_peers(now).map(|(id, duration)| (node_label(node, id), duration)).collect();

    // A single congested path is more likely due to its receiver.
    let has_thin_uplink = peers.len() > 1 && node.is_forwarding();
    let mut warning = congestion_of(peers)?;
    if has_thin_uplink {
        warning.text += ". This member forwards for others: if its uplink is too thin for that, raise the senders' \
                         `broadcast.first` to a fanout that covers all members";
    }
    Some(warning)
}

pub(crate) fn congestion_of(mut peers: Vec<(String, Duration)>) -> Option<HealthWarning> {
    peers.sort_by_key(|(_, duration)| Reverse(*duration));
    let longest = span(peers.first()?.1);
    let peers: Vec<String> = peers.into_iter().map(|(name, _)| name).collect();

    let text = format!(
        "congestion: broadcasts and writes to {} have been backlogged for {longest}; send less, or check the \
         link and the receiver's CPU",
        list_peers(&peers)
    );
    Some(HealthWarning { peers, ..HealthWarning::new(WarningId::Congestion, text) })
}

/// Returns a warning if this member has been behind the others for a long time.
fn lag(node: &Node, now: Time) -> Option<HealthWarning> {
    let lag = span(node.replication_lag(now)?);
    let text = format!(
        "lag: this member has been catching up on broadcasts or writes for {lag}, so its reads may be \
         outdated; check its link and CPU, or send less"
    );
    Some(HealthWarning::new(WarningId::Lag, text))
}

/// Returns a warning while this member may lack the keys of the member from which its initial sync was
/// fetching.
fn timed_out_sync(node: &Node) -> Option<HealthWarning> {
    let source = node_label(node, node.kv().timed_out_source()?);
    let text = format!(
        "initial KV sync timed out: this member may lack keys that {source} has; start that member if it is down, \
         and check the direct link to it and `store.quota_bytes`. If it is gone permanently, `bruit force-leave` \
         ends this warning"
    );
    Some(HealthWarning::new(WarningId::KvSyncTimedOut, text))
}

/// Returns a warning while this member reports that its own link is bad.
fn bad_link(node: &Node, now: Time) -> Option<HealthWarning> {
    let report = node.bad_link()?;
    let text = format!(
        "bad link: this member was suspected {} times in {} while its own probes got no response; check this host's \
         network for packet loss. The report ends in {} unless that happens again",
        report.incidents,
        span(now.since(report.since)),
        span(report.until.since(now))
    );
    Some(HealthWarning::new(WarningId::BadLink, text))
}

/// Returns a warning if the paths to some peers drop long datagrams.
fn small_mtu(node: &Node) -> Option<HealthWarning> {
    let peers: Vec<String> = node.small_mtu_peers().map(|id| node_label(node, id)).collect();
    if peers.is_empty() {
        return None;
    }

    let text = format!(
        "small MTU: the network drops long datagrams to {}, but delivers short ones; set `mtu` to 1200 on all \
         members",
        list_peers(&peers)
    );
    Some(HealthWarning { peers, ..HealthWarning::new(WarningId::SmallMtu, text) })
}

/// Returns a warning if only some members have the data layer.
fn mixed_layers(node: &Node) -> Option<HealthWarning> {
    let peers: Vec<String> = node.mixed_layers().map(|id| node_label(node, id)).collect();
    if peers.is_empty() {
        return None;
    }

    let layers = if node.layers().has_data() { "only membership" } else { "more than membership" };
    let text = format!(
        "mixed layers: {layers} runs on {}; a member with only membership delays the broadcasts and writes of the \
         others, so give it Layers::DATA",
        list_peers(&peers)
    );
    Some(HealthWarning { peers, ..HealthWarning::new(WarningId::MixedLayers, text) })
}

/// Returns a warning if the roster gives votes to members that cannot vote.
fn reduced_voters(node: &Node) -> Option<HealthWarning> {
    let peers = voter_labels(node, |id| !node.can_vote(id) && !node.lacks_disk(id))?;
    let text = format!(
        "voter without coordination: the vote of {} counts as down; start each voter with Layers::ALL, or remove it \
         from the roster",
        list_peers(&peers)
    );
    Some(HealthWarning { peers, ..HealthWarning::new(WarningId::VoterWithoutCoordination, text) })
}

/// Returns a warning if the tasks of some shards take no requests.
fn stuck_shards(node: &Node, now: Time) -> Option<HealthWarning> {
    let stuck: Vec<_> = node.requests().unserved(now).filter(|(.., time)| *time >= STUCK_AFTER).collect();
    let longest = span(stuck.iter().map(|(.., time)| *time).max()?);
    let shards: Vec<_> =
        stuck.iter().map(|(set, shard, _)| format!("shard {shard} of {}", quoted(set))).collect();

    let text = format!(
        "shard takes no requests: {} for up to {longest}; the task hangs or never calls `next_request`, so give \
         its work a timeout",
        list_peers(&shards)
    );
    Some(HealthWarning::new(WarningId::StuckShards, text))
}

/// The warning that the runtime of the shards' and singletons' tasks has not run them for this long.
pub(crate) fn blocked_runtime(time: Duration) -> HealthWarning {
    let text = format!(
        "runtime blocked: the tasks of this member's shards or singletons have not run for {}; move blocking work \
         to `spawn_blocking`, and see `Builder::give_up_if_blocked`",
        span(time)
    );
    HealthWarning::new(WarningId::RuntimeBlocked, text)
}

/// The warning that the state directory has a copy of the registers that was replaced.
pub(crate) fn register_archive() -> HealthWarning {
    let text = "registers archived: the state directory has a replaced copy, which may contain writes that the \
                cluster has lost; inspect it with `bruit archived`, and then move registers*.replaced-* elsewhere";
    HealthWarning::new(WarningId::RegisterArchive, text.to_owned())
}

/// The warning that this member cannot tell its state directory from a restored backup.
pub(crate) fn unrecognised_copies() -> HealthWarning {
    let text = "backups unrecognised: the file system of the state directory gives no birth times, so a restored copy \
                would be trusted, and could lose writes; use ext4, XFS or Btrfs, or see docs/recovery.md#backup-and-restore";
    HealthWarning::new(WarningId::CopiesUnrecognised, text.to_owned())
}

/// The warning that the state directory `dir` has the KV keys of an earlier generation.
pub(crate) fn kv_archive(dir: &Path, tag: &str, keys: usize) -> HealthWarning {
    let keys = if keys == 1 { "1 key".to_owned() } else { format!("{keys} keys") };
    let dir = shell_word(&dir.to_string_lossy());
    let text = format!(
        "KV keys archived: the state directory has {keys} of an earlier cluster with this name, which may be the only \
         copy; to restore what this cluster lacks, run `bruit archived --state {dir} --kv {tag} | bruit kv import \
         --if-absent -`; to end this warning, move kv*.{tag}.slot elsewhere"
    );
    HealthWarning::new(WarningId::KvArchive, harmless(&text))
}

/// Quotes a text if a shell would split or expand it.
fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|char| char.is_alphanumeric() || "/._-".contains(char));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r#"'"'"'"#)) }
}

/// Returns the reason why a member is not ready, as a warning for the log. Other events already log the quorum,
/// the disk and the waits of a normal start.
pub(crate) fn lasting_unreadiness(readiness: Readiness) -> Option<HealthWarning> {
    let needs_attention = matches!(
        readiness,
        Readiness::Isolated { .. }
            | Readiness::Unanswered
            | Readiness::NotAdmitted
            | Readiness::Unconfirmed
            | Readiness::NotVoting
            | Readiness::VotesIgnored
    );
    needs_attention.then(|| HealthWarning::new(WarningId::NotReady, readiness.to_string()))
}

/// Returns a warning if the roster names voters that this member has never seen.
fn unseen_voters(node: &Node, now: Time) -> Option<HealthWarning> {
    // A member that has just started, or is leaving, knows too little about the others.
    let quorum = node.quorum();
    let has_settled =
        node.phase() == Phase::Running && now.since(quorum.since()) >= node.config().quorum.timeout;
    let roster = quorum.roster().filter(|_| has_settled && node.is_joined() && !quorum.is_unverified())?;

    let unseen = quorum.nodes().filter(|listed| {
        listed.seat.voter && listed.status == NodeStatus::NeverSeen && roster.is_active(&listed.seat.domain)
    });
    let mut names: Vec<_> = unseen.map(|listed| harmless(&listed.seat.name)).collect();
    names.sort();

    (!names.is_empty()).then(|| {
        let text = format!(
            "voter never seen: this member has not heard of {} since its own start, so that vote counts as down; \
             start the voter, or check its name",
            list_peers(&names)
        );
        HealthWarning::new(WarningId::VoterNotSeen, text)
    })
}

/// Names the first peers, and counts the others.
fn list_peers(peers: &[String]) -> String {
    let (named, others) = peers.split_at(peers.len().min(NAMED_PEERS_MAX));
    let named = named.join(", ");
    if others.is_empty() { named } else { format!("{named} and {} more", others.len()) }
}

/// Returns a warning if `--voters` cannot create the roster yet, or differs from the existing roster.
pub fn voters(node: &Node, names: &[String]) -> Option<HealthWarning> {
    if names.is_empty() {
        return None;
    }

    let quorum = node.quorum();
    if quorum.roster().is_none()
        && let Some(flaw) = voter_list_flaw(names)
    {
        let list = harmless(&names.join(", "));
        return Some(HealthWarning::new(
            WarningId::NoVotersYet,
            format!("{NO_VOTERS_YET}: {flaw}; the list is {list}"),
        ));
    }

    let (id, text) = match quorum.first_roster(names) {
        FirstRoster::Waits(missing) => {
            let local_name = node.me().map(|me| me.name.into_owned()).unwrap_or_default();
            let hint = if local_name.is_empty() || names.contains(&local_name) {
                String::new()
            } else {
                format!("; if this member, {}, should be a voter, check --name", harmless(&local_name))
            };
            let missing = harmless(&missing.join(", "));
            let text = format!(
                "{NO_VOTERS_YET}: all of --voters must run once, unless you create the roster with `bruit roster set`; missing: {missing}{hint}"
            );
            (WarningId::NoVotersYet, text)
        }
        FirstRoster::Exists if quorum.roster().is_none() => {
            let text = "waiting for another member's roster, which may be stale: run `bruit status` on the other members";
            (WarningId::RosterAwaited, text.to_owned())
        }
        FirstRoster::Exists => {
            let roster_voters =
                quorum.nodes().filter(|node| node.seat.voter).map(|node| node.seat.name.as_str());
            let roster_voters: SortedSet<_> = roster_voters.collect();
            let is_same = roster_voters == names.iter().map(String::as_str).collect();
            if is_same {
                return None;
            }

            let roster_voters: Vec<_> = roster_voters.into_iter().map(harmless).collect();
            let roster = if quorum.is_copy() {
                "the roster of a backup, which may be outdated; its"
            } else {
                "the roster, which takes precedence; the"
            };
            let remedy = if quorum.is_copy() {
                ""
            } else {
                "; change them with `bruit roster add` or `bruit roster remove`"
            };
            let text =
                format!("--voters differs from {roster} voters are {}{remedy}", roster_voters.join(", "));
            (WarningId::VotersDiffer, text)
        }
        FirstRoster::Own(_) | FirstRoster::Other(_) | _ => return None,
    };
    Some(HealthWarning::new(id, text))
}

/// Returns a warning if this voter grants leases, but its roster was made as if it did not. An earlier release
/// may have stored such a roster.
fn roster_without_leases(node: &Node) -> Option<HealthWarning> {
    let is_unleased = node.quorum().roster().is_some_and(|roster| !roster.leased);
    let grants_leases = node.config().election.mode == ElectionMode::Lease && node.quorum().votes(node.id());

    (is_unleased && grants_leases).then(|| {
        let text = "roster without leases: locks, shards and registers are disabled, although this voter grants \
                    leases; run `bruit roster set` again";
        HealthWarning::new(WarningId::RosterWithoutLeases, text.to_owned())
    })
}

/// Returns a warning if running voters have other lease settings than this member.
fn other_leases(node: &Node) -> Option<HealthWarning> {
    let roster = node.quorum().roster().filter(|roster| roster.leased)?;
    let voters = roster.nodes.iter().filter(|(id, seat)| seat.voter && node.is_live(**id)).map(|(id, _)| *id);
    let peers: Vec<String> =
        voters.filter(|id| node.election().has_other_lease(*id)).map(|id| node_label(node, id)).collect();
    if peers.is_empty() {
        return None;
    }

    let effect = if node.quorum().votes(node.id()) {
        "such voters ignore each other's votes"
    } else {
        "this member's locks follow the shorter lease"
    };
    let text = format!(
        "leases differ: `election.lease` or `election.drift_ppm` has another value on {}, and {effect}; give all \
         members the same preset and settings",
        list_peers(&peers)
    );
    Some(HealthWarning { peers, ..HealthWarning::new(WarningId::LeasesDiffer, text) })
}

/// Returns a warning if the roster gives votes to members that refuse to vote without a state directory.
fn diskless_voter(node: &Node) -> Option<HealthWarning> {
    let peers = voter_labels(node, |id| node.lacks_disk(id))?;
    let text = format!(
        "diskless voter: the vote of {} counts as down, because a voter needs a state directory; restart it with \
         --state or BRUIT_STATE",
        list_peers(&peers)
    );
    Some(HealthWarning { peers, ..HealthWarning::new(WarningId::DisklessVoter, text) })
}

/// Returns the labels of the roster's voters that satisfy a condition, if there are any.
fn voter_labels(node: &Node, condition: impl Fn(NodeId) -> bool) -> Option<Vec<String>> {
    let voters = node.quorum().roster()?.nodes.iter().filter(|(_, seat)| seat.voter).map(|(id, _)| *id);
    let labels: Vec<String> = voters.filter(|id| condition(*id)).map(|id| node_label(node, id)).collect();
    (!labels.is_empty()).then_some(labels)
}

/// Describes a wait that a voter's longer lease causes, and what an operator can safely do about it.
#[must_use]
pub fn long_wait(node: &Node, now: Time) -> Option<String> {
    let wait = node.long_wait(now)?;
    let time = span(wait.remaining);
    let voter = wait.voter.map_or_else(|| "another voter".to_owned(), |id| node_label(node, id));

    // Restarts make the voters forget the longer lease, which is safe only if it has granted no lock.
    let is_used = node.election().has_seen_longer_lease_used();
    let remedy = if is_used {
        "A voter has led under it, so only waiting is safe"
    } else {
        "Only waiting is safe, unless no majority of any roster has ever run with it; for that case, see \
         docs/operations.md#correct-a-mistyped-lease"
    };

    Some(match (wait.reason, wait.former_lease) {
        (WaitReason::Abstention, Some(former)) => format!(
            "long wait: {voter} abstains for another {time}, because it has voted under a lease of {}, whose locks may \
             still be held; only waiting is safe, so stop no other voter meanwhile",
            span(former)
        ),
        (WaitReason::Abstention, None) if is_used => format!(
            "long wait: this voter abstains for another {time}, because a voter has led under the longer lease of \
             {voter}; to shorten that lease, see docs/operations.md#reduce-the-lease-duration"
        ),
        (WaitReason::Abstention, None) => format!(
            "long wait: this voter abstains for another {time}, because {voter} has a longer lease; if that is a \
             mistake, restart {voter} with the right value, which ends the abstention; new locks can then still wait for five \
             of the longer leases"
        ),
        (WaitReason::AbstainingVoter, _) => format!(
            "long wait: there is no leader, and {voter} abstains for another {time}; start the voters that are down, or \
             run `bruit health` on {voter} for the cause"
        ),
        _ => format!(
            "long wait: no new locks or shards for up to {time}, because {voter} has or had a longer lease, whose locks \
             may still be held. If it still has that lease, correct it, or the next election waits again. {remedy}"
        ),
    })
}

/// Returns a warning if a shard set is open, although nothing will ever grant its shards.
fn shards_without_voters(node: &Node, now: Time, voter_names: &[String]) -> Option<HealthWarning> {
    let expects_voters = !voter_names.is_empty()
        || node.quorum().roster().is_some()
        || node.config().election.mode == ElectionMode::Lease;

    (!expects_voters && node.readiness(now).is_ready() && node.open_shards().next().is_some()).then(|| {
        let text = "shards need voters: a shard set is open, but the cluster has no voters, so no member gets a shard; \
                    give all members the same BRUIT_VOTERS";
        HealthWarning::new(WarningId::ShardsWithoutVoters, text.to_owned())
    })
}

/// Describes how long a wait lasts, and why.
#[must_use]
pub fn describe_wait(wait: StartupWait) -> String {
    let time = span(wait.remaining);
    if let Some(former) = wait.former_lease {
        return format!(
            "this voter abstains for {time}, because its lease settings were reduced, and locks of the former lease of \
             {} may still be held",
            span(former)
        );
    }

    match wait.reason {
        WaitReason::Abstention => {
            format!("this voter abstains for {time}, because it may have granted a lease before its start")
        }
        WaitReason::FirstRoster => format!(
            "no roster for up to {time}, because new voters wait for members that remember an earlier one; the first \
             lock follows about four leases later"
        ),
        WaitReason::UnknownLocks => format!(
            "no new locks or shards for up to {time}, because the voters do not know which are still held"
        ),
        WaitReason::UnclaimedLocks | _ => format!(
            "some locks or shards stay reserved for up to {time}, because their holders have not contacted the new \
             leader; to avoid this, stop the holders before or together with the voters, or use a shorter TTL"
        ),
    }
}

/// Explains why the running voters elect no leader, if the cause is known.
pub fn blocked_election(node: &Node, now: Time) -> Option<String> {
    unconfirmed_warning(node, now)
        .or_else(|| no_candidates_warning(node))
        .or_else(|| stalled_election(node, now))
}

/// Returns a warning if a majority of the voters has elected no leader for too long, whatever the cause.
fn stalled_election(node: &Node, now: Time) -> Option<String> {
    let stall = span(node.election().stall(now)?);
    Some(format!(
        "election stalled: a majority of the voters is up, but has had no leader for {stall}; run `bruit health` on \
         each voter"
    ))
}

/// Returns a warning if the local wall clock is so far ahead that the node ignores it.
fn ignored_clock(wall_nanos: u64) -> Option<String> {
    (wall_nanos >= bruit_core::limits::WALL_CLOCK_END).then(|| {
        "wall clock ignored: this host's clock is past January 2043, so this member's KV writes can lose against \
         concurrent ones; correct the clock"
            .to_owned()
    })
}

/// Returns a warning if there is no leader while members wait for the confirmation of their rosters.
pub fn unconfirmed_warning(node: &Node, now: Time) -> Option<String> {
    if node.election().elected() != Leadership::Vacant {
        return None;
    }

    // During the wait after a start, an unconfirmed voter is no sign of a fault.
    let is_blocked = node.quorum().needs_unconfirmed_voters() && node.readiness(now) != Readiness::Abstaining;

    // Every new cluster passes through this state, and its operator must not be told to force anything.
    let remedy = if now.since(node.quorum().since()) < node.config().election.lease * 2 {
        "That is normal just after a start".to_owned()
    } else {
        format!("If this persists, {}", unconfirmed_remedy(node))
    };
    is_blocked.then(|| {
        format!("roster unconfirmed: members that may have lost a later one do not vote yet. {remedy}")
    })
}

/// Returns what an operator can do about an unconfirmed roster. A recovery can lose writes, so it comes last.
#[must_use]
pub fn unconfirmed_remedy(node: &Node) -> String {
    if let Some((member, roster)) = node.quorum().displaced_roster()
        && !node.quorum().matches_named_voters()
    {
        return displaced_remedy(node, member, roster);
    }

    // A list that follows an outdated roster would start a second cluster.
    let list = if node.quorum().matches_named_voters() {
        String::new()
    } else if node.quorum().is_copy() {
        "this member's directory is a backup, which may be outdated: give it seeds in the present cluster, and name that \
         cluster's voters in BRUIT_VOTERS. Then "
            .to_owned()
    } else {
        let voters = voter_labels(node, |_| true).unwrap_or_default().join(",");
        format!(
            "this member's list of voters is missing or outdated, or its roster is: only if the roster has the present \
             voters, restart them with BRUIT_VOTERS={voters}. Then "
        )
    };
    format!(
        "{list}check that all voters run and reach each other. Only if half or more of them are lost, wiped or restored, \
         and one cannot return, stop the wiped ones, and run `bruit recover` with the names of the intact and restored ones"
    )
}

/// Returns the remedy if `member` has supplied a roster that displaces the confirmed one, and that nobody can confirm.
fn displaced_remedy(node: &Node, member: NodeId, confirmed: &Roster) -> String {
    let member = node_label(node, member);
    let supplied = voter_labels(node, |_| true).unwrap_or_default().join(", ");
    let voters = confirmed.nodes.values().filter(|seat| seat.voter).map(|seat| harmless(&seat.name));
    let mut voters: Vec<_> = voters.collect();
    voters.sort();

    format!(
        "{member} is probably stale: its roster has the voters {supplied}, and may be from before their disks were lost. \
         If they are the present voters, correct the list of voters, and start and connect them. Otherwise stop {member} and the former voters, and run \
         `bruit recover {}`",
        voters.join(" ")
    )
}

/// Returns a warning if there is no leader because all candidates have resigned.
fn no_candidates_warning(node: &Node) -> Option<String> {
    let is_vacant = matches!(node.election().elected(), Leadership::Vacant);
    let has_elections = node.config().election.mode != ElectionMode::Off;
    let is_running = node.phase() == Phase::Running;
    (is_running && has_elections && is_vacant && !node.election().has_candidate()).then(|| {
        "no election candidates: all members have resigned; run `bruit elect` on one of them".to_owned()
    })
}

/// Returns a warning if a member's wall clock is ahead of the local clock. The evidence is an epoch (the
/// member's start time) that lies in the future.
pub fn clock_ahead(node: &Node, id: NodeId, wall_nanos: u64) -> Option<String> {
    let Member { incarnation, .. } = node.member(id)?;
    let ahead = Duration::from_nanos(incarnation.epoch)
        .checked_sub(Duration::from_nanos(wall_nanos))
        .filter(|ahead| *ahead > CLOCK_SKEW_MAX)?;
    let name = node_label(node, id);
    let ahead = span(ahead);
    Some(format!(
        "clock skew: the wall clock of {name} is {ahead} ahead of this host's; check both clocks, unless \
         that clock has already been corrected"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn congestion_warning_lists_the_peers_that_have_been_congested_longest() {
        let peers = (5..10).map(|secs| (format!("web-{secs}"), Duration::from_secs(secs)));
        let warning = congestion_of(peers.collect()).expect("peers are congested");

        assert!(warning.text.contains("to web-9, web-8, web-7 and 2 more have"), "{}", warning.text);
        assert_eq!(warning.peers.len(), 5);
        assert_eq!(congestion_of(Vec::new()), None);
    }

    #[test]
    fn empty_peer_list_is_omitted_from_the_json_of_a_warning() {
        let json = r#"{"kind":"disk","text":"full"}"#;
        let warning: HealthWarning = serde_json::from_str(json).expect("`peers` is optional");
        assert_eq!(serde_json::to_string(&warning).expect("plain data"), json);
    }
}
