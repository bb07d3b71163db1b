//! Shard sets, as the member maps describe them.

use bruit::core::shards::Participant;
use bruit::core::{MemberState, Node};
use bruit::internal::metrics::gauges::{shard_count_source, unowned};
use serde::{Deserialize, Serialize};

use crate::base::format::state_name;
use crate::base::label::{harmless, label, quoted};
use crate::base::table::table;
use crate::protocol::Reply;

/// A shard set and its participants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardSetView {
    name: String,
    /// The number of shards that is in use.
    count: u16,
    /// The shards that no Alive or Suspect member owns.
    unowned: Vec<u16>,
    participants: Vec<ParticipantView>,
    /// The wait that delays their owners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    wait: Option<String>,
}

/// A member that has opened a shard set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ParticipantView {
    id: String,
    name: String,
    state: String,
    count: u16,
    weight: u16,
    owned: Vec<u16>,
    awaited: Vec<u16>,
}

/// The shard of a key, and the member to which requests for it should be sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardOwnerView {
    shard: u16,
    owner: Option<ParticipantView>,
}

/// Describes all sets, one set, or the owner of a key in one set.
pub(crate) fn read(
    node: &Node,
    name: Option<&str>,
    key: Option<&str>,
    wait: Option<&str>,
) -> Result<Reply, String> {
    let view = |participant: &Participant| ParticipantView::of(node, participant);
    let mut sets = Vec::new();
    for name in name.map_or_else(|| node.shard_set_names(), |name| vec![name]) {
        let all = node.shard_participants(name);
        let shard_count_source = shard_count_source(&all).ok_or_else(|| {
            format!(
                "unknown shard set {}: no member has it open; `bruit shards` lists the sets",
                quoted(name)
            )
        })?;

        let serving = || all.iter().filter(|participant| participant.count == shard_count_source.count);
        if let Some(shard) = key.map(|key| shard_count_source.shard_of(key)) {
            let owner = serving()
                .filter(|participant| participant.owned.contains(&shard))
                .max_by_key(|participant| participant.state.is_live());
            return Ok(Reply::ShardOwner(ShardOwnerView { shard, owner: owner.map(view) }));
        }

        let unowned = unowned(&all, shard_count_source.count);
        let mut participants: Vec<_> = all.iter().map(view).collect();
        participants.sort_by(|a, b| a.name.cmp(&b.name));
        sets.push(ShardSetView {
            name: name.to_owned(),
            count: shard_count_source.count,
            wait: wait.filter(|_| !unowned.is_empty()).map(str::to_owned),
            unowned,
            participants,
        });
    }
    Ok(Reply::Shards(sets))
}

impl ParticipantView {
    fn of(node: &Node, participant: &Participant) -> Self {
        Self {
            id: participant.id.to_string(),
            name: node.member(participant.id).map(|member| member.name.into_owned()).unwrap_or_default(),
            state: state_name(participant.state).to_owned(),
            count: participant.count,
            weight: participant.weight,
            owned: participant.owned.clone(),
            awaited: participant.awaited.clone(),
        }
    }

    fn row(&self, count: u16) -> [String; 6] {
        // Show no share for a failed member. Its record is stale, and still lists shards that other members
        // have taken over.
        let is_live =
            [MemberState::Alive, MemberState::Suspect].map(state_name).contains(&self.state.as_str());
        let owned = if is_live { self.owned.len() } else { 0 };

        let note = match self.awaited.len() {
            _ if !is_live => format!("last owned {}", self.owned.len()),
            _ if self.count != count => format!("different shard count: {}", self.count),
            0 => String::new(),
            awaited => format!("waiting for {awaited} more"),
        };
        let weight = self.weight.to_string();
        let share = format!("{}%", owned * 100 / usize::from(self.count.max(1)));
        [label(&self.name, &self.id), self.state.clone(), weight, owned.to_string(), share, note]
    }
}

/// The text of `bruit shards`: a heading and a table for each set.
pub(crate) fn shards_text(sets: &[ShardSetView]) -> String {
    let text = |ShardSetView { name, count, unowned, participants, wait }: &ShardSetView| {
        let rows: Vec<_> = participants.iter().map(|participant| participant.row(*count)).collect();
        let table = table(["MEMBER", "STATE", "WEIGHT", "SHARDS", "SHARE", "NOTE"], &rows);
        let owners = match unowned.len() {
            0 => "all owned".to_owned(),
            len => format!("{len} without a live owner: {}", ranges(unowned)),
        };
        let wait = wait.as_ref().map(|wait| format!("; {wait}")).unwrap_or_default();
        format!("{}: {count} shards, {owners}{wait}\n{table}", harmless(name))
    };
    let texts: Vec<_> = sets.iter().map(text).collect();
    if texts.is_empty() { "no member has a shard set open\n".to_owned() } else { texts.join("\n") }
}

/// The text of `bruit shards NAME --key KEY`.
pub(crate) fn owner_text(ShardOwnerView { shard, owner }: &ShardOwnerView) -> String {
    match owner {
        Some(owner) => format!("shard {shard}: {} ({})\n", label(&owner.name, &owner.id), owner.state),
        None => format!("shard {shard}: no owner\n"),
    }
}

/// Formats ascending numbers, such as `0-2, 7`.
fn ranges(shards: &[u16]) -> String {
    let runs = shards.chunk_by(|a, b| a.checked_add(1) == Some(*b)).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    runs.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_member_is_shown_without_shards() {
        let failed = ParticipantView {
            id: "n1".to_owned(),
            name: "a".to_owned(),
            state: "down".to_owned(),
            count: 4,
            weight: 1,
            owned: vec![0, 1],
            awaited: vec![2],
        };
        assert_eq!(failed.row(4), ["a", "down", "1", "0", "0%", "last owned 2"]);
    }
}
