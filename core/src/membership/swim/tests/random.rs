//! Randomised tests: one process survives for each id, all tables converge, and notices match the view.

use core::time::Duration;
use std::string::{String, ToString as _};
use std::vec;

use crate::api::command::{Admission, Command};
use crate::api::config::AdmissionPolicy;
use crate::api::event::Event;
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::rng::Stream;
use crate::base::sorted::SortedSet;
use crate::membership::swim::*;
use crate::node::Node;
use crate::tests::lan::{Lan, addr};

/// Runs `history` for each round below `rounds`. The environment variables `FROM` and `TO` override the
/// range, and a range of one round also prints its notices.
fn check_rounds(rounds: u64, history: impl Fn(u64, bool) -> Result<(), String>) {
    let var = |name: &str, default: u64| {
        std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
    };
    let from = var("FROM", 0);
    let to = var("TO", rounds);
    let failed: Vec<_> = (from..to).filter_map(|round| history(round, to - from == 1).err()).collect();

    for text in failed.iter().take(3) {
        std::println!("{text}\n");
    }
    let first: Vec<_> = failed.iter().map(|text| text.lines().next().unwrap_or("").to_string()).collect();
    assert!(failed.is_empty(), "{} of {}: {first:#?}", failed.len(), to - from);
}

/// Starts, crashes, partitions, clones and resumes processes with four ids, and makes them leave.
fn fuzz_duplicates(round: u64, verbose: bool) -> Result<(), String> {
    let mut seed = [5; 32];
    seed[..8].copy_from_slice(&u64::to_le_bytes(round));
    let mut rng = Rng::new(seed, Stream::Membership);
    let config = Config::lan("test");

    let mut lan = Lan::with_hosts();
    let seeds = vec![addr(1), addr(2)];
    for key in 1..=4 {
        lan.spawn_as(key, key, 1_000 + rng.below(5) as u64, addr(key), seeds.clone(), &config);
    }
    lan.run(5_000);

    let mut next = 20;
    let mut saved: Vec<Node> = Vec::new();
    let mut log: Vec<String> = Vec::new();
    for _ in 0..25 {
        let keys: Vec<u64> = lan.nodes.keys().copied().collect();
        let key = keys[rng.below(keys.len())];
        let now = lan.now;
        match rng.below(12) {
            0 | 1 => {
                let id = 2 + rng.below(3) as u64;
                let epoch = [1, 1_003, 1 << 40][rng.below(3)];
                log.push(std::format!("{now} start {next} as {id} epoch {epoch}"));
                lan.spawn_as(next, id, epoch, addr(next), seeds.clone(), &config);
                next += 1;
            }
            2 => saved.extend(lan.nodes.get(&key).filter(|node| node.id().0 != 1).cloned()),
            3 if lan.nodes.len() > 4 && key != 1 => {
                log.push(std::format!("{now} crash {key}"));
                lan.nodes.remove(&key);
            }
            4 | 5 if !saved.is_empty() => {
                let node = saved[rng.below(saved.len())].clone();
                log.push(std::format!("{now} resume {} {:?} at {next}", node.id(), node.phase()));
                lan.nodes.insert(next, node);
                lan.reseed(next);
                if rng.below(2) == 0 {
                    lan.run(rng.below(4_000) as u64);
                }
                lan.event(next, Event::Command(Command::Join { seeds: seeds.clone() }));
                lan.event(next, Event::Command(Command::SetAddr(addr(next))));
                next += 1;
            }
            6 | 7 => {
                for key in keys {
                    lan.side.insert(key, u8::from(rng.below(2) == 0));
                }
                log.push(std::format!("{now} cut {:?}", lan.side));
            }
            8 => {
                log.push(std::format!("{now} heal"));
                lan.side.clear();
            }
            9 if key != 1 => {
                log.push(std::format!("{now} leave and join {key}"));
                let within = [Duration::ZERO, Duration::from_secs(1)][rng.below(2)];
                lan.event(key, Event::Command(Command::Leave { within }));
                lan.run([0, 100, 3_000][rng.below(3)]);
                lan.event(key, Event::Command(Command::Join { seeds: seeds.clone() }));
            }
            10 => lan.reseed(key),
            _ => {}
        }
        lan.run([1, 50, 500, 3_000, 20_000][rng.below(5)]);
    }

    lan.side.clear();
    // Rejoin the processes that have left, and correct wrong advertised addresses.
    for _ in 0..3 {
        let keys: Vec<u64> = lan.nodes.keys().copied().collect();
        for key in keys {
            if lan.nodes[&key].phase() == Phase::Left {
                lan.event(key, Event::Command(Command::Join { seeds: seeds.clone() }));
            }
            if lan.nodes[&key].addr() != addr(key) {
                lan.event(key, Event::Command(Command::SetAddr(addr(key))));
            }
        }
        lan.run(5_000);
    }
    log.push(std::format!("{} calm", lan.now));
    lan.run(200_000);

    // Each id has at most one process, and all tables agree.
    let mut errors = Vec::new();
    let ids: SortedSet<u64> = lan.nodes.values().map(|node| node.id().0).collect();
    for id in &ids {
        let running = lan.running(*id);
        if running.len() > 1 {
            errors.push(std::format!("id {id}: running {running:?}"));
        }
    }
    let running_nodes = || lan.nodes.iter().filter(|(_, node)| node.phase() == Phase::Running);
    errors.extend(replay_notices(&lan, 20).err());
    for stop in &lan.false_conflict_stops {
        errors.push(std::format!("stopped alone: {stop:?}"));
    }

    let mut roots: Vec<_> = running_nodes().map(|(_, node)| node.roots()).collect();
    roots.dedup();
    if roots.len() != 1 {
        errors.push("roots differ".into());
    }
    for (key, node) in running_nodes() {
        for (other, peer) in running_nodes() {
            let stored = node.member(peer.id());
            if !stored.as_ref().is_some_and(|member| {
                member.state == MemberState::Alive
                    && member.boot == peer.boot()
                    && member.addr == addr(*other)
            }) {
                errors.push(std::format!("{key} holds {stored:?} of {other}"));
            }
        }
    }

    // The converged state is stable.
    let before: u64 = running_nodes().map(|(_, node)| node.stats().reconciliations).sum();
    let incarnations: Vec<_> = running_nodes().map(|(_, node)| node.incarnation()).collect();
    lan.run(60_000);
    let running_nodes = || lan.nodes.iter().filter(|(_, node)| node.phase() == Phase::Running);
    let after: u64 = running_nodes().map(|(_, node)| node.stats().reconciliations).sum();
    if before != after {
        errors.push(std::format!("{} comparisons in the steady state", after.saturating_sub(before)));
    }
    if incarnations != running_nodes().map(|(_, node)| node.incarnation()).collect::<Vec<_>>() {
        errors.push("incarnations move in the steady state".into());
    }

    if errors.is_empty() {
        return Ok(());
    }
    if verbose {
        for (key, notice) in &lan.notices {
            if !matches!(notice, Notice::Member { .. }) {
                log.push(std::format!("   {key} {notice:?}"));
            }
        }
    }
    Err(std::format!("round {round}: {errors:?}\n{}", log.join("\n")))
}

#[test]
#[ignore = "long"]
fn one_process_per_id_survives_random_faults() {
    check_rounds(40, fuzz_duplicates);
}

/// Starts, pauses, removes, vetoes and partitions members, and makes them leave, with low tombstone limits
/// and lifetimes.
fn fuzz_tables(round: u64, verbose: bool) -> Result<(), String> {
    let mut seed = [6; 32];
    seed[..8].copy_from_slice(&u64::to_le_bytes(round));
    let mut rng = Rng::new(seed, Stream::Membership);

    let mut config = Config::lan("test");
    let settings = &mut config.membership;
    settings.forget_after = Duration::from_secs([60, 200][rng.below(2)]);
    settings.tombstones_max = [1, 8_192][rng.below(2)];
    settings.name_wait = [Duration::ZERO, Duration::MAX, Duration::from_secs(60)][rng.below(3)];
    if rng.below(3) == 0 {
        settings.admission = AdmissionPolicy::Ask(Duration::from_secs(3));
    }
    if rng.below(3) == 0 {
        settings.last_word = false;
    }
    let forget_after = settings.forget_after;

    let mut lan = Lan::with_hosts();
    let seeds = vec![addr(1), addr(2)];
    for key in 1..=6 {
        lan.spawn_as(key, key, 1_000, addr(key), seeds.clone(), &config);
    }
    lan.run(5_000);

    let mut paused: SortedMap<u64, Node> = SortedMap::new();
    let mut log: Vec<String> = Vec::new();
    for _ in 0..40 {
        let keys: Vec<u64> = lan.nodes.keys().copied().collect();
        let key = keys[rng.below(keys.len())];
        let now = lan.now;
        let other = NodeId(1 + rng.below(9) as u64);
        match rng.below(13) {
            0 | 1 => {
                let key = 2 + rng.below(8) as u64;
                if !lan.nodes.contains_key(&key) && !paused.contains_key(&key) {
                    let epoch = [1, 1_003, now.as_nanos()][rng.below(3)];
                    log.push(std::format!("{now} start {key} epoch {epoch}"));
                    lan.spawn_as(key, key, epoch, addr(key), seeds.clone(), &config);
                }
            }
            2 if key != 1 => {
                log.push(std::format!("{now} crash {key}"));
                lan.nodes.remove(&key);
            }
            3 if key != 1 => {
                log.push(std::format!("{now} sleep {key}"));
                let node = lan.nodes.remove(&key).expect("the node exists");
                paused.insert(key, node);
            }
            4 | 5 => {
                if let Some((key, node)) = paused.pop_first() {
                    log.push(std::format!("{now} wake {key}"));
                    lan.nodes.insert(key, node);
                    lan.event(key, Event::Tick);
                }
            }
            6 => {
                for key in keys {
                    lan.side.insert(key, u8::from(rng.below(2) == 0));
                }
                log.push(std::format!("{now} cut {:?}", lan.side));
            }
            7 => {
                log.push(std::format!("{now} heal"));
                lan.side.clear();
            }
            8 if key != 1 => {
                log.push(std::format!("{now} leave {key}"));
                lan.event(key, Event::Command(Command::Leave { within: Duration::from_secs(1) }));
            }
            9 => {
                log.push(std::format!("{now} join {key}"));
                lan.event(key, Event::Command(Command::Join { seeds: seeds.clone() }));
            }
            10 => {
                let alive =
                    lan.nodes[&key].member(other).is_some_and(|member| member.state != MemberState::Left);
                if alive && other.0 != 1 {
                    log.push(std::format!("{now} {key} removes {other}"));
                    lan.event(key, Event::Command(Command::RemovePeer(other)));
                }
            }
            11 => {
                let admission = [Admission::Accept, Admission::Veto][rng.below(2)];
                if key != other.0 {
                    lan.event(key, Event::Command(Command::Admit { id: other, admission }));
                }
            }
            _ => lan.event(key, Event::Command(Command::SetMeta(vec![1; rng.below(9)]))),
        }
        lan.run([1, 50, 500, 3_000, 20_000, 60_000][rng.below(6)]);
    }

    // End all faults, and wait until the tombstones have expired.
    lan.side.clear();
    for (key, node) in paused {
        lan.nodes.insert(key, node);
        lan.event(key, Event::Tick);
    }
    log.push(std::format!("{} calm", lan.now));
    lan.run(60_000 + u64::try_from(forget_after.as_millis()).expect("the duration fits") * 2);

    let mut errors = Vec::new();
    errors.extend(replay_notices(&lan, 20).err());
    let running_nodes = || lan.nodes.iter().filter(|(_, node)| node.phase() == Phase::Running);
    let mut roots: Vec<_> = running_nodes().map(|(_, node)| node.roots()).collect();
    roots.dedup();
    if roots.len() != 1 {
        errors.push("roots differ".into());
    }

    for (key, node) in running_nodes() {
        for (other, peer) in running_nodes() {
            let id = peer.id();
            let stored = node.subsystems().membership.members.table.get(id);
            if !stored
                .is_some_and(|entry| entry.state() == MemberState::Alive && entry.boot() == Some(peer.boot()))
            {
                errors.push(std::format!("{key} holds {stored:?} of {other}"));
            }
        }
        let live = node.subsystems().membership.members.table.live();
        if live != running_nodes().count() {
            errors.push(std::format!("{key} holds {live} live"));
        }
    }

    // Converged tables cause no further reconciliation.
    let before: u64 = running_nodes().map(|(_, node)| node.stats().reconciliations).sum();
    let running_before: Vec<_> = running_nodes().map(|(key, _)| *key).collect();
    lan.run(60_000);
    let running_nodes = || lan.nodes.iter().filter(|(_, node)| node.phase() == Phase::Running);
    let after: u64 = running_nodes().map(|(_, node)| node.stats().reconciliations).sum();
    if running_before == running_nodes().map(|(key, _)| *key).collect::<Vec<_>>() && before != after {
        errors.push(std::format!("{} comparisons in the steady state", after.saturating_sub(before)));
    }

    if errors.is_empty() {
        return Ok(());
    }
    if verbose {
        for (key, notice) in &lan.notices {
            log.push(std::format!("   {key} {notice:?}"));
        }
    }
    errors.truncate(3);
    Err(std::format!(
        "round {round}: {errors:?} forget {forget_after:?} tombstones {}\n{}",
        config.membership.tombstones_max,
        log.join("\n")
    ))
}

#[test]
#[ignore = "long"]
fn tables_converge_after_random_faults() {
    check_rounds(40, fuzz_tables);
}

/// Describes the first case in which an observer's notices are out of order or disagree with its view.
fn find_view_mismatch(lan: &Lan, vetoed: &SortedSet<(u64, u64)>) -> Option<String> {
    let notified = match replay_notices(lan, u64::MAX) {
        Ok(notified) => notified,
        Err(error) => return Some(error),
    };

    for (observer, node) in &lan.nodes {
        for subject in (1..=9_u64).filter(|subject| subject != observer) {
            let view = node.member(NodeId(subject)).map(|member| member.state);
            let notified = notified.get(&(*observer, subject)).and_then(|(_, state)| *state);
            let is_unseen = notified.is_none() || vetoed.contains(&(*observer, subject));
            if view != notified && !(is_unseen && view.is_none_or(|state| !state.is_live())) {
                return Some(std::format!(
                    "{observer} shows {view:?} of {subject}, but notified {notified:?}"
                ));
            }
        }

        let live = node.members().filter(|member| member.state.is_live()).count();
        if live != node.member_count() {
            return Some(std::format!("{observer} counts {} of {live}", node.member_count()));
        }
    }
    None
}

/// Makes two to five members flap, crash, rejoin, pause, and veto and accept each other.
fn fuzz_view(round: u64) -> Result<(), String> {
    let mut seed = [6; 32];
    seed[..8].copy_from_slice(&round.to_le_bytes());
    let mut rng = Rng::new(seed, Stream::Membership);

    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs([60, 3_600][rng.below(2)]);
    config.membership.probation_returns = [1, 2, 3][rng.below(3)];
    config.membership.members_max = [5, 20_000][rng.below(2)];
    config.membership.tombstones_max = [1, 8_192][rng.below(2)];
    if rng.below(3) == 0 {
        config.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(3));
    }

    let mut lan = Lan::with_hosts();
    lan.rng = Rng::new(seed, Stream::Epoch);
    let members = 2 + rng.below(4);
    let n = members as u64;
    let seeds = vec![addr(1), addr(2)];
    for key in 1..=n {
        lan.spawn(key, addr(key), seeds.clone(), &config);
    }
    lan.run(5_000);

    let mut vetoed = SortedSet::new();
    let mut log: Vec<String> = Vec::new();
    let mut crashed: SortedSet<u64> = SortedSet::new();
    for _ in 0..40 {
        let key = 1 + rng.below(members) as u64;
        let other = 1 + rng.below(members) as u64;
        match rng.below(12) {
            0..=3 => {
                lan.set_broken_links(
                    (1..=n).filter(|peer_key| *peer_key != key).map(|peer_key| (key, peer_key)),
                );
                lan.run(6_000 + rng.below(15_000) as u64);
                lan.broken.clear();
                log.push(std::format!("{} flap {key}", lan.now));
            }
            4 if lan.nodes.len() > 2 => {
                log.push(std::format!("{} crash {key}", lan.now));
                lan.nodes.remove(&key);
                crashed.insert(key);
                lan.notices.retain(|(observer, ..)| *observer != key);
                vetoed.retain(|(observer, _)| *observer != key);
            }
            5 => {
                for key in core::mem::take(&mut crashed) {
                    log.push(std::format!("{} start {key}", lan.now));
                    lan.spawn(key, addr(key), seeds.clone(), &config);
                }
            }
            6 => {
                log.push(std::format!("{} leave, join {key}", lan.now));
                lan.event(key, Event::Command(Command::Leave { within: Duration::from_secs(1) }));
                lan.run([100, 5_000, 70_000][rng.below(3)]);
                lan.event(key, Event::Command(Command::Join { seeds: seeds.clone() }));
            }
            7 if key != other => {
                log.push(std::format!("{} {key} vetoes {other}", lan.now));
                vetoed.insert((key, other));
                let id = NodeId(other);
                lan.event(key, Event::Command(Command::Admit { id, admission: Admission::Veto }));
            }
            8 if key != other => {
                log.push(std::format!("{} {key} accepts {other}", lan.now));
                let id = NodeId(other);
                lan.event(key, Event::Command(Command::Admit { id, admission: Admission::Accept }));
            }
            9 => {
                if let Some(node) = lan.nodes.remove(&key) {
                    log.push(std::format!("{} {key} sleeps", lan.now));
                    lan.run([3_000, 40_000, 700_000][rng.below(3)]);
                    #[cfg(feature = "replay")]
                    let node = Node::from_bytes(&node.to_bytes()).expect("the bytes were just encoded");
                    lan.nodes.insert(key, node);
                    lan.event(
                        key,
                        Event::Seed(rng.next_u64().to_le_bytes().repeat(4).try_into().expect("32 bytes")),
                    );
                }
            }
            10 => {
                log.push(std::format!("{} meta {key}", lan.now));
                let meta = rng.next_u64().to_le_bytes().to_vec();
                lan.event(key, Event::Command(Command::SetMeta(meta)));
            }
            _ => lan.event(
                key,
                Event::Seed(rng.next_u64().to_le_bytes().repeat(4).try_into().expect("32 bytes")),
            ),
        }

        lan.run([10, 500, 5_000, 20_000][rng.below(4)]);
        if let Some(error) = find_view_mismatch(&lan, &vetoed) {
            return Err(std::format!("round {round}, {n} members: {error}\n{}", log.join("\n")));
        }
    }

    // Restart the stopped members, and wait until flap damping has ended.
    for key in 1..=n {
        if lan.nodes.get(&key).is_none_or(|node| node.phase() != Phase::Running) {
            lan.nodes.remove(&key);
            lan.notices.retain(|(observer, ..)| *observer != key);
            vetoed.retain(|(observer, _)| *observer != key);
            lan.spawn(key, addr(key), seeds.clone(), &config);
        }
    }
    lan.run(1_000_000);
    if let Some(error) = find_view_mismatch(&lan, &vetoed) {
        return Err(std::format!("round {round}, {n} members, calm: {error}\n{}", log.join("\n")));
    }

    for (observer, node) in &lan.nodes {
        for subject in lan
            .nodes
            .keys()
            .filter(|subject| *subject != observer && !vetoed.contains(&(*observer, **subject)))
        {
            if lan.member_state(*observer, *subject) != Some(MemberState::Alive) {
                return Err(std::format!(
                    "round {round}: {observer} shows {:?} of {subject}, probation {:?}\n{}",
                    lan.member_state(*observer, *subject),
                    node.probation(NodeId(*subject)),
                    log.join("\n")
                ));
            }
        }
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn view_matches_notices_after_random_faults() {
    check_rounds(6, |round, _| fuzz_view(round));
}

/// For each (observer, member), the last notified change and the state that the notices imply.
type LastNotices = SortedMap<(u64, u64), (MemberChange, Option<MemberState>)>;

/// Replays the member notices of every observer. Processes with keys from `resumed` up may be clones,
/// whose earlier notices are missing.
///
/// # Errors
/// Describes the first notice that violates the order documented in `MemberChange`.
fn replay_notices(lan: &Lan, resumed: u64) -> Result<LastNotices, String> {
    use MemberChange as C;
    let mut latest = LastNotices::new();
    for (key, notice) in &lan.notices {
        let Notice::Member { change, member } = notice else { continue };
        let before = latest.get(&(*key, member.id.0)).copied();
        let previous = before.map(|(change, _)| change);
        let live = matches!(previous, Some(C::Up | C::Updated | C::Restarted | C::Suspected | C::Refuted));
        let (is_valid, shown) = match change {
            C::Up => (!live, Some(MemberState::Alive)),
            C::Refuted => (live, Some(MemberState::Alive)),
            C::Updated | C::Restarted => (live, before.and_then(|(_, state)| state)),
            C::Suspected => (live, Some(MemberState::Suspect)),
            C::Down => (live, Some(MemberState::Down)),
            C::Left => (live || previous == Some(C::Down), Some(MemberState::Left)),
            C::Forgotten => (matches!(previous, Some(C::Down | C::Left)), None),
        };

        if !is_valid && (previous.is_some() || *key < resumed) {
            return Err(std::format!("at {key}: {change:?} of {} after {previous:?}", member.id));
        }
        latest.insert((*key, member.id.0), (*change, shown));
    }
    Ok(latest)
}
