//! Encryption: a sender without the key has no effect, and a running cluster can enable and disable
//! encryption.

use bruit_core::wire::{Nack, Ping, describe};
use bruit_core::{Action, Command, Event, Key, Keyring, Node, NodeId, Notice, virtual_addr};
use bruit_sim::checks::Checks;
use bruit_sim::{Index, forge};

use crate::support::{
    BareCluster, Checked, DECLARED_LOSS_PPM, Lan, ROUND_TRIP, all_views_match, is_gone, lan, millis, secs,
};

fn key(byte: u8) -> Keyring {
    Keyring::of(Key::new([byte; 32]).expect("a key"))
}

/// Starts two members that share `key(1)`.
fn pair() -> BareCluster {
    let mut bench = BareCluster::of(2, &lan());
    for id in [1, 2] {
        drop(bench.dispatch(id, Event::Command(Command::SetKeyring(key(1)))));
    }
    bench.join(1, 1);
    bench.join(2, 1);
    bench.run_for(secs(10));
    assert_eq!(bench.node(1).member_count(), 2);
    bench
}

/// Returns the node's actions for a datagram, without the notices about key mismatches.
fn reaction(node: &mut Node, bytes: &[u8], bench: &BareCluster) -> Vec<Action<'static>> {
    let event = Event::Datagram { from: virtual_addr(2), bytes };
    let mut actions = node.handle(event, bench.now);
    actions.retain(|action| {
        !matches!(action, Action::Notify(Notice::UnknownKey { .. } | Notice::Unsealed { .. }))
    });
    actions
}

// Rule F2: datagrams are authenticated before use.
#[test]
fn forged_datagrams_get_no_response() {
    let bench = pair();
    let encrypted: Vec<&Vec<u8>> =
        bench.sent.iter().filter(|(_, to, _)| *to == virtual_addr(1)).map(|(.., bytes)| bytes).collect();
    assert!(encrypted.len() > 5);

    let mut header = forge::header("test", NodeId(2), NodeId(1));
    header.incarnation = bench.node(2).incarnation();
    header.boot = bench.node(2).boot();
    let plain =
        forge::datagram(&header, &[Ping { seq: 1, roots: [1; 3], kv: None }.into(), Nack { seq: 2 }.into()]);

    let mut forged = vec![plain.clone(), key(2).seal(&plain, bench.node(1).boot())];
    for (position, datagram) in encrypted.iter().enumerate() {
        for byte in (position % 7..datagram.len()).step_by(7) {
            let mut damaged = (*datagram).clone();
            damaged[byte] ^= 1 << (byte % 8);
            forged.push(damaged);
        }
    }

    let mut node = bench.node(1).clone();
    let mut untouched = bench.node(1).clone();
    let baseline = reaction(&mut node, &[], &bench);
    for bytes in &forged {
        assert_eq!(reaction(&mut node, bytes, &bench), baseline, "{:?}", describe(bytes));
    }

    let at = untouched.next_wake().expect("the node is running");
    assert_eq!(node.handle(Event::Tick, at), untouched.handle(Event::Tick, at), "nothing has changed");

    let answer = reaction(&mut node, &key(1).seal(&plain, untouched.boot()), &bench);
    assert!(
        answer.iter().any(|action| matches!(action, Action::Send { .. })),
        "the correct key gets a response"
    );
}

#[test]
fn replayed_requests_cause_no_amplification() {
    let mut bench = pair();
    let recorded: Vec<Vec<u8>> = bench
        .sent
        .iter()
        .filter(|(_, to, _)| *to == virtual_addr(1))
        .map(|(.., bytes)| bytes.clone())
        .collect();
    bench.run_for(secs(30));

    let baseline = reaction(&mut bench.node(1).clone(), &[], &bench).len();
    for bytes in &recorded {
        let response_sizes: Vec<usize> = reaction(&mut bench.node(1).clone(), bytes, &bench)
            .iter()
            .filter_map(
                |action| if let Action::Send { bytes, .. } = action { Some(bytes.len()) } else { None },
            )
            .collect();

        let text = describe(&key(1).open(bytes).expect("the key matches"))
            .expect("the datagram is valid")
            .to_string();
        assert!(
            response_sizes.len() <= baseline + 1 && response_sizes.iter().all(|len| *len <= bytes.len()),
            "{text}: {response_sizes:?}"
        );
    }
}

/// Installs a key file on the members, one at a time in the given order.
fn roll_out_key_file(lan: &mut Lan, order: &[u32], keys: &[u8], unencrypted: bool) -> Checked {
    for index in order {
        lan.sim.set_key_file(Some(Index(*index)), keys, unencrypted)?;
        lan.sim.run_for(millis(700))?;
    }
    lan.sim.run_for(secs(10))
}

fn all_keyrings_match(lan: &Lan, keys: usize, unencrypted: bool) -> bool {
    let read =
        |node: &Node| node.keyring().map(|keyring| (keyring.ids().count(), keyring.accepts_unencrypted()));
    lan.sim.cluster().nodes().all(|(_, node)| read(node) == Some((keys, unencrypted)))
}

// Rule F3: each pair of members uses a shared key.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn enabling_and_disabling_encryption_causes_no_false_down() -> Checked {
    let mut lan = Lan::of(31, 8)?;
    roll_out_key_file(&mut lan, &[3, 0, 7, 1, 6, 2, 5, 4], &[0], true)?;
    assert!(all_keyrings_match(&lan, 2, true));
    roll_out_key_file(&mut lan, &[5, 1, 4, 0, 7, 3, 2, 6], &[0], false)?;
    assert!(all_keyrings_match(&lan, 1, false));

    roll_out_key_file(&mut lan, &[0, 1, 2, 3, 4, 5, 6, 7], &[0], true)?;
    roll_out_key_file(&mut lan, &[7, 6, 5, 4, 3, 2, 1, 0], &[], true)?;
    assert!(lan.sim.cluster().nodes().all(|(_, node)| node.keyring().is_none()));
    assert_eq!(lan.notices.downs(), []);
    lan.finish()
}

// Rule F3: each pair of members uses a shared key.
#[test]
fn a_keyless_member_stays_connected_until_encryption_is_enforced() -> Checked {
    let config = lan();
    // Skip the membership checks, because the member without the key ends up isolated.
    let checks = Checks::new(&config, ROUND_TRIP, DECLARED_LOSS_PPM).only(&["CF1", "CF2"]);
    let node_config = config.clone();
    let mut lan = Lan::with_checks(32, &config, move |_| node_config.clone(), checks)?;
    lan.sim.spawn_many(5)?;
    lan.until_converged(secs(30))?;

    roll_out_key_file(&mut lan, &[0, 1, 2, 3], &[0], true)?;
    assert!(lan.sim.cluster().all_know_all() && lan.notices.downs().is_empty());

    roll_out_key_file(&mut lan, &[0, 1, 2, 3], &[0], false)?;
    lan.until(secs(60), |cluster| (0..4).all(|index| is_gone(crate::support::state(cluster, index, 4))))?;
    assert!(all_views_match(lan.sim.cluster(), 4, is_gone));
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn the_key_file_lets_a_member_rejoin_after_a_missed_rollout() -> Checked {
    let mut lan = Lan::of(33, 6)?;
    lan.sim.crash(Index(5))?;
    roll_out_key_file(&mut lan, &[0, 1, 2, 3, 4, 5], &[0], true)?;
    roll_out_key_file(&mut lan, &[0, 1, 2, 3, 4, 5], &[0], false)?;
    lan.sim.restart(Index(5), bruit_sim::Memory::Disk)?;
    let within = lan.bounds().join;
    lan.until_converged(within)?;
    lan.finish()
}
