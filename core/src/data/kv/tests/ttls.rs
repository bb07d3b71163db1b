//! Values with a TTL across restarts and slow links (rule D11).

use std::format;

use super::*;

const HOUR: Duration = Duration::from_secs(3_600);

/// Returns three members that have stored a value for an hour, and one for 20 s.
fn stored_values() -> Lan {
    let mut lan = lan(3);
    lan.kv(1, [Write::put("long", "a").ttl(HOUR), Write::put("short", "b").ttl(Duration::from_secs(20))]);
    lan.run(5_000);
    lan
}

fn restart_all(lan: &mut Lan, downtime_millis: u64) {
    lan.nodes.clear();
    lan.run(downtime_millis);
    for id in 1..=3 {
        lan.restart_kv_member(id, true, &config());
    }
}

fn life_on(lan: &Lan, id: u64) -> Duration {
    lan.nodes[&id].kv().entry("long").and_then(|entry| entry.life).expect("the value is visible")
}

#[test]
fn values_return_with_the_rest_of_their_ttl_after_a_restart_of_all_members() {
    let mut lan = stored_values();
    restart_all(&mut lan, 100_000);
    lan.run(15_000);

    assert!(lan.all_have("short", None));
    for id in 1..=3 {
        assert!(life_on(&lan, id).abs_diff(HOUR - Duration::from_secs(120)) < Duration::from_secs(2));
    }
    lan.run(3_500_000);
    assert!(lan.all_have("long", None));
}

#[test]
fn value_survives_a_second_restart_during_the_initial_sync() {
    let mut lan = stored_values();
    restart_all(&mut lan, 1_000);
    lan.run(1_000);
    lan.kv(1, [Write::put("other", "rewrites the files")]);
    lan.run(3_000);

    restart_all(&mut lan, 1_000);
    lan.run(15_000);
    assert!(lan.all_have("long", Some("a")));
}

#[test]
fn isolated_member_with_a_fast_clock_does_not_expire_the_live_copy() {
    for lead in [HOUR - Duration::from_secs(60), HOUR * 2] {
        let mut lan = stored_values();
        lan.side.insert(3, 1);
        let epoch = lan.now.as_nanos() + SECOND * (1 + lead.as_secs());
        lan.start_with_seeds(3, boot(3, epoch).with_slots(lan.kv_slots(3)), &config(), &[]);
        lan.run(20_000);

        lan.side.clear();
        lan.run(120_000);
        assert!(lan.all_have("long", Some("a")), "{:?}", lan.values("long"));
        assert!(life_on(&lan, 1) > HOUR - Duration::from_secs(150));
    }
}

#[test]
fn time_in_the_senders_queue_counts_against_a_ttl() {
    let mut lan = lan(1);
    let keys: Vec<String> = (0..60).map(|number| format!("{number}")).collect();
    for key in &keys {
        lan.kv(1, [Write::put(key, [7; 1_000]).ttl(HOUR)]);
    }
    lan.run(5_000);

    lan.limit_uplink(1, 4_000);
    lan.start(boot(2, lan.now.as_nanos() + SECOND), &config());
    lan.run(90_000);

    let life = |id, key: &str| lan.nodes[&id].kv().entry(key).and_then(|entry| entry.life).expect("fetched");
    let excess = keys.iter().map(|key| life(2, key).saturating_sub(life(1, key))).max();
    assert!(excess < Some(Duration::from_secs(3)), "{excess:?}");
}
