//! CF1: a member whose key file does not contain `unsealed` sends only encrypted datagrams, and no datagram
//! exceeds the MTU (rule F3).

use bruit_core::wire::describe;
use bruit_core::{KeyId, Keyring};

use crate::checks::context::CheckContext;
use crate::checks::mtu;
use crate::kernel::{Check, Happening, Violation};

/// Checks that encrypted members send no plaintext (CF1). The check runs for each datagram of a cluster with
/// key files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sealed;

impl Check<CheckContext<'_>> for Sealed {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Happening::Encrypted { from, bytes, .. } = *event else { return Ok(()) };
        let Some(node) = cx.node(from) else { return Ok(()) };
        cx.count_evaluation();

        if bytes.len() > node.config().mtu.into() {
            let plain = node.keyring().and_then(|keyring| keyring.open(bytes).ok());
            let mtu = mtu::limit_for_content(plain.as_deref().unwrap_or(bytes), node.config());
            if bytes.len() > mtu {
                let text = format!("an encrypted datagram has {} bytes, above the mtu of {mtu}", bytes.len());
                return cx.fail(from, text);
            }
        }

        let must_encrypt = node.keyring().is_some_and(|keyring: &Keyring| !keyring.accepts_unencrypted());
        let is_encrypted = describe(bytes).is_ok_and(|datagram| datagram.key != KeyId::UNSEALED);
        if must_encrypt && !is_encrypted {
            return cx.fail(from, "sent an unencrypted datagram, although its key file requires encryption");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::wire::Nack;
    use bruit_core::{Command, Key, Keyring};

    use crate::base::Index;
    use crate::checks::tests::fixture::{Fixture, datagram};
    use crate::kernel::Happening;

    /// Returns a history in which a process with a key sends one datagram, which is encrypted if `encrypts`
    /// is set.
    fn sends(unsealed: bool, encrypts: bool) -> Fixture {
        let key = Key::new([7; 32]).expect("the key is valid");
        let text = if unsealed { key.reveal() + "\nunsealed" } else { key.reveal() };
        let keyring: Keyring = text.parse().expect("the key file is valid");

        let mut fixture = Fixture::new(2, "CF1");
        fixture.executes(0, Command::SetKeyring(keyring.clone()));
        let plain = datagram(1, 2, Nack { seq: 7 });
        let bytes = if encrypts { keyring.seal(&plain, 2) } else { plain };
        fixture.observes(&Happening::Encrypted { from: Index(0), bytes: &bytes, keys: &[] });
        fixture
    }

    #[test]
    fn plaintext_is_detected_if_the_key_file_requires_encryption() {
        sends(false, false).assert_violation("unencrypted");
    }

    #[test]
    fn plaintext_is_accepted_if_the_key_file_allows_it() {
        sends(false, true).assert_passes();
        sends(true, false).assert_passes();
    }
}
