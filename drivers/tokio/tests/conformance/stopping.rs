//! What the handles do when a node stops, and what they must not keep or reveal.

use std::net::UdpSocket;
use std::thread;

use bruit_driver::StateDir;
use bruit_tokio::Query;

use crate::support::{Kind, Node, Options, SOON, on_either, three_with, until};

pub(crate) fn readers_end_only_after_the_last_write([kind, ..]: [Kind; 3]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = Options { state_dir: Some(dir.path().to_owned()), ..Options::default() };
    let node = kind.start_with("a", options.clone());
    node.start().expect("it starts a cluster");
    on_either!(&node, bruit => bruit.kv().put("checkpoint", "42")).expect("it runs");

    let mut views = node.views();
    thread::scope(|scope| {
        scope.spawn(|| node.leave(SOON).expect("it runs"));
        while views.next().is_some() {}
        StateDir::open(dir.path(), node.id()).expect("the writer has ended");
    });

    let restarted = kind.start_with("a", options);
    restarted.start().expect("it starts a cluster");
    until("the restored key", || on_either!(&restarted, bruit => bruit.kv().get("checkpoint")).is_some());
}

pub(crate) fn a_leftover_handle_does_not_keep_the_port([kind, ..]: [Kind; 3]) {
    let node = kind.start("a");
    node.stop();
    until("a free port", || UdpSocket::bind(node.local_addr()).is_ok());
}

pub(crate) fn debug_output_is_short_and_has_no_values([kind, ..]: [Kind; 3]) {
    let node = kind.start("a");
    node.start().expect("it starts a cluster");
    let text = on_either!(&node, bruit => {
        let messages = bruit.messages("topic");
        bruit.kv().put("key", [7; 1_000]).expect("it runs");
        bruit.broadcast("topic", [7; 1_000]).expect("it runs");
        format!("{bruit:?} {:?} {:?} {messages:?}", bruit.kv(), bruit.kv().watch(""))
    });
    assert!(text.len() < 400, "{text}");
}

pub(crate) fn dropped_queries_free_their_slots_and_displace_no_unread_one(kinds: [Kind; 3]) {
    let [a, b, _c] = three_with(kinds, &Options { notices_max: Some(4), ..Options::default() });
    let query = || Query::new("name", "").within(SOON);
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
