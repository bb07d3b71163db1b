//! CM11: one observer's notices about one member, which may be the observer itself, follow this grammar:
//! `Up`, then any of `Suspected`, `Refuted`, `Updated` and `Restarted`, then `Down` or `Left`, then `Up`
//! again or `Forgotten`. No notice is missing or repeated. `Restarted` has a new boot number, `Updated` keeps
//! the boot number, and the last notice matches the view.

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Admission, Command, Member, MemberChange, MemberState, NodeId};

use crate::base::{Index, hash_bytes, mix};
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Memory, Violation};

/// The content of an observer's latest notice about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Told {
    state: MemberState,
    boot: u64,
    /// The digest of the address, the name, the zone, the metadata and the tags.
    content: u64,
}

impl Told {
    fn of(member: &Member<'_>) -> Self {
        let Member { name, addr, zone, meta, tags, .. } = member;
        let content = mix(hash_bytes(format!("{addr} {name} {zone} {tags}").as_bytes()), hash_bytes(meta));
        Self { state: member.state, boot: member.boot, content }
    }
}

/// Checks that member notices are in a valid order (CM11). The check tracks each observer's latest notice
/// about each member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    reported: SortedMap<(Index, NodeId), Told>,
    /// The members that each observer's application has vetoed. They are reported as Left although they are
    /// alive.
    vetoed: SortedSet<(Index, NodeId)>,
    /// For each observer's id, its latest notice about each member when its last snapshot was taken.
    saved: SortedMap<NodeId, Vec<(NodeId, Told)>>,
}

impl Order {
    fn save(&mut self, observer: Index, cx: &CheckContext<'_>) {
        let Some(node) = cx.node(observer) else { return };
        let reported = self.reported.range((observer, NodeId(0))..=(observer, NodeId(u64::MAX)));
        self.saved.insert(node.id(), reported.map(|((_, id), reported)| (*id, *reported)).collect());
    }

    /// Restores the notices of a snapshot. A resumed process does not repeat them.
    fn resume(&mut self, observer: Index, cx: &CheckContext<'_>) {
        let Some(saved) = cx.node(observer).and_then(|node| self.saved.get(&node.id())) else { return };
        self.reported.extend(saved.iter().map(|(id, reported)| ((observer, *id), *reported)));
    }
}

/// Describes how a change contradicts the previous notice, or returns `None` if the two are consistent.
fn contradiction(before: Option<Told>, change: MemberChange, now: Told) -> Option<&'static str> {
    let before = before?;
    match change {
        MemberChange::Updated if now.boot != before.boot => Some("a restart"),
        MemberChange::Updated if now.content == before.content => Some("nothing new"),
        MemberChange::Restarted if now.boot == before.boot => Some("the same process"),
        MemberChange::Suspected | MemberChange::Refuted
            if (now.boot, now.content) != (before.boot, before.content) =>
        {
            Some("a new record")
        }
        _ => None,
    }
}

/// Returns the state after a change, or `None` if the change is invalid in this state. An inner `None` stands
/// for an unknown or forgotten member.
const fn next_state(state: Option<MemberState>, change: MemberChange) -> Option<Option<MemberState>> {
    use MemberState::{Alive, Down, Left, Suspect};
    Some(match (state, change) {
        (None | Some(Down | Left), MemberChange::Up) | (Some(Suspect), MemberChange::Refuted) => Some(Alive),
        (Some(Alive), MemberChange::Suspected) => Some(Suspect),
        (Some(Alive | Suspect), MemberChange::Updated | MemberChange::Restarted) => state,
        (Some(Alive | Suspect), MemberChange::Down) => Some(Down),
        (Some(Alive | Suspect | Down), MemberChange::Left) => Some(Left),
        (Some(Down | Left), MemberChange::Forgotten) => None,
        _ => return None,
    })
}

impl Check<CheckContext<'_>> for Order {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Crashed { node } = *event {
            self.reported.retain(|(observer, _), _| *observer != node);
            self.vetoed.retain(|(observer, _)| *observer != node);
        }
        match *event {
            Happening::Saved { node } => self.save(node, cx),
            // A duplicate process that has already joined was resumed from a snapshot. Any other duplicate
            // is a new process.
            Happening::Cloned { node, .. } if cx.nodes.has_begun(node) => {
                self.resume(node, cx);
            }
            Happening::Restarted { node, memory: Memory::Snapshot } => self.resume(node, cx),
            Happening::Command { node, command: Command::Admit { id, admission: Admission::Veto } } => {
                self.vetoed.insert((node, *id));
            }
            _ => {}
        }

        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        cx.count_evaluation();

        let key = (observer, member.id);
        let before = self.reported.get(&key).copied();
        let Some(after) = next_state(before.map(|reported| reported.state), change) else {
            let before = before.map_or("unknown".to_owned(), |reported| format!("{:?}", reported.state));
            let text = format!("reported {change:?} of {}, which was {before}", member.id);
            return cx.fail(observer, text);
        };

        let now = Told::of(member);
        if let Some(actual) = contradiction(before, change, now) {
            let text = format!("reported {change:?} of {}, but it was {actual}", member.id);
            return cx.fail(observer, text);
        }

        // A live member is reported as Left if the application has vetoed it, or if a closed roster does not
        // list it.
        let roster = cx.node(observer).and_then(|node| node.quorum().roster());
        let unlisted = roster.is_some_and(|roster| {
            roster.closed && roster.nodes.get(&member.id).is_none_or(|seat| seat.removed)
        });
        let veto =
            change == MemberChange::Left && now.state.is_live() && (self.vetoed.remove(&key) || unlisted);
        match after {
            Some(after) if now.state != after && !veto => {
                let text = format!("reported {change:?} of {}, but shows it as {:?}", member.id, now.state);
                return cx.fail(observer, text);
            }
            Some(_) if !veto => _ = self.reported.insert(key, now),
            Some(_) | None => _ = self.reported.remove(&key),
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for ((observer, id), reported) in &self.reported {
            if cx.world.joined(*observer).is_none() {
                continue;
            }

            let shown = cx.nodes.member(*observer, *id).map(|member| Told::of(&member));
            // Compare only the state of a Down or Left member, because changes to its record are not
            // reported.
            let agrees = |shown: Told| {
                if reported.state.is_live() { shown == *reported } else { shown.state == reported.state }
            };
            if !shown.is_some_and(agrees) {
                let text = format!("its last notice made {id} {reported:?}, but it shows {shown:?}");
                return cx.fail(*observer, text);
            }
        }

        for observer in cx.world.indices().filter(|node| cx.world.joined(*node).is_some()) {
            for id in cx.nodes.live(observer) {
                if !self.reported.contains_key(&(observer, id)) {
                    return cx.fail(observer, format!("shows {id}, but never reported it"));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, member};
    use bruit_core::MemberChange::{Down, Forgotten, Left, Refuted, Restarted, Suspected, Up, Updated};
    use bruit_core::{Admission, Command, MemberChange, MemberState, NodeId, Notice};

    fn history(changes: &[MemberChange]) -> Fixture {
        let mut history = Fixture::new(2, "CM11");
        history.reports(0, Up, 1).reports(1, Up, 2);
        for change in changes {
            history.reports(0, *change, 2);
        }
        history
    }

    #[test]
    fn notices_in_an_invalid_order_are_detected() {
        history(&[Suspected]).assert_violation("Suspected of n2, which was unknown");
        history(&[Up, Up]).assert_violation("Up of n2, which was Alive");
        history(&[Up, Refuted]).assert_violation("Refuted of n2, which was Alive");
        history(&[Up, Down, Down]).assert_violation("Down of n2, which was Down");
        history(&[Up, Left, Left]).assert_violation("Left of n2, which was Left");
        history(&[Up, Forgotten]).assert_violation("Forgotten of n2, which was Alive");
        history(&[Up, Down, Updated]).assert_violation("Updated of n2, which was Down");
        history(&[Up, Down, Restarted]).assert_violation("Restarted of n2, which was Down");
    }

    /// Returns a history in which process 0 reports member 2 as Up, and then reports this change with this
    /// boot offset and metadata.
    fn changes(change: MemberChange, boot: u64, meta: &'static [u8]) -> Fixture {
        let mut history = history(&[Up]);
        let state = if change == Suspected { MemberState::Suspect } else { MemberState::Alive };
        let mut member = member(2, 0, state);
        member.boot += boot;
        member.meta = meta.into();
        history.notices(0, &Notice::Member { change, member });
        history
    }

    #[test]
    fn notice_of_the_wrong_kind_is_detected() {
        changes(Updated, 1, &[0]).assert_violation("Updated of n2, but it was a restart");
        changes(Updated, 0, &[0]).assert_violation("Updated of n2, but it was nothing new");
        changes(Updated, 0, &[1]).assert_passes();
        changes(Restarted, 0, &[1]).assert_violation("Restarted of n2, but it was the same process");
        changes(Restarted, 1, &[0]).assert_passes();
        changes(Suspected, 1, &[0]).assert_violation("Suspected of n2, but it was a new record");
        changes(Suspected, 0, &[0]).assert_passes();
    }

    #[test]
    fn view_that_contradicts_the_last_notice_is_detected() {
        history(&[Up])
            .shows(0, 2, MemberState::Suspect)
            .ends()
            .assert_violation("it shows Some(Told { state: Suspect");
        history(&[]).shows(0, 2, MemberState::Alive).ends().assert_violation("never reported");
        changes(Updated, 0, &[1]).ends().assert_violation("its last notice made n2");
        changes(Restarted, 1, &[0]).ends().assert_violation("its last notice made n2");
    }

    #[test]
    fn live_member_may_be_reported_as_left_only_after_a_veto() {
        let veto = Command::Admit { id: NodeId(2), admission: Admission::Veto };
        let left = |state| Notice::Member { change: Left, member: member(2, 0, state) };

        let mut alive = history(&[Up]);
        alive
            .notices(0, &left(MemberState::Alive))
            .assert_violation("reported Left of n2, but shows it as Alive");

        let mut alive = history(&[Up]);
        alive
            .receives_command(0, &veto)
            .notices(0, &left(MemberState::Alive))
            .reports(0, Up, 2)
            .assert_passes();

        let mut gone = history(&[Up]);
        gone.receives_command(0, &veto).reports(0, Left, 2).reports(0, Forgotten, 2).assert_passes();
    }

    #[test]
    fn missing_up_notice_for_the_local_member_is_detected() {
        Fixture::new(1, "CM11").ends().assert_violation("shows n1, but never reported it");
    }

    #[test]
    fn valid_notice_sequence_is_accepted() {
        let changes = [
            Up, Updated, Suspected, Updated, Restarted, Refuted, Restarted, Suspected, Down, Up, Left,
            Forgotten, Up, Down, Forgotten,
        ];
        history(&changes).ends().assert_passes();
    }
}
