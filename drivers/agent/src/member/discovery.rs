//! Service discovery for clients of the socket: values that end with their connection, and the live members that have them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bruit::core::store::Value;
use bruit::core::{Expect, Staleness, Write};
use bruit::membership::LiveView;

use crate::base::bytes::Bytes;
use crate::base::label::quoted;
use crate::member::control::Caller;
use crate::member::handler::RequestHandler;
use crate::protocol::maps::LiveMemberView;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{INITIAL_SYNC_TIMEOUT, Reply};

/// A client may be descheduled for less than this without being hung.
const PUBLICATION_TTL_MIN: Duration = Duration::from_secs(1);

impl RequestHandler {
    /// Waits until the member maps are synced. Until then, an absent value may exist (rule D19).
    pub(crate) fn await_maps(&self) -> Result<(), Refusal> {
        let is_syncing =
            || self.bruit.read(|node| node.staleness(self.bruit.clock().now())) == Some(Staleness::Syncing);
        if !is_syncing() {
            return Ok(());
        }

        // A view follows each change of the staleness. No key has this prefix, so nothing is copied.
        let mut views = self.bruit.live_views("\0");
        let started = Instant::now();
        while is_syncing() {
            if views.next_within(INITIAL_SYNC_TIMEOUT.saturating_sub(started.elapsed())).is_none() {
                return Err(Refusal::new(Code::NotReady, format!("{}; retry shortly", Staleness::Syncing)));
            }
        }
        Ok(())
    }

    /// Keeps a value in this member's map until the client disconnects, the client has read nothing for `ttl`, or
    /// the node stops.
    pub(crate) fn publish(
        &self,
        key: &str,
        value: &Bytes,
        ttl: Option<Duration>,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        if ttl.is_some_and(|ttl| ttl < PUBLICATION_TTL_MIN) {
            return Err(Refusal::invalid("`ttl_ms` must be at least 1000"));
        }
        let value: Arc<[u8]> =
            value.to_vec().ok_or_else(|| Refusal::invalid("the value is not hexadecimal"))?.into();
        let subscription = caller.subscribe()?;
        self.add_publication(key, &value)?;

        let replied = caller.reply(Reply::Published {}).map_err(Refusal::from);
        let ended = replied.and_then(|()| match ttl {
            Some(ttl) => subscription.wait_while_read(ttl, &self.bruit),
            None => subscription.wait_until_stopped(&self.bruit),
        });
        self.withdraw(key, &value);
        ended.map(|()| Reply::Ended {})
    }

    /// Writes a transient value, unless the key has a permanent one, which the end of the publication would delete.
    fn add_publication(&self, key: &str, value: &Arc<[u8]>) -> Result<(), Refusal> {
        let mut all = self.publications.lock();
        let current = self.bruit.read(|node| {
            node.store().get(node.id(), key).map(|current| (current.version, current.life.is_none()))
        });
        let expect = match current {
            None => Expect::Nothing,
            Some((version, false)) => Expect::Version(version),
            Some((_, true)) => {
                let text =
                    format!("{} has a permanent value in this member's map; delete it first", quoted(key));
                return Err(Refusal::new(Code::Conflict, text));
            }
        };

        // The condition protects a permanent value that an operator writes at this moment.
        self.bruit
            .write([Write::put(key, &**value).transient().expect(expect)])
            .map_err(|rejected| self.refusal_for(&rejected))?;
        all.entry(key.to_owned()).or_default().push(Arc::clone(value));
        Ok(())
    }

    /// Replaces a value with the latest one that another client still publishes, or deletes its key.
    fn withdraw(&self, key: &str, value: &Arc<[u8]>) {
        let mut all = self.publications.lock();
        let Some(values) = all.get_mut(key) else { return };
        values.retain(|other| !Arc::ptr_eq(other, value));

        // An operator may have replaced the publication by a value that must stay.
        let published = self
            .bruit
            .read(|node| Some(node.store().get(node.id(), key).filter(Value::is_transient)?.version));
        if let Some(expect) = published.map(Expect::Version) {
            // An earlier value can exceed the quota by now. The closed client's value must go in any case.
            let earlier = values.last().map(|earlier| Write::put(key, &**earlier).transient().expect(expect));
            if earlier.is_none_or(|earlier| self.bruit.write([earlier]).is_err()) {
                let _ = self.bruit.write([Write::delete(key).expect(expect)]);
            }
        }
        if values.is_empty() {
            all.remove(key);
        }
    }

    /// Streams the live members that have keys with this prefix, until the client disconnects or the node stops.
    pub(crate) fn live_views(&self, prefix: String, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        self.await_maps()?;
        let subscription = caller.subscribe()?;
        caller.disable_write_timeout()?;
        let mut views = self.bruit.live_views(prefix);
        caller.reply(Reply::Listening {})?;

        // Members without such keys come and go too, so only a different state is sent.
        let mut last = None;
        while let Some(view) = subscription.next_item(|within| views.next_within(within), &self.bruit)? {
            let state = view.staleness().map_or_else(|| Ok(members_with_values(&view)), Err);
            if last.as_ref() != Some(&state) {
                caller.reply(match last.insert(state) {
                    Ok(members) => Reply::LiveView(members.clone()),
                    Err(staleness) => Reply::Stale { text: staleness.to_string() },
                })?;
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
