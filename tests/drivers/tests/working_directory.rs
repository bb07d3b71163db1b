//! Relative paths. This test has a process of its own, because all threads share the working directory.
#![expect(clippy::std_instead_of_core, reason = "a test is built on std")]

use std::time::Duration;
use std::{env, fs};

use bruit::errors::Trouble;
use bruit::settings::{JournalSettings, KeyFile};
use bruit::{Bruit, Config, DriverNotice};

#[test]
fn relative_paths_stay_where_they_were_at_the_start() {
    let home = tempfile::tempdir().expect("a directory");
    let elsewhere = tempfile::tempdir().expect("a directory");
    env::set_current_dir(home.path()).expect("entered");
    fs::write("peers", "").expect("written");
    KeyFile::new("keyring").add(&bruit::settings::new_key().expect("a key")).expect("written");

    let journal = JournalSettings { segment_bytes: 64 * 1024, ..JournalSettings::new("journal") };
    let builder = Bruit::builder("a", Config::local("test")).voters(["a"]).new_cluster();
    let builder = builder.state_dir("state").journal(journal).peers_file("peers").keyring("keyring");
    let (bruit, mut notices) = builder.start("127.0.0.1:0").expect("it starts");

    env::set_current_dir(elsewhere.path()).expect("entered");
    bruit.start().expect("it starts");
    for _ in 0..100 {
        bruit.registers().put("key", vec![0; 900]).expect("written");
    }

    // The member reports these mistakes only if it still reads the same files.
    fs::write(home.path().join("peers"), "no port").expect("written");
    fs::write(home.path().join("keyring"), "no key").expect("written");
    let mut has_read_peers = false;
    let mut has_read_keys = false;
    while !(has_read_peers && has_read_keys) {
        match notices.recv_timeout(Duration::from_secs(30)).expect("a notice") {
            DriverNotice::Trouble(Trouble::PeersLine(_)) => has_read_peers = true,
            DriverNotice::Trouble(Trouble::KeyFile { error }) if !error.contains("cannot") => {
                has_read_keys = true
            }
            DriverNotice::Trouble(_) | DriverNotice::Node(_) | DriverNotice::Lagged { .. } => {}
        }
    }

    bruit.stop();
    assert_eq!(fs::read_dir(elsewhere.path()).expect("listed").count(), 0);
    assert!(home.path().join("journal/journal-000002.bruit").exists());
}
