//! CF1: a member whose key file does not say `unsealed` sends encrypted datagrams only, and none is longer than the mtu (rule F3).

use bruit_core::wire::describe;
use bruit_core::{KeyId, Keyring};

use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CF1: judged at each datagram of a cluster with key files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sealed;

impl Check<CheckContext<'_>> for Sealed {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Encrypted { from, bytes, .. } = *happening else { return Ok(()) };
        let Some(node) = scene.node(from) else { return Ok(()) };
        scene.judges();
        let mtu = usize::from(node.config().mtu);
        if bytes.len() > mtu {
            let text = format!("an encrypted datagram has {} bytes, above the mtu of {mtu}", bytes.len());
            return Err(scene.violation(from, text));
        }
        let must_seal = node.keyring().is_some_and(|keyring: &Keyring| !keyring.reads_unsealed());
        let is_sealed = describe(bytes).is_ok_and(|datagram| datagram.key != KeyId::UNSEALED);
        if must_seal && !is_sealed {
            return Err(scene
                .violation(from, "sent an unencrypted datagram, although its key file requires encryption"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::wire::Nack;
    use bruit_core::{Command, Event, Key, Keyring, NodeId, Time};

    use crate::base::Index;
    use crate::checks::fixture::{Fixture, config, node};
    use crate::kernel::Happening;
    use crate::network::forge;

    /// A process with a key sends a datagram; `seals` says whether under that key.
    fn sends(unsealed: bool, seals: bool) -> Fixture {
        let key = Key::new([7; 32]).expect("a key");
        let text = if unsealed { key.reveal() + "\nunsealed" } else { key.reveal() };
        let keyring: Keyring = text.parse().expect("a keyring");
        let mut inside = node(1, 1, config());
        inside.handle(Event::Command(Command::SetKeyring(keyring.clone())), Time::ZERO);
        let mut fixture = Fixture::new(2, "CF1");
        let plain =
            forge::datagram(&forge::header("fixture", NodeId(1), NodeId(2)), &[Nack { seq: 7 }.into()]);
        let bytes = if seals { keyring.seal(&plain, 2) } else { plain };
        fixture.becomes(0, inside).sees(&Happening::Encrypted { from: Index(0), bytes: &bytes, keys: &[] });
        fixture
    }

    #[test]
    fn an_unencrypted_datagram_of_a_member_with_keys_only_is_found() {
        sends(false, false).fires("unencrypted");
    }

    #[test]
    fn a_member_that_reads_unencrypted_datagrams_may_send_them() {
        sends(false, true).is_silent();
        sends(true, false).is_silent();
    }
}
