//! Records each datagram's send time, outcome and contents.

use std::collections::{HashMap, VecDeque};

use bruit_core::{Time, wire};

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::network::{BRUIT_PORT, DropReason, Fate, Port};
use crate::process::Process;
use crate::timeline::describe_payload;

/// A datagram that has arrived or was lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Datagram {
    pub(super) sent: Time,
    /// The time at which the datagram arrived or was dropped.
    pub(super) ended: Time,
    pub(super) from: Index,
    /// The receiver, or `None` if no process had the destination address.
    pub(super) to: Option<Index>,
    /// The reason why the datagram was dropped, if it was.
    pub(super) lost: Option<DropReason>,
    /// A description of the contents.
    pub(super) text: Box<str>,
}

/// A datagram in flight.
#[derive(Clone, Debug)]
struct InFlight {
    sent: Time,
    arrives: Time,
    text: Box<str>,
}

/// The maximum number of recorded datagrams. The oldest are discarded first.
const DATAGRAMS_MAX: usize = 120_000;
/// The maximum number of messages in the description of a datagram.
const MESSAGES_MAX: usize = 6;

/// The datagrams so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Datagrams {
    pub(super) ended: VecDeque<Datagram>,
    /// The number of older datagrams that were discarded.
    pub(super) forgotten: u64,
    in_flight: HashMap<(Index, Option<Index>), Vec<InFlight>>,
}

impl Datagrams {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few trace events are datagrams")]
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        let now = cluster.now();
        match *happening {
            Happening::Sent { from, to, port, bytes, fate } => {
                let to = cluster.owner(to);
                let text = describe(port, bytes);
                match fate {
                    Fate::Dropped(reason) => {
                        self.end(Datagram { sent: now, ended: now, from, to, lost: Some(reason), text });
                    }
                    Fate::Carried { arrives, .. } => {
                        self.in_flight.entry((from, to)).or_default().push(InFlight {
                            sent: now,
                            arrives,
                            text,
                        });
                    }
                    // A multicast datagram is recorded once per receiver, on delivery.
                    Fate::Group { .. } => {}
                }
            }
            Happening::Delivered { from, to, port, bytes, sent, .. } => {
                let known = self.take(from, Some(to), |datagram| datagram.sent == sent);
                let text = known.map_or_else(|| describe(port, bytes), |datagram| datagram.text);
                self.end(Datagram { sent, ended: now, from, to: Some(to), lost: None, text });
            }
            Happening::Lost { from, to, reason, .. } => {
                let known = self.take(from, to, |datagram| datagram.arrives == now);
                let Some(known) = known.or_else(|| self.take(from, to, |datagram| datagram.arrives < now))
                else {
                    return;
                };
                let lost = Some(reason);
                self.end(Datagram { sent: known.sent, ended: now, from, to, lost, text: known.text });
            }
            _ => {}
        }
    }

    fn take(
        &mut self,
        from: Index,
        to: Option<Index>,
        predicate: impl Fn(&InFlight) -> bool,
    ) -> Option<InFlight> {
        let queue = self.in_flight.get_mut(&(from, to))?;
        let position = queue.iter().position(predicate)?;
        Some(queue.remove(position))
    }

    fn end(&mut self, datagram: Datagram) {
        if self.ended.len() == DATAGRAMS_MAX {
            self.ended.pop_front();
            self.forgotten += 1;
        }
        self.ended.push_back(datagram);
    }
}

/// Describes the contents of a datagram.
fn describe(port: Port, bytes: &[u8]) -> Box<str> {
    if port != BRUIT_PORT {
        return format!("port {}:{}", port.0, describe_payload("", bytes)).into();
    }

    let text = match wire::describe(bytes) {
        Ok(datagram) => datagram.to_string(),
        Err(error) => return format!("unreadable: {error}").into(),
    };

    let messages = text.split_once(": ").map_or("", |(_, messages)| messages).split(", ");
    let omitted = messages.clone().count().saturating_sub(MESSAGES_MAX);
    let mut messages: Vec<String> = messages.take(MESSAGES_MAX).map(shorten).collect();
    if omitted > 0 {
        messages.push(format!("{omitted} more"));
    }
    messages.join(", ").into()
}

/// Removes ping sequence numbers and epochs, so that similar messages share a description.
fn shorten(message: &str) -> String {
    let mut words = Vec::new();
    for word in message.split(' ') {
        let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
        let short = match word.split_once('@').and_then(|(id, version)| Some((id, version.split_once('.')?)))
        {
            Some((id, (_, "0"))) => id.to_owned(),
            Some((id, (_, incarnation))) => format!("{id}@{incarnation}"),
            None if is_number && words.len() == 1 => continue,
            None => word.to_owned(),
        };
        words.push(short);
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorten_removes_sequence_numbers_and_epochs() {
        assert_eq!(shorten("ping 16"), "ping");
        assert_eq!(shorten("suspect n24@16862510.0 by n13"), "suspect n24 by n13");
        assert_eq!(shorten("alive n3@16862510.2"), "alive n3@2");
    }
}
