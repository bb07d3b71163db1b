//! `bruit keyring rotate`: generates a new encryption key, and waits until the members have it.

use std::thread;
use std::time::{Duration, Instant};

use bruit::Bruit;
use bruit::core::Time;
use bruit::core::limits::ENDS_KEYS_AFTER;
use bruit::errors::RotateError;
use bruit::internal::KeyFileError;
use bruit::settings::Retire;

use crate::base::failure::error_chain;
use crate::protocol::rotation::RotatedView;

/// The interval at which the key's distribution is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Generates a key that replaces all other keys, and waits until all live members have it.
pub(crate) fn rotate(bruit: &Bruit, retire: Retire, within: Duration) -> Result<RotatedView, String> {
    let deadline = Instant::now() + within;
    let (key, replaces) = bruit.rotate_keys(retire).map_err(|error| {
        let text = error_chain(&error);
        let manual_steps =
            "add a new key to every key file with `bruit keygen --add`, and remove the old key once all \
             members have the new one";
        match error {
            RotateError::NoKeyFile => {
                format!("{text}; {manual_steps}. Keys passed in an environment variable need two rolling restarts")
            }
            RotateError::File(KeyFileError::Io { .. }) => format!("{text}; {manual_steps}"),
            RotateError::File(_) | RotateError::Key(_) | _ => text,
        }
    })?;

    loop {
        let view = bruit.read(|node| RotatedView::of(node, key, &replaces, retire));
        // A recently started member does not retire keys yet, so waiting for the retirement would time out.
        let started_recently = bruit.clock().now() < Time::ZERO + ENDS_KEYS_AFTER;
        let is_done = view.lacking.is_empty() && (retire == Retire::Later || view.ended || started_recently);
        if is_done || Instant::now() >= deadline {
            return Ok(view);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(lacking: &[&str], away: &[&str], replaced_for_ms: Option<u64>, ended: bool) -> String {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let key = "0c77d1e4".to_owned();
        let replaces = names(&["5f3a19c2", "81aa03ff"]);
        let lacking = names(lacking);
        let away = names(away);
        RotatedView { key, replaces, members: 12, lacking, away, replaced_for_ms, ended }.text()
    }

    #[test]
    fn key_rotation_output_describes_the_progress() {
        let heading = "generated 0c77d1e4, which replaces 5f3a19c2, 81aa03ff\n";
        assert_eq!(
            view(&[], &["web-7"], Some(86_400_000), false),
            format!(
                "{heading}12 of 12 live members have it\nOffline members can rejoin automatically for another \
                 1d 0h. New members need a copy of a current member's key file.\n"
            )
        );

        assert_eq!(
            view(&[], &["web-7"], None, true),
            format!(
                "{heading}12 of 12 live members have it, and the old keys are retired\nweb-7 is down and is \
                 missing the new key: copy the key file to it before restarting it\n"
            )
        );

        assert_eq!(
            view(&["db-3"], &[], None, false),
            format!("{heading}11 of 12 live members have it; missing on: db-3\n")
        );
    }
}
