//! How a node revises what it knows about paths, helpers and round trips (rules B16, B17 and B24).

use core::net::Ipv6Addr;

use super::support::{converged, deliver, membership_mut, table, undelivered};
use crate::api::action::Action;
use crate::api::command::Command;
use crate::membership::swim::table::{Entry, Reachability};
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, with_ctx};
use crate::transport::reconcile::Peer;
use crate::wire::{Kind, RelayedAck, RosterAsk};

fn set_reachability(lan: &mut Lan, id: u64, reach: Reachability) {
    membership_mut(lan, 1).members.table.set_reachability(NodeId(id), reach);
}

fn at_path(path: SocketAddr) -> Reachability {
    Reachability { path: Some(path), uses_path: true, ..Reachability::default() }
}

fn unresponsive() -> Reachability {
    Reachability { failed_probes: 2, ..Reachability::default() }
}

fn destinations(cx: &mut Ctx<'_>) -> Vec<SocketAddr> {
    cx.out.finish();
    cx.out
        .iter()
        .filter_map(|action| if let Action::Send { to, .. } = action { Some(to) } else { None })
        .collect()
}

fn run_probe_periods(lan: &mut Lan, periods: u32) {
    let duration = Config::lan("test").membership.probe_interval * periods;
    lan.run(u64::try_from(duration.as_millis()).expect("the duration is short"));
}

#[test]
fn unresponsive_helper_is_probed_soon_after_it_relays_an_ack() {
    let mut lan = converged(6);
    for helper in [3, 4, 5] {
        set_reachability(&mut lan, helper, unresponsive());
        let incarnation = lan.nodes[&2].incarnation();
        let ack = RelayedAck { seq: 0, author: NodeId(2), incarnation, via: NodeId::NOBODY };
        deliver(&mut lan, helper, addr(helper), ack.into());

        run_probe_periods(&mut lan, 2);
        assert!(lan.nodes[&1].subsystems().membership.peers().is_responsive(NodeId(helper)));
    }
}

#[test]
fn intermediary_is_forgotten_soon_after_another_member_responds_again() {
    let mut lan = converged(6);
    for bridged in [4, 5, 6] {
        set_reachability(&mut lan, 2, unresponsive());
        let prober = &mut membership_mut(&mut lan, 1).detector.prober;
        prober.intermediary = Some((NodeId(3), NodeId(bridged)));
        prober.probe_soon(NodeId(2));

        run_probe_periods(&mut lan, 3);
        assert_eq!(membership_mut(&mut lan, 1).detector.prober.intermediary, None);
    }
}

#[test]
fn new_source_address_is_validated_once_the_path_stops_responding() {
    let mut lan = converged(2);
    lan.moved.insert(2, addr(72));
    run_probe_periods(&mut lan, 10);

    deliver(&mut lan, 2, addr(73), Ack { seq: 0, roots: Some([0; 3]), kv: None }.into());
    assert_eq!(undelivered(&lan, addr(73)).count(), 0, "the path still responds");

    lan.nodes.remove(&2);
    run_probe_periods(&mut lan, 2);
    assert!(undelivered(&lan, addr(73)).any(|message| message.kind() == Kind::Ack));
}

#[test]
fn working_address_stays_in_use_when_a_member_changes_its_ip_version() {
    let mut lan = converged(2);
    let ipv6 = SocketAddr::from((Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, 2), 7));
    lan.command(2, Command::SetAddr(ipv6));

    let record = membership_mut(&mut lan, 2).members.local.record();
    deliver(&mut lan, 2, addr(2), Alive(Record::trusted(&record)).into());
    let entry = table(&lan, 1).get(NodeId(2));
    assert_eq!(entry.and_then(Entry::addr), Some(ipv6));
    assert_eq!(entry.and_then(Entry::send_addr), Some(addr(2)));
}

// Rule B8.
#[test]
fn healing_contacts_a_down_member_at_both_addresses() {
    let mut lan = converged(2);
    lan.nodes.remove(&2);
    lan.run(60_000);
    set_reachability(&mut lan, 2, at_path(addr(72)));

    let now = lan.now;
    let (receivers, _) = with_ctx(now, |cx| {
        membership_mut(&mut lan, 1).heal(cx);
        destinations(cx)
    });
    assert!(receivers.contains(&addr(2)) && receivers.contains(&addr(72)), "{receivers:?}");
}

// Rule B27.
#[test]
fn throttled_retry_is_forwarded_around_a_silent_link() {
    let mut lan = converged(3);
    membership_mut(&mut lan, 1).forwarders.remember(NodeId(2), NodeId(3));
    let peers = lan.nodes[&1].subsystems().membership.peers();
    let message = RosterAsk { version: 1, offset: 0 }.into();

    // Throttling is random, so one retry would prove little.
    for _ in 0..10 {
        let (receivers, _) = with_ctx(lan.now + Duration::from_secs(60), |cx| {
            cx.backoff = 8;
            peers.send(Peer { id: NodeId(2), addr: addr(2) }, &message, Attempt::Retry, &mut lan.rng, cx);
            destinations(cx)
        });
        assert!(receivers.contains(&addr(3)), "{receivers:?}");
    }
}

#[test]
fn pause_during_a_probe_does_not_inflate_the_round_trip() {
    let mut lan = converged(2);
    let probes = lan.nodes[&1].stats().probes;
    while lan.nodes[&1].stats().probes == probes {
        lan.run(1);
    }
    lan.run(1);

    // The ack is in flight, and is read before any timer fires.
    lan.now = lan.now + Duration::from_secs(600);
    lan.run(1);
    let timeout = lan.nodes[&1].subsystems().membership.peers().timeout().expect("probes have succeeded");
    assert!(timeout < Config::lan("test").membership.probe_timeout, "{timeout:?}");
}
