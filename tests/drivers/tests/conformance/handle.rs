//! The handle's convenience methods, which wrap `read` and `command`.

use bruit::NodeId;
use bruit::coordination::{Roster, RosterChange};
use bruit::errors::Rejected;
use bruit::membership::{Admission, MemberState};
use bruit::settings::ElectionMode;

use crate::support::{DriverKind, Node, Options, TIMEOUT, cluster_of_three, on_either, until};

pub(crate) fn a_second_member_joins_the_cluster_that_the_first_member_started(kinds: [DriverKind; 3]) {
    let [a, b, _] = kinds.map(|kind| kind.start("a member"));
    let early = a.set_tags([("role", "db")]).expect_err("the node has not started");
    assert_eq!(format!("{early:?}"), "NotStarted: the node has not started yet; join first");

    a.start().expect("the cluster starts");
    a.set_tags([("role", "db")]).expect("the node has started");
    a.start().expect("a second start changes nothing");

    drop(b);
    let b = kinds[1].start("b");
    b.join([a.local_addr()]).expect("joins");
    assert!(a.joined(TIMEOUT) && b.joined(TIMEOUT));
}

pub(crate) fn member_maps_are_readable_by_key_prefix_and_snapshot(kinds: [DriverKind; 3]) {
    let [a, b, c] = cluster_of_three(kinds);
    let put = |node: &Node, key: &str, value: &str| {
        on_either!(node, bruit => bruit.put(key, value)).expect("written");
    };

    put(&a, "job/1", "from a");
    for node in [&b, &c] {
        until("the member has the key", || on_either!(node, bruit => bruit.latest("job/1")).is_some());
    }
    put(&b, "job/1", "from b");
    put(&b, "job/2", "from b");
    until("c has both keys", || on_either!(&c, bruit => bruit.keys("job/")) == ["job/1", "job/2"]);

    let latest = on_either!(&c, bruit => bruit.latest("job/1")).expect("a value");
    assert_eq!((latest.owner, &*latest.bytes), (b.id(), b"from b".as_slice()));

    let all = on_either!(&c, bruit => bruit.get_all("job/1"));
    let mut owners: Vec<_> =
        all.iter().filter(|holding| holding.value.is_some()).map(|holding| holding.owner).collect();
    let mut writers = [a.id(), b.id()];
    owners.sort_unstable();
    writers.sort_unstable();
    assert_eq!(owners, writers);

    let copy = on_either!(&c, bruit => bruit.snapshot());
    assert_eq!(copy[&b.id()].len(), 2);
    assert_eq!(on_either!(&c, bruit => bruit.latest("nobody has it")), None);
}

pub(crate) fn a_leader_can_be_reelected_after_resigning(kinds: [DriverKind; 3]) {
    for kind in kinds {
        let a = kind.start_with("a", Options { election: Some(ElectionMode::Bully), ..Options::default() });
        let leads = || on_either!(&a, bruit => bruit.token()).is_some();
        a.start().expect("the cluster starts");
        until("a is the leader", leads);

        on_either!(&a, bruit => bruit.resign()).expect("elections are enabled");
        assert!(!leads());
        on_either!(&a, bruit => bruit.stand()).expect("elections are enabled");
        until("a is the leader again", leads);
    }

    let no_elections = kinds[0].start("without elections");
    assert_eq!(on_either!(&no_elections, bruit => bruit.resign()), Err(Rejected::NoElection));
}

pub(crate) fn a_member_that_leaves_permanently_stops_being_a_voter(kinds: [DriverKind; 3]) {
    let [a, b, c] = cluster_of_three(kinds);
    let roster = RosterChange::Replace(Roster::of_voters(["a", "b", "c"]));
    a.change_roster(roster).expect("without leases, any member may change the roster");
    let votes = |node: &Node, id| node.read(|node| node.quorum().votes(id));
    until("all have the roster", || [&b, &c].iter().all(|node| votes(node, c.id())));

    let left = c.leave_permanently(TIMEOUT).expect("other voters remain");
    assert!(left.acknowledged && !left.votes, "{left:?}");
    until("a and b see the removal", || [&a, &b].iter().all(|node| !votes(node, c.id())));

    assert_eq!(b.leave(TIMEOUT), Ok(true));
    assert!(votes(&a, b.id()), "a plain leave keeps the vote");
    let explanation = on_either!(&a, bruit => bruit.explain(&Rejected::GaveUpVote(c.id())));
    assert_eq!(explanation, "c has given up its vote; restart it before making it a voter again");
}

pub(crate) fn a_member_can_be_vetoed_or_removed_through_the_handle(kinds: [DriverKind; 3]) {
    let [a, b, c] = cluster_of_three(kinds);
    let b_id = b.id();
    let c_id = c.id();
    let state = |id| on_either!(&a, bruit => bruit.member(id)).map(|member| member.state);

    on_either!(&a, bruit => bruit.admit(b_id, Admission::Veto)).expect("a member");
    assert_eq!(state(b_id), None);
    on_either!(&a, bruit => bruit.admit(b_id, Admission::Accept)).expect("a member");
    assert_eq!(state(b_id), Some(MemberState::Alive));

    drop(c);
    until("the crash is noticed", || state(c_id) == Some(MemberState::Down));
    let report = on_either!(&a, bruit => bruit.why_down(c_id)).expect("c is Down");
    assert!([a.id(), b_id].contains(&report.author), "{report:?}");
    assert_eq!(on_either!(&a, bruit => bruit.why_down(b_id)), None);

    on_either!(&a, bruit => bruit.remove(c_id)).expect("a member");
    assert_eq!(state(c_id), Some(MemberState::Left));
    let unknown = NodeId(77);
    assert_eq!(on_either!(&a, bruit => bruit.remove(unknown)), Err(Rejected::UnknownMember(unknown)));
}
