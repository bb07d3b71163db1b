//! The methods of the handle that spare a call of `read` or `command`.

use bruit_tokio::{Admission, ElectionMode, MemberState, NodeId, Rejected, Roster, RosterChange};

use crate::support::{Kind, Node, Options, SOON, on_either, three, until};

pub(crate) fn the_first_member_starts_and_the_others_join_through_it(kinds: [Kind; 3]) {
    let [a, b, _] = kinds.map(|kind| kind.start("a member"));
    let early = a.set_tags([("role", "db")]).expect_err("it has not started");
    assert_eq!(format!("{early:?}"), "NotStarted: the node has not started yet; join first");
    a.start().expect("it is the first member");
    a.set_tags([("role", "db")]).expect("it has started");
    a.start().expect("a second start changes nothing");
    drop(b);
    let b = kinds[1].start("b");
    b.join([a.local_addr()]).expect("joins");
    assert!(a.joined(SOON) && b.joined(SOON));
}

pub(crate) fn the_store_is_read_by_key_by_prefix_and_as_a_whole(kinds: [Kind; 3]) {
    let [a, b, c] = three(kinds);
    let put = |node: &Node, key: &str, value: &str| {
        on_either!(node, bruit => bruit.put(key, value)).expect("written");
    };
    put(&a, "job/1", "from a");
    until("b has it", || on_either!(&b, bruit => bruit.latest("job/1")).is_some());
    put(&b, "job/1", "from b");
    put(&b, "job/2", "from b");
    until("c has all", || on_either!(&c, bruit => bruit.keys("job/")) == ["job/1", "job/2"]);
    let latest = on_either!(&c, bruit => bruit.latest("job/1")).expect("a value");
    assert_eq!((latest.owner, &*latest.bytes), (b.id(), b"from b".as_slice()));
    let all = on_either!(&c, bruit => bruit.get_all("job/1"));
    let mut owners: Vec<_> = all.iter().filter(|one| one.value.is_some()).map(|one| one.owner).collect();
    let mut writers = [a.id(), b.id()];
    owners.sort_unstable();
    writers.sort_unstable();
    assert_eq!(owners, writers);
    let copy = on_either!(&c, bruit => bruit.snapshot());
    assert_eq!(copy[&b.id()].len(), 2);
    assert_eq!(on_either!(&c, bruit => bruit.latest("nobody has it")), None);
}

pub(crate) fn a_leader_resigns_and_stands_again(kinds: [Kind; 3]) {
    for kind in kinds {
        let a = kind.start_with("a", Options { election: Some(ElectionMode::Bully), ..Options::default() });
        let leads = || on_either!(&a, bruit => bruit.token()).is_some();
        a.start().expect("it is the first member");
        until("it leads", leads);
        on_either!(&a, bruit => bruit.resign()).expect("it takes part");
        assert!(!leads());
        on_either!(&a, bruit => bruit.stand()).expect("it takes part");
        until("it leads again", leads);
    }
    let without = kinds[0].start("without elections");
    assert_eq!(on_either!(&without, bruit => bruit.resign()), Err(Rejected::NoElection));
}

pub(crate) fn a_member_that_leaves_for_good_takes_its_vote_with_it(kinds: [Kind; 3]) {
    let [a, b, c] = three(kinds);
    let roster = RosterChange::Replace(Roster::of_voters(["a", "b", "c"]));
    on_either!(&a, bruit => bruit.change_roster(roster)).expect("without leases any member may do it");
    let votes = |node: &Node, id| node.read(|node| node.quorum().votes(id));
    until("all have the roster", || [&b, &c].iter().all(|node| votes(node, c.id())));
    let left = c.leave_permanently(SOON).expect("the others vote, too");
    assert!(left.acknowledged && !left.votes, "{left:?}");
    until("the others know", || [&a, &b].iter().all(|node| !votes(node, c.id())));
    assert_eq!(b.leave(SOON), Ok(true));
    assert!(votes(&a, b.id()), "a plain leave keeps the vote");
    let words = on_either!(&a, bruit => bruit.explain(&Rejected::GaveUpVote(c.id())));
    assert_eq!(words, "c has given up its vote; restart it before making it a voter again");
}

pub(crate) fn a_member_is_hidden_and_a_failed_one_is_explained_and_removed(kinds: [Kind; 3]) {
    let [a, b, c] = three(kinds);
    let (b_id, c_id) = (b.id(), c.id());
    let state = |id| on_either!(&a, bruit => bruit.member(id)).map(|member| member.state);
    on_either!(&a, bruit => bruit.admit(b_id, Admission::Veto)).expect("a member");
    assert_eq!(state(b_id), None);
    on_either!(&a, bruit => bruit.admit(b_id, Admission::Accept)).expect("a member");
    assert_eq!(state(b_id), Some(MemberState::Alive));
    drop(c);
    until("the crash is noticed", || state(c_id) == Some(MemberState::Down));
    let why = on_either!(&a, bruit => bruit.why_down(c_id)).expect("it is held Down");
    assert!([a.id(), b_id].contains(&why.author), "{why:?}");
    assert_eq!(on_either!(&a, bruit => bruit.why_down(b_id)), None);
    on_either!(&a, bruit => bruit.remove(c_id)).expect("a member");
    assert_eq!(state(c_id), Some(MemberState::Left));
    let nobody = NodeId(77);
    assert_eq!(on_either!(&a, bruit => bruit.remove(nobody)), Err(Rejected::UnknownMember(nobody)));
}
