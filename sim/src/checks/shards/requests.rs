//! CH6 to CH8: a request is taken at most once, only by an owner, and its result is true (rule J4).
//!
//! A request is identified by the serial number of its generated payload.

use bruit_core::requests::{RequestFailure, RequestId, RequestReply};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Answer, Command, Notice};

use crate::base::Index;
use crate::checks::Exemption;
use crate::checks::context::CheckContext;
use crate::kernel::payload::read_header;
use crate::kernel::requests::reply_to;
use crate::kernel::{Check, Happening, Violation};

/// Returns the process that takes a request in this event, and the request's serial number.
fn taken(event: &Happening<'_>) -> Option<(Index, u64)> {
    let Happening::Notice { node, notice: Notice::RequestTaken(request) } = *event else { return None };
    Some((node, read_header(&request.payload)?.1))
}

/// Returns the fault that lets two processes handle one request, or lets a third one answer for its owner.
fn exemption(cx: &CheckContext<'_>) -> Option<Exemption> {
    let snapshot = cx.world.indices().find_map(|node| cx.snapshot(node));
    snapshot.or(Exemption::ForgedAck.when(cx.world.forgeries.has_request_result))
}

/// Checks that no request is taken twice (CH6).
#[derive(Clone, Debug, Default)]
pub(crate) struct TakenOnce(SortedMap<u64, Index>);

impl Check<CheckContext<'_>> for TakenOnce {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Some((node, serial)) = taken(event) else { return Ok(()) };
        cx.count_evaluation();

        match self.0.insert(serial, node).filter(|_| !cx.is_excused(exemption(cx))) {
            Some(first) => cx.fail(node, format!("takes request {serial}, which {first} has taken")),
            None => Ok(()),
        }
    }
}

/// Checks that a process takes a request only while it has the token for the request's key (CH7).
#[derive(Clone, Debug, Default)]
pub(crate) struct TakenByOwner {
    /// The set and the shard of the latest take command, if its node had their token. The shard can begin to move
    /// later in the same step.
    owned: Option<(String, u16)>,
}

impl Check<CheckContext<'_>> for TakenByOwner {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Command { node, command: Command::TakeRequest { set, shard, .. } } = *event {
            let token = cx.node(node).and_then(|it| it.shards(set)?.token(*shard, cx.nodes.local_now(node)));
            self.owned = token.map(|_| (set.clone(), *shard));
        }
        let Happening::Notice { node, notice: Notice::RequestTaken(request) } = *event else { return Ok(()) };

        cx.count_evaluation();
        let shard_of_key = |set: &str| Some(cx.node(node)?.shards(set)?.shard_of(&request.key));
        if self.owned.take().is_some_and(|(set, shard)| shard_of_key(&set) == Some(shard)) {
            return Ok(());
        }
        cx.fail(node, format!("takes request {} without its shard's token", request.id))
    }
}

/// Checks that a request has one result, that a reply is its task's, and that no task ever takes a request
/// that was reported as unhandled (CH8).
#[derive(Clone, Debug, Default)]
pub(crate) struct TrueResults {
    /// The payload of the command whose answer comes next.
    submitted: Option<Vec<u8>>,
    pending: SortedMap<RequestId, Vec<u8>>,
    taken: SortedSet<u64>,
    unhandled: SortedSet<u64>,
}

impl TrueResults {
    /// Records a result, and describes what is wrong with it.
    fn on_result(&mut self, id: RequestId, result: &Result<Vec<u8>, RequestFailure>) -> Option<String> {
        let Some(payload) = self.pending.remove(&id) else { return Some(format!("ends request {id} twice")) };
        let (_, serial) = read_header(&payload)?;

        let reply = match result {
            Ok(response) => RequestReply::Response(response.clone()),
            Err(RequestFailure::Failed(reason)) => RequestReply::Failed(reason.clone()),
            Err(failure) if failure.is_unhandled() => {
                self.unhandled.insert(serial);
                return self
                    .taken
                    .contains(&serial)
                    .then(|| format!("reports taken request {id} as {failure:?}"));
            }
            Err(_) => return None,
        };

        let is_true = self.taken.contains(&serial) && reply == reply_to(&payload);
        (!is_true).then(|| format!("reports a reply to request {id} that no task has given"))
    }
}

impl Check<CheckContext<'_>> for TrueResults {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let (node, fault) = match *event {
            Happening::Command { command: Command::Request(request), .. } => {
                self.submitted = Some(request.payload.clone());
                return Ok(());
            }
            Happening::Answered { answer: Ok(Answer::RequestStarted(id)), .. } => {
                self.pending.insert(*id, self.submitted.take().unwrap_or_default());
                return Ok(());
            }
            Happening::Notice { node, notice: Notice::RequestEnded { id, result } } => {
                (node, self.on_result(*id, result))
            }
            _ => {
                let Some((node, serial)) = taken(event) else { return Ok(()) };
                self.taken.insert(serial);
                let was_refused = self.unhandled.contains(&serial);
                (node, was_refused.then(|| format!("takes request {serial} after its refusal")))
            }
        };

        cx.count_evaluation();
        match fault.filter(|_| !cx.is_excused(exemption(cx))) {
            Some(text) => cx.fail(node, text),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::requests::{RequestFailure, ShardRequest, TakenRequest};
    use bruit_core::{Answer, Command, NodeId, Notice};
    use serde_json::{from_value, json};

    use crate::checks::tests::fixture::Fixture;
    use crate::kernel::payload::payload;

    fn request() -> TakenRequest {
        let id = json!({ "sender": NodeId(1), "boot": 1, "number": 1 });
        from_value(json!({ "id": id, "key": [], "payload": payload(NodeId(1), 1, 24) })).expect("a request")
    }

    fn sent(check: &'static str) -> Fixture {
        let command = Command::Request(ShardRequest::new("s", "", request().payload));
        let mut history = Fixture::new(2, check);
        history.receives_command(0, &command).answers(0, Ok(Answer::RequestStarted(request().id)));
        history
    }

    #[test]
    fn second_take_is_detected() {
        let mut history = sent("CH6");
        history.notices(1, &Notice::RequestTaken(request())).assert_passes();
        history.notices(0, &Notice::RequestTaken(request())).assert_violation("which n2 has taken");
    }

    #[test]
    fn take_without_a_token_is_detected() {
        sent("CH7")
            .notices(1, &Notice::RequestTaken(request()))
            .assert_violation("without its shard's token");
    }

    #[test]
    fn false_result_is_detected() {
        let taken = Notice::RequestTaken(request());
        let ended = |result| Notice::RequestEnded { id: request().id, result };
        let refused = ended(Err(RequestFailure::Unavailable));
        let unknown = ended(Err(RequestFailure::Unknown));

        sent("CH8").notices(0, &unknown).notices(1, &taken).assert_passes();
        sent("CH8").notices(0, &unknown).notices(0, &unknown).assert_violation("twice");
        sent("CH8").notices(1, &taken).notices(0, &refused).assert_violation("as Unavailable");
        sent("CH8").notices(0, &refused).notices(1, &taken).assert_violation("after its refusal");
        sent("CH8").notices(1, &taken).notices(0, &ended(Ok(vec![1]))).assert_violation("no task has given");
    }
}
