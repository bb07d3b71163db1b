//! Conditions on unchanged keys, deletes of a prefix, and pages.

use super::*;
use crate::api::error::Rejected;
use crate::api::expect::Expect;
use crate::api::write::Write;
use crate::coordination::registers::Register;

fn list(cluster: &mut Cluster, request: RegisterRequest) -> Vec<(String, Register)> {
    let Ok(RegisterResponse::List(rows)) = cluster.request(request) else { panic!("the list fails") };
    rows
}

fn keys(cluster: &mut Cluster, request: RegisterRequest) -> String {
    list(cluster, request).into_iter().map(|(key, _)| key).collect::<Vec<_>>().join(" ")
}

fn with_keys(keys: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.request(RegisterRequest::write(keys.split(' ').map(|key| Write::put(key, "")))).expect("written");
    cluster
}

/// Returns the key that has failed, if a write with this condition ends in a conflict.
fn failed_key(cluster: &mut Cluster, condition: Write) -> Option<String> {
    let id = cluster.submit(4, Command::Register(RegisterRequest::write([Write::put("x", ""), condition])));
    let result = cluster.await_result(4, id);
    core::assert_matches!(result, Ok(_) | Err(RegisterError::Conflict { .. }));
    cluster.lan.nodes[&4].registers().failed_key(id).map(String::from)
}

// Rule I17.
#[test]
fn check_guards_a_write_and_keeps_its_key() {
    let mut cluster = Cluster::new();
    let version = cluster.put("schema");
    assert_eq!(failed_key(&mut cluster, Write::check("key", Expect::Nothing)).as_deref(), Some("key"));
    assert_eq!(keys(&mut cluster, RegisterRequest::list("")), "key");

    assert_eq!(failed_key(&mut cluster, Write::check("key", Expect::Version(version))), None);
    assert_eq!(list(&mut cluster, RegisterRequest::list("key"))[0].1.version, version);
}

// Rule I17.
#[test]
fn check_of_a_prefix_notices_each_kind_of_change() {
    let mut cluster = with_keys("a/1 a/2 a/3 b");
    for (change, is_noticed) in [
        (vec![Write::put("b", "")], false),
        (vec![Write::put("a/1", "")], true),
        (vec![Write::put("a/4", "")], true),
        (vec![Write::delete("a/2")], true),
        (vec![Write::delete("a/3"), Write::put("a/5", "")], true),
    ] {
        let listed = list(&mut cluster, RegisterRequest::list("a/"));
        cluster.request(RegisterRequest::write(change.clone())).expect("written");
        let check = Write::check_prefix("a/", listed.iter().map(|(key, register)| (key, register)));
        assert_eq!(failed_key(&mut cluster, check).is_some(), is_noticed, "{change:?}");
    }

    let later = Register { value: Vec::new(), version: cluster.put("later") };
    assert!(failed_key(&mut cluster, Write::check_prefix("b", [("b", &later)])).is_some());
}

// Rules I17 and I18.
#[test]
fn prefix_is_replaced_in_one_entry_that_survives_a_restart_and_reaches_its_watches() {
    let mut cluster = with_keys("a a/1 a/2/x b");
    for prefix in ["", "a/2"] {
        cluster.lan.command(4, Command::WatchRegisters(prefix.into()));
    }
    cluster.lan.run(200);
    cluster.lan.notices.clear();

    let writes = [Write::put("a/1", "new"), Write::delete_prefix("a/2"), Write::delete_prefix("a/")];
    cluster.request(RegisterRequest::write(writes)).expect("written");
    let sizes = cluster.lan.notices.iter().filter_map(|(_, notice)| {
        if let Notice::RegistersChanged { result: Ok(rows), .. } = notice { Some(rows.len()) } else { None }
    });
    assert_eq!(sizes.collect::<Vec<_>>(), [4, 0]);

    cluster.restart(&[1, 2, 3]);
    assert_eq!(keys(&mut cluster, RegisterRequest::list("")), "a a/1 b key");
}

// Rule I19.
#[test]
fn deleted_prefix_makes_room_for_its_replacement_only_once() {
    let mut cluster = Cluster::unused(|lan| lan.configure(|config| config.registers.quota_bytes = 2_000));
    cluster.request(RegisterRequest::put("a/1", [0; 1_900])).expect("written");
    let replace = |second_bytes| {
        let puts = [Write::put("a/1", [0; 1_000]), Write::put("a/2", vec![0; second_bytes])];
        RegisterRequest::write(["a", "a/"].map(Write::delete_prefix).into_iter().chain(puts))
    };

    core::assert_matches!(
        cluster.request(replace(1_000)),
        Err(RegisterError::Rejected(Rejected::OverQuota { .. }))
    );
    cluster.request(replace(900)).expect("written");
    assert!(cluster.lan.nodes[&4].registers().nearly_full_voter().is_some());

    cluster.request(RegisterRequest::delete_prefix("a")).expect("deleted");
    cluster.lan.run(3_000);
    assert_eq!(cluster.lan.nodes[&4].registers().nearly_full_voter(), None);
}

#[test]
fn pages_start_after_their_key_and_end_with_their_prefix() {
    let mut cluster = with_keys("a b/1 b/2 b/3 c");
    for (after, page) in [("", "b/1 b/2"), ("b/1", "b/2 b/3"), ("b/20", "b/3"), ("b/3", ""), ("c", "")] {
        assert_eq!(keys(&mut cluster, RegisterRequest::list_after("b/", after, 2)), page);
    }
}

// Rule I17.
#[test]
fn outdated_voter_is_named_and_blocks_no_other_request() {
    let mut cluster = Cluster::new();
    for outdated in [1, 3] {
        cluster.restart_as(&[outdated], Node::with_outdated_registers);

        let named = unavailable(RegisterState::OutdatedVoter(NodeId(outdated)));
        assert_eq!(cluster.request(RegisterRequest::delete_prefix("k")), named);
        assert_eq!(cluster.request(RegisterRequest::list_after("", "", 1)), named);
        cluster.put("kept");
        cluster.restart(&[outdated]);
    }
    cluster.request(RegisterRequest::delete_prefix("k")).expect("deleted");
}

#[test]
fn misplaced_check_or_prefix_is_rejected() {
    let mut valued = Write::check("a", Expect::Nothing);
    valued.value = Some(Vec::new());
    let conditional = Write::delete_prefix("a").expect(Expect::Nothing);
    for write in [Write::check("a", Expect::Anything), conditional, valued] {
        let request = RegisterRequest::write([write, Write::put("b", "")]);
        assert_eq!(request.validate(), Err(Rejected::InvalidRegisterWrite));
    }
    assert!(RegisterRequest::write([Write::check("a", Expect::Nothing)]).validate().is_err());

    let mut cluster = Cluster::new();
    for command in [Command::Kv, Command::Write] {
        assert_eq!(
            cluster.lan.refused(4, command(vec![Write::delete_prefix("a")])),
            Rejected::OnlyForRegisters
        );
    }
}

#[test]
fn change_keeps_its_encoding_in_journals() {
    let encode = |write: &Write| {
        let mut bytes = Vec::new();
        postcard::to_extend(write, &mut bytes).expect("plain data");
        bytes
    };
    assert_eq!(encode(&Write::put("k", "v").expect(Expect::Nothing)), [1, b'k', 1, 1, b'v', 0, 1]);

    let check = Write::check("k", Expect::Nothing);
    assert_eq!(postcard::from_bytes(&encode(&check)), Ok(check));
}
