//! The agent's side of requests with several replies: reports on a broadcast, and deliveries to a listener.

use std::sync::mpsc::RecvTimeoutError;

use bruit::core::broadcast::Reached;
use bruit::core::{Broadcast, MessageId, Notice};
use bruit::{DriverNotice, Notices};

use crate::base::label::node_label;
use crate::member::control::{Caller, DISCONNECTED_MESSAGE, LIVENESS_CHECK_INTERVAL};
use crate::member::handler::RequestHandler;
use crate::member::log;
use crate::protocol::Reply;
use crate::protocol::messages::{LostView, MessageView};
use crate::protocol::refusal::{Code, Refusal};

pub(crate) const MEMBER_STOPPED: &str = "this member has stopped";

impl RequestHandler {
    /// Sends a broadcast. If delivery reports were requested, streams them to the client and returns the
    /// final one.
    pub(crate) fn broadcast(&self, message: Broadcast, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let wants_report = message.report.is_some();
        let submit = || self.bruit.submit(message).map_err(|rejected| self.refusal_for(&rejected));
        let alone = self.bruit.live_members().len() <= 1;
        if !wants_report {
            return Ok(Reply::Sent { id: submit()?.to_string(), alone });
        }

        // The subscription precedes the broadcast, because the final report may arrive immediately.
        let is_report = |notice: &DriverNotice| matches!(notice, DriverNotice::Node(Notice::Report { .. }));
        let notices = self.hub.subscribe(is_report);
        let id = submit()?;
        caller.reply(Reply::Sent { id: id.to_string(), alone })?;
        self.report(id, notices, caller)
    }

    /// Sends the reports of a broadcast to the caller, and returns the last one.
    fn report(&self, id: MessageId, notices: Notices, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        for notice in notices {
            let reached = match notice {
                DriverNotice::Node(Notice::Report { id: reported_id, reached }) if reported_id == id => {
                    reached
                }
                DriverNotice::Lagged { .. } if self.bruit.read(|node| node.report(id).is_none()) => {
                    return Err("the delivery report was dropped because it was read too slowly".into());
                }
                DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => continue,
            };

            let id = id.to_string();
            let labels =
                |ids: Vec<_>| self.bruit.read(|node| ids.iter().map(|id| node_label(node, *id)).collect());
            match reached {
                Reached::Majority => caller.reply(Reply::Majority { id })?,
                Reached::All { without } => return Ok(Reply::All { id, without: labels(without) }),
                Reached::TimedOut { missing } => return Ok(Reply::TimedOut { id, missing: labels(missing) }),
                other => return Err(format!("unknown delivery report {other:?}").into()),
            }
        }
        Err(Refusal::new(Code::Stopping, MEMBER_STOPPED))
    }

    /// Streams delivered broadcasts until the client disconnects or the node stops.
    pub(crate) fn listen(&self, topic: Option<String>, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let filter = move |notice: &DriverNotice| match notice {
            DriverNotice::Node(Notice::Delivered { topic: message_topic, .. }) => {
                topic.as_ref().is_none_or(|topic| topic == message_topic)
            }
            DriverNotice::Node(Notice::Lost { .. } | Notice::PossiblyLost) => true,
            DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => false,
        };

        let mut notices = self.hub.subscribe(filter);
        let subscription = caller.subscribe()?;
        caller.disable_write_timeout()?;
        caller.reply(Reply::Listening {})?;

        while let Some(notice) = subscription.next(&mut notices)? {
            if let Some(reply) = self.reply_to_listener(&notice) {
                caller.reply(reply)?;
            }
        }
        Ok(Reply::Ended {})
    }

    /// Streams the agent's log until the client disconnects.
    pub(crate) fn monitor(&self, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let lines = log::subscribe();
        let subscription = caller.subscribe()?;
        caller.disable_write_timeout()?;
        caller.reply(Reply::Listening {})?;

        loop {
            subscription.refuse_requests()?;
            match lines.recv_timeout(LIVENESS_CHECK_INTERVAL) {
                Ok(line) => caller.reply(Reply::Line(line))?,
                Err(RecvTimeoutError::Timeout) if caller.is_connected() => {}
                Err(_) => return Err(DISCONNECTED_MESSAGE.into()),
            }
            if let missed @ 1.. = lines.take_missed() {
                caller.reply(Reply::Missed { notices: missed })?;
            }
        }
    }

    /// Converts a notice into a reply for a `bruit listen` client. Returns `None` for an irrelevant notice.
    fn reply_to_listener(&self, notice: &DriverNotice) -> Option<Reply> {
        let name = |id| self.name_of(id);
        match notice {
            DriverNotice::Node(Notice::Delivered { id, topic, payload, .. }) => {
                Some(Reply::Delivered(MessageView::of(*id, name(id.origin), topic, payload)))
            }
            DriverNotice::Node(Notice::Lost { origin, epoch, first, last }) => {
                Some(Reply::Lost(LostView::of(*origin, name(*origin), *epoch, *first, *last)))
            }
            DriverNotice::Node(Notice::PossiblyLost) => Some(Reply::PossiblyLost {}),
            DriverNotice::Lagged { missed } => Some(Reply::Missed { notices: *missed }),
            DriverNotice::Node(_) | DriverNotice::Trouble(_) => None,
        }
    }

    /// Returns the cached broadcasts, newest first.
    pub(crate) fn messages(&self, topic: Option<&str>, max: usize) -> Vec<MessageView> {
        self.bruit.read(|node| {
            let name = |id| node.member(id).map(|member| member.name.into_owned()).unwrap_or_default();
            let all = node
                .recent_all()
                .filter(|(_, message_topic, _)| topic.is_none_or(|topic| topic == *message_topic));
            all.take(max)
                .map(|(id, topic, payload)| MessageView::of(id, name(id.origin), topic, payload))
                .collect()
        })
    }
}
