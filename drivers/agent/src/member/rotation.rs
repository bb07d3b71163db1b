//! `bruit keyring rotate`: makes a new key for the group, and waits until the members have it.

use std::thread;
use std::time::{Duration, Instant};

use bruit_driver::KeyFileError;
use bruit_udp::core::Time;
use bruit_udp::core::limits::ENDS_KEYS_AFTER;
use bruit_udp::{Bruit, Retire, RotateError};

use crate::base::failure::in_full;
use crate::protocol::rotation::RotatedView;

/// The time between two looks at how far the key has come.
const PAUSE: Duration = Duration::from_millis(100);

/// Makes a key that replaces all others, and waits until all live members have it.
pub(crate) fn rotate(bruit: &Bruit, retire: Retire, within: Duration) -> Result<RotatedView, String> {
    let until = Instant::now() + within;
    let (key, replaces) = bruit.rotate_keys(retire).map_err(|error| {
        let text = in_full(&error);
        let by_hand =
            "add a new key to every key file with `bruit keygen --add`, and remove the old key once all \
             members have the new one";
        match error {
            RotateError::NoKeyFile => {
                format!("{text}; {by_hand}. Keys passed in an environment variable need two rolling restarts")
            }
            RotateError::File(KeyFileError::Io { .. }) => format!("{text}; {by_hand}"),
            RotateError::File(_) | RotateError::Key(_) | _ => text,
        }
    })?;
    loop {
        let view = bruit.read(|node| RotatedView::of(node, key, &replaces, retire));
        // A member that has just started ends no key yet.
        let is_young = bruit.clock().now() < Time::ZERO + ENDS_KEYS_AFTER;
        let is_done = view.lacking.is_empty() && (retire == Retire::Later || view.ended || is_young);
        if is_done || Instant::now() >= until {
            return Ok(view);
        }
        thread::sleep(PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(lacking: &[&str], away: &[&str], replaced_for_ms: Option<u64>, ended: bool) -> String {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let (key, replaces) = ("0c77d1e4".to_owned(), names(&["5f3a19c2", "81aa03ff"]));
        let (lacking, away) = (names(lacking), names(away));
        RotatedView { key, replaces, members: 12, lacking, away, replaced_for_ms, ended }.text()
    }

    #[test]
    fn a_rotation_says_who_has_the_key_and_what_is_left_to_do() {
        let made = "generated 0c77d1e4, which replaces 5f3a19c2, 81aa03ff\n";
        assert_eq!(
            view(&[], &["web-7"], Some(86_400_000), false),
            format!(
                "{made}12 of 12 live members have it\nOffline members can rejoin automatically for another \
                 1d 0h. New members need a copy of a current member's key file.\n"
            )
        );
        assert_eq!(
            view(&[], &["web-7"], None, true),
            format!(
                "{made}12 of 12 live members have it, and the old keys are retired\nweb-7 is down and is \
                 missing the new key: copy the key file to it before restarting it\n"
            )
        );
        assert_eq!(
            view(&["db-3"], &[], None, false),
            format!("{made}11 of 12 live members have it; missing on: db-3\n")
        );
    }
}
