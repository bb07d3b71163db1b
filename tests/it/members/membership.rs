//! Membership in small clusters: joins, failures, leaves, restarts and identities.

use bruit_core::wire::{Kind, describe};
use bruit_core::{
    Action, Command, Config, Event, MemberChange, MemberState, NodeId, Notice, Phase, Rejected, Time,
};
use bruit_sim::{Index, Memory, Partition, Spawn};

use crate::support::{
    BareCluster, Capture, Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, all_views_match, is_gone, lan, millis,
    secs, state,
};

#[test]
fn three_members_join_through_one_seed() -> Checked {
    let mut lan = Lan::new(1, &lan())?;
    lan.sim.spawn_many(4)?;
    lan.until_converged(millis(1_500))?;
    for observer in 0..4 {
        let ids: Vec<u64> = lan.node(observer).members().map(|member| member.id.0).collect();
        assert_eq!(ids, [1, 2, 3, 4], "all members have the same list");
    }
    lan.finish()
}

#[test]
fn crash_is_detected_by_all_members() -> Checked {
    let mut lan = Lan::of(2, 3)?;
    lan.sim.crash(Index(0))?;

    // With three members, detection takes about four probe intervals: one until the probe starts, one until
    // it fails, and two for the suspicion timeout. The last pings to the suspect take additional time.
    let elapsed =
        lan.until(secs(8), |cluster| all_views_match(cluster, 0, |state| state == Some(MemberState::Down)))?;
    assert!(elapsed > millis(1_900), "{elapsed:?} is less than the suspicion lasts");
    let failure_report = lan.node(1).why_down(NodeId(1)).expect("a failure report exists");
    assert!(
        failure_report.suspected.is_some()
            && failure_report.last_heard.is_some()
            && !failure_report.suspected_by.is_empty()
    );
    lan.finish()
}

#[test]
fn immediate_leave_is_seen_within_500_ms() -> Checked {
    let mut lan = Lan::of(3, 3)?;
    lan.command(0, Command::Leave { within: secs(0) })?.expect("the leave is accepted");
    lan.until(millis(500), |cluster| all_views_match(cluster, 0, |state| state == Some(MemberState::Left)))?;
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn indirect_probes_prevent_false_down_on_broken_link() -> Checked {
    let mut lan = Lan::of(4, 3)?;
    lan.sim.partition(&Partition::Pair { a: Index(0), b: Index(1) })?;
    lan.sim.run_for(secs(600))?;
    assert_eq!(lan.notices.downs(), [], "n3 reaches both, so no member has failed");
    lan.sim.heal_all()?;
    lan.finish()
}

#[test]
fn captured_datagrams_decode_to_pings_and_acks() -> Checked {
    let mut lan = Lan::of(5, 3)?;
    let capture = Capture::default();
    lan.sim.check(capture.clone());
    lan.sim.run_for(secs(5))?;

    let kinds = |datagram: &crate::support::Captured| {
        describe(&datagram.bytes).expect("the datagrams of a node can be decoded").kinds().collect::<Vec<_>>()
    };
    let kinds: Vec<Kind> = capture.datagrams().iter().flat_map(kinds).collect();
    assert!(kinds.contains(&Kind::Ping) && kinds.contains(&Kind::Ack), "{kinds:?}");

    let first = capture
        .datagrams()
        .first()
        .map(|datagram| describe(&datagram.bytes).expect("the datagram is valid").to_string());
    assert!(first.is_some_and(|text| text.starts_with('n') && text.contains("->")));
    Ok(())
}

// Rule B6: an isolated node postpones verdicts for a bounded time.
#[test]
fn crash_is_detected_in_two_member_cluster() -> Checked {
    let mut lan = Lan::of(6, 2)?;
    lan.sim.crash(Index(1))?;
    let bound = lan.bounds().completeness;
    lan.until(bound, |cluster| state(cluster, 0, 1) == Some(MemberState::Down))?;
    lan.finish()
}

#[test]
fn consecutive_leaves_are_acknowledged() -> Checked {
    let mut lan = Lan::of(7, 5)?;
    for index in 0..5 {
        lan.command(index, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
        lan.sim.run_for(secs(1))?;
        assert_eq!(lan.node(index).phase(), Phase::Left);
        let last = index == 4;
        let acknowledged = |notice: &Notice<'_>| {
            matches!(notice, Notice::Departed { acknowledged: true, alone }
                if *alone == last)
        };
        assert!(lan.notices.has(index, acknowledged), "n{} leaves with an acknowledgement", index + 1);
    }
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

#[test]
fn leave_does_not_affect_remaining_members() -> Checked {
    let mut lan = Lan::of(8, 3)?;
    lan.command(0, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
    lan.until(secs(1), |cluster| all_views_match(cluster, 0, |state| state == Some(MemberState::Left)))?;
    lan.sim.run_for(secs(60))?;
    assert_eq!(lan.state(1, 2), Some(MemberState::Alive));
    assert_eq!(lan.state(2, 1), Some(MemberState::Alive));
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

#[test]
fn last_member_still_lists_departed_members() -> Checked {
    let mut lan = Lan::of(9, 3)?;
    lan.command(1, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
    lan.sim.run_for(secs(1))?;
    lan.sim.crash(Index(2))?;
    lan.until(secs(20), |cluster| is_gone(state(cluster, 0, 1)) && is_gone(state(cluster, 0, 2)))?;
    let node = lan.node(0);
    assert_eq!(node.member_count(), 1, "itself");
    assert_eq!(node.members().count(), 3, "departed members are still listed");
    lan.finish()
}

#[test]
fn leaving_member_does_not_refute_suspicion() -> Checked {
    // A refutation has a higher incarnation, so it would override the Left verdict (rule B12).
    let mut lan = Lan::of(10, 5)?;
    lan.sim.partition(&Partition::Isolate { nodes: vec![Index(4)] })?;
    lan.until(secs(10), |cluster| {
        (0..4).any(|index| state(cluster, index, 4) == Some(MemberState::Suspect))
    })?;

    lan.sim.heal_all()?;
    lan.command(4, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
    let before = lan.node(4).incarnation();
    lan.sim.run_for(secs(30))?;

    assert_eq!(lan.node(4).incarnation(), before);
    assert!((0..4).all(|index| is_gone(lan.state(index, 4))), "{}", lan.views());
    Ok(())
}

// Rule B12: a leaving member does not refute.
#[test]
fn member_can_rejoin_after_leave() -> Checked {
    let mut lan = Lan::of(11, 4)?;
    let before = lan.node(2).incarnation();
    lan.command(2, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
    lan.sim.run_for(secs(1))?;
    assert!(all_views_match(lan.sim.cluster(), 2, |state| state == Some(MemberState::Left)));

    let seeds = vec![lan.sim.cluster().addr(Index(0))];
    lan.command(2, Command::Join { seeds })?.expect("the join is accepted");
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    assert!(lan.node(2).incarnation() > before);
    lan.finish()
}

// Rule A7: operators can add and remove members.
#[test]
fn removed_member_can_rejoin_with_a_higher_incarnation() -> Checked {
    let mut lan = Lan::of(12, 4)?;
    lan.command(0, Command::RemovePeer(NodeId(4)))?.expect("the member is known");
    lan.until(secs(2), |cluster| cluster.node(Index(3)).is_some_and(|node| node.phase() == Phase::Ended))?;
    assert!(lan.notices.has(3, |notice| matches!(notice, Notice::Removed)));
    lan.until(secs(2), |cluster| all_views_match(cluster, 3, |state| state == Some(MemberState::Left)))?;

    let before = lan.node(3).incarnation();
    lan.sim.crash(Index(3))?;
    lan.sim.restart(Index(3), Memory::Disk)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    assert!(lan.node(3).incarnation() > before);
    lan.finish()
}

#[test]
fn restart_with_reused_epoch_raises_incarnation() -> Checked {
    // Rules A1 and A4: the member has no memory and its clock was set back, so it uses its first epoch again.
    let mut lan = Lan::of(13, 4)?;
    let before = lan.node(3).incarnation();
    lan.sim.crash(Index(3))?;
    lan.sim.run_for(secs(2))?;
    lan.sim.restart(Index(3), Memory::AmnesiaClockBack)?;

    lan.until(secs(10), |cluster| {
        let node = cluster.node(Index(3)).expect("the node is running");
        let same = |index: Index| {
            let member = cluster
                .node(index)
                .and_then(|other| other.member(NodeId(4)).map(|member| member.incarnation));
            member == Some(node.incarnation())
        };
        node.incarnation() > before && (0..3).all(|index| same(Index(index))) && cluster.all_know_all()
    })?;
    lan.finish()
}

// Each boot must use a new epoch (rule A1), even if the state that the driver restores (rule G2) is stale.
#[test]
fn member_rejoins_with_stale_disk() -> Checked {
    let mut lan = Lan::of(14, 4)?;
    for _ in 0..3 {
        lan.sim.crash(Index(3))?;
        lan.sim.run_for(secs(12))?;
        lan.sim.restart(Index(3), Memory::StaleDisk)?;
        let within = lan.bounds().join;
        lan.until_converged(within)?;
    }
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn cluster_converges_after_mass_restart() -> Checked {
    // After the restart, each member is still listed with its previous boot, and gossip about those records
    // has long stopped (rule A4).
    let mut lan = Lan::of(15, 20)?;
    lan.sim.run_for(secs(60))?;

    for index in 1..20 {
        lan.sim.crash(Index(index))?;
    }
    for index in 1..20 {
        lan.sim.restart(Index(index), Memory::AmnesiaClockBack)?;
    }

    lan.until_converged(secs(30))?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn member_rejoins_at_new_address() -> Checked {
    let mut lan = Lan::of(16, 5)?;
    lan.command(0, Command::Leave { within: secs(5) })?.expect("the leave is accepted");
    lan.sim.run_for(secs(2))?;

    let old = lan.node(0).addr();
    lan.sim.crash(Index(0))?;
    lan.sim.move_to_new_address(Index(0))?;
    lan.sim.restart(Index(0), Memory::Disk)?;

    // n1 rejoins through n3, because its original seed is its own old address, which is now unused.
    let seeds = vec![lan.sim.cluster().addr(Index(2))];
    lan.command(0, Command::Join { seeds })?.expect("the join is accepted");

    let new = lan.sim.cluster().addr(Index(0));
    assert_ne!(new, old);
    lan.until(secs(20), |cluster| {
        cluster.all_know_all()
            && cluster
                .nodes()
                .all(|(_, node)| node.member(NodeId(1)).is_some_and(|member| member.addr == new))
    })?;
    lan.finish()
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn address_change_causes_no_false_down() -> Checked {
    let mut lan = Lan::of(17, 5)?;
    lan.sim.move_to_new_address(Index(2))?;
    let new = lan.sim.cluster().addr(Index(2));
    lan.until(secs(5), |cluster| {
        cluster.nodes().all(|(_, node)| node.member(NodeId(3)).is_some_and(|member| member.addr == new))
    })?;
    lan.sim.run_for(secs(60))?;
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

#[test]
fn crash_is_detected_when_another_member_reuses_address() -> Checked {
    // Rule A5: n4 crashes and n5 answers at its address. The crash must still be noticed.
    let mut lan = Lan::of(18, 5)?;
    lan.sim.crash(Index(3))?;
    lan.sim.take_over_address(Index(4), Index(3))?;
    lan.until(secs(15), |cluster| {
        let down = all_views_match(cluster, 3, |state| state == Some(MemberState::Down));
        down && (0..3).all(|index| state(cluster, index, 4) == Some(MemberState::Alive))
    })?;
    assert!(lan.node(4).stats().dropped_wrong_receiver > 0, "n5 received pings for n4");
    lan.finish()
}

// Rule B13: the cluster name has no default.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn clusters_with_different_names_do_not_merge() -> Checked {
    let name = |id: NodeId| if [3, 5].contains(&id.0) { "blue" } else { "red" };
    let red = Config::lan("red");
    let mut lan = Lan::mixed(30, &red, move |boot| Config::lan(name(boot.id)))?;
    lan.sim.spawn_many(5)?;

    let addrs: Vec<_> = (0..5).map(|index| lan.sim.cluster().addr(Index(index))).collect();
    for index in 0..5 {
        lan.command(index, Command::Join { seeds: addrs.clone() })?.expect("five seeds are fine");
    }
    lan.sim.run_for(secs(30))?;

    for index in 0..5 {
        let ids: Vec<u64> = lan.node(index).members().map(|member| member.id.0).collect();
        let expected: &[u64] = if [2, 4].contains(&index) { &[3, 5] } else { &[1, 2, 4] };
        assert_eq!(ids, expected);
    }
    assert!(lan.node(0).stats().dropped_other_cluster > 0);
    lan.finish()
}

#[test]
fn members_with_an_incompatible_protocol_version_are_hidden_from_the_view() -> Checked {
    // A node stores and relays the records of incompatible members, but hides them from its view. It never
    // suspects them or marks them Down (rule B5).
    let new = |id: NodeId| [3, 5].contains(&id.0);
    let config = move |id| {
        let mut config = lan();
        config.membership.protocol = if new(id) { (2, 2) } else { (1, 1) };
        config
    };
    let checks = bruit_sim::checks::Checks::new(&lan(), ROUND_TRIP, DECLARED_LOSS_PPM)
        .only(&["CM2", "CM3", "CM9", "CM11"]);
    let mut lan = Lan::with_checks(31, &lan(), move |boot| config(boot.id), checks)?;
    lan.sim.spawn_many(5)?;
    lan.sim.run_for(secs(120))?;

    for index in 0..5 {
        let ids: Vec<u64> = lan.node(index).members().map(|member| member.id.0).collect();
        let expected: &[u64] = if new(NodeId(u64::from(index) + 1)) { &[3, 5] } else { &[1, 2, 4] };
        assert_eq!(ids, expected, "n{}", index + 1);
    }

    let roots: Vec<_> = (0..5).map(|index| lan.node(index).roots()).collect();
    assert!(roots.iter().all(|root| *root == roots[0]), "the tables are equal: {roots:?}");
    assert_eq!(lan.notices.downs(), []);
    Ok(())
}

// Rule B5: a member that is hidden from the view stays in the replicated member table.
#[test]
fn a_vetoed_member_is_hidden_only_from_the_local_view() -> Checked {
    let uses_admission = |id: NodeId| id == NodeId(1);
    let checks = bruit_sim::checks::Checks::new(&lan(), ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CM2", "CM9"]);
    let config_of = move |boot: &bruit_core::Boot| {
        let mut config = lan();
        if uses_admission(boot.id) {
            config.membership.admission = bruit_core::AdmissionPolicy::Ask(secs(30));
        }
        config
    };
    let mut lan = Lan::with_checks(32, &lan(), config_of, checks)?;

    lan.sim.spawn_many(3)?;
    lan.until(secs(5), |cluster| cluster.node(Index(1)).is_some_and(|node| node.member_count() == 3))?;
    lan.until(secs(5), |cluster| cluster.node(Index(2)).is_some_and(|node| node.member_count() == 3))?;

    assert_eq!(lan.node(0).member_count(), 1, "no member is shown before an answer");
    let asked = |id| lan.notices.has(0, |notice| *notice == Notice::AdmissionAsked { id });
    assert!(asked(NodeId(2)) && asked(NodeId(3)));

    let accept = bruit_core::Admission::Accept;
    let veto = bruit_core::Admission::Veto;
    lan.command(0, Command::Admit { id: NodeId(2), admission: accept })?.expect("the member is known");
    lan.command(0, Command::Admit { id: NodeId(3), admission: veto })?.expect("the member is known");
    lan.sim.run_for(secs(60))?;

    let shown: Vec<u64> = lan.node(0).members().map(|member| member.id.0).collect();
    assert_eq!(shown, [1, 2]);
    assert_eq!(lan.node(0).roots(), lan.node(1).roots());
    assert_eq!(lan.node(0).roots(), lan.node(2).roots());
    Ok(())
}

// Rule B5: a member that is hidden from the view stays in the replicated member table.
#[test]
fn member_is_admitted_when_its_admission_request_times_out() -> Checked {
    let mut config = lan();
    config.membership.admission = bruit_core::AdmissionPolicy::Ask(secs(3));
    let mut lan = Lan::new(33, &config)?;
    lan.sim.spawn_many(3)?;
    lan.sim.run_for(millis(2_500))?;
    assert_eq!(lan.node(0).member_count(), 1);
    lan.until_converged(secs(5))?;
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn metadata_update_reaches_all_members() -> Checked {
    let mut lan = Lan::of(34, 16)?;
    let meta = vec![7; 512];
    lan.command(5, Command::SetMeta(meta.clone()))?.expect("512 bytes fit");
    lan.until(secs(2), |cluster| {
        cluster.nodes().all(|(_, node)| node.member(NodeId(6)).is_some_and(|member| *member.meta == *meta))
    })?;

    let updated =
        lan.notices.changes().iter().filter(|change| change.change == MemberChange::Updated).count();
    assert_eq!(updated, 16, "all members report it once");

    let result = lan.command(5, Command::SetMeta(vec![0; 513]))?;
    assert_eq!(result, Err(Rejected::Oversized { what: bruit_core::Field::Meta, len: 513, max: 512 }));
    lan.finish()
}

#[test]
fn largest_member_record_is_gossiped_even_at_the_minimum_mtu() -> Checked {
    let mut config = Config::lan("c".repeat(bruit_core::limits::CLUSTER_BYTES_MAX));
    config.mtu = bruit_core::limits::MTU_MIN;
    let mut lan = Lan::new(37, &config)?;
    let long = "v".repeat(bruit_core::limits::TAGS_BYTES_MAX - 6);
    for index in 0..4 {
        let name = format!("{index}{}", "n".repeat(63));
        lan.sim.spawn(
            Spawn::new().name(name).zone("z".repeat(32)).meta(vec![7; 512]).tag("k", &long).tag("l", ""),
        )?;
    }
    lan.until_converged(secs(5))?;

    let tags = [("k".to_owned(), "new".to_owned())].into_iter().collect();
    lan.command(2, Command::SetTags(tags))?.expect("a short tag fits");
    lan.until(secs(2), |cluster| {
        cluster.nodes().all(|(_, node)| {
            node.member(NodeId(3))
                .is_some_and(|member| member.tags.get("k") == Some("new") && member.meta.len() == 512)
                && node.member(NodeId(4)).is_some_and(|member| member.tags.get("k") == Some(&long))
        })
    })?;

    let tags =
        |key: &str, value: &str| Command::SetTags([(key.to_owned(), value.to_owned())].into_iter().collect());
    let result = lan.command(2, tags("key", &long.repeat(2)))?;
    assert_eq!(result, Err(Rejected::InvalidTag { key: "key".into() }));
    let result = lan.command(2, tags("key", &format!("{long}1234")))?;
    assert_eq!(result, Err(Rejected::Oversized { what: bruit_core::Field::Tags, len: 195, max: 192 }));
    lan.finish()
}

#[test]
fn ping_returns_a_round_trip_time_only_for_the_correct_id() -> Checked {
    let mut lan = Lan::of(35, 2)?;
    let addr = lan.sim.cluster().addr(Index(1));
    lan.command(0, Command::Ping { id: NodeId(2), addr })?.expect("the ping is accepted");
    lan.sim.run_for(secs(1))?;
    let in_bounds = |notice: &Notice<'_>| {
        matches!(notice, Notice::Pong { id: NodeId(2), round_trip, .. }
            if *round_trip >= millis(1) && *round_trip <= millis(20))
    };
    assert!(lan.notices.has(0, in_bounds), "{:?}", lan.notices.all());

    // A node does not respond to a ping for a different id (rule A5).
    lan.command(0, Command::Ping { id: NodeId(77), addr })?.expect("the ping is accepted");
    lan.sim.run_for(secs(2))?;
    assert!(lan.notices.has(0, |notice| matches!(notice, Notice::PingFailed { id: NodeId(77), .. })));

    assert_eq!(lan.command(0, Command::Ping { id: NodeId(1), addr })?, Err(Rejected::Oneself));
    lan.finish()
}

#[test]
fn commands_are_rejected_before_join_and_after_leave() -> Checked {
    let mut lan = Lan::new(36, &lan())?;
    lan.sim.spawn(Spawn::new().join(bruit_sim::Join::Never))?;

    let addr = "10.0.0.9:7569".parse().expect("an address");
    for (command, expected) in [
        (Command::Leave { within: secs(1) }, Rejected::NotStarted),
        (Command::Ping { id: NodeId(9), addr }, Rejected::NotStarted),
        (Command::RemovePeer(NodeId(9)), Rejected::NotStarted),
    ] {
        assert_eq!(lan.command(0, command)?, Err(expected));
    }

    lan.command(0, Command::Join { seeds: Vec::new() })?.expect("a join needs no seeds");
    lan.command(0, Command::Leave { within: secs(1) })?.expect("a single member leaves immediately");
    assert_eq!(lan.node(0).phase(), Phase::Left);
    assert_eq!(lan.command(0, Command::Ping { id: NodeId(9), addr })?, Err(Rejected::Stopped));
    Ok(())
}

#[test]
fn mismatch_in_shared_setting_is_reported() -> Checked {
    // Rule G4: mismatched shared settings are reported.
    let checks = bruit_sim::checks::Checks::new(&lan(), ROUND_TRIP, DECLARED_LOSS_PPM).without(&["CM4"]);
    let config_of = |boot: &bruit_core::Boot| {
        let mut config = lan();
        if boot.id == NodeId(2) {
            config.membership.forget_after = secs(3_600);
        }
        config
    };
    let mut lan = Lan::with_checks(37, &lan(), config_of, checks)?;
    lan.sim.spawn_many(3)?;
    lan.until_converged(secs(5))?;

    let reported = |by, about| {
        lan.notices
            .has(by, |notice| *notice == Notice::ConfigMismatch { id: NodeId(about), field: "forget_after" })
    };
    assert!(reported(0, 2) && reported(2, 2), "the others name n2");
    assert!(reported(1, 1) && reported(1, 3), "n2 names the others");
    assert!(!reported(0, 3) && !reported(2, 1));
    Ok(())
}

#[test]
fn joiner_learns_its_address_from_seed() {
    // The simulator always assigns addresses, so this test drives the nodes directly. The datagrams of n2
    // arrive from `observed_addr` (rule A6).
    let config = lan();
    let observed_addr = "10.1.2.3:7000".parse().expect("an address");
    let seed = bruit_core::virtual_addr(1);
    let mut bench = BareCluster::of(1, &config);
    bench.join(1, 1);

    let unspecified = "0.0.0.0:7000".parse().expect("an address");
    let boot = bruit_core::Boot::new(NodeId(2), "n2", unspecified, 1, [2; 32]);
    let mut node = bruit_core::Node::new(boot, config, Time::ZERO).expect("the config is valid");
    let before = node.incarnation();

    let mut learnt = None;
    let mut actions = node.handle(Event::Command(Command::Join { seeds: vec![seed] }), Time::ZERO);
    for second in 1..6 {
        while !actions.is_empty() {
            let mut responses = Vec::new();
            for action in core::mem::take(&mut actions) {
                if let Action::Send { bytes, .. } = action {
                    let (_, sent) = bench.handle(1, Event::Datagram { from: observed_addr, bytes: &bytes });
                    responses.extend(
                        sent.into_iter().filter(|(_, to, _)| *to == observed_addr).map(|(_, _, bytes)| bytes),
                    );
                } else if let Action::Notify(Notice::AddressLearnt { addr }) = action {
                    learnt = Some(addr);
                }
            }
            for bytes in responses {
                actions.extend(node.handle(Event::Datagram { from: seed, bytes: &bytes }, node.now()));
            }
        }
        actions = node.handle(Event::Tick, Time::from_secs(second));
    }

    assert_eq!(learnt, Some(observed_addr));
    assert_eq!(node.addr(), observed_addr);
    assert_eq!(node.incarnation(), before, "nothing was published before");
    assert_eq!(bench.node(1).member(NodeId(2)).map(|member| member.addr), Some(observed_addr));
}
