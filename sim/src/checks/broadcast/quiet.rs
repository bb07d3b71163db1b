//! CB10: without new broadcasts and disturbances the traffic of the broadcast ends. No message causes others forever.

use bruit_core::broadcast::Repair;
use bruit_core::wire::{self, Kind};

use super::is_of_broadcast;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// CB10: decodes every datagram that is sent after the bound, when none should be for a broadcast.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Quiet;

impl Check<CheckContext<'_>> for Quiet {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Sent { from, bytes, port: BRUIT_PORT, .. } = *happening else { return Ok(()) };
        let (Some(last), Some(calm)) = (scene.messages.last(), scene.world.calm()) else { return Ok(()) };
        if !scene.world.is_whole() || scene.quiet_from(calm) > scene.at {
            return Ok(());
        }
        scene.judges();
        let Ok(datagram) = wire::describe(bytes) else { return Ok(()) };
        // The questions of a pull never end; everything else does.
        let asks = matches!(scene.config.broadcast.repair, Repair::Ask(_));
        let ends = |kind: &Kind| is_of_broadcast(*kind) && !(asks && *kind == Kind::States);
        match datagram.kinds().find(ends) {
            Some(kind) => {
                let text = format!(
                    "sent {}, although the last broadcast was {:.0?} ago",
                    kind.name(),
                    scene.at.since(last)
                );
                Err(scene.violation(from, text))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use bruit_core::NodeId;
    use bruit_core::wire::{Content, ForwardTask, Fragment, Publish};

    use crate::checks::fixture::{Fixture, config, message};
    use crate::network::forge;

    fn fragment() -> Vec<u8> {
        let content = Content::Piece(Fragment { index: 0, count: 1, bytes: b"a" });
        let fragment =
            Publish { id: message(1, 1, 1), hops: 1, errand: ForwardTask::Collect, content }.into();
        forge::datagram(&forge::header(&config().cluster, NodeId(1), NodeId(2)), &[fragment])
    }

    #[test]
    fn traffic_after_the_bound_is_found() {
        let mut history = Fixture::new(2, "CB10");
        let bound = history.bounds().broadcast.quiet;
        history.acquainted().broadcasts(0, 1, b"a").after(bound).sends(0, &fragment()).is_silent();
        history.after(Duration::from_secs(1)).sends(0, &fragment()).fires("sent publish");
    }

    #[test]
    fn a_new_broadcast_and_a_disturbance_restart_the_bound() {
        let mut history = Fixture::new(2, "CB10");
        let bound = history.bounds().broadcast.quiet + Duration::from_secs(1);
        history.broadcasts(0, 1, b"a").after(bound).broadcasts(0, 2, b"b").sends(0, &fragment()).is_silent();
        history.gets(1, message(1, 1, 2), b"b").after(bound).crashes(1).sends(0, &fragment()).is_silent();
    }
}
