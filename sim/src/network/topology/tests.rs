use super::*;
use crate::network::endpoint::Family;

const FIRST: Lan = Lan { number: 1, family: Family::Ipv4 };
const SIXTH: Lan = Lan { number: 0, family: Family::Ipv6 };

/// An address book of `count` processes, and no roads yet.
fn world(count: u32) -> (AddressBook, Topology) {
    let mut book = AddressBook::default();
    (0..count).for_each(|index| _ = book.assign(Index(index)));
    (book, Topology::default())
}

/// The receiver of a datagram, and the source that it sees.
fn send(roads: &mut Topology, book: &AddressBook, from: u32, to: &str) -> Option<(u32, String)> {
    send_at(roads, book, Time::ZERO, (from, SOCKET_PORT), to)
}

fn send_at(
    roads: &mut Topology,
    book: &AddressBook,
    now: Time,
    (from, port): (u32, u16),
    to: &str,
) -> Option<(u32, String)> {
    let number = book.of(Index(from)).expect("it has an address");
    let road = roads.find(now, (Index(from), number, port), to.parse().expect("an address"), book)?;
    let End::Process(Index(receiver), _) = road.end else { return None };
    Some((receiver, road.source.addr().to_string()))
}

fn seen(receiver: u32, source: &str) -> Option<(u32, String)> {
    Some((receiver, source.into()))
}

#[test]
fn the_source_is_the_address_in_the_network_of_the_receiver() {
    let (book, mut roads) = world(3);
    roads.add(Index(0), FIRST, false);
    roads.add(Index(1), FIRST, true);
    assert_eq!(send(&mut roads, &book, 0, "11.0.0.2:7569"), seen(1, "11.0.0.1:7569"));
    assert_eq!(send(&mut roads, &book, 0, "10.0.0.3:7569"), seen(2, "10.0.0.1:7569"));
    assert_eq!(send(&mut roads, &book, 1, "10.0.0.3:7569"), None, "no network in common");
    assert_eq!(send(&mut roads, &book, 0, "10.0.0.2:7569"), None, "it has that address no more");
    assert!(roads.link(Index(0), Index(1)) && !roads.link(Index(1), Index(2)) && !roads.link_all());
}

#[test]
fn nothing_passes_between_ipv4_and_ipv6() {
    let (book, mut roads) = world(3);
    roads.add(Index(0), SIXTH, false);
    roads.add(Index(2), SIXTH, true);
    assert_eq!(send(&mut roads, &book, 0, "[fd00::3]:7569"), seen(2, "[fd00::1]:7569"));
    assert_eq!(send(&mut roads, &book, 1, "[fd00::3]:7569"), None);
    assert_eq!(roads.addr(Index(2), book.of(Index(2)).expect("it is there")).to_string(), "[fd00::3]:7569");
}

#[test]
fn a_process_behind_a_translator_is_answered_where_it_was_seen() {
    let (book, mut roads) = world(3);
    roads.translate(Index(2), Translation::Cone);
    assert_eq!(send(&mut roads, &book, 0, "100.0.0.3:20569"), None, "it has sent nothing");
    assert_eq!(send(&mut roads, &book, 2, "10.0.0.1:7569"), seen(0, "100.0.0.3:20569"));
    assert_eq!(send(&mut roads, &book, 0, "100.0.0.3:20569"), seen(2, "10.0.0.1:7569"));
    assert_eq!(send(&mut roads, &book, 1, "100.0.0.3:20569"), None, "nothing was sent to this one");
    assert_eq!(send(&mut roads, &book, 0, "10.0.0.3:7569"), None, "its own address is hidden");
    let late = Time::from_secs(31);
    assert_eq!(send_at(&mut roads, &book, late, (0, SOCKET_PORT), "100.0.0.3:20569"), None, "forgotten");
    assert!(roads.learns(Index(2)) && roads.link_all());
    roads.translate(Index(1), Translation::Symmetric);
    assert!(!roads.link(Index(1), Index(2)), "neither can begin");
    roads.translate(Index(1), Translation::Published);
    assert!(roads.link(Index(1), Index(2)) && !roads.learns(Index(1)));
    assert_eq!(send(&mut roads, &book, 0, "100.0.0.2:17569"), seen(1, "10.0.0.1:7569"));
}

#[test]
fn a_service_chooses_by_the_source_port() {
    let (book, mut roads) = world(8);
    roads.serve((0..8).map(Index).collect());
    let service = roads.service_of(Index(3)).expect("it is behind one").to_string();
    let mut to = |port| send_at(&mut roads, &book, Time::ZERO, (3, port), &service).expect("it arrives").0;
    assert_eq!(to(SOCKET_PORT), to(SOCKET_PORT));
    let found: BTreeSet<u32> = (0..50).map(|more| to(SOCKET_PORT + more)).collect();
    assert!(found.len() > 5, "{found:?}");
}

#[test]
fn a_process_reads_its_usual_socket_and_the_latest_other_one() {
    let (book, mut roads) = world(2);
    roads.open_socket(Index(0));
    let first = roads.latest_port(Index(0));
    assert_eq!(send(&mut roads, &book, 1, &format!("10.0.0.1:{first}")), seen(0, "10.0.0.2:7569"));
    roads.open_socket(Index(0));
    assert_eq!(send(&mut roads, &book, 1, &format!("10.0.0.1:{first}")), None);
    assert_eq!(send(&mut roads, &book, 1, "10.0.0.1:7569"), seen(0, "10.0.0.2:7569"));
}
