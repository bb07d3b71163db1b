use std::path::Path;

use bruit_core::{Boot, Command, Config, Event, Node, NodeId, Outbox, Time};

use super::*;
use crate::disk::state::SpaceBudget;

fn boot(epoch: u64) -> Boot {
    let addr = "127.0.0.1:7000".parse().expect("an address");
    Boot::new(NodeId(1), "one", addr, epoch, [3; 32])
}

/// Runs a node with a journal for this many events.
fn write(dir: &Path, epoch: u64, events: u64) {
    write_with_peer(dir, boot(epoch), "127.0.0.1:7001", events);
}

/// Like [`write`], for a node that joins through `from` and receives datagrams from that address.
fn write_with_peer(dir: &Path, boot: Boot, from: &str, events: u64) {
    let from = from.parse().expect("an address");
    let settings = JournalSettings { segment_bytes: 64 * 1024, segments_max: 3, ..JournalSettings::new(dir) };
    let mut node = Node::new(boot.clone(), Config::local("test"), Time::ZERO).expect("valid");
    let mut journal = Journal::create(settings, boot, &node, Time::ZERO).expect("created");

    let mut out = Outbox::new();
    let seeds = vec![from];
    let noise = [7; 900];
    for i in 0..events {
        let event = match i {
            0 => Event::Command(Command::Join { seeds: seeds.clone() }),
            _ if i % 2 == 0 => Event::Datagram { from, bytes: &noise },
            _ => Event::Tick,
        };

        let now = Time::from_millis(i * 100);
        out.clear();
        journal.begin(&event, now);
        node.handle_into(event, now, &mut out);
        journal.finish(out.iter(), &node).expect("written");
    }
}

#[test]
fn replaying_a_journal_reproduces_the_recorded_actions() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 40);

    let mut reported = 0;
    let report = replay(dir.path(), |_| reported += 1).expect("the replay matches");
    assert_eq!((report.segments, report.boots, report.events, report.torn), (1, 1, 40, 0));
    assert_eq!(reported, 40);
    assert_ne!(report.hash, 0);
}

#[test]
fn rotation_removes_the_oldest_segments() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 1_000);
    let kept = segments(dir.path()).expect("listed");
    assert_eq!(kept.len(), 3);
    assert!(kept[0] > 1, "{kept:?}");

    let report = replay(dir.path(), |_| {}).expect("each segment has a checkpoint");
    assert_eq!((report.segments, report.boots), (3, 1));

    write(dir.path(), 6, 3);
    let report = replay(dir.path(), |_| {}).expect("each boot has its own hash chain");
    assert_eq!((report.segments, report.boots), (3, 2));
}

#[test]
fn the_journal_stops_before_it_uses_reserved_disk_space() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = Node::new(boot(5), Config::local("test"), Time::ZERO).expect("valid");
    let mut journal =
        Journal::create(JournalSettings::new(dir.path()), boot(5), &node, Time::ZERO).expect("created");
    journal.check_space = |_, _, budget| {
        assert_eq!(budget, SpaceBudget::KeepReserve);
        Err(std::io::ErrorKind::StorageFull.into())
    };

    let mut out = Outbox::new();
    let from = "127.0.0.1:7001".parse().expect("an address");
    let refused = (0..100).find_map(|_| {
        let event = Event::Datagram { from, bytes: &[7; 900] };
        out.clear();
        journal.begin(&event, Time::ZERO);
        node.handle_into(event, Time::ZERO, &mut out);
        journal.finish(out.iter(), &node).err()
    });

    assert!(refused.expect("space is checked within 90 kB").is_full_disk());
    replay(dir.path(), |_| {}).expect("the earlier records are intact");
}

#[test]
fn replay_distinguishes_a_truncated_record_from_corruption() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 40);
    let path = dir.path().join(file_name(1));
    let good = std::fs::read(&path).expect("readable");

    std::fs::write(&path, &good[..good.len() - 3]).expect("written");
    let report = replay(dir.path(), |_| {}).expect("the complete records replay");
    assert_eq!((report.events, report.torn), (39, 1));

    let mut bad = good.clone();
    let last = bad.len() - 9;
    bad[last] ^= 1;
    std::fs::write(&path, &bad).expect("written");
    std::assert_matches!(replay(dir.path(), |_| {}), Err(JournalError::Damaged { .. }));
}

#[test]
fn a_damaged_segment_does_not_prevent_replaying_other_segments() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 40);
    write(dir.path(), 6, 30);
    write(dir.path(), 7, 20);

    let damage = |number, bytes: &[u8]| std::fs::write(dir.path().join(file_name(number)), bytes);
    let torn = std::fs::read(dir.path().join(file_name(2))).expect("readable");
    let before = last_frame(&torn);
    let damaged = torn.len() - 1;
    let damaged = [&torn[..damaged], &[!torn[damaged]]].concat();

    for (number, bytes, at, events) in [
        (3, &[][..], 0, 40 + 30),
        (3, b"bruit", 0, 40 + 30),
        (3, &torn[..99], PREAMBLE_BYTES, 40 + 30),
        (3, b"the notes of another program", 0, 40 + 30),
        (2, &damaged, before, 40 + 29 + 20),
    ] {
        let good = std::fs::read(dir.path().join(file_name(number))).expect("readable");
        damage(number, bytes).expect("written");
        let (report, listings) = replay_or_list(dir.path(), |_| {}).expect("the others are readable");
        damage(number, &good).expect("written");

        assert_eq!((report.events, listings.len()), (events, 1));
        let reason = listings[0].reason().to_string();
        let location = format!("{} is damaged at byte {at}: ", file_name(number));
        assert!(reason.contains(&location), "{reason}");
    }

    damage(3, &[]).expect("written");
    let report = replay(dir.path(), |_| {}).expect("an empty segment is tolerated");
    assert_eq!((report.segments, report.torn), (2, 1));
}

#[test]
fn replay_continues_after_torn_or_missing_segment() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 1_000);
    let kept = segments(dir.path()).expect("listed");

    let middle = dir.path().join(file_name(kept[1]));
    let bytes = std::fs::read(&middle).expect("readable");
    std::fs::write(&middle, &bytes[..bytes.len() - 3]).expect("written");
    let report = replay(dir.path(), |_| {}).expect("the last segment has a checkpoint");
    assert_eq!((report.segments, report.boots, report.torn), (3, 1, 1));

    let reasons = || {
        let (_, listings) = replay_or_list(dir.path(), |_| {}).expect("the others are readable");
        listings.iter().map(|other| other.reason().to_string()).collect::<Vec<_>>()
    };
    let reported = reasons();
    let truncation = format!("{} ends in the middle of a record", file_name(kept[1]));
    assert!(reported.len() == 1 && reported[0].contains(&truncation), "{reported:?}");

    std::fs::remove_file(&middle).expect("removed");
    let report = replay(dir.path(), |_| {}).expect("the last segment has a checkpoint");
    assert_eq!((report.segments, report.boots), (2, 1));
    let reported = reasons();
    let gap = format!("{}: the journal could not", file_name(kept[2]));
    assert!(
        reported.len() == 1 && reported[0].starts_with("events are missing") && reported[0].contains(&gap),
        "{reported:?}"
    );
}

#[test]
fn link_local_addresses_keep_their_scope() {
    let dir = tempfile::tempdir().expect("a directory");
    let addr = "[fe80::1%3]:7000".parse().expect("an address");
    // Write two segments, so that the replay must carry the scope ids into the second segment.
    let mut boot = boot(5);
    boot.addr = addr;
    write_with_peer(dir.path(), boot, "[fe80::2%3]:7001", 200);

    let mut scopes = std::collections::BTreeSet::new();
    let report = replay(dir.path(), |step| {
        if let Event::Datagram { from: std::net::SocketAddr::V6(from), .. } = step.event {
            scopes.insert(from.scope_id());
        }
    });
    assert_eq!(report.expect("the replay matches").segments, 2);
    assert_eq!(scopes.into_iter().collect::<Vec<_>>(), [3]);

    std::fs::remove_file(dir.path().join(file_name(1))).expect("removed");
    let (_, listings) = replay_or_list(dir.path(), |_| {}).expect("missing scopes are not a divergence");
    let reason = listings[0].reason().to_string();
    assert!(reason.contains("000002") && reason.contains("needs the first segment of its boot"), "{reason}");
}

#[test]
fn replay_detects_diverging_actions() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 40);
    let path = dir.path().join(file_name(1));
    let mut bytes = std::fs::read(&path).expect("readable");

    // Changes the hash of the last record, and corrects the checksum of its frame.
    let end = bytes.len();
    let record = last_frame(&bytes);
    bytes[end - 1] ^= 1;
    let crc = crate::disk::state::CRC.checksum(&bytes[record + FRAME_HEADER_BYTES..]);
    bytes[record + 4..record + FRAME_HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    std::fs::write(&path, &bytes).expect("written");

    let error = replay(dir.path(), |_| {}).expect_err("diverged");
    std::assert_matches!(error, JournalError::Diverged { event: 40, .. }, "{error}");
}

/// Overwrites the version in a segment's header.
fn set_version(path: &Path, version: &str) {
    assert_eq!(version.len(), CRATE_VERSION.len(), "the frame keeps its length");
    let mut bytes = std::fs::read(path).expect("readable");
    let len =
        bytes[PREAMBLE_BYTES..PREAMBLE_BYTES + 4].try_into().map(u32::from_le_bytes).expect("four bytes");
    let head = PREAMBLE_BYTES + FRAME_HEADER_BYTES;

    // Skip the string's one-byte length prefix.
    bytes[head + 1..=head + version.len()].copy_from_slice(version.as_bytes());
    let crc = crate::disk::state::CRC.checksum(&bytes[head..head + len as usize]);
    bytes[PREAMBLE_BYTES + 4..head].copy_from_slice(&crc.to_le_bytes());
    std::fs::write(path, &bytes).expect("written");
}

#[test]
fn segments_of_other_versions_are_listed_instead_of_replayed() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), 5, 40);
    write(dir.path(), 6, 30);
    let other = "9".repeat(CRATE_VERSION.len());
    set_version(&dir.path().join(file_name(1)), &other);

    let mut listed = 0;
    let mut replayed = 0;
    let read = replay_or_list(dir.path(), |item| match item {
        Item::Listed(entry) => {
            assert!(entry.event.is_some() && replayed == 0, "in the order of the segments");
            listed += 1;
        }
        Item::Replayed(_) => replayed += 1,
    });
    let (report, listings) = read.expect("both are readable");
    assert_eq!((report.segments, report.boots, report.events, replayed), (1, 1, 30, 30));
    assert_eq!((listings.len(), listings[0].segment, listings[0].events, listed), (1, 1, 40, 40));

    let error = replay(dir.path(), |_| {}).expect_err("the version differs").to_string();
    assert_eq!(error, listings[0].reason().to_string());
    let advice =
        format!("written by bruit {other}: replay it with that release, as this is bruit {CRATE_VERSION}");
    assert!(error.ends_with(&advice), "{error}");
}

fn last_frame(bytes: &[u8]) -> usize {
    let mut at = PREAMBLE_BYTES;
    let mut last = PREAMBLE_BYTES;
    while at < bytes.len() {
        last = at;
        let len = bytes[at..at + 4].try_into().map(u32::from_le_bytes).expect("four bytes");
        at += FRAME_HEADER_BYTES + len as usize;
    }
    last
}

#[test]
fn creating_a_journal_with_unusable_settings_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::new(boot(5), Config::local("test"), Time::ZERO).expect("valid");
    let create = |settings| Journal::create(settings, boot(5), &node, Time::ZERO);

    let first = create(JournalSettings::new(dir.path())).expect("created");
    std::assert_matches!(create(JournalSettings::new(dir.path())), Err(JournalError::Locked(_)));
    drop(first);

    let small = JournalSettings { segment_bytes: 1, ..JournalSettings::new(dir.path()) };
    let error = create(small).expect_err("refused").to_string();
    assert_eq!(error, "journal.segment_bytes is 1, but must be at least 65536");

    std::assert_matches!(replay(&dir.path().join("none"), |_| {}), Err(JournalError::Io { .. }));
}
