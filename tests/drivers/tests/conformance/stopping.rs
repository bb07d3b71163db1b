//! Handles during and after a stop: the order of shutdown, the release of resources, and `Debug` output.

use std::net::UdpSocket;
use std::thread;
use std::time::Duration;

use bruit::Query;
use bruit::core::broadcast::PersistSeen;
use bruit::core::{Command, Slot, Write};
use bruit::internal::{StateDir, journal};
use bruit::settings::JournalSettings;

use crate::support::{DriverKind, Node, Options, TIMEOUT, cluster_of_three_with, config, on_either, until};

pub(crate) fn subscriptions_end_only_after_the_last_disk_write([kind, ..]: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options { state_dir: Some(dir.path().to_owned()), ..Options::default() };
    let node = kind.start_with("a", options.clone());
    node.start().expect("the cluster starts");
    on_either!(&node, bruit => bruit.kv().put("checkpoint", "42")).expect("the node is running");

    let mut views = node.views();
    thread::scope(|scope| {
        scope.spawn(|| node.leave(TIMEOUT).expect("the node is running"));
        while views.next().is_some() {}
        StateDir::open(dir.path(), node.id()).expect("the writer has ended");
    });

    let restarted = kind.start_with("a", options);
    restarted.start().expect("the cluster starts");
    until("the restored key", || on_either!(&restarted, bruit => bruit.kv().get("checkpoint")).is_some());
}

pub(crate) fn a_stop_or_a_drop_persists_the_delayed_writes([kind, ..]: [DriverKind; 3]) {
    for end in [|node: Node| node.stop(), drop] {
        let dir = tempfile::tempdir().expect("a directory");
        let [state, journal] = ["state", "journal"].map(|name| dir.path().join(name));
        let mut broadcast = config().broadcast;
        broadcast.persist_seen = PersistSeen::Every(Duration::from_secs(60));
        let options =
            Options { state_dir: Some(state.clone()), broadcast: Some(broadcast), ..Options::default() };

        let node = kind
            .start_with("a", Options { journal: Some(JournalSettings::new(&journal)), ..options.clone() });
        let id = node.id();
        node.start().expect("the cluster starts");
        on_either!(&node, bruit => bruit.broadcast("topic", "text")).expect("the node is running");
        for command in [Command::Kv, Command::Write] {
            node.command(command(vec![Write::put("checkpoint", "42")])).expect("the node is running");
        }

        end(node);
        until("the writer has ended", || StateDir::open(&state, id).is_ok());
        assert!(state.join(Slot::SeenSet.file_name()).exists());
        journal::replay(&journal, |_| {}).expect("the actions match");

        // A node that never starts must leave the state intact.
        kind.start_with("a", options.clone()).stop();
        let restarted = kind.start_with("a", options);
        restarted.start().expect("the cluster starts");
        until("the KV key", || restarted.read(|node| node.kv().get("checkpoint").is_some()));
        until("the map's key", || restarted.read(|node| node.store().get(id, "checkpoint").is_some()));
    }
}

pub(crate) fn a_voter_with_a_state_directory_stores_its_votes([kind, ..]: [DriverKind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options {
        state_dir: Some(dir.path().to_owned()),
        voters: Some((vec!["a"], Duration::from_secs(2))),
        new_cluster: true,
        ..Options::default()
    };
    let node = kind.start_with("a", options);
    node.start().expect("the cluster starts");
    until("a lease", || on_either!(&node, bruit => bruit.token()).is_some());

    node.stop();
    assert!(dir.path().join(Slot::Ballot.file_name()).exists());
}

pub(crate) fn stopping_releases_the_port_even_if_a_handle_still_exists([kind, ..]: [DriverKind; 3]) {
    let node = kind.start("a");
    node.stop();
    until("a free port", || UdpSocket::bind(node.local_addr()).is_ok());
}

pub(crate) fn debug_output_omits_stored_values([kind, ..]: [DriverKind; 3]) {
    let node = kind.start("a");
    node.start().expect("the cluster starts");
    let text = on_either!(&node, bruit => {
        let messages = bruit.messages("topic");
        bruit.kv().put("key", [7; 1_000]).expect("the node is running");
        bruit.broadcast("topic", [7; 1_000]).expect("the node is running");
        format!("{bruit:?} {:?} {:?} {messages:?}", bruit.kv(), bruit.kv().watch(""))
    });
    assert!(text.len() < 400, "{text}");
}

pub(crate) fn abandoned_queries_do_not_evict_a_query_still_in_use(kinds: [DriverKind; 3]) {
    let [a, b, _c] = cluster_of_three_with(kinds, &Options { notices_max: Some(4), ..Options::default() });
    let query = || Query::new("name", "").within(TIMEOUT);
    let mut unread = a.query_to(a.id(), query());
    let id = match &unread {
        crate::support::Reader::Udp(responses) => responses.query(),
        crate::support::Reader::Tokio(responses, _) => responses.query(),
    };
    on_either!(&a, bruit => bruit.respond(id, "here")).expect("the query is open");

    for _ in 0..40 {
        drop(a.query_to(b.id(), query()));
    }
    assert!(unread.next().is_some_and(|response| response.payload() == Some(b"here")));
}
