//! An ordered member whose held-back messages overflow its cache (rules C1 and C5).

use super::*;

/// The cache holds about 230 messages, which is 12 s of the stream.
fn ordered(cache_bytes_max: u32) -> BroadcastConfig {
    BroadcastConfig {
        order: Order::Origin,
        cache_bytes_max,
        pending_bytes_max: 128 << 10,
        ..BroadcastConfig::relay()
    }
}

impl Lan {
    /// Sends 20 messages of 1,000 bytes a second from member 1.
    fn stream(&mut self, seconds: u64) {
        for _ in 0..seconds * 20 {
            self.send_text(1, &format!("{:1000}", self.now.as_millis()));
            self.run(50);
        }
    }

    fn lost_count(&self, id: u64) -> u64 {
        self.nodes[&id].stats().broadcasts_lost
    }
}

/// Returns a cluster whose member 3 has missed more than the caches hold.
fn after_outage() -> Lan {
    let mut lan = lan(3, ordered(256 << 10));
    lan.stream(1);
    lan.inbound_blocked.push(3);
    lan.stream(14);
    lan.inbound_blocked.clear();
    lan
}

// Rule C1.
#[test]
#[ignore = "long"]
fn ordered_member_follows_the_stream_again_after_one_wait() {
    let mut lan = after_outage();
    lan.stream(28);
    assert_eq!(lan.lost_count(3), 0, "the first gap gets its whole wait");

    lan.stream(20);
    assert_eq!(lan.delivered(3).last(), lan.delivered(1).last());
}

// Rule C1.
#[test]
#[ignore = "long"]
fn recovery_reports_no_message_as_lost_that_one_member_still_caches() {
    let mut lan = after_outage();
    let joined_at = lan.now.as_millis();
    lan.start(boot(4, 1), &config(ordered(4 << 20)));
    lan.stream(60);

    let delivered = lan.delivered(3);
    let is_after_join = |text: &&String| text.trim().parse().is_ok_and(|sent: u64| sent > joined_at + 1_000);
    assert!(lan.lost_count(3) > 0);
    assert!(delivered.iter().filter(is_after_join).eq(lan.delivered(1).iter().filter(is_after_join)));
}

// Rule C5.
#[test]
#[ignore = "long"]
fn member_without_room_is_only_offered_new_messages() {
    let mut lan = after_outage();
    lan.stream(20);

    let before = lan.nodes[&3].stats().broadcasts_received;
    lan.stream(5);
    assert_eq!(lan.nodes[&3].stats().broadcasts_received, before);
}
