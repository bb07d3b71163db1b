use std::fs;

use bruit_core::quorum::{Roster, RosterVersion};
use bruit_core::wire::Segment;
use bruit_core::{Boot, Command, Config, Event, Generation, Generations, Node, NodeId, Time, Write};

use super::*;
use crate::base::trouble::Trouble;

#[cfg(unix)]
mod copies;
mod crashes;
mod fake_disk;
mod migrations;
#[cfg(target_os = "linux")]
mod notes;

fn open(path: &Path) -> StateDir {
    StateDir::open(path, NodeId(7)).expect("the directory opens")
}

#[test]
fn written_state_files_are_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = open(dir.path());
    assert_eq!(state.restore().expect("empty"), vec![]);

    state.write(Slot::Ballot, b"one").expect("written");
    state.write(Slot::Ballot, b"two").expect("written");
    state.write(Slot::Epoch, &9_u64.to_le_bytes()).expect("written");
    drop(state);

    let restored = open(dir.path()).restore().expect("readable");
    assert_eq!(restored, vec![(Slot::Epoch, 9_u64.to_le_bytes().to_vec()), (Slot::Ballot, b"two".to_vec())]);
    assert_eq!(next_epoch(&restored, 5), Some(10));
    assert_eq!(next_epoch(&restored, 50), Some(50));
    assert_eq!(next_epoch(&restored, 1 << 63), None);
}

#[test]
fn open_removes_temp_file_of_interrupted_write() {
    let dir = tempfile::tempdir().expect("a directory");
    open(dir.path()).write(Slot::Map, b"map").expect("written");
    let half = dir.path().join("map.new");
    fs::write(&half, b"ma").expect("written");

    let restored = open(dir.path()).restore().expect("readable");
    assert_eq!((restored, half.exists()), (vec![(Slot::Map, b"map".to_vec())], false));
}

#[test]
fn the_epoch_write_is_optional_once_the_clock_has_advanced() {
    let stored = |epoch: u64| vec![(Slot::Epoch, epoch.to_le_bytes().to_vec())];
    let day = 86_400_000_000_000;
    assert!(may_skip_epoch_write(&stored(day), 2 * day), "the clock is a day ahead");
    assert!(!may_skip_epoch_write(&stored(2 * day), day), "the clock was set back");
    assert!(!may_skip_epoch_write(&stored(day), day + 1), "the next boot could have the same epoch");
    assert!(!may_skip_epoch_write(&[], day), "the directory has never worked");
}

#[test]
fn two_processes_do_not_share_a_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = open(dir.path());
    let second = StateDir::open(dir.path(), NodeId(7));
    std::assert_matches!(second, Err(StateError::Locked(_)));
    drop(first);
    open(dir.path());
}

#[test]
fn any_corrupt_byte_is_detected_when_a_file_is_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = open(dir.path());
    state.write(Slot::Epoch, &9_u64.to_le_bytes()).expect("written");
    let path = dir.path().join("epoch.slot");
    let good = fs::read(&path).expect("readable");

    for i in 0..good.len() {
        let mut bad = good.clone();
        bad[i] ^= 1;
        fs::write(&path, &bad).expect("written");
        let error = state.restore().expect_err("damaged").to_string();
        assert!(error.contains("epoch.slot"), "{error}");
        assert_eq!(fs::read(&path).expect("readable"), bad);
    }

    fs::write(&path, &good[..9]).expect("written");
    std::assert_matches!(state.restore(), Err(StateError::Corrupt { reason: "too short", .. }));
}

#[test]
fn damaged_files_are_quarantined_at_startup() {
    let empty = |_: &[u8]| Vec::new();
    let half = |bytes: &[u8]| bytes[..bytes.len() / 2].to_vec();
    let zeros = |bytes: &[u8]| vec![0; bytes.len()];

    for damage in [empty, half, zeros] as [fn(&[u8]) -> Vec<u8>; 3] {
        for slot in Slot::ALL.iter().copied() {
            let file = slot.file_name();
            let is_new = slot >= Slot::Kv;
            let dir = copy_of("a");
            let intact = start(dir.path(), "fixture", "a").expect("the node starts");
            let path = dir.path().join(file);
            if is_new {
                // The release that wrote the fixture did not have this slot.
                open_as(dir.path(), "a").write(slot, b"keys").expect("written");
            }
            if slot == Slot::Registers {
                open_as(dir.path(), "a").write(Slot::RegistersLog, b"log").expect("written");
            }
            let intact =
                if is_new { start(dir.path(), "fixture", "a").expect("the node starts") } else { intact };

            let bytes = damage(&fs::read(&path).expect("readable"));
            fs::write(&path, &bytes).expect("written");
            let restored = start(dir.path(), "fixture", "a").expect("the node starts");

            let others = |restored: &Restored| {
                let others = contents(restored).into_iter().filter(|(other, _)| *other != slot);
                others.collect::<Vec<_>>()
            };
            assert_eq!(others(&restored), others(&intact), "{file}");

            let [Trouble::Damaged { kept, .. }] = restored.damaged.as_slice() else { panic!("{restored:?}") };
            assert_eq!(fs::read(kept).expect("the damaged file is kept"), bytes);
            assert!(
                start(dir.path(), "fixture", "a").expect("the node starts").damaged.is_empty(),
                "reported only once"
            );
        }
    }
}

#[test]
fn damaged_file_that_cannot_be_renamed_counts_as_missing() {
    let dir = copy_of("a");
    start(dir.path(), "fixture", "a").expect("the node starts");
    let mut state = StateDir::open(dir.path(), NodeId::from_name("a")).expect("opens");
    for slot in [Slot::Map, Slot::Generations] {
        fs::write(dir.path().join(slot.file_name()), b"").expect("written");
        state.ignored.push(slot);
    }

    let slots: Vec<Slot> =
        state.restore().expect("the other slots are readable").into_iter().map(|(slot, _)| slot).collect();
    assert_eq!(slots, [Slot::Epoch, Slot::SeenSet, Slot::Roster, Slot::Ballot]);

    let restored = state.take_over("fixture", "a").expect("the node starts");
    assert!(
        restored.slots.iter().any(|(slot, _)| *slot == Slot::Generations),
        "a rewritten file is restored"
    );
}

#[test]
fn file_copied_from_another_member_counts_as_damaged() {
    let dir = copy_of("a");
    start(dir.path(), "fixture", "a").expect("the node starts");
    fs::copy(fixture("b").join("ballot.slot"), dir.path().join("ballot.slot")).expect("copied");

    let restored = start(dir.path(), "fixture", "a").expect("the node starts");
    let [report @ Trouble::Damaged { .. }] = restored.damaged.as_slice() else { panic!("{restored:?}") };
    assert!(report.to_string().contains("ballot.slot is damaged (written by another member)"), "{report}");
    assert!(restored.slots.iter().all(|(slot, _)| *slot != Slot::Ballot));
}

#[test]
fn an_incompatible_state_directory_is_left_unchanged() {
    let dir = copy_of("a");
    fs::write(dir.path().join("epoch.slot"), b"").expect("written");
    let before = files(dir.path());
    start(dir.path(), "fixture", "x").expect_err("refused");
    assert_eq!(files(dir.path()), before);

    let dir = copy_of("a");
    let path = dir.path().join("map.slot");
    let mut later = fs::read(&path).expect("readable");
    later.truncate(later.len() - 4);
    later[8] += 1;
    later.extend_from_slice(&CRC.checksum(&later).to_le_bytes());
    fs::write(&path, &later).expect("written");

    let error = start(dir.path(), "fixture", "a").expect_err("refused").to_string();
    assert!(error.contains("map.slot") && error.contains("another format version"), "{error}");
    assert_eq!(fs::read(&path).expect("readable"), later);
}

#[test]
fn restore_rejects_directory_of_another_member() {
    let dir = tempfile::tempdir().expect("a directory");
    open(dir.path()).write(Slot::Epoch, &9_u64.to_le_bytes()).expect("written");
    let other = StateDir::open(dir.path(), NodeId(8)).expect("the directory opens");
    let error = other.restore().expect_err("foreign");
    std::assert_matches!(error, StateError::ForeignOwner { owner: NodeId(7), asked: NodeId(8), .. });
    assert!(error.to_string().contains("Start with the previous --id"), "{error}");
}

/// Returns the path of a state directory that release 0.1.0 (commit 7517a0c) wrote.
fn fixture(member: &str) -> PathBuf {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/7517a0c");
    fixtures.join(format!("state-{member}"))
}

/// Copies a fixture, so that a test can modify it.
fn copy_of(member: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, bytes) in files(&fixture(member)) {
        fs::write(dir.path().join(name), bytes).expect("written");
    }
    dir
}

/// The files of a directory and their contents. The lock is not read, because Windows forbids that, and
/// each start replaces the identity.
fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let paths = fs::read_dir(dir).expect("listed").map(|file| file.expect("a file").path());
    let file = |path: PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name").to_owned();
        (name, fs::read(path).expect("readable"))
    };
    let mut files: Vec<_> =
        paths.filter(|path| !path.ends_with("lock") && !path.ends_with("identity")).map(file).collect();
    files.sort_unstable();
    files
}

fn open_as(dir: &Path, name: &str) -> StateDir {
    StateDir::open(dir, NodeId::from_name(name)).expect("the directory opens")
}

fn start(dir: &Path, cluster: &str, name: &str) -> Result<Restored, StateError> {
    StateDir::open(dir, NodeId::from_name(name))?.take_over(cluster, name)
}

/// Returns the name and the bytes of the file that starts an archive of `cluster`, which has nothing else yet.
fn empty_archive(owner: NodeId, cluster: &str) -> (PathBuf, Vec<u8>) {
    let tag = archive_names::cluster_archive_tag(cluster);
    let record = Generations { cluster: cluster.to_owned(), name: "a".to_owned(), ..Generations::default() };
    (
        archive_names::archive_path(Path::new(""), Slot::Generations, &tag),
        state_file::encode(owner, Slot::Generations, &record.bytes()),
    )
}

/// Lets the member `a` return to `cluster`, as if it had been there under a release before 0.2.
fn add_empty_archive(dir: &Path, cluster: &str) {
    let (name, bytes) = empty_archive(NodeId::from_name("a"), cluster);
    if !dir.join(&name).exists() {
        fs::write(dir.join(name), bytes).expect("written");
    }
}

fn return_to(dir: &Path, cluster: &str) -> Result<Restored, StateError> {
    add_empty_archive(dir, cluster);
    start(dir, cluster, "a")
}

/// Returns the contents of all state files except the one that records the directory's owner.
fn contents(restored: &Restored) -> Vec<(Slot, Vec<u8>)> {
    restored.slots.iter().filter(|(slot, _)| *slot != Slot::Generations).cloned().collect()
}

#[test]
fn directory_of_release_0_1_0_is_restored_unchanged() {
    for (member, slots) in [("a", 5), ("b", 4), ("c", 4)] {
        let dir = copy_of(member);
        let restored = start(dir.path(), "fixture", member).expect("opened");
        assert!(restored.archive_report.is_none() && restored.write_error.is_none());
        assert_eq!(contents(&restored).len(), slots);

        for (slot, content) in contents(&restored) {
            let written = fs::read(fixture(member).join(slot.file_name())).expect("readable");
            let (owner, expected) = state_file::decode(slot, &written).expect("a valid file");
            assert_eq!((owner, expected), (NodeId::from_name(member), content.as_slice()));
        }

        assert_eq!(StateDir::owner_name(dir.path()).as_deref(), Some(member));
        let unchanged = files(dir.path()).into_iter().filter(|(name, _)| name != "life.slot");
        assert_eq!(
            unchanged.collect::<Vec<_>>(),
            files(&fixture(member)),
            "release 0.1.0 can still use the files"
        );
    }
}

#[test]
fn member_map_of_release_0_1_0_is_readable() {
    let dir = copy_of("a");
    let restored = start(dir.path(), "fixture", "a").expect("opened");
    let (_, map) = restored.slots.iter().find(|(slot, _)| *slot == Slot::Map).expect("a map");
    let values = Segment::read(map).expect("readable").parts().filter(|part| part.value.is_some());
    assert_eq!(values.count(), 22);
}

#[test]
fn directory_with_a_roster_or_keys_is_refused_in_another_cluster() {
    for (removed, is_refused) in [
        (&[][..], true),
        (&["roster.slot"], true),
        (&["map.slot"], true),
        (&["roster.slot", "map.slot"], false),
    ] {
        let dir = copy_of("a");
        start(dir.path(), "orders", "a").expect("the node starts");
        for name in removed {
            fs::remove_file(dir.path().join(name)).expect("removed");
        }
        let before = files(dir.path());

        let result = start(dir.path(), "order", "a");
        assert_eq!(result.is_err(), is_refused, "without {removed:?}");
        if let Err(error) = result {
            let text = error.to_string();
            assert!(
                text.contains("of the cluster orders, not of order. Start with --cluster orders, or"),
                "{text}"
            );
            assert_eq!(files(dir.path()), before, "nothing is touched");
        }
    }
}

#[test]
fn returning_to_a_former_cluster_restores_its_archived_state() {
    let dir = copy_of("a");
    let staging = start(dir.path(), "staging", "a").expect("opened");

    let prod = return_to(dir.path(), "prod").expect("opened");
    let slots: Vec<Slot> = contents(&prod).into_iter().map(|(slot, _)| slot).collect();
    assert_eq!(slots, [Slot::Epoch, Slot::SeenSet, Slot::Ballot], "cluster-independent slots stay");
    let report = prod.archive_report.expect("a report").to_string();
    assert!(report.starts_with("archived the roster and 21 keys of cluster staging"), "{report}");
    assert!(start(dir.path(), "prod", "a").expect("opened").archive_report.is_none(), "reported only once");

    let archive = Archive::list(dir.path()).expect("listed");
    assert_eq!(
        (archive.len(), archive[0].cluster.as_deref(), archive[0].keys.len()),
        (1, Some("staging"), 21)
    );

    let map = staging.slots.iter().find(|(slot, _)| *slot == Slot::Map).map(|(_, map)| map).expect("a map");
    let has_value = |part: bruit_core::wire::Part<'_>| {
        let index = archive[0].keys.iter().position(|key| key == part.key);
        index.is_none_or(|index| part.value == Some(&archive[0].values[index]))
    };
    assert!(Segment::read(map).expect("readable").parts().all(has_value), "each key has its value");

    let voters = |roster: &Roster| roster.nodes.values().map(|seat| seat.name.clone()).collect::<Vec<_>>();
    let mut names = archive[0].roster.as_ref().map(voters).expect("a roster");
    names.sort_unstable();
    assert_eq!(names, ["a", "b", "c"]);

    let returned = start(dir.path(), "staging", "a").expect("opened");
    assert_eq!(returned.slots, staging.slots);
    assert_eq!((returned.archive_report, Archive::list(dir.path()).expect("listed")), (None, vec![]));
}

#[test]
fn archive_includes_latest_kv_changes() {
    fn handle_and_store(node: &mut Node, event: Event<'_>, now: Time, state: &mut (StateDir, WrittenFiles)) {
        for action in node.handle(event, now) {
            if let Some(write @ bruit_core::SlotWrite { slot, serial, .. }) =
                bruit_core::SlotWrite::of(&action)
            {
                state.1.write(&state.0, &write).expect("written");
                handle_and_store(node, Event::Stored { slot, serial }, now, state);
            }
        }
    }

    let dir = tempfile::tempdir().expect("a directory");
    start(dir.path(), "staging", "a").expect("opened");
    let mut state = (open_as(dir.path(), "a"), WrittenFiles::default());
    let addr = "192.0.2.1:7946".parse().expect("an address");
    let mut boot = Boot::new(NodeId::from_name("a"), "a", addr, 1, [1; 32]);
    boot.restore(|_| None);
    let mut node = Node::new(boot, Config::local("staging"), Time::ZERO).expect("valid");
    handle_and_store(&mut node, Event::Command(Command::Join { seeds: Vec::new() }), Time::ZERO, &mut state);

    let changes = [
        Write::put("a", [7; 60_000]),
        Write::put("b", [7; 60_000]),
        Write::put("flag", "on"),
        Write::delete("a"),
    ];
    for (second, change) in (1..).zip(changes) {
        handle_and_store(
            &mut node,
            Event::Command(Command::Kv(vec![change])),
            Time::from_secs(2 * second),
            &mut state,
        );
        handle_and_store(&mut node, Event::Tick, Time::from_secs(2 * second + 1), &mut state);
    }
    drop(state);
    start(dir.path(), "prod", "a").expect_err("the KV store belongs to another cluster");

    return_to(dir.path(), "prod").expect("opened");
    let archive = Archive::list(dir.path()).expect("listed");
    let keys: Vec<_> = archive[0].kv.iter().map(|(key, _)| key.as_str()).collect();
    assert_eq!((archive.len(), keys), (1, vec!["b", "flag"]));
}

/// Returns sample content for `life.slot`: the directory's owner, and the generations that wrote the member
/// map and the roster.
fn generations(cluster: &str) -> Generations {
    let rosters = vec![(RosterVersion::of(9, b"roster"), Generation(7 << 16 | 1))];
    Generations { map: Generation(7 << 16), rosters, cluster: cluster.to_owned(), name: "a".to_owned() }
}

#[test]
fn interrupted_cluster_change_loses_no_state() {
    for next in ["prod", "staging", "test"] {
        let mut interrupted = 0;
        for steps in 0.. {
            let dir = copy_of("a");
            let owner = NodeId::from_name("a");
            let state = StateDir::open(dir.path(), owner).expect("opens");
            state.write(Slot::Generations, &generations("staging").bytes()).expect("written");
            let before = files(dir.path());

            // Switch clusters and switch back, so that each kind of step is interrupted.
            let mut migration = ["prod", "staging"].into_iter().flat_map(|cluster| {
                std::iter::from_fn({
                    let state = &state;
                    move || state.step(cluster, "a").expect("the step succeeds").then_some(())
                })
            });
            let is_interrupted = migration.by_ref().take(steps).count() == steps;
            drop(migration);
            drop(state);

            return_to(dir.path(), next).expect("the node starts");
            let returned = start(dir.path(), "staging", "a").expect("the node starts");
            assert_eq!(files(dir.path()), before, "interrupted after {steps} steps, then {next}");
            assert_eq!(returned.slots.len(), 6);

            if !is_interrupted {
                break;
            }
            interrupted += 1;
        }
        assert!(interrupted > 8, "{interrupted} steps");
    }
}

#[test]
fn new_archive_does_not_overwrite_earlier_archive() {
    let dir = copy_of("a");
    start(dir.path(), "staging", "a").expect("the node starts");
    return_to(dir.path(), "prod").expect("the node starts");

    // Simulate an earlier release that kept using the directory while it was assigned to `prod`.
    let map = dir.path().join("map.slot");
    fs::copy(fixture("a").join("map.slot"), &map).expect("copied");
    let archive =
        archive_names::archive_path(dir.path(), Slot::Map, &archive_names::cluster_archive_tag("prod"));
    fs::copy(&map, archive).expect("copied");

    start(dir.path(), "staging", "a").expect("the node starts");
    let listed = Archive::list(dir.path()).expect("listed");
    let kept: Vec<_> =
        listed.iter().map(|archive| (archive.cluster.as_deref(), archive.keys.len())).collect();
    assert_eq!(kept, [(Some("prod"), 21); 2]);
}

#[test]
fn opening_another_members_directory_fails_with_the_owners_name() {
    let dir = copy_of("a");
    let error = start(dir.path(), "fixture", "x").expect_err("refused").to_string();
    assert!(error.contains("belongs to a member other than x. If the host name has changed"), "{error}");
    assert_eq!(files(dir.path()), files(&fixture("a")), "nothing is touched");

    start(dir.path(), "fixture", "a").expect("the node starts");
    let error = start(dir.path(), "fixture", "x").expect_err("refused").to_string();
    assert!(error.contains("belongs to the member a, not to x. Start with --name a, or"), "{error}");
}

#[test]
fn switching_clusters_fails_if_the_new_cluster_cannot_be_recorded() {
    let dir = copy_of("a");
    fs::create_dir(dir.path().join("life.new")).expect("created");
    let mut state = StateDir::open(dir.path(), NodeId::from_name("a")).expect("opens");
    let restored = state.take_over("fixture", "a").expect("the node starts");
    assert!(restored.write_error.is_some());
    let unwritten = state.take_unwritten();
    assert_eq!((restored.slots.len(), unwritten.len()), (6, 1));
    assert!(restored.slots.contains(&unwritten[0]), "the node gets the owner that is written later");
    drop(state);

    fs::remove_dir(dir.path().join("life.new")).expect("removed");
    start(dir.path(), "fixture", "a").expect("the node starts");
    fs::create_dir(dir.path().join("life.new")).expect("created");
    let error = return_to(dir.path(), "prod").expect_err("a cluster change must record the owner");
    let text = error.to_string();
    assert!(
        text.contains("comes from cluster fixture") && text.ends_with("start with --cluster fixture"),
        "{text}"
    );

    let returned = start(dir.path(), "fixture", "a").expect("the node starts");
    assert_eq!((returned.archive_report, returned.slots.len()), (None::<Trouble>, 6));
}

#[test]
fn full_disk_during_archiving_is_reported_with_remedy() {
    let full = io_error("write", Path::new("life.of-1.slot"), io::ErrorKind::StorageFull.into());
    let error = StateError::NotArchived { former: "shop".to_owned(), source: Box::new(full) }.to_string();
    assert!(error.starts_with("cannot write life.of-1.slot: "), "{error}");
    assert!(error.ends_with("cluster shop: free some disk space, or start with --cluster shop"), "{error}");
}

#[test]
fn only_member_map_and_kv_files_may_exceed_the_size_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let state = StateDir::open(dir.path(), NodeId::from_name("a")).expect("opens");
    let content = vec![7; SLOT_BYTES_MAX + 1];
    std::assert_matches!(state.write(Slot::Roster, &content), Err(StateError::Oversized { .. }));
    state.write(Slot::Kv, &content).expect("written");
    assert!(state.restore().expect("readable") == [(Slot::Kv, content)]);
}
