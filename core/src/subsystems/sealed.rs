//! The way of an event through a node that has keys. Between the two ends of it, all is as in a node
//! without (rule F2).

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::Subsystems;
use crate::api::command::Answer;
use crate::api::keyring::{Keyring, Rotation};
use crate::base::limits::ENDS_KEYS_AFTER;
use crate::context::Ctx;
use crate::error::{Field, Rejected};
use crate::link::{Age, Link, Opened, Outbox, ended, has_it_or_later, lacks};
use crate::wire::{self, KeyIds, NewKey};

/// So many members are given a new key in a probe interval.
const GIVEN: usize = 4;

#[cfg(test)]
#[cfg(feature = "seal")]
mod tests;

impl Subsystems {
    /// Takes the keys that this node reads and seals with from now on.
    pub(super) fn set_keyring(&mut self, keyring: Keyring, cx: &mut Ctx<'_>) -> Result<Answer, Rejected> {
        let (len, max) = (keyring.ids().count(), Keyring::LINES_MAX);
        if len > max {
            return Err(Rejected::TooMany { what: Field::KeyFile, len, max });
        }
        self.membership.members.set_key_ids(&keyring, cx);
        cx.link.set_keyring(keyring, cx.now);
        Ok(Answer::Done)
    }

    /// Passes a new key on to members that lack it, and ends the keys that nobody needs any more (rule F4).
    pub(super) fn follow_rotations(&mut self, cx: &mut Ctx<'_>) {
        let Some(seal) = cx.link.seal.as_ref().filter(|seal| seal.must_look(cx.now)) else { return };
        let keyring = seal.keyring();
        let given = self.membership.members.choose_lacking(GIVEN, |reads| lacks(keyring, reads).is_some());
        let members = &self.membership.members;
        let gifts: Vec<_> = given
            .into_iter()
            .filter_map(|(id, to)| {
                let (key, rotation) = lacks(keyring, &members.key_ids(id)?)?;
                let age = seal.age(&rotation, cx.now).as_secs();
                Some((id, to, key.clone(), u32::try_from(age).unwrap_or(u32::MAX), rotation.replaces))
            })
            .collect();

        let has =
            |key, reads: Option<KeyIds>| reads.is_some_and(|reads| has_it_or_later(keyring, key, &reads));
        let all_have = |key| members.live_key_ids().all(|reads| has(key, reads));
        let has_met_all =
            members.live_key_ids().next().is_some() && self.membership.runs_for(ENDS_KEYS_AFTER, cx.now);
        let is_over = |key, rotation: &Rotation| {
            has_met_all && seal.age(rotation, cx.now) >= cx.config.membership.forget_after && all_have(key)
        };
        let ended = ended(keyring, is_over);
        let all_have = keyring.rotations().all(|(key, _)| all_have(key));

        for (id, to, key, age, replaces) in &gifts {
            let mut datagram = cx.datagram(*to, *id);
            datagram.push(&NewKey { secret: key.secret(), age: *age, replaces: *replaces }.into());
            datagram.send_alone();
        }
        if let Some(seal) = &mut cx.link.seal {
            seal.has_looked(ended, all_have, cx.config.membership.probe_interval, cx.now);
        }
    }

    /// Opens a datagram, and handles what was in it. One that is not of the group has changed nothing but counters.
    pub(crate) fn on_sealed(&mut self, from: SocketAddr, bytes: &[u8], cx: &mut Ctx<'_>) {
        let (cluster, boot) = (cx.link.cluster(), cx.link.boot());
        let Some(seal) = &mut cx.link.seal else { return self.on_datagram(from, bytes, cx) };
        let error = match seal.open(bytes, boot, cx.now) {
            Ok(Opened::AsItCame) => return self.on_datagram(from, bytes, cx),
            Ok(Opened::Plain { bytes: plain, age }) => {
                cx.stats.bytes_received += (bytes.len() - plain.len()) as u64;
                cx.stats.repeated += u64::from(age == Age::Old);
                self.on_datagram(from, &plain, cx);
                if let Some(seal) = &mut cx.link.seal {
                    seal.reuse(plain);
                    seal.forget(|id, boot| self.membership.members.is_process(id, boot));
                }
                return;
            }
            Err(error) => error,
        };
        cx.stats.datagrams_received += 1;
        cx.stats.bytes_received += bytes.len() as u64;
        if !self.membership.is_listening() {
            cx.stats.dropped_stopped += 1;
            return;
        }
        if wire::is_of_other_cluster(bytes, cluster) {
            return cx.stats.count_undecodable(wire::DecodeError::OtherCluster);
        }
        cx.stats.count_undecodable(error);
        if let Some(notice) = seal.on_refused(from, bytes, error, cx.now) {
            cx.out.notify(notice);
        }
    }

    /// Ends the datagrams of a call.
    pub(crate) fn seal(&mut self, link: &mut Link, out: &mut Outbox) {
        let Some(seal) = &mut link.seal else { return out.finish() };
        self.membership.seal_anew(|datagram| seal.seal_apart(datagram));
        out.seal(seal, |id| self.membership.members.receiver(id));
    }
}
