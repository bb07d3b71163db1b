//! Measures the latency, hops, bytes and redundancy of a broadcast, and compares them with the design goals.
//!
//! A push *round* is one hop. Each relay forwards immediately and all links in that row take 5 ms, so hops
//! correspond to the rounds of the synchronous model, in which each member pushes once to three others. A
//! *repair round* is the preset's digest period plus 10 %.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{BroadcastConfig, Config, broadcast::Repair};
use indicatif::{ProgressBar, ProgressStyle};

use super::collapse::{self, CrashOutcome};
use super::recorder::{self, NO_CHECKS};
use super::spread::{self, Outcome, Workload};
use super::{Options, Report, in_parallel, percentile, seconds};
use bruit_sim::{Delay, Link, NetworkConfig, ZoneLink};

/// The sizes of the small and the large cluster.
const MEMBERS: [u32; 2] = [1_000, 10_000];
const ZONES: u64 = 5;
const ZONE_LEN: u64 = 20;
/// For comparison, the result of the `foca` gossip library (version 2.0) on the same workload.
const FOCA_RESULT: &str = "foca: 0.87 s, 1 001 B; at 25 % loss some never";

/// One row of the table.
#[derive(Clone, Debug)]
struct Row {
    name: String,
    members: u32,
    cells: String,
    numbers: serde_json::Value,
    /// The performance goal of this row. The field `met` records whether the measurement meets it.
    goal: String,
    met: Option<bool>,
}

fn lan(loss_ppm: u32) -> NetworkConfig {
    let delay = Delay::Uniform { min: Duration::from_millis(1), max: Duration::from_millis(10) };
    NetworkConfig::uniform(Link::with_delay(delay).with_loss(loss_ppm))
}

fn constant_delay() -> NetworkConfig {
    NetworkConfig::uniform(Link::with_delay(Delay::Constant(Duration::from_millis(5))))
}

fn config(broadcast: BroadcastConfig) -> Config {
    let mut config = Config::lan("broadcast");
    config.broadcast = broadcast;
    config
}

const fn workload(warm_up: usize, messages: usize, one_origin: bool) -> Workload {
    let interval = Duration::from_secs(3);
    let drain_time = Duration::from_secs(10);
    Workload { warm_up, messages, interval, payload: 64, one_origin, drain_time }
}

pub(super) fn run(options: &Options) -> Report {
    let [small, large] = MEMBERS.map(|members| match options.members {
        Some(limit) => limit.min(members),
        None => members / if members > 1_000 { options.one_in.clamp(1, 10) } else { 1 },
    });
    let mut rows = small_cluster_rows(options, small);
    rows.extend(encrypted_rows(options, small));
    rows.extend(zones(options));
    rows.extend(large_relay(options, large));
    rows.extend(large_push(options, large));
    report(&rows)
}

/// Formats a [`spread`] measurement as a table row.
fn row(name: &str, members: u32, outcome: &Outcome, measured: bool, goal: &str, met: Option<bool>) -> Row {
    let last = outcome.max_latencies();
    let p99 = outcome.p99_latencies();
    let (mean, deepest) = outcome.hops();
    let median = percentile(&last, 50);
    let worst = last.last().copied();

    let mut cells = format!(
        "{:>7} {:>7} {:>7} | {mean:>5.1} {deepest:>3} | {:>7.4} {:>6} |",
        seconds(percentile(&p99, 50)),
        seconds(median),
        seconds(worst),
        outcome.redundancy(),
        outcome.missed(),
    );
    let _ = if measured {
        write!(cells, " {:>7.0} {:>5.2}", outcome.bytes(), outcome.datagrams())
    } else {
        write!(cells, " {:>7} {:>5}", "-", "-")
    };

    let millis = |duration: Option<Duration>| duration.map(|duration| duration.as_secs_f64() * 1e3);
    let numbers = serde_json::json!({
        "name": name, "members": members, "most_ms": millis(percentile(&p99, 50)), "all_ms": millis(median),
        "worst_ms": millis(worst), "hops": mean, "hops_max": deepest, "redundancy": outcome.redundancy(),
        "missed": outcome.missed(), "bytes": measured.then(|| outcome.bytes()),
        "kinds": measured.then(|| outcome.kinds()), "goal": goal, "met": met,
    });
    Row { name: name.to_owned(), members, cells, numbers, goal: goal.to_owned(), met }
}

fn small_cluster_rows(options: &Options, members: u32) -> Vec<Row> {
    let relay = BroadcastConfig::relay();
    let push = BroadcastConfig::push_ack();
    let jobs = [
        ("relay, first message", relay.clone(), 0, workload(0, 1, true)),
        ("relay, one origin", relay.clone(), 0, workload(20, 10, true)),
        ("relay, any origin", relay.clone(), 0, workload(20, 10, false)),
        ("relay, 5 % loss", relay.clone(), 50_000, workload(20, 10, false)),
        ("relay, 25 % loss", relay, 250_000, workload(20, 10, false)),
        ("push_ack", push.clone(), 0, workload(0, 10, false)),
        ("push_ack, 25 % loss", push, 250_000, workload(0, 10, false)),
        ("collected", BroadcastConfig::collected(), 0, workload(0, 10, false)),
        ("bimodal", BroadcastConfig::bimodal(), 0, workload(0, 10, false)),
        ("pull", BroadcastConfig::pull(), 0, workload(0, 10, false)),
    ];

    let outcomes = in_parallel(&jobs, options, "broadcast, n = 1 000", |(_, broadcast, loss, workload)| {
        let mut sim = spread::converged(options.seed, members, &config(broadcast.clone()), lan(*loss), 0);
        spread::measure(&mut sim, workload, options.seed, true)
    });

    let evaluate = |(name, _, loss, _): &(&str, BroadcastConfig, u32, Workload), outcome: &Outcome| {
        let meets = |millis, bytes| {
            let worst = outcome.max_latencies().last().copied().unwrap_or_default();
            worst <= Duration::from_millis(millis) && outcome.bytes() <= bytes && outcome.missed() == 0
        };
        match (name.starts_with("relay"), loss) {
            (true, 0) => ("all in 0.04 s, <= 290 B", Some(meets(40, 290.0))),
            (true, 50_000) => ("all in 0.15 s, <= 350 B", Some(meets(150, 350.0))),
            (true, _) => ("all in 0.5 s", Some(meets(500, f64::MAX))),
            _ => ("none missed", Some(outcome.missed() == 0)),
        }
    };

    let rows = jobs.iter().zip(&outcomes).map(|(job, outcome)| {
        let (goal, met) = evaluate(job, outcome);
        row(job.0, members, outcome, true, goal, met)
    });
    rows.collect()
}

/// Rows for the default settings and a key, without loss and at 25 % loss.
fn encrypted_rows(options: &Options, members: u32) -> Vec<Row> {
    let jobs = [("relay, key", 0), ("relay, key, 25 % loss", 250_000)];
    in_parallel(&jobs, options, "broadcast, with a key", |(name, loss_ppm)| {
        let mut sim = recorder::encrypted_cluster(options.seed, members, &Config::lan("broadcast"));
        sim.set_network(lan(*loss_ppm)).expect(NO_CHECKS);
        sim.run_for(Duration::from_secs(5)).expect(NO_CHECKS);

        let outcome = spread::measure(&mut sim, &workload(20, 10, false), options.seed, true);
        row(name, members, &outcome, true, "none missed", Some(outcome.missed() == 0))
    })
}

/// Rows for five zones of twenty members: 1 ms inside a zone, 50 ms between zones.
fn zones(options: &Options) -> Vec<Row> {
    let members = u32::try_from(ZONES * ZONE_LEN).expect("a small group");
    let intra_zone = |number| {
        let zone = recorder::zone_name(number);
        let link = Link::with_delay(Delay::Constant(Duration::from_millis(1)));
        ZoneLink { from: zone.clone(), to: zone, link }
    };
    let link = Link::with_delay(Delay::Constant(Duration::from_millis(50)));
    let network = NetworkConfig { link, zones: (0..ZONES).map(intra_zone).collect(), links: Vec::new() };

    let presets = [("relay", BroadcastConfig::relay()), ("push_ack", BroadcastConfig::push_ack())];
    let mut jobs = Vec::new();
    for (name, preset) in presets {
        for prefer_zone in [false, true] {
            let mut broadcast = preset.clone();
            broadcast.prefer_zone = prefer_zone;
            jobs.push((name, broadcast));
        }
    }

    let outcomes = in_parallel(&jobs, options, "broadcast, zones", |(_, broadcast)| {
        let mut sim =
            spread::converged(options.seed, members, &config(broadcast.clone()), network.clone(), ZONE_LEN);
        spread::measure(&mut sim, &workload(20, 20, false), options.seed, true)
    });

    let rows = jobs.iter().zip(&outcomes).map(|((name, broadcast), outcome)| {
        let setting = if broadcast.prefer_zone { "prefer_zone" } else { "no zones" };
        let cross_zone = format!("{:.0} B of it between zones", outcome.cross_zone_bytes());
        row(&format!("{name}, 5 zones, {setting}"), members, outcome, true, &cross_zone, None)
    });
    rows.collect()
}

/// Shows the progress of a run that takes minutes.
fn spinner(options: &Options, text: String) -> ProgressBar {
    let bar = if options.progress { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
    bar.set_style(
        ProgressStyle::with_template("{spinner} {msg} {elapsed}").expect("the template is well formed"),
    );
    bar.set_message(text);
    bar.enable_steady_tick(Duration::from_millis(500));
    bar
}

fn large_relay(options: &Options, members: u32) -> Vec<Row> {
    let bar = spinner(options, format!("broadcast, relay: {members} members join"));
    let config = config(BroadcastConfig::relay());
    let mut sim = spread::converged(options.seed, members, &config, lan(0), 0);

    bar.set_message(format!("broadcast, relay: messages to {members} members"));
    let quick = |warm_up, one_origin| Workload {
        interval: Duration::from_secs(1),
        ..workload(warm_up, 20, one_origin)
    };
    let one = spread::measure(&mut sim, &quick(20, true), options.seed, false);
    let any = spread::measure(&mut sim, &quick(20, false), options.seed + 1, false);

    let mut rows = Vec::new();
    for (name, outcome) in [("relay, one origin", one), ("relay, any origin", any)] {
        let met = outcome.redundancy() <= 0.02 && outcome.hops().1 <= 4 && outcome.missed() == 0;
        rows.push(row(name, members, &outcome, false, "RMR <= 0.02, <= 4 hops", Some(met)));
    }

    bar.set_message(format!("broadcast, relay: 30 % of {members} members crash"));
    let bound = repair_round(&config.broadcast) * 2;
    let after = collapse::collapse(&mut sim, 30, options.seed, bound);
    bar.finish_and_clear();
    rows.push(crash_row(members, &after, bound));
    rows
}

/// Returns the maximum duration of a repair round.
fn repair_round(broadcast: &BroadcastConfig) -> Duration {
    let period = match broadcast.repair {
        Repair::Tell(rounds) | Repair::Ask(rounds) => rounds.period,
        Repair::None => Duration::from_millis(500),
    };
    period + period / 10
}

fn crash_row(members: u32, after: &CrashOutcome, goal: Duration) -> Row {
    let met = after.missing == 0 && after.late == 0;
    let cells = format!(
        "last of {}: {} after the crash, or {} after the first; late {} of {}, missed {}",
        after.survivors,
        seconds(Some(after.slowest[0])),
        seconds(Some(after.slowest[1])),
        after.late,
        after.survivors * after.messages,
        after.missing,
    );

    let numbers = serde_json::json!({
        "name": "crash", "members": members, "missing": after.missing, "late": after.late, "messages": after.messages,
        "before_ms": after.slowest[0].as_secs_f64() * 1e3, "after_ms": after.slowest[1].as_secs_f64() * 1e3,
        "goal_ms": goal.as_secs_f64() * 1e3, "met": met,
    });
    let goal = format!("all in two repair rounds, {}", seconds(Some(goal)));
    Row { name: "relay, 30 % crash".to_owned(), members, cells, numbers, goal, met: Some(met) }
}

fn large_push(options: &Options, members: u32) -> Vec<Row> {
    let bar = spinner(options, format!("broadcast, push: {members} members join"));
    let mut sim =
        spread::converged(options.seed, members, &config(BroadcastConfig::push_ack()), constant_delay(), 0);
    bar.set_message(format!("broadcast, push: messages to {members} members"));
    let outcome = spread::measure(&mut sim, &workload(0, 20, false), options.seed, false);
    bar.finish_and_clear();

    // The reference values are mean hop counts from a simulation of the synchronous model. In that model,
    // each member pushes once to 3 peers, so 6 % of the members get the message only through repair.
    let model = [(1_000, 10.5), (10_000, 14.0)].iter().find(|(size, _)| *size == members);
    let goal = model.map_or("-".to_owned(), |(_, rounds)| format!("hops <= {rounds} + 1 rounds"));
    let met = model.map(|(_, rounds)| outcome.hops().0 <= rounds + 1.0 && outcome.missed() == 0);
    vec![row("push_ack, links of 5 ms", members, &outcome, false, &goal, met)]
}

fn report(rows: &[Row]) -> Report {
    let mut text = format!("A broadcast of 64 B on links of 1 to 10 ms. {FOCA_RESULT}.\n");
    let _ = writeln!(
        text,
        "{:<29} {:>6} | {:>7} {:>7} {:>7} | {:>5} {:>3} | {:>7} {:>6} | {:>7} {:>5} | goal",
        "", "n", "99 %", "all", "worst", "hops", "max", "RMR", "missed", "B/node", "dg"
    );

    for row in rows {
        let verdict = match row.met {
            Some(true) => "met: ",
            Some(false) => "MISSED: ",
            None => "",
        };
        let Row { name, members, cells, goal, .. } = row;
        let _ = writeln!(text, "{name:<29} {members:>6} | {cells} | {verdict}{goal}");
    }

    let _ = writeln!(
        text,
        "99 %, all: median time until that share of the members has a message; worst: the slowest \
         message.\nhops: mean and maximum depth of a message's last delivery. RMR: payloads received \
         per receiver, minus one.\nB/node, dg: bytes and datagrams per member and message, in \
         addition to the traffic of an idle cluster.\nmissed: deliveries still missing ten seconds \
         after the last message."
    );

    for row in rows {
        let Some(kinds) = row.numbers.get("kinds").and_then(serde_json::Value::as_array) else { continue };
        let kinds: Vec<String> = kinds
            .iter()
            .filter_map(|kind| {
                let bytes = kind.get(2)?.as_f64().filter(|bytes| *bytes >= 0.5)?;
                Some(format!("{} {:.2} ({bytes:.0} B)", kind.get(0)?.as_str()?, kind.get(1)?.as_f64()?))
            })
            .collect();
        if !kinds.is_empty() {
            let _ = writeln!(text, "{:<29} {:>6} : {}", row.name, row.members, kinds.join(", "));
        }
    }

    let numbers: Vec<_> = rows.iter().map(|row| row.numbers.clone()).collect();
    Report { text, figure: None, numbers: Some(serde_json::json!({ "paper": "broadcast", "rows": numbers })) }
}
