//! The readers of this node's queries. Each query has its own queue, so no other query can displace its
//! responses or its end.

use bruit_core::{Answer, Command, Event, Field, MessageId, Notice, Outbox, Rejected};

use super::Driver;
use crate::subscriptions::notices::{DriverNotice, NoticeSender, notices};
use crate::subscriptions::responses::Responses;

/// The open queries that have readers, oldest first.
#[derive(Debug, Default)]
pub(super) struct QueryReaders(Vec<(MessageId, NoticeSender)>);

impl QueryReaders {
    pub(super) fn on_notice(&mut self, notice: &Notice<'static>) {
        let (Notice::Response { query, .. } | Notice::QueryEnded { query, .. }) = notice else { return };
        let Some(index) = self.0.iter().position(|(id, _)| id == query) else { return };

        self.0[index].1.push(DriverNotice::Node(notice.clone()));
        if matches!(notice, Notice::QueryEnded { .. }) {
            self.0.remove(index);
        }
    }

    fn oldest_dropped(&self) -> Option<MessageId> {
        self.0.iter().find(|(_, sender)| sender.is_abandoned()).map(|(id, _)| *id)
    }
}

impl Driver {
    /// Runs a query command, and returns the reader of its responses.
    pub(crate) fn start_query(&mut self, command: Command, out: &mut Outbox) -> Result<Responses, Rejected> {
        let mut answer = self.step(Event::Command(command.clone()), out);

        // A query may be sent only for its side effect, so dropping its reader does not cancel it. Such a
        // query is cancelled only here, when too many queries are open.
        if matches!(answer, Some(Err(Rejected::TooMany { what: Field::Queries, .. })))
            && let Some(dropped) = self.subscribers.query_readers.oldest_dropped()
        {
            self.step(Event::Command(Command::CancelQuery(dropped)), out);
            answer = self.step(Event::Command(command), out);
        }

        let Answer::Querying(id) = answer.expect("every command returns a result")? else {
            unreachable!("a query is answered with its id")
        };

        // It is not too late to create the reader, because responses and completion arrive only in later
        // events. Its queue needs no limit, because each member responds only once.
        let (sender, notices) = notices(usize::MAX);
        self.subscribers.query_readers.0.push((id, sender));
        Ok(Responses::new(notices, id))
    }
}
