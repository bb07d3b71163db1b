//! What members hold of each other, and how they came to that.

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::{Incarnation, Member, MemberChange, MemberState, NodeId, wire};

use super::Input;
use super::silence::Silence;
use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// The latest verdict of each observer about each member.
#[derive(Clone, Debug, Default)]
pub(super) struct Views(BTreeMap<(Index, Index), (MemberState, Incarnation)>);

impl Views {
    /// Notes a change of a view, and tells it with its reason. `None` if there is nothing to tell: members join.
    pub(super) fn change<P: Process>(
        &mut self,
        (observer, subject, change): (Index, Index, MemberChange),
        member: &Member<'_>,
        input: &Input,
        silence: &Silence,
        cluster: &Cluster<P>,
    ) -> Option<String> {
        let before = self.0.insert((observer, subject), (member.state, member.incarnation));
        let news = news(member.id, input);
        let own = || {
            let since = silence.heard(observer, subject);
            let since = since.map_or("nothing was ever received from it".to_owned(), |at| {
                format!("nothing received from it since {at}")
            });
            silence.why(observer, subject).map_or(since.clone(), |why| format!("{since}, because {why}"))
        };
        let told = |news: Option<String>| news.map(|news| format!(": {news}")).unwrap_or_default();
        Some(match change {
            MemberChange::Suspected => format!("suspects {subject}: {}", news.unwrap_or_else(own)),
            MemberChange::Down => {
                let node = cluster.node(observer)?;
                let is_heard = node.why_down(member.id).is_some_and(|why| why.author != node.id());
                format!("marks {subject} down: {}", news.filter(|_| is_heard).unwrap_or_else(own))
            }
            MemberChange::Refuted => {
                format!(
                    "clears its suspicion of {subject}: {}",
                    news.unwrap_or_else(|| "it responded".into())
                )
            }
            MemberChange::Left => format!("sees {subject} leave{}", told(news)),
            MemberChange::Restarted => format!("sees {subject} restart{}", told(news)),
            MemberChange::Forgotten => format!("forgets {subject}"),
            MemberChange::Up => {
                let (state, earlier) = before.filter(|(state, _)| !state.is_live())?;
                let how = if earlier == member.incarnation {
                    format!("at the same incarnation, {earlier}, at which it was {state:?}")
                } else {
                    format!("with a new incarnation, after it was {state:?}")
                };
                format!("sees {subject} return {how}{}", told(news))
            }
            MemberChange::Updated | _ => return None,
        })
    }

    /// What each of these members holds of the others, if that is not simply that they are alive.
    pub(super) fn tell(&self, concerned: &BTreeSet<Index>) -> Vec<(Index, String)> {
        let mut views: BTreeMap<Index, Vec<(Index, MemberState)>> = BTreeMap::new();
        for ((observer, subject), (state, _)) in &self.0 {
            let is_concerned = concerned.contains(observer) || concerned.contains(subject);
            if is_concerned || concerned.is_empty() {
                views.entry(*observer).or_default().push((*subject, *state));
            }
        }
        views.retain(|_, held| held.iter().any(|(_, state)| *state != MemberState::Alive));
        let tell = |(subject, state): &(Index, MemberState)| {
            let state = if *state == MemberState::Alive { "alive".to_owned() } else { format!("{state:?}") };
            format!("{subject} {state}")
        };
        let text = |held: Vec<_>| held.iter().map(tell).collect::<Vec<_>>().join(", ");
        views.into_iter().map(|(observer, held)| (observer, format!("final view: {}", text(held)))).collect()
    }
}

/// What a datagram says about a member: `n2 has said at 1.250s that it is suspected`.
fn news(about: NodeId, input: &Input) -> Option<String> {
    let Input::Heard { from, sent, bytes } = input else { return None };
    let text = wire::describe(bytes).ok()?.to_string();
    let (header, messages) = text.split_once(": ")?;
    let id = about.to_string();
    let names_it = |word: &str| word.split('@').next() == Some(&id);
    let verb = messages.split(", ").find_map(|message| {
        let mut words = message.split(' ');
        let (verb, subject) = (words.next()?, words.next()?);
        names_it(subject).then_some(verb)
    });
    let what = match verb {
        Some("alive") => "is alive",
        Some("suspect") => "is suspected",
        Some("down") => "has failed",
        Some("left") => "has left",
        _ if names_it(header) => return Some(format!("received a datagram that it sent at {sent}")),
        Some(_) => "is a member",
        None => return Some(format!("reported by {from} at {sent}")),
    };
    Some(format!("{from} reported at {sent} that it {what}"))
}
