//! The messages that a member receives from the time before it joined (rule C4).

use super::*;

#[test]
fn late_joiner_receives_history_only_if_configured() {
    for (history, expected) in [(History::Cached, vec!["a", "b"]), (History::SinceJoin, vec![])] {
        let mut lan = lan(3, BroadcastConfig { history, ..BroadcastConfig::relay() });
        lan.send_text(1, "a");
        lan.send_text(1, "b");
        lan.run(5_000);

        lan.start(boot(4, 1), &config(BroadcastConfig { history, ..BroadcastConfig::relay() }));
        lan.run(8_000);
        let mut delivered = lan.delivered(4);
        delivered.sort();
        assert_eq!(delivered, expected, "{history:?}");

        lan.send_text(1, "c");
        lan.run(2_000);
        assert_eq!(lan.delivered(4).last().map(String::as_str), Some("c"));
        assert!(
            lan.delivered(4).iter().all(|text| !text.starts_with("lost")),
            "skipped history is not a loss"
        );
    }
}

// Rule C4.
#[test]
fn ordered_history_waits_for_a_holder_that_is_not_admitted_yet() {
    let broadcast =
        BroadcastConfig { history: History::Cached, order: Order::Origin, ..BroadcastConfig::relay() };
    let mut lan = lan(2, broadcast.clone());
    lan.send_text(1, "old");
    lan.run(40_000);
    lan.command(1, Command::Leave { within: Duration::from_secs(1) });
    lan.run(2_000);

    // Member 3 knows of the message, but only member 2 has it.
    lan.dropped_from.push((2, Kind::Publish));
    lan.start_with_seeds(3, boot(3, 1), &config(broadcast.clone()), &[2]);
    lan.run(2_000);

    let mut cautious = config(broadcast);
    cautious.membership.admission = AdmissionPolicy::Ask(Duration::from_secs(5));
    lan.start_with_seeds(4, boot(4, 1), &cautious, &[3]);
    lan.run(100);
    lan.command(4, Command::Admit { id: NodeId(3), admission: Admission::Accept });
    lan.run(4_000);

    lan.dropped_from.clear();
    lan.run(20_000);
    assert_eq!(lan.delivered(4), ["old"]);
}

// Rule C4.
#[test]
fn lone_member_counts_as_joined_only_once_it_meets_a_peer() {
    for (history, expected) in
        [(History::Cached, vec!["after", "before"]), (History::SinceJoin, vec!["after"])]
    {
        let config = config(BroadcastConfig { history, ..BroadcastConfig::relay() });
        let mut lan = Lan::with(1, &config);

        // Member 2 has no seed, and the seed of member 3 starts late.
        lan.start_with_seeds(2, boot(2, 1), &config, &[]);
        lan.start_with_seeds(3, boot(3, 1), &config, &[4]);
        lan.run(5_000);
        lan.send_text(1, "before");
        lan.run(5_000);

        lan.command(2, Command::AddPeer(addr(1)));
        lan.start(boot(4, 1), &config);
        lan.run(2_000);
        lan.send_text(1, "after");
        lan.run(15_000);

        for id in [2, 3] {
            let mut delivered = lan.delivered(id);
            delivered.sort();
            assert_eq!(delivered, expected, "member {id} with {history:?}");
        }
    }
}

// Rule C4.
#[test]
fn clusters_that_merge_exchange_their_earlier_broadcasts() {
    let config = config(BroadcastConfig::relay());
    let mut lan = Lan::with(2, &config);
    lan.start_with_seeds(3, boot(3, 1), &config, &[]);
    lan.start_with_seeds(4, boot(4, 1), &config, &[3]);
    lan.run(5_000);

    lan.send_text(1, "left");
    lan.send_text(3, "right");
    lan.run(5_000);

    lan.command(4, Command::AddPeer(addr(2)));
    lan.run(15_000);

    for id in 1..=4 {
        let mut delivered = lan.delivered(id);
        delivered.sort();
        assert_eq!(delivered, ["left", "right"], "member {id}");
    }
}
