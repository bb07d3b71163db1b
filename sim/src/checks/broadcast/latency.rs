//! CB6: a message reaches every undisturbed member within `everywhere` and the transfer time of all payloads.

use bruit_core::{MessageId, Notice, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CB6: judges each delivery after the bound, and at the end each message that was not delivered, unless some member was
/// disturbed since the message was sent, or is behind a translator that may have forgotten it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency;

impl Latency {
    fn judge(node: Index, id: MessageId, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(sent) = scene.messages.get(id) else { return Ok(()) };
        let bound = scene.bounds.broadcast.everywhere + scene.transfer();
        let took = scene.at.since(sent.at);
        let joined = scene.world.joined(node).is_some_and(|joined| joined <= sent.at);
        let there = sent.audience.contains(&node) && scene.messages.receiver(node).since <= sent.at && joined;
        let quiet = |calm: Time| calm + scene.bounds.agreement <= sent.at;
        if !there
            || scene.nodes.is_translated()
            || !scene.world.is_whole()
            || !scene.world.calm().is_some_and(quiet)
        {
            return Ok(());
        }
        scene.judges();
        if took <= bound {
            return Ok(());
        }
        let how = if scene.messages.receiver(node).times(id) > 0 { "delivered" } else { "is still missing" };
        let text =
            format!("{how} {id} {took:.1?} after it was sent, without a fault; the bound is {bound:.1?}");
        Err(scene.violation(node, text))
    }
}

impl Check<CheckContext<'_>> for Latency {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Notice { node, notice: Notice::Delivered { id, .. } } => Self::judge(node, *id, scene),
            _ => Ok(()),
        }
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        for (id, sent) in scene.messages.iter() {
            let unjudged = |node: &Index| {
                scene.messages.receiver(*node).times(id) > 0 || scene.world.has_hidden(*node, id.origin)
            };
            let lacking =
                sent.audience.iter().filter(|node| scene.nodes.is_member(**node) && !unjudged(node));
            lacking.copied().try_for_each(|node| Self::judge(node, id, scene))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use crate::checks::fixture::{Fixture, message};

    fn late(by: Duration) -> Fixture {
        let mut history = Fixture::new(3, "CB6");
        let agreement = history.bounds().agreement;
        history.acquainted().after(agreement).broadcasts(0, 1, b"a").after(by);
        history
    }

    #[test]
    fn a_late_delivery_is_found() {
        let bound = Fixture::new(3, "CB6").bounds().broadcast.everywhere;
        late(bound + Duration::from_secs(1)).gets(1, message(1, 1, 1), b"a").fires("n1:1:1");
        late(bound).gets(1, message(1, 1, 1), b"a").is_silent();
    }

    #[test]
    fn a_message_that_does_not_arrive_is_found() {
        let bound = Fixture::new(3, "CB6").bounds().broadcast.everywhere;
        late(bound + Duration::from_secs(1)).ends().fires("is still missing n1:1:1");
        late(bound / 2).ends().is_silent();
    }

    #[test]
    fn a_delivery_after_a_disturbance_may_be_late() {
        let bound = Fixture::new(3, "CB6").bounds().broadcast.everywhere;
        let mut history = late(bound * 2);
        history.cut(0, 1).heals().gets(1, message(1, 1, 1), b"a").is_silent();
    }
}
