//! Tests of the random losses and delays of a link.

use core::time::Duration;

use bruit_core::{Config, Node, Time};

use crate::base::Index;
use crate::kernel::Sim;
use crate::network::{Delay, DropReason, Link, Loss, NetworkConfig, Verdict};

const MS: Duration = Duration::from_millis(1);

fn with_link(seed: u64, link: Link) -> Sim<Node> {
    let mut sim =
        Sim::new(seed, |boot| Node::new(boot, Config::lan("test"), Time::ZERO).expect("a valid preset"));
    sim.spawn_many(1).expect("there are no checks");
    sim.set_network(NetworkConfig::uniform(link)).expect("there are no checks");
    sim
}

#[test]
fn burst_loss_matches_configured_rate_and_length() {
    let link =
        Link { loss: Loss::Bursts { ppm: 100_000, mean_burst: 5 }, ..Link::with_delay(Delay::Constant(MS)) };
    let mut sim = with_link(12, link);
    let n = 400_000_u64;
    let network = &mut sim.cluster.network;
    let lost: Vec<bool> = (0..n)
        .map(|i| {
            let verdict = network.send(Time::from_millis(i), Index(0), Some(Index(0)), 10);
            matches!(verdict, Verdict::Drop(DropReason::Loss))
        })
        .collect();

    let total = lost.iter().filter(|lost| **lost).count() as f64;
    let bursts = lost.windows(2).filter(|pair| !pair[0] && pair[1]).count() as f64;
    let length = total / bursts;
    let rate = total / n as f64;

    // Burst loss is a two-state Markov chain. Its variance is that of independent losses times (1 + c)/(1 −
    // c). Here c = 1 − p − r, where p and r are the probabilities that a burst begins and ends.
    let correlation = 1.0 - 0.2 - 0.2 * 0.1 / 0.9;
    let sigma = (0.09 / n as f64 * (1.0 + correlation) / (1.0 - correlation)).sqrt();
    assert!((rate - 0.1).abs() < 4.0 * sigma, "rate {rate}");
    assert!((length - 5.0).abs() < 4.0 * 20_f64.sqrt() / bursts.sqrt(), "length {length}");
}

#[test]
fn uniform_delay_is_evenly_distributed_between_its_bounds() {
    let min = 10 * MS;
    let max = 50 * MS;
    let mut sim = with_link(13, Link::with_delay(Delay::Uniform { min, max }));
    let network = &mut sim.cluster.network;
    let n = 100_000_u64;
    let delays = (0..n).map(|_| match network.send(Time::ZERO, Index(0), Some(Index(0)), 1) {
        Verdict::Carry { delay, .. } => delay,
        Verdict::Drop(reason) => panic!("lost by {reason}"),
    });

    let mut below_quarter = 0;
    for delay in delays {
        assert!((10_000_000..=50_000_000).contains(&delay));
        below_quarter += u64::from(delay < 20_000_000);
    }
    let sigma = (n as f64 * 0.25 * 0.75).sqrt();
    assert!((below_quarter as f64 - n as f64 / 4.0).abs() <= 4.0 * sigma, "{below_quarter} of {n}");
}
