//! Tracks each member's view of the other members, and the cause of each change.

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Incarnation, Member, MemberChange, MemberState, NodeId, Time, wire};

use super::Input;
use super::silence::SilenceCauses;
use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// Why a view shows a running member as Down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hiding {
    BadLink,
    Probation,
}

impl Hiding {
    const fn reason(self) -> &'static str {
        match self {
            Self::BadLink => "it reports a bad link",
            Self::Probation => "it has returned too often, and is on probation",
        }
    }
}

/// What each observer shows of each member.
#[derive(Clone, Debug, Default)]
pub(super) struct Views {
    /// The latest state and incarnation.
    states: SortedMap<(Index, Index), (MemberState, Incarnation)>,
    /// The members that are live but hidden, and since when.
    hidden: SortedMap<(Index, Index), (Hiding, Time)>,
}

impl Views {
    /// Drops the view of a member that never returns.
    pub(super) fn forget(&mut self, observer: Index) {
        self.states.retain(|(viewer, _), _| *viewer != observer);
    }

    /// Describes the members that an observer has begun to hide. A member that stays hidden at its return
    /// causes no notice, so this inspects the view.
    pub(super) fn newly_hidden<P: Process>(
        &mut self,
        observer: Index,
        cluster: &Cluster<P>,
    ) -> Vec<(Index, String)> {
        let Some(node) = cluster.node(observer) else { return Vec::new() };
        self.hidden.retain(|(viewer, subject), _| {
            *viewer != observer || node.probation(cluster.id(*subject)).is_some()
        });

        let mut sentences = Vec::new();
        for member in node.damped_members() {
            let Some(subject) = cluster.find(member.id) else { continue };
            let hiding = if node.has_bad_link(member.id) { Hiding::BadLink } else { Hiding::Probation };
            if self.hidden.get(&(observer, subject)).is_none_or(|(known, _)| *known != hiding) {
                self.hidden.insert((observer, subject), (hiding, cluster.now()));
                sentences.push((subject, format!("hides {subject}: {}", hiding.reason())));
            }
        }
        sentences
    }

    /// Records a view change, and describes it with its cause. Returns `None` for routine changes such as a
    /// join.
    pub(super) fn change<P: Process>(
        &mut self,
        (observer, subject, change): (Index, Index, MemberChange),
        member: &Member<'_>,
        input: &Input,
        silence: &SilenceCauses,
        cluster: &Cluster<P>,
    ) -> Option<String> {
        let before = self.states.insert((observer, subject), (member.state, member.incarnation));

        let peer_report = peer_report(member.id, input);
        let local_cause = || {
            let since = silence.last_received(observer, subject);
            let since = since.map_or("nothing was ever received from it".to_owned(), |at| {
                format!("nothing received from it since {at}")
            });
            silence
                .cause(observer, subject)
                .map_or(since.clone(), |cause| format!("{since}, because {cause}"))
        };
        let suffix = |peer_report: Option<String>| {
            peer_report.map(|peer_report| format!(": {peer_report}")).unwrap_or_default()
        };

        Some(match change {
            MemberChange::Suspected => {
                format!("suspects {subject}: {}", peer_report.unwrap_or_else(local_cause))
            }
            MemberChange::Down if cluster.node(observer)?.has_bad_link(member.id) => return None,
            MemberChange::Up if self.hidden.contains_key(&(observer, subject)) => {
                format!("shows {subject} again")
            }
            MemberChange::Down => {
                let node = cluster.node(observer)?;
                let is_second_hand = node.why_down(member.id).is_some_and(|why| why.author != node.id());
                let peer_report = if is_second_hand { peer_report } else { None };
                format!("marks {subject} down: {}", peer_report.unwrap_or_else(local_cause))
            }
            MemberChange::Refuted => {
                format!(
                    "clears its suspicion of {subject}: {}",
                    peer_report.unwrap_or_else(|| "it responded".into())
                )
            }
            MemberChange::Left => format!("sees {subject} leave{}", suffix(peer_report)),
            MemberChange::Restarted => format!("sees {subject} restart{}", suffix(peer_report)),
            MemberChange::Forgotten => format!("forgets {subject}"),
            MemberChange::Up => {
                let (state, earlier) = before.filter(|(state, _)| !state.is_live())?;
                let how = if earlier == member.incarnation {
                    format!("at the same incarnation, {earlier}, at which it was {state:?}")
                } else {
                    format!("with a new incarnation, after it was {state:?}")
                };
                format!("sees {subject} return {how}{}", suffix(peer_report))
            }
            MemberChange::Updated | _ => return None,
        })
    }

    /// Describes the final views that involve these members. Omits a view in which all members are alive.
    pub(super) fn describe(&self, concerned: &SortedSet<Index>) -> Vec<(Index, String)> {
        let mut views: SortedMap<Index, Vec<(Index, MemberState)>> = SortedMap::new();
        for ((observer, subject), (state, _)) in &self.states {
            let is_concerned = concerned.contains(observer) || concerned.contains(subject);
            if is_concerned || concerned.is_empty() {
                views.entry(*observer).or_default().push((*subject, *state));
            }
        }
        views.retain(|_, view| view.iter().any(|(_, state)| *state != MemberState::Alive));

        let line = |(observer, view): (Index, Vec<(Index, MemberState)>)| {
            let members: Vec<String> = view
                .iter()
                .map(|(subject, state)| self.describe_member(observer, *subject, *state))
                .collect();
            (observer, format!("final view: {}", members.join(", ")))
        };
        views.into_iter().map(line).collect()
    }

    fn describe_member(&self, observer: Index, subject: Index, state: MemberState) -> String {
        match self.hidden.get(&(observer, subject)) {
            Some((hiding, since)) => format!("{subject} hidden since {since} ({})", hiding.reason()),
            None if state == MemberState::Alive => format!("{subject} alive"),
            None => format!("{subject} {state:?}"),
        }
    }
}

/// Describes what a datagram reports about a member, such as `n2 reported at 1.250s that it is suspected`.
fn peer_report(about: NodeId, input: &Input) -> Option<String> {
    let Input::Datagram { from, sent, bytes } = input else { return None };
    let text = wire::describe(bytes).ok()?.to_string();
    let (header, messages) = text.split_once(": ")?;

    let id = about.to_string();
    let names_subject = |word: &str| word.split('@').next() == Some(&id);
    let verb = messages.split(", ").find_map(|message| {
        let mut words = message.split(' ');
        let verb = words.next()?;
        let subject = words.next()?;
        names_subject(subject).then_some(verb)
    });

    let claim = match verb {
        Some("alive") => "is alive",
        Some("suspect") => "is suspected",
        Some("down") => "has failed",
        Some("left") => "has left",
        _ if names_subject(header) => return Some(format!("received a datagram that it sent at {sent}")),
        Some(_) => "is a member",
        None => return Some(format!("reported by {from} at {sent}")),
    };
    Some(format!("{from} reported at {sent} that it {claim}"))
}
