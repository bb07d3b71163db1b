//! Shard sets with all checks enabled: the number of moves, the time without an owner, and the traffic.
//!
//! With `--nocapture`, the tests print the figures of `docs/performance.md`.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bruit_core::shards::{ShardChange, ShardsState};
use bruit_core::{Command, ElectionMode, Node, Notice, Phase, Time};
use bruit_sim::checks::Checks;
use bruit_sim::{Check, Cluster, Happening, Index, Memory, Op, Partition, Spawn, Violation};

use crate::support::{Checked, Lan, ROUND_TRIP, indices, lan, millis, secs};

const SHARD_SET_NAME: &str = "orders";
/// The longest time for which a moving shard has no owner. A move takes four messages of at most 10 ms each:
/// two to confirm the release with the leader, the release itself, and the grant.
const UNOWNED_TIME_MAX: Duration = millis(40);

/// The shard moves and traffic since the last [`Workers::take`].
#[derive(Debug, Default)]
struct Moves {
    gained: usize,
    /// For each move, the time from the release to the next owner.
    gaps: Vec<Duration>,
    released: BTreeMap<(String, u16), Time>,
    bytes_sent: BTreeMap<Index, usize>,
}

struct Recorder(Arc<Mutex<Moves>>);

impl Check<Cluster<Node>> for Recorder {
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Checked {
        let mut moves = self.0.lock().expect("no thread panicked");
        if let Happening::Command { command: Command::ReleaseShard { set, shard, .. }, .. } = happening {
            moves.released.insert((set.clone(), *shard), cluster.now());
        } else if let Happening::Sent { from, bytes, .. } = happening {
            *moves.bytes_sent.entry(*from).or_default() += bytes.len();
        } else if let Happening::Notice {
            notice: Notice::Shard { set, shard, change: ShardChange::Gained { .. } },
            ..
        } = happening
        {
            let gap = moves.released.remove(&(set.to_string(), *shard)).map(|at| cluster.now().since(at));
            moves.gaps.extend(gap);
            moves.gained += 1;
        }
        Ok(())
    }
}

struct Workers {
    lan: Lan,
    moves: Arc<Mutex<Moves>>,
}

impl Workers {
    /// A new cluster with a key and three voters, in which all members have opened these sets and own their shares.
    fn new(seed: u64, members: u32, sets: &[(&str, u16)], ttl: Option<Duration>) -> Result<Self, Violation> {
        let mut config = lan();
        config.election.mode = ElectionMode::Lease;
        config.election.durable = true;
        let node_config = config.clone();
        let mut lan = Lan::with_checks(
            seed,
            &config,
            move |_| node_config.clone(),
            Checks::new(&config, ROUND_TRIP, 0),
        )?;
        let moves = Arc::new(Mutex::new(Moves::default()));
        lan.sim.check(Recorder(Arc::clone(&moves)));

        lan.sim.set_key_file(None, &[0], false)?;
        lan.sim.apply(Op::NameVoters { voters: 3 })?;
        lan.sim.apply(Op::NewCluster)?;
        for _ in 0..members {
            lan.sim.spawn(Spawn::new().join(bruit_sim::Join::First(3)))?;
        }

        // A map that is written during the join can reach some member only after the first assignment. That
        // member may then take an extra shard, whose later move would distort the counts.
        lan.sim.run_for(secs(1))?;
        for &(name, count) in sets {
            lan.sim.apply(Op::OpenShards { name: name.to_owned(), count, min_members: members, ttl })?;
        }

        let mut workers = Self { lan, moves };
        workers.until_balanced(secs(10))?;
        workers.lan.sim.run_for(secs(11))?;
        let shards: usize = sets.iter().map(|(_, count)| usize::from(*count)).sum();
        assert_eq!(workers.take().gained, shards, "each shard is assigned once");
        Ok(workers)
    }

    fn take(&self) -> Moves {
        core::mem::take(&mut self.moves.lock().expect("no thread panicked"))
    }

    /// Runs until all shards have an owner and each member owns exactly its share. Returns the elapsed time.
    #[track_caller]
    fn until_balanced(&mut self, within: Duration) -> Result<Duration, Violation> {
        let start = self.lan.sim.now();
        while !is_balanced(self.lan.sim.cluster()) {
            assert!(self.lan.sim.now().since(start) < within, "not balanced within {within:?}");
            self.lan.sim.run_for(millis(50))?;
        }
        Ok(self.lan.sim.now().since(start))
    }

    fn owned(&self, index: Index) -> usize {
        self.lan.node(index.0).shards(SHARD_SET_NAME).map_or(0, |set| set.owned().count())
    }

    fn leader(&self) -> Index {
        self.lan.sim.cluster().leaders().next().expect("a leader")
    }

    /// Drains a member, which then leaves and exits.
    fn stop(&mut self, node: Index) -> Checked {
        self.lan.sim.apply(Op::ShardWeight { node, weight: 0 })?;
        let is_drained = |cluster: &Cluster<Node>| {
            cluster
                .node(node)
                .and_then(|node| node.shards(SHARD_SET_NAME))
                .is_some_and(|set| set.state() == ShardsState::Drained)
        };
        self.lan.until(secs(7), is_drained)?;

        self.lan.sim.command(node, Command::Leave { within: secs(1) })?;
        self.lan.sim.run_for(millis(300))?;
        self.lan
            .until(secs(1), |cluster| cluster.node(node).is_some_and(|node| node.phase() == Phase::Left))?;
        self.lan.sim.crash(node)
    }
}

fn is_balanced(cluster: &Cluster<Node>) -> bool {
    let mut sets = BTreeMap::<_, Vec<_>>::new();
    for set in cluster.nodes().flat_map(|(_, node)| node.open_shards()).filter(|set| set.options().weight > 0)
    {
        sets.entry((&set.options().name, usize::from(set.options().count)))
            .or_default()
            .push(set.owned().count());
    }

    sets.iter().all(|((_, count), shares)| {
        let exact = count / shares.len()..=count.div_ceil(shares.len());
        shares.iter().sum::<usize>() == *count && shares.iter().all(|share| exact.contains(share))
    })
}

#[test]
#[ignore = "long"]
fn adding_or_draining_a_member_moves_the_minimum_number_of_shards() -> Checked {
    for seed in 0..3 {
        let mut workers = Workers::new(seed, 6, &[(SHARD_SET_NAME, 64)], None)?;
        workers.lan.sim.spawn(Spawn::new())?;
        let joined = workers.until_balanced(millis(11_500))?;
        let join = workers.take();
        let joined_share = workers.owned(Index(6));

        let leaving = workers.leader();
        let share = workers.owned(workers.leader());
        workers.stop(leaving)?;
        workers.until_balanced(millis(100))?;
        let drain = workers.take();

        assert_eq!((join.gained, drain.gained), (joined_share, share));
        let longest = join.gaps.iter().chain(&drain.gaps).max();
        println!("join after {joined:?}; longest gap {longest:?}");
        assert!(longest <= Some(&UNOWNED_TIME_MAX), "{longest:?}");
        workers.lan.finish()?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn shards_move_only_after_the_locks_of_their_owner_expire() -> Checked {
    // A new leader waits longer before it reassigns a crashed owner's shards, because it rounds their expiry
    // up to whole lease durations.
    for (ttl, expiry, leases) in [(None, millis(20_420), 4), (Some(secs(9)), millis(12_260), 3)] {
        let mut workers = Workers::new(1, 6, &[(SHARD_SET_NAME, 64)], ttl)?;
        workers.lan.sim.pause(Index(4))?;
        workers.lan.sim.run_for(ttl.unwrap_or(secs(15)) * 2 / 3)?;
        workers.lan.sim.resume(Index(4), bruit_sim::Release::InboxFirst)?;
        workers.lan.sim.run_for(secs(20))?;
        assert_eq!(workers.take().gained, 0);

        for (node, election) in [(Index(5), secs(0)), (workers.leader(), secs(7))] {
            let share = workers.owned(node);
            workers.lan.sim.crash(node)?;
            let expiry = if election.is_zero() { expiry } else { millis(5_110) * leases };
            let elapsed = workers.until_balanced(election + expiry + secs(1))?;
            println!("TTL {ttl:?}, election {election:?}: balanced {elapsed:?} after the crash");
            assert_eq!(workers.take().gained, share);
        }
    }
    Ok(())
}

// Rule H2. CH3 fails if a shard is gained while the application is still stopping its work.
#[test]
#[ignore = "long"]
fn owner_that_reconnects_just_after_losing_its_shards_has_time_to_stop() -> Checked {
    let mut workers = Workers::new(1, 6, &[(SHARD_SET_NAME, 64)], Some(secs(9)))?;
    let owner = Index(5);
    let share = workers.owned(owner);

    workers.lan.sim.partition(&Partition::Split { groups: vec![indices(0..5)] })?;
    workers.lan.until(secs(10), |cluster| {
        let set = cluster.node(owner).and_then(|node| node.shards(SHARD_SET_NAME));
        set.is_some_and(|set| set.owned().count() == 0)
    })?;
    workers.lan.sim.heal_all()?;

    workers.until_balanced(secs(60))?;
    assert!(workers.take().gained >= share);
    Ok(())
}

/// Restarts all members in turn. Returns the moves per shard, and the sorted durations without an owner.
fn rolling_restart(seed: u64, members: u32, pause: Duration) -> Result<(f64, Vec<Duration>), Violation> {
    let mut workers = Workers::new(seed, members, &[(SHARD_SET_NAME, 64)], None)?;
    for node in (0..members).map(Index) {
        workers.stop(node)?;
        workers.lan.sim.restart(node, Memory::Disk)?;
        workers.lan.sim.run_for(pause)?;
    }

    workers.until_balanced(secs(40))?;
    let Moves { gained, mut gaps, .. } = workers.take();
    gaps.sort_unstable();
    Ok((f64::from(u32::try_from(gained).expect("the count fits")) / 64.0, gaps))
}

#[test]
#[ignore = "long"]
fn rolling_restart_moves_each_shard_about_once() -> Checked {
    let (moves, gaps) = rolling_restart(1, 6, secs(6))?;
    assert!(
        moves <= 1.5 && gaps.last() <= Some(&secs(1)),
        "{moves} moves per shard, gaps up to {:?}",
        gaps.last()
    );
    Ok(())
}

#[test]
#[ignore = "deep"]
fn rolling_restarts_leave_no_shard_unowned_for_long() -> Checked {
    for (members, pause, seeds) in [(6, secs(6), 0..30), (6, secs(2), 0..30), (20, secs(6), 0..6)] {
        let runs: Vec<_> =
            seeds.map(|seed| rolling_restart(seed, members, pause)).collect::<Result<_, _>>()?;

        let most = runs.iter().map(|(moves, _)| *moves).fold(0.0, f64::max);
        let mut gaps: Vec<_> = runs.iter().flat_map(|(_, gaps)| gaps).collect();
        gaps.sort_unstable();
        let median = gaps[gaps.len() / 2];
        let longest = gaps[gaps.len() - 1];
        let long = gaps.iter().filter(|gap| ***gap > secs(1)).count();

        println!(
            "{members} members, {pause:?} apart: at most {most} moves per shard; gaps {median:?} to {longest:?}, {long} of {} above 1 s",
            gaps.len()
        );
        assert!(most <= 1.4 && long == 0);
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
fn leader_traffic_stays_bounded_with_the_largest_shard_set() -> Checked {
    for members in [5, 100] {
        let mut workers = Workers::new(1, members, &[(SHARD_SET_NAME, 4_096)], None)?;
        workers.lan.sim.run_for(secs(10))?;
        let rate = workers.take().bytes_sent[&workers.leader()] / 10;
        println!("{members} members: the leader sends {rate} B/s");
        assert!(rate <= 70_000);
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
fn three_large_sets_rebalance_after_leader_leaves() -> Checked {
    let mut workers =
        Workers::new(1, 5, &[(SHARD_SET_NAME, 2_048), ("users", 2_048), ("mail", 2_048)], None)?;
    workers.stop(workers.leader())?;
    workers.until_balanced(secs(1))?;
    assert!(workers.take().gained <= 3 * 410);
    workers.lan.finish()
}

#[test]
#[ignore = "deep"]
fn failover_with_4096_shards_delays_about_half_of_new_locks() -> Checked {
    let mut workers = Workers::new(1, 5, &[(SHARD_SET_NAME, 4_096)], None)?;
    workers.lan.sim.crash(workers.leader())?;
    workers.lan.sim.run_for(secs(10))?;

    for name in 0..500 {
        workers.lan.sim.command(Index(4), Command::Lock(format!("job-{name}")))?;
    }
    let mut held_after = |time| {
        workers.lan.sim.run_for(time)?;
        let node = workers.lan.node(4);
        let now = workers.lan.sim.cluster().local_now(Index(4));
        Ok(node.locks().own().filter(|(name, _)| node.locks().token(name, now).is_some()).count())
    };

    let early = held_after(secs(1))?;
    let late = held_after(secs(17))?;
    println!("{early} of 500 other locks are granted without a wait");
    assert!((175..=275).contains(&early) && late == 500, "{early}, then {late}");
    Ok(())
}
