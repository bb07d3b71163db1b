//! Service discovery for clients of the socket: values that end with their connection, and the live members that have them.

use std::sync::Arc;

use bruit::core::{Node, Write};
use bruit::membership::LiveView;

use crate::base::bytes::Bytes;
use crate::base::label::quoted;
use crate::member::control::Caller;
use crate::member::handler::RequestHandler;
use crate::protocol::Reply;
use crate::protocol::maps::LiveMemberView;
use crate::protocol::refusal::{Code, Refusal};

impl RequestHandler {
    /// Keeps a value in this member's map until the client disconnects or the node stops.
    pub(crate) fn publish(&self, key: &str, value: &Bytes, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let value: Arc<[u8]> =
            value.to_vec().ok_or_else(|| Refusal::invalid("the value is not hexadecimal"))?.into();
        let subscription = caller.subscribe()?;

        // The end of this connection would delete a value that was meant to stay.
        let is_permanent =
            |node: &Node| node.store().get(node.id(), key).is_some_and(|value| value.life.is_none());
        if self.bruit.read(is_permanent) {
            let text = format!("{} has a permanent value in this member's map; delete it first", quoted(key));
            return Err(Refusal::new(Code::Conflict, text));
        }

        let mut all = self.publications.lock();
        self.bruit
            .write([Write::put(key, &*value).transient()])
            .map_err(|rejected| self.refusal_for(&rejected))?;
        all.entry(key.to_owned()).or_default().push(Arc::clone(&value));
        drop(all);

        let replied = caller.reply(Reply::Published {}).map_err(Refusal::from);
        let ended = replied.and_then(|()| subscription.wait_until_stopped(&self.bruit));
        self.withdraw(key, &value);
        ended.map(|()| Reply::Ended {})
    }

    /// Replaces a value with the latest one that another client still publishes, or deletes its key.
    fn withdraw(&self, key: &str, value: &Arc<[u8]>) {
        let mut all = self.publications.lock();
        let Some(values) = all.get_mut(key) else { return };
        values.retain(|other| !Arc::ptr_eq(other, value));

        // An earlier value can exceed the quota by now. The closed client's value must go in any case.
        let earlier =
            values.last().map(|earlier| self.bruit.write([Write::put(key, &**earlier).transient()]));
        if !matches!(earlier, Some(Ok(_))) {
            let _ = self.bruit.write([Write::delete(key)]);
        }
        if values.is_empty() {
            all.remove(key);
        }
    }

    /// Streams the live members that have keys with this prefix, until the client disconnects or the node stops.
    pub(crate) fn live_views(&self, prefix: String, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let subscription = caller.subscribe()?;
        caller.disable_write_timeout()?;
        let mut views = self.bruit.live_views(prefix);
        caller.reply(Reply::Listening {})?;

        // Members without such keys come and go too.
        let mut last = None;
        while let Some(view) = subscription.next_item(|within| views.next_within(within), &self.bruit)? {
            let members = members_with_values(&view);
            if last.as_ref() != Some(&members) {
                caller.reply(Reply::LiveView(last.insert(members).clone()))?;
            }
        }
        Ok(Reply::Ended {})
    }
}

fn members_with_values(view: &LiveView) -> Vec<LiveMemberView> {
    let members = view.iter().filter(|(_, map)| !map.is_empty()).map(|(member, map)| LiveMemberView {
        id: member.id.to_string(),
        name: member.name.to_string(),
        values: map.iter().map(|(key, value)| (key.clone(), Bytes::of(value))).collect(),
    });
    members.collect()
}
