//! Several readers of one node, each with a queue of its own.

use std::sync::Arc;
use std::time::Duration;

use bruit::data::Write;
use bruit::diagnostics::Command;
use bruit::membership::LiveView;
use bruit::messaging::Reply;
use bruit::{DriverNotice, Notice, Query};

use crate::support::{DriverKind, Node, Options, TIMEOUT, cluster_of_three, on_either, until, wait};

/// The payload of a delivery.
fn payload(notice: &DriverNotice) -> Option<&[u8]> {
    if let Some(Notice::Delivered { payload, .. }) = notice.node() { Some(payload) } else { None }
}

pub(crate) fn each_reader_of_notices_has_its_own_queue(kinds: [DriverKind; 3]) {
    for kind in kinds {
        let a = kind.start_with("a", Options { notices_max: Some(2), ..Options::default() });
        a.start().expect("the cluster starts");
        let mut quick = a.notices();
        let mut slow = a.notices();

        // A member delivers its own broadcast in the call that sends it.
        for number in 0..5_u8 {
            a.broadcast("t", [number]).expect("accepted");
            let notice = quick.next().expect("the node is running");
            assert_eq!(payload(&notice), Some([number].as_slice()));
        }

        assert_eq!(slow.next(), Some(DriverNotice::Lagged { missed: 3 }));
        let rest =
            [slow.next(), slow.next()].map(|notice| notice.as_ref().and_then(payload).map(<[u8]>::to_vec));
        assert_eq!(rest, [Some(vec![3]), Some(vec![4])]);

        a.stop();
        assert_eq!((quick.next(), slow.next(), a.notices().next()), (None, None, None), "all readers end");
    }
}

pub(crate) fn a_message_subscription_receives_only_its_topic(kinds: [DriverKind; 3]) {
    let a = kinds[0].start("a");
    let b = kinds[1].start_with("b", Options { notices_max: Some(2), ..Options::default() });
    let mut jobs = b.messages("jobs");
    a.start().expect("the cluster starts");
    b.join([a.local_addr()]).expect("joins");
    assert!(a.joined(TIMEOUT) && b.joined(TIMEOUT));

    let ids = ["first", "second"].map(|job| {
        a.broadcast("other", "nothing for this reader").expect("accepted");
        a.broadcast("jobs", job).expect("accepted")
    });
    let read = ids.map(|_| jobs.next().expect("the node is running"));
    let mut read = read.map(|job| (job.id, job.origin, job.payload, job.missed));
    read.sort();
    assert_eq!(read, [(ids[0], a.id(), b"first".to_vec(), 0), (ids[1], a.id(), b"second".to_vec(), 0)]);

    for number in 0..5_u8 {
        b.broadcast("jobs", [number]).expect("accepted");
    }
    let newest = [(); 2].map(|()| jobs.next().map(|job| (job.payload, job.missed)));
    assert_eq!(newest, [Some((vec![3], 3)), Some((vec![4], 0))]);

    until("the send queue is empty", || on_either!(&b, bruit => bruit.pending()).messages == 0);
    b.stop();
    assert_eq!(jobs.next(), None, "the reader ends with its node");
}

pub(crate) fn query_collects_responses_from_all_members(kinds: [DriverKind; 3]) {
    let mut nodes = cluster_of_three(kinds);
    let mut responses = nodes[0].query(Query::new("load", "now").within(Duration::from_secs(4)));

    let replies = [Reply::Payload(vec![1]), Reply::Nothing, Reply::Failed("no disk".to_owned())];
    for (number, node) in nodes.iter_mut().enumerate() {
        let mut query = None;
        wait(node, "a query", |notice| {
            if let Notice::Query { id, name, payload, .. } = notice
                && name == "load"
                && **payload == *b"now"
            {
                query = Some(*id);
            }
            query.is_some()
        });
        let query = query.expect("the query arrives");
        let response = replies[number].clone();
        node.command(Command::Respond { query, response }).expect("the query is open");
    }

    let ids = nodes.each_ref().map(Node::id);
    let mut read = [(); 3].map(|()| responses.next().map(|response| (response.from, response.reply)));
    read.sort_by_key(|read| read.as_ref().map(|(from, _)| *from));
    let mut expected: Vec<_> = ids.into_iter().zip(replies).map(Some).collect();
    expected.sort_by_key(|read| read.as_ref().map(|(from, _)| *from));
    assert_eq!((read.to_vec(), responses.next()), (expected, None));
    assert!(responses.end().is_some_and(|end| end.silent.is_empty() && end.unable.is_empty()));
}

pub(crate) fn direct_query_awaits_only_its_target(kinds: [DriverKind; 3]) {
    let [a, mut b, _c] = cluster_of_three(kinds);
    let mut responses = a.query_to(b.id(), Query::new("load", "").within(TIMEOUT));

    let mut query = None;
    wait(&mut b, "a query", |notice| {
        if let Notice::Query { id, .. } = notice {
            query = Some(*id);
        }
        query.is_some()
    });
    b.command(Command::Respond { query: query.expect("the query arrives"), response: vec![7].into() })
        .expect("in time");

    let response = responses.next().expect("b responds");
    assert_eq!((response.from, response.payload(), responses.next()), (b.id(), Some(&[7][..]), None));
    assert!(responses.end().is_some_and(|end| end.silent.is_empty()), "no other member is awaited");
}

pub(crate) fn a_live_view_omits_values_written_before_a_member_restarted(kinds: [DriverKind; 3]) {
    let [a, b, c] = cluster_of_three(kinds);
    let put = |node: &Node, key: &str| {
        on_either!(node, bruit => bruit.write_if_changed([Write::put(key, "yes")])).expect("written")
    };
    let id = b.id();
    let addr = b.local_addr();
    let has = |view: &LiveView, id, key: &str| view.get(id).is_some_and(|(_, map)| map.contains_key(key));
    let mut views = a.live_views("app/");
    let mut read_until = |is_wanted: &dyn Fn(&LiveView) -> bool| loop {
        let view = views.next(TIMEOUT).expect("a snapshot arrives");
        if is_wanted(&view) {
            break view;
        }
    };

    put(&c, "other");
    assert_eq!(put(&b, "app/ready"), put(&b, "app/ready"), "an equal value keeps its version");
    put(&c, "app/ready");
    let first = read_until(&|view| has(view, id, "app/ready") && has(view, c.id(), "app/ready"));
    assert_eq!((first.iter().count(), has(&first, c.id(), "other")), (3, false));

    b.stop();
    drop(b);
    let b = kinds[1].start_at(&addr.to_string(), "b", Options::default()).expect("the address is free again");
    b.join([a.local_addr()]).expect("joins");
    assert!(b.joined(TIMEOUT));
    let boot = b.read(bruit::diagnostics::Node::boot);
    let restarted = read_until(&|view| view.get(id).is_some_and(|(member, _)| member.boot == boot));
    assert!(
        !has(&restarted, id, "app/ready") && on_either!(&a, bruit => bruit.get(id, "app/ready")).is_some()
    );

    put(&b, "app/starting");
    let last = read_until(&|view| has(view, id, "app/starting"));
    let map_of_c = |view: &LiveView| Arc::clone(view.get(c.id()).expect("c is live").1);
    assert!(Arc::ptr_eq(&map_of_c(&first), &map_of_c(&last)));

    // A change must not reach a snapshot that the reader still holds.
    put(&b, "app/serving");
    let next = read_until(&|view| has(view, id, "app/serving"));
    assert!(has(&next, id, "app/starting") && !has(&last, id, "app/serving"));

    a.stop();
    while views.next(Duration::MAX).is_some() {}
}

const _: () = {
    const fn is_stream<T: futures_core::Stream + Send + Sync + Unpin>() {}
    is_stream::<bruit::tokio::Views>();
    is_stream::<bruit::tokio::LiveViews>();
    is_stream::<bruit::tokio::Follow>();
    is_stream::<bruit::tokio::KvWatch>();
};
