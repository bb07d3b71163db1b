//! The agent's handlers for member map requests.

use std::iter;

use bruit::core::store::Change;
use bruit::core::{Node, Rejected};
use bruit::data::StoreUpdate;

use crate::base::bytes::Bytes;
use crate::base::label::{node_label, quoted};
use crate::member::control::Caller;
use crate::member::handler::RequestHandler;
use crate::protocol::Reply;
use crate::protocol::maps::{ValueView, WatchStart, WriteView};
use crate::protocol::refusal::{Code, Refusal};

impl RequestHandler {
    pub(crate) fn write(&self, write: WriteView) -> Result<Reply, Refusal> {
        let key = write.key.clone();
        let is_delete = write.value.bytes().is_none();
        if is_delete {
            self.bruit.read(|node| require_local_value(node, &key))?;
        }

        let expects_absent = write.expect.as_deref() == Some("");
        let if_changed = write.if_changed;
        let writes = [write.write()?];
        let written = if if_changed { self.bruit.write_if_changed(writes) } else { self.bruit.write(writes) };
        let version = written.map_err(|rejected| {
            if expects_absent && matches!(rejected, Rejected::Conflict { .. }) {
                let text = format!("this member already has a value for {}", quoted(&key));
                return Refusal::new(Code::Conflict, text);
            }
            self.refusal_for(&rejected)
        })?;

        // After a delete, reads may return another member's value for the same key. Report that value to the
        // client.
        let shown = self.bruit.read(|node| {
            let value = node.store().latest(&key).filter(|value| is_delete && value.owner != node.id())?;
            Some(ValueView::new(node, value.owner, &key, Some(&value)))
        });
        Ok(Reply::Written { version: version.to_string(), shown })
    }

    /// Returns the newest value of a key in any member map, or its value in the map of `owner`.
    pub(crate) fn get(&self, key: &str, owner: Option<&str>) -> Result<Reply, Refusal> {
        // A value that is here already needs no sync, and neither does the absence of this member's own.
        let is_known = |node: &Node| {
            owner.map_or_else(
                || node.store().latest(key).is_some(),
                |owner| owner == node_label(node, node.id()),
            )
        };
        if !self.bruit.read(is_known) {
            self.await_maps()?;
        }

        let owner = owner.map(|owner| self.find(owner)).transpose()?;
        self.bruit.read(|node| {
            let store = node.store();
            let value = owner.map_or_else(|| store.latest(key), |owner| store.get(owner, key));
            let value = value.ok_or_else(|| match owner {
                Some(owner) => format!("{} has no value for {}", node_label(node, owner), quoted(key)),
                None => format!("no member has a value for {}", quoted(key)),
            });
            let value = value.map_err(|text| Refusal::new(Code::NotFound, text))?;
            Ok(Reply::Value(ValueView::new(node, value.owner, key, Some(&value))))
        })
    }

    /// The value of each member for a key.
    pub(crate) fn get_all(&self, key: &str) -> Result<Reply, Refusal> {
        self.await_maps()?;
        Ok(Reply::Values(self.bruit.read(|node| {
            let all = node.store().get_all(key);
            all.map(|entry| ValueView::new(node, entry.owner, key, entry.value.as_ref())).collect()
        })))
    }

    pub(crate) fn keys(&self, prefix: &str) -> Result<Reply, Refusal> {
        self.await_maps()?;
        Ok(Reply::Keys(
            self.bruit.read(|node| node.store().keys(prefix).into_iter().map(str::to_owned).collect()),
        ))
    }

    /// Returns all member maps, keyed by the owner's name.
    pub(crate) fn snapshot(&self) -> Result<Reply, Refusal> {
        self.await_maps()?;
        Ok(Reply::Snapshot(self.bruit.read(|node| {
            let maps = node.store().snapshot().into_iter();
            maps.map(|(owner, map)| {
                let values = map.into_iter().map(|(key, value)| (key, Bytes::of(&value.bytes)));
                (node_label(node, owner), values.collect())
            })
            .collect()
        })))
    }

    /// Streams the changes to keys with this prefix, until the client disconnects or the node stops.
    pub(crate) fn watch(
        &self,
        prefix: &str,
        start: WatchStart,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        if start == WatchStart::Values {
            self.await_maps()?;
        }

        let subscription = caller.subscribe()?;
        caller.disable_write_timeout()?;

        // The watch starts first, so it may repeat a listed change, but misses none.
        let mut watch = self.bruit.follow(prefix).changes_only();
        let list = |node: &Node| -> Vec<_> {
            let values = node.store().values(prefix);
            values.map(|value| ValueView::new(node, value.owner, &value.key, Some(&value))).collect()
        };
        let current = (start == WatchStart::Values).then(|| self.bruit.read(list));

        let send = |reply| caller.reply(reply);
        send(Reply::Listening {})?;
        if let Some(current) = current {
            send(Reply::Initial { values: current.len() })?;
            for value in current {
                send(Reply::Changed(value))?;
            }
        }

        while let Some(update) = subscription.next_item(|within| watch.next_within(within), &self.bruit)? {
            for change in self.bruit.read(|node| replies(node, update)) {
                send(change)?;
            }
        }
        Ok(Reply::Ended {})
    }
}

/// Fails if the local map does not contain the key. The message names the members whose maps do.
fn require_local_value(node: &Node, key: &str) -> Result<(), String> {
    if node.store().get(node.id(), key).is_some() {
        return Ok(());
    }

    let owners: Vec<_> = node
        .store()
        .get_all(key)
        .filter(|entry| entry.value.is_some())
        .map(|entry| node_label(node, entry.owner))
        .collect();

    let me = node_label(node, node.id());
    Err(match owners.as_slice() {
        [] => format!("no member has a value for {}", quoted(key)),
        [owner] => format!(
            "{me} has no value for {}; {owner} has one, which only its own agent can delete; use `bruit kv` \
             for keys that any member may delete",
            quoted(key)
        ),
        owners => format!(
            "{me} has no value for {}; {} have values, which only their own agents can delete; use `bruit \
             kv` for keys that any member may delete",
            quoted(key),
            owners.join(", ")
        ),
    })
}

/// Converts an update of the member maps into replies for a watching client. A client that has fallen too far
/// behind gets `MissedChanges` and all current values.
fn replies(node: &Node, update: StoreUpdate) -> Vec<Reply> {
    match update {
        StoreUpdate::All(values) => {
            let missed = Reply::MissedChanges { values: values.len() };
            let views = values.iter().map(|entry| ValueView::new(node, entry.owner, &entry.key, Some(entry)));
            iter::once(missed).chain(views.map(Reply::Changed)).collect()
        }
        StoreUpdate::Changed(Change { owner, key, value }) => {
            vec![Reply::Changed(ValueView::new(node, owner, &key, value.as_ref()))]
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit::core::limits::CHANGES_MAX;
    use bruit::core::{Boot, Command, Config, Event, NodeId, Time, Write};
    use bruit::internal::Follower;

    use super::*;

    fn changes(node: &Node, follower: &mut Follower) -> Vec<Reply> {
        iter::from_fn(|| follower.next(node.store())).flat_map(|update| replies(node, update)).collect()
    }

    #[test]
    fn slow_member_map_watcher_is_told_that_it_missed_changes() {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        let execute = |node: &mut Node, command| drop(node.handle(Event::Command(command), Time::ZERO));
        execute(&mut node, Command::Join { seeds: Vec::new() });
        execute(&mut node, Command::Write(vec![Write::put("stays", "x"), Write::put("victim", "x")]));
        let mut follower = Follower::new(String::new());
        follower.next(node.store());

        execute(&mut node, Command::Write(vec![Write::delete("victim")]));
        std::assert_matches!(
            changes(&node, &mut follower).as_slice(),
            [Reply::Changed(ValueView { value: None, .. })]
        );

        for number in 0..=CHANGES_MAX {
            execute(&mut node, Command::Write(vec![Write::put("stays", number.to_string())]));
        }
        let replies = changes(&node, &mut follower);
        std::assert_matches!(replies.as_slice(), [Reply::MissedChanges { values: 1 }, Reply::Changed(_)]);
    }
}
