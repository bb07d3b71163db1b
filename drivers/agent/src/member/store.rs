//! The agent's side of the requests about the store.

use bruit_udp::core::store::Change;
use bruit_udp::core::{Node, Notice, Rejected};
use bruit_udp::{DriverNotice, Follower, StoreUpdate};

use crate::base::bytes::Bytes;
use crate::base::label::{node_label, quoted};
use crate::member::control::Caller;
use crate::member::handler::RequestHandler;
use crate::protocol::Reply;
use crate::protocol::maps::{ValueView, WatchStart, WriteView};
use crate::protocol::refusal::{Code, Refusal};

impl RequestHandler {
    pub(crate) fn write(&self, write: WriteView) -> Result<Reply, Refusal> {
        let (key, deletes) = (write.key.clone(), write.value.is_none());
        if deletes {
            self.bruit.read(|node| must_have(node, &key))?;
        }
        let wants_none = write.expect.as_deref() == Some("");
        let (if_changed, writes) = (write.if_changed, [write.write()?]);
        let written = if if_changed { self.bruit.write_if_changed(writes) } else { self.bruit.write(writes) };
        let version = written.map_err(|rejected| {
            if wants_none && matches!(rejected, Rejected::Conflict { .. }) {
                let text = format!("this member already has a value for {}", quoted(&key));
                return Refusal::new(Code::Conflict, text);
            }
            self.refused(&rejected)
        })?;
        let shown = self.bruit.read(|node| {
            let value = node.store().latest(&key).filter(|value| deletes && value.owner != node.id())?;
            Some(ValueView::new(node, value.owner, &key, Some(&value)))
        });
        Ok(Reply::Written { version: version.to_string(), shown })
    }

    /// The latest value of a key, or that of one member.
    pub(crate) fn get(&self, key: &str, owner: Option<&str>) -> Result<Reply, Refusal> {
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
    pub(crate) fn get_all(&self, key: &str) -> Reply {
        Reply::Values(self.bruit.read(|node| {
            let all = node.store().get_all(key);
            all.map(|one| ValueView::new(node, one.owner, key, one.value.as_ref())).collect()
        }))
    }

    pub(crate) fn keys(&self, prefix: &str) -> Reply {
        Reply::Keys(
            self.bruit.read(|node| node.store().keys(prefix).into_iter().map(str::to_owned).collect()),
        )
    }

    /// All maps, by the names of their owners.
    pub(crate) fn snapshot(&self) -> Reply {
        Reply::Snapshot(self.bruit.read(|node| {
            let maps = node.store().snapshot().into_iter();
            maps.map(|(owner, map)| {
                let values = map.into_iter().map(|(key, value)| (key, Bytes::of(&value.bytes)));
                (node_label(node, owner), values.collect())
            })
            .collect()
        }))
    }

    /// Sends the changes of keys that begin with `prefix` to the caller until the caller goes or the node stops.
    pub(crate) fn watch(
        &self,
        prefix: &str,
        start: WatchStart,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        let is_change = |notice: &DriverNotice| matches!(notice, DriverNotice::Node(Notice::StoreChanged));
        let mut notices = self.hub.read(is_change);
        let subscription = caller.subscribe()?;
        caller.wait_without_limit()?;
        let mut follower = Follower::new(prefix.to_owned());
        let current: Vec<_> = self.bruit.read(|node| match follower.next(node.store()) {
            Some(StoreUpdate::All(values)) if start == WatchStart::Values => {
                values.iter().map(|it| ValueView::new(node, it.owner, &it.key, Some(it))).collect()
            }
            Some(_) | None => Vec::new(),
        });
        let send = |reply| caller.reply(reply);
        send(Reply::Listening {})?;
        if start == WatchStart::Values {
            send(Reply::Initial { values: current.len() })?;
            current.into_iter().map(Reply::Changed).try_for_each(&send)?;
        }

        while subscription.next(&mut notices)?.is_some() {
            let changes = self.bruit.read(|node| changes(node, &mut follower));
            changes.into_iter().try_for_each(&send)?;
        }
        Ok(Reply::Ended {})
    }
}

/// Refuses to delete a key that this member does not have, and names those that have it.
fn must_have(node: &Node, key: &str) -> Result<(), String> {
    if node.store().get(node.id(), key).is_some() {
        return Ok(());
    }
    let owners: Vec<_> = node
        .store()
        .get_all(key)
        .filter(|it| it.value.is_some())
        .map(|it| node_label(node, it.owner))
        .collect();
    let me = node_label(node, node.id());
    Err(match owners.as_slice() {
        [] => format!("no member has a value for {}", quoted(key)),
        [one] => format!(
            "{me} has no value for {}; {one} has one, which only its own agent can delete; use `bruit kv` \
             for keys that any member may delete",
            quoted(key)
        ),
        some => format!(
            "{me} has no value for {}; {} have values, which only their own agents can delete; use `bruit \
             kv` for keys that any member may delete",
            quoted(key),
            some.join(", ")
        ),
    })
}

/// The changes that the follower has not seen. If not all of them are known any more, that is said, and all present values follow.
fn changes(node: &Node, follower: &mut Follower) -> Vec<Reply> {
    let mut replies = Vec::new();
    while let Some(update) = follower.next(node.store()) {
        match update {
            StoreUpdate::All(values) => {
                replies.push(Reply::MissedChanges { values: values.len() });
                let views = values.iter().map(|it| ValueView::new(node, it.owner, &it.key, Some(it)));
                replies.extend(views.map(Reply::Changed));
            }
            StoreUpdate::Changed(Change { owner, key, value }) => {
                replies.push(Reply::Changed(ValueView::new(node, owner, &key, value.as_ref())));
            }
        }
    }
    replies
}

#[cfg(test)]
mod tests {
    use bruit_udp::core::limits::CHANGES_MAX;
    use bruit_udp::core::{Boot, Command, Config, Event, NodeId, Time, Write};

    use super::*;

    #[test]
    fn a_watcher_that_was_too_slow_is_told_so_before_the_present_values_come() {
        let boot = Boot::new(NodeId(1), "one", "127.0.0.1:1".parse().expect("an address"), 1, [1; 32]);
        let mut node = Node::new(boot, Config::local("test"), Time::ZERO).expect("valid");
        let give = |node: &mut Node, command| drop(node.handle(Event::Command(command), Time::ZERO));
        give(&mut node, Command::Join { seeds: Vec::new() });
        give(&mut node, Command::Write(vec![Write::put("stays", "x"), Write::put("victim", "x")]));
        let mut follower = Follower::new(String::new());
        follower.next(node.store());
        give(&mut node, Command::Write(vec![Write::delete("victim")]));
        assert!(matches!(
            changes(&node, &mut follower).as_slice(),
            [Reply::Changed(ValueView { value: None, .. })]
        ));
        (0..=CHANGES_MAX).for_each(|number| {
            give(&mut node, Command::Write(vec![Write::put("stays", number.to_string())]))
        });
        let told = changes(&node, &mut follower);
        assert!(
            matches!(told.as_slice(), [Reply::MissedChanges { values: 1 }, Reply::Changed(_)]),
            "{told:?}"
        );
    }
}
