//! Requests to and from members that have no channels (rule J7).

use core::time::Duration;
use std::vec::Vec;

use super::{Cluster, OWNER, SENDER, STANDBY, pattern};
use crate::api::config::Config;
use crate::api::error::{Field, Rejected};
use crate::coordination::requests::{RequestFailure, RequestReply};

fn cluster_with_old(old: u64) -> Cluster {
    Cluster::with(
        &Config::lan("test"),
        |id, node| if id == old { node.without_request_channels() } else { node },
    )
}

#[test]
fn more_requests_than_slots_pass_as_queries_in_both_directions() {
    for old in [SENDER, OWNER] {
        let mut cluster = cluster_with_old(old);
        let ids: Vec<_> = (0..40).map(|len| cluster.send(SENDER, pattern(len))).collect();

        assert!(ids.into_iter().enumerate().all(|(len, id)| cluster.result(id) == Ok(pattern(len))));
        assert_eq!((cluster.taken.len(), cluster.frames()), (40, 0));
    }
}

#[test]
fn old_limits_apply_to_requests_and_responses() {
    let mut cluster = Cluster { echoes: false, ..cluster_with_old(OWNER) };
    let oversized = Rejected::Oversized { what: Field::Payload, len: 901, max: 900 };
    assert_eq!(cluster.call(SENDER, pattern(898)), Err(RequestFailure::Rejected(oversized)));

    let id = cluster.send(SENDER, pattern(897));
    cluster.run(5);
    let taken = cluster.take(OWNER).expect("the request has arrived");
    cluster.reply(OWNER, taken.id, RequestReply::Response(pattern(1_025)));
    assert_eq!(
        cluster.result(id),
        Err(RequestFailure::Failed("response too long: 1025 bytes, maximum 1024".into()))
    );
}

#[test]
fn waiting_request_moves_between_an_old_and_a_new_owner() {
    for old in [OWNER, STANDBY] {
        let mut cluster = Cluster { echoes: false, ..cluster_with_old(old) };
        let id = cluster.send_within(SENDER, "order", Duration::from_secs(30));
        cluster.hand_over();
        cluster.run(1_000);

        cluster.echoes = true;
        assert_eq!(cluster.result(id), Ok(b"order".into()));
        assert_eq!(cluster.takers(), [STANDBY]);
    }
}

#[test]
fn short_request_passes_a_broken_link_through_an_old_member() {
    let mut cluster = cluster_with_old(SENDER);
    cluster.lan.set_broken_links([(STANDBY, OWNER)]);

    // Requests take the detour only after the probes have found it, and their order is random.
    cluster.run(8_000);
    assert_eq!(cluster.call(STANDBY, "order"), Ok(b"order".into()));
}
