//! Records the datagrams of an encrypted cluster for replay attacks.

use core::net::SocketAddr;

use crate::base::{Purpose, Random};
use crate::network::{AddressNumber, Datagram, Port};

/// The maximum number of recorded datagrams.
const SAMPLES_MAX: usize = 4_096;

/// A uniform sample of all delivered datagrams (reservoir sampling).
#[derive(Clone, Debug)]
pub(super) struct Recorder {
    pub(super) random: Random,
    /// The number of datagrams so far.
    count: u64,
    pub(super) samples: Vec<Recorded>,
}

/// A datagram as it was delivered.
#[derive(Clone, Debug)]
pub(super) struct Recorded {
    pub(super) from: SocketAddr,
    pub(super) target: AddressNumber,
    pub(super) port: Port,
    pub(super) digest: u64,
    pub(super) bytes: Vec<u8>,
}

impl Recorder {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: Random::of(seed, Purpose::Recorder, 0), count: 0, samples: Vec::new() }
    }

    pub(super) fn sample(&mut self, datagram: &Datagram) {
        self.count += 1;
        let position = if self.samples.len() < SAMPLES_MAX {
            self.samples.len() as u64
        } else {
            self.random.below(self.count)
        };
        let Ok(position) = usize::try_from(position) else { return };
        if position >= SAMPLES_MAX {
            return;
        }

        let from = datagram.source.addr();
        let bytes = datagram.bytes.clone();
        let Datagram { target, port, digest, .. } = *datagram;
        self.samples.truncate(SAMPLES_MAX);
        let recorded = Recorded { from, target, port, digest, bytes };
        match self.samples.get_mut(position) {
            Some(replaced) => *replaced = recorded,
            None => self.samples.push(recorded),
        }
    }
}
