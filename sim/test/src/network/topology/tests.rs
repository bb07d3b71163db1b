use super::*;
use crate::network::endpoint::Family;

const SECOND_LAN: Lan = Lan { number: 1, family: Family::Ipv4 };
const IPV6_LAN: Lan = Lan { number: 0, family: Family::Ipv6 };

/// Returns an address book with `count` processes, and the default topology.
fn world(count: u32) -> (AddressBook, Topology) {
    let mut book = AddressBook::default();
    for index in 0..count {
        book.assign(Index(index));
    }
    (book, Topology::default())
}

/// Routes a datagram. Returns the receiver and the source address that it sees.
fn send(topology: &mut Topology, book: &AddressBook, from: u32, to: &str) -> Option<(u32, String)> {
    send_at(topology, book, Time::ZERO, (from, SOCKET_PORT), to)
}

fn send_at(
    topology: &mut Topology,
    book: &AddressBook,
    now: Time,
    (from, port): (u32, u16),
    to: &str,
) -> Option<(u32, String)> {
    let number = book.number_of(Index(from)).expect("every process has an address");
    let route =
        topology.route(now, (Index(from), number, port), to.parse().expect("the address is valid"), book)?;
    let Recipient::Process(Index(receiver), _) = route.recipient else { return None };
    Some((receiver, route.source.addr().to_string()))
}

fn received(receiver: u32, source: &str) -> Option<(u32, String)> {
    Some((receiver, source.into()))
}

#[test]
fn sender_uses_its_address_in_the_network_of_the_receiver() {
    let (book, mut topology) = world(3);
    topology.add(Index(0), SECOND_LAN, false);
    topology.add(Index(1), SECOND_LAN, true);

    assert_eq!(send(&mut topology, &book, 0, "11.0.0.2:7569"), received(1, "11.0.0.1:7569"));
    assert_eq!(send(&mut topology, &book, 0, "10.0.0.3:7569"), received(2, "10.0.0.1:7569"));
    assert_eq!(send(&mut topology, &book, 1, "10.0.0.3:7569"), None, "no network in common");
    assert_eq!(
        send(&mut topology, &book, 0, "10.0.0.2:7569"),
        None,
        "the process has left the default network"
    );
    assert!(
        topology.link(Index(0), Index(1))
            && !topology.link(Index(1), Index(2))
            && !topology.is_fully_connected()
    );
}

#[test]
fn datagrams_do_not_cross_between_ipv4_and_ipv6() {
    let (book, mut topology) = world(3);
    topology.add(Index(0), IPV6_LAN, false);
    topology.add(Index(2), IPV6_LAN, true);
    assert_eq!(send(&mut topology, &book, 0, "[fd00::3]:7569"), received(2, "[fd00::1]:7569"));
    assert_eq!(send(&mut topology, &book, 1, "[fd00::3]:7569"), None);
    assert_eq!(
        topology.addr(Index(2), book.number_of(Index(2)).expect("every process has an address")).to_string(),
        "[fd00::3]:7569"
    );
}

#[test]
fn process_behind_a_nat_is_reachable_only_through_its_mapping() {
    let (book, mut topology) = world(3);
    topology.add_nat(Index(2), Translation::Cone);

    assert_eq!(send(&mut topology, &book, 0, "100.0.0.3:20569"), None, "no mapping exists yet");
    assert_eq!(send(&mut topology, &book, 2, "10.0.0.1:7569"), received(0, "100.0.0.3:20569"));
    assert_eq!(send(&mut topology, &book, 0, "100.0.0.3:20569"), received(2, "10.0.0.1:7569"));
    assert_eq!(send(&mut topology, &book, 1, "100.0.0.3:20569"), None, "no mapping exists for this peer");
    assert_eq!(send(&mut topology, &book, 0, "10.0.0.3:7569"), None, "the internal address is unreachable");

    let late = Time::from_secs(31);
    assert_eq!(
        send_at(&mut topology, &book, late, (0, SOCKET_PORT), "100.0.0.3:20569"),
        None,
        "the mapping has expired"
    );
    assert!(topology.learns(Index(2)) && topology.is_fully_connected());

    topology.add_nat(Index(1), Translation::Symmetric);
    assert!(!topology.link(Index(1), Index(2)), "both processes are behind a NAT");

    topology.add_nat(Index(1), Translation::Published);
    assert!(topology.link(Index(1), Index(2)) && !topology.learns(Index(1)));
    assert_eq!(send(&mut topology, &book, 0, "100.0.0.2:17569"), received(1, "10.0.0.1:7569"));
}

#[test]
fn load_balancer_selects_a_backend_by_source_port() {
    let (book, mut topology) = world(8);
    topology.add_service((0..8).map(Index).collect());
    let service = topology.service_of(Index(3)).expect("the process is a backend").to_string();
    let mut to = |port| {
        send_at(&mut topology, &book, Time::ZERO, (3, port), &service).expect("the service has a backend").0
    };

    assert_eq!(to(SOCKET_PORT), to(SOCKET_PORT));
    let found: SortedSet<u32> = (0..50).map(|offset| to(SOCKET_PORT + offset)).collect();
    assert!(found.len() > 5, "{found:?}");
}

#[test]
fn only_the_default_socket_and_the_latest_extra_socket_are_open() {
    let (book, mut topology) = world(2);
    topology.open_socket(Index(0));
    let first = topology.latest_port(Index(0));
    assert_eq!(send(&mut topology, &book, 1, &format!("10.0.0.1:{first}")), received(0, "10.0.0.2:7569"));

    topology.open_socket(Index(0));
    assert_eq!(send(&mut topology, &book, 1, &format!("10.0.0.1:{first}")), None);
    assert_eq!(send(&mut topology, &book, 1, "10.0.0.1:7569"), received(0, "10.0.0.2:7569"));
}
