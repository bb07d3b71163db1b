//! Addresses and ports. Addresses have the form `10.a.b.c:7569` and are numbered in the order in which they
//! are assigned; each belongs to at most one process.

use core::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

use crate::base::Index;

pub use bruit_core::app::{BRUIT_PORT, Port};

/// The number that identifies a simulated IP address. It forms the lower 24 bits of the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddressNumber(u32);

const NETWORK: u8 = 10;
pub(super) const SOCKET_PORT: u16 = 7_569;

impl AddressNumber {
    pub(crate) const fn new(number: u32) -> Option<Self> {
        if number > 0 && number < 1 << 24 { Some(Self(number)) } else { None }
    }

    /// Returns the IPv4 address with this first byte.
    pub(super) const fn ip(self, first: u8) -> Ipv4Addr {
        let [_, a, b, c] = self.0.to_be_bytes();
        Ipv4Addr::new(first, a, b, c)
    }

    pub(super) const fn get(self) -> u32 {
        self.0
    }

    /// Returns the upper and the lower 16 bits.
    pub(super) const fn halves(self) -> [u16; 2] {
        let [a, b, c, d] = self.0.to_be_bytes();
        [u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])]
    }

    pub(crate) const fn addr(self) -> SocketAddr {
        SocketAddr::V4(SocketAddrV4::new(self.ip(NETWORK), SOCKET_PORT))
    }

    const fn of(addr: SocketAddr) -> Option<Self> {
        let IpAddr::V4(ip) = addr.ip() else { return None };
        let [network, a, b, c] = ip.octets();
        if network != NETWORK || addr.port() != SOCKET_PORT {
            return None;
        }
        Some(Self(u32::from_be_bytes([0, a, b, c])))
    }

    const fn position(self) -> usize {
        self.0 as usize - 1
    }
}

/// The owner of each address.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook {
    owners: Vec<Option<Index>>,
}

impl AddressBook {
    /// Assigns a new address. Addresses are numbered from 1.
    pub(crate) fn assign(&mut self, owner: Index) -> AddressNumber {
        self.owners.push(Some(owner));
        let number = u32::try_from(self.owners.len()).ok().filter(|number| *number < 1 << 24);
        AddressNumber(number.expect("at most 2^24 addresses in a run"))
    }

    pub(crate) fn release(&mut self, number: AddressNumber) {
        self.owners[number.position()] = None;
    }

    /// Reassigns an existing address to another owner.
    pub(crate) fn reassign(&mut self, number: AddressNumber, owner: Index) {
        self.owners[number.position()] = Some(owner);
    }

    pub(crate) fn owner(&self, number: AddressNumber) -> Option<Index> {
        self.owners[number.position()]
    }

    /// Returns the number of an address; `None` if it was never assigned.
    pub(crate) fn number(&self, addr: SocketAddr) -> Option<AddressNumber> {
        AddressNumber::of(addr).filter(|number| number.0 > 0 && number.position() < self.owners.len())
    }

    /// Returns the address number of a process, or `None` if it owns no address.
    pub(super) fn number_of(&self, owner: Index) -> Option<AddressNumber> {
        self.owned().find_map(|(number, process)| (process == owner).then_some(number))
    }

    /// Like [`owner`](Self::owner), but accepts a number that was never assigned.
    pub(super) fn find(&self, number: AddressNumber) -> Option<Index> {
        self.owners.get(number.position()).copied().flatten()
    }

    /// Returns the address at this position among all that were ever assigned.
    pub(crate) fn nth(&self, position: u64) -> AddressNumber {
        let position = u32::try_from(position).expect("the position is below the number of addresses");
        AddressNumber(position + 1)
    }

    /// Returns every address that has an owner, in the order in which they were assigned.
    pub(crate) fn owned(&self) -> impl Iterator<Item = (AddressNumber, Index)> {
        (1..).zip(&self.owners).filter_map(|(number, owner)| Some((AddressNumber(number), (*owner)?)))
    }

    pub(crate) const fn len(&self) -> usize {
        self.owners.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_keeps_its_owner_until_it_is_released() {
        let mut book = AddressBook::default();
        let numbers: Vec<_> = (0..300).map(|i| book.assign(Index(i))).collect();
        assert_eq!(numbers[255].addr().to_string(), "10.0.1.0:7569");
        assert_eq!(book.number(numbers[255].addr()), Some(numbers[255]));
        assert_eq!(book.owner(numbers[255]), Some(Index(255)));

        book.release(numbers[255]);
        assert_eq!(book.owner(numbers[255]), None);

        for unknown in ["10.0.0.0:7569", "10.0.9.0:7569", "10.0.0.1:1", "11.0.0.1:7569", "[::1]:7569"] {
            assert_eq!(book.number(unknown.parse().expect("the address is valid")), None, "{unknown}");
        }
    }
}
