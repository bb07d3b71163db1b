//! The agent's side of queries.

use std::time::Duration;

use bruit::core::{Command, MessageId, NodeId, Notice, Query};
use bruit::{DriverNotice, core};

use crate::base::bytes::Bytes;
use crate::base::duration::millis;
use crate::base::label::{label, node_label};
use crate::member::control::{Caller, DISCONNECTED_MESSAGE, LIVENESS_CHECK_INTERVAL};
use crate::member::handler::RequestHandler;
use crate::member::streams::MEMBER_STOPPED;
use crate::protocol::Reply;
use crate::protocol::queries::{IncomingQueryView, QuerySummaryView, QueryView, ReplyView, ResponseView};
use crate::protocol::refusal::{Code, Refusal};

impl RequestHandler {
    /// Sends a query, streams each response to the client, and returns the summary.
    pub(crate) fn send_query(
        &self,
        recipients: Option<&[String]>,
        request: QueryView,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        let QueryView { name, payload, zone, tags, within_ms } = request;
        let payload = payload.to_vec().ok_or_else(|| Refusal::invalid("the payload is not hexadecimal"))?;
        let within = Duration::from_millis(within_ms);
        let mut query = Query::new(name, payload).zone(zone).within(within);
        query.tags = tags;

        let responses = match recipients {
            Some(names) => self.bruit.query_to(self.find_all(names)?, query),
            None => self.bruit.query(query),
        };
        let mut responses = responses.map_err(|rejected| self.refusal_for(&rejected))?;
        caller.reply(Reply::Asked { id: responses.query().to_string() })?;

        let mut end = QuerySummaryView::default();
        loop {
            let Some(response) = responses.next_within(LIVENESS_CHECK_INTERVAL) else {
                if responses.end().is_some() {
                    break;
                }
                if self.bruit.is_stopped() {
                    return Err(Refusal::new(Code::Stopping, MEMBER_STOPPED));
                }
                if !caller.is_connected() {
                    return Err(DISCONNECTED_MESSAGE.into());
                }
                continue;
            };

            let member = self.name_of(response.from);
            let id = response.from.to_string();
            match &response.reply {
                core::Reply::Payload(_) => end.answered += 1,
                core::Reply::Nothing => end.without.push(label(&member, &id)),
                core::Reply::Failed(_) => end.failed.push(label(&member, &id)),
            }
            let reply = ReplyView::of(&response.reply);
            caller.reply(Reply::Answered(ResponseView { member, id, reply }))?;
        }

        if let Some(ended) = responses.end() {
            let labels =
                |ids: &[NodeId]| self.bruit.read(|node| ids.iter().map(|id| node_label(node, *id)).collect());
            end.silent = labels(&ended.silent);
            end.unable = labels(&ended.unable);
        }
        end.without.sort();
        end.failed.sort();
        Ok(Reply::QueryEnded(end))
    }

    /// Resolves the members that a query names. Their number is checked first, because each look-up takes
    /// time.
    fn find_all(&self, names: &[String]) -> Result<Vec<NodeId>, Refusal> {
        let len = names.len();
        let max = core::limits::QUERY_MEMBERS_MAX;
        if len > max {
            return Err(self.refusal_for(&core::Rejected::TooMany {
                what: core::Field::QueryMembers,
                len,
                max,
            }));
        }
        names.iter().map(|name| self.find(name)).collect()
    }

    /// Streams the queries with this name to a `bruit answer` client, until the client disconnects.
    pub(crate) fn queries(&self, name: &str, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let wanted = name.to_owned();
        let is_wanted = move |notice: &DriverNotice| matches!(notice.node(), Some(Notice::Query { name, .. }) if *name == wanted);
        let mut notices = self.hub.subscribe(is_wanted);
        let subscription = caller.subscribe()?;
        let _registration = self.responders.register(name);
        caller.reply(Reply::Listening {})?;

        while let Some(notice) = subscription.next(&mut notices)? {
            let DriverNotice::Node(Notice::Query { id, name, payload, within }) = notice else { continue };
            let from = self.bruit.read(|node| node_label(node, id.origin));
            let name = name.into_owned();
            let payload = Bytes::of(&payload);
            let view =
                IncomingQueryView { id: id.to_string(), name, from, payload, within_ms: millis(within) };
            caller.reply(Reply::Queried(view))?;
        }
        Ok(Reply::Ended {})
    }

    /// Sends a client's response to a query.
    pub(crate) fn respond(&self, query: &str, reply: ReplyView) -> Result<Reply, Refusal> {
        let query = parse_message_id(query).ok_or("invalid query id")?;
        let responded = self.bruit.command(Command::Respond { query, response: reply.read()? });
        responded.map(|_| Reply::Done {}).map_err(|rejected| self.refusal_for(&rejected))
    }
}

/// Parses a message id such as `n1:2:3`.
fn parse_message_id(text: &str) -> Option<MessageId> {
    let mut parts = text.strip_prefix('n')?.splitn(3, ':').map(|part| part.parse().ok());
    Some(MessageId { origin: NodeId(parts.next()??), epoch: parts.next()??, seq: parts.next()?? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::queries::failed;

    fn response_text(bytes: &[u8]) -> String {
        let member = "web\x1b-1".to_owned();
        let id = "n1".to_owned();
        ResponseView { member, id, reply: ReplyView::of(&bytes.to_vec().into()) }.text()
    }

    #[test]
    fn query_response_is_printed_as_escaped_text_after_the_member_name() {
        assert_eq!(response_text(b"1.4.2\n"), "web\\u{1b}-1: 1.4.2\n");
        assert_eq!(response_text(b"a\x1b[2J\n\tb\n"), "web\\u{1b}-1:\n  a\\u{1b}[2J\n      b\n");
        assert_eq!(response_text(b"\xff"), "web\\u{1b}-1: \\xff\n");
    }

    #[test]
    fn long_failure_reason_is_truncated_at_a_character_boundary() {
        let reason = |len: usize| format!("x{}", "é".repeat(len));
        assert_eq!(failed(reason(600)), core::Reply::Failed(reason(511)));
        assert_eq!(failed("exit status 3".to_owned()), core::Reply::Failed("exit status 3".to_owned()));
    }

    #[test]
    fn query_summary_explains_why_each_response_is_missing() {
        let names = |count: usize| (0..count).map(|number| format!("m{number}")).collect::<Vec<_>>();
        let end = QuerySummaryView {
            answered: 2,
            silent: names(10),
            unable: names(1),
            ..QuerySummaryView::default()
        };
        assert_eq!(
            end.text("load"),
            "2 of 13 members responded; timed out: m0, m1, m2, m3, m4, m5, m6, m7 and 2 more; without \
             the data layer: m0"
        );

        assert!(
            QuerySummaryView { without: names(2), ..QuerySummaryView::default() }
                .text("laod")
                .contains("no member has a handler for the query \"laod\"")
        );
        assert!(QuerySummaryView::default().text("load").contains("none was queried"));
    }

    #[test]
    fn message_id_round_trips_through_text() {
        let id = MessageId { origin: NodeId(1), epoch: 2, seq: 3 };
        assert_eq!(parse_message_id(&id.to_string()), Some(id));
        assert_eq!(
            (parse_message_id("n1:2"), parse_message_id("1:2:3"), parse_message_id("n1:2:x")),
            (None, None, None)
        );
    }
}
