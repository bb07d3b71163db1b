//! Large clusters of up to 1,000 members. The asserted bounds are the design targets.

use core::time::Duration;

use bruit_core::MemberState;
use bruit_sim::{Index, NetworkConfig};

use crate::support::{Checked, Lan, all_views_match, lan, link, millis, secs};

#[test]
#[ignore = "deep"]
fn crash_among_128_members_is_detected_within_8_s() -> Checked {
    let mut elapsed = Vec::new();
    for seed in 200..205 {
        let mut lan = Lan::of(seed, 128)?;
        lan.sim.run_for(secs(10))?;

        lan.sim.crash(Index(77))?;
        elapsed.push(lan.until(secs(20), |cluster| {
            all_views_match(cluster, 77, |state| state == Some(MemberState::Down))
        })?);
        assert!(lan.notices.downs().iter().all(|change| change.of.0 == 78), "no other member is marked Down");
    }

    elapsed.sort_unstable();
    assert!(elapsed[2] <= secs(8), "median of {elapsed:?}");
    Ok(())
}

#[test]
#[ignore = "deep"]
fn crash_among_128_members_is_detected_within_20_s_at_25_percent_loss() -> Checked {
    for seed in 205..208 {
        let mut lan = Lan::of(seed, 128)?;
        lan.sim.set_network(NetworkConfig::uniform(link().with_loss(250_000)))?;
        lan.sim.run_for(secs(30))?;
        lan.sim.crash(Index(77))?;
        lan.until(secs(20), |cluster| {
            all_views_match(cluster, 77, |state| state == Some(MemberState::Down))
        })?;
    }
    Ok(())
}

// Rule B19: probes are retried.
#[test]
#[ignore = "deep"]
fn no_member_is_marked_down_during_an_hour_at_5_percent_loss() -> Checked {
    let mut lan = Lan::of(208, 128)?;
    lan.sim.set_network(NetworkConfig::uniform(link().with_loss(50_000)))?;
    lan.sim.run_for(secs(3_600))?;
    assert_eq!(lan.notices.downs(), []);
    Ok(())
}

// Rule B9: reconciliation (anti-entropy) is triggered by root hashes.
#[test]
#[ignore = "deep"]
fn one_thousand_nodes_join_through_one_seed_within_10_s() -> Checked {
    let checks = bruit_sim::checks::Checks::new(&lan(), millis(20), 0).only(&["CM2", "CM9", "CM11"]);
    let config = lan();
    let mut lan = Lan::with_checks(209, &config.clone(), move |_| config.clone(), checks)?;
    lan.sim.spawn_many(1_000)?;
    lan.until_converged(secs(10))?;
    assert_eq!(lan.notices.downs(), []);
    Ok(())
}

#[test]
#[ignore = "long"]
fn steady_state_traffic_matches_estimate() -> Checked {
    let mut lan = Lan::of(210, 64)?;
    lan.sim.run_for(secs(60))?;

    let bytes = |lan: &Lan| lan.sim.cluster().nodes().map(|(_, node)| node.stats().bytes_sent).sum::<u64>();
    let before = bytes(&lan);
    lan.sim.run_for(secs(60))?;
    let per_node = (bytes(&lan) - before) / 64 / 60;

    let estimate = bruit_core::Estimate::new(&lan.config, 64).settled_bytes_per_second;
    assert!(per_node <= estimate + estimate / 10, "{per_node} bytes a second, {estimate} estimated");
    Ok(())
}

#[test]
#[ignore = "deep"]
fn ten_simultaneous_crashes_are_detected_within_20_s() -> Checked {
    let mut lan = Lan::of(211, 100)?;
    for index in 40..50 {
        lan.sim.crash(Index(index))?;
    }

    let known = |cluster: &bruit_sim::Cluster<bruit_core::Node>| {
        (40..50).all(|index| all_views_match(cluster, index, |state| state == Some(MemberState::Down)))
    };
    let elapsed = lan.until(secs(60), known)?;
    assert!(elapsed < Duration::from_secs(20), "{elapsed:?}");
    assert!(lan.notices.downs().iter().all(|change| (41..=50).contains(&change.of.0)));
    lan.finish()
}

#[test]
#[ignore = "deep"]
fn cluster_converges_after_continuous_churn() -> Checked {
    // A small-scale test of rule B11: for three minutes, one new member joins and one crashes every second.
    let mut lan = Lan::of(212, 16)?;
    for round in 0..180_u32 {
        lan.sim.spawn_many(1)?;
        if round > 10 {
            lan.sim.crash(Index(16 + round - 10))?;
        }
        lan.sim.run_for(secs(1))?;
    }
    lan.finish()
}
