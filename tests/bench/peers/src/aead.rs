//! The cipher alone: the same work that it does for bruit in a ping and its ack.

use aes::Aes256Enc;
use aes_gcm_siv::aead::{AeadInOut, KeyInit};
use aes_gcm_siv::{AesGcmSiv, Nonce, Tag};

use crate::Case;

/// The readable header of a datagram, which the tag covers.
const HEADER: [u8; 60] = [7; 60];
/// The encrypted bytes of a ping and of an ack: the boot number of the receiver, and the message.
const MESSAGE: usize = 8 + 31;

struct Sealed {
    cipher: AesGcmSiv<Aes256Enc>,
    /// An encrypted message with its tag, and the place where it is opened.
    came: ([u8; MESSAGE], Tag),
    plain: [u8; MESSAGE],
    number: u64,
}

pub fn case(what: &str) -> Box<dyn Case> {
    assert_eq!(what, "sealed", "the cipher does nothing else");
    let cipher = AesGcmSiv::<Aes256Enc>::new(&[1; 32].into());
    let mut message = [3; MESSAGE];
    let nonce = Nonce::from([2; 12]);
    let tag = cipher.encrypt_inout_detached(&nonce, &HEADER, message.as_mut_slice().into()).expect("short");
    Box::new(Sealed { cipher, came: (message, tag), plain: [0; MESSAGE], number: 0 })
}

impl Case for Sealed {
    fn round(&mut self) -> u64 {
        if crate::counts() { self.measured() } else { self.open_and_seal() }
    }
}

impl Sealed {
    /// The function in which callgrind collects.
    #[inline(never)]
    fn measured(&mut self) -> u64 {
        self.open_and_seal()
    }

    fn open_and_seal(&mut self) -> u64 {
        let (message, tag) = &self.came;
        self.plain = *message;
        let opened = self.plain.as_mut_slice().into();
        self.cipher.decrypt_inout_detached(&Nonce::from([2; 12]), &HEADER, opened, tag).expect("it is right");
        self.number += 1;
        let mut nonce = [0; 12];
        nonce[..8].copy_from_slice(&self.number.to_le_bytes());
        let sealed = self.plain.as_mut_slice().into();
        let tag = self.cipher.encrypt_inout_detached(&Nonce::from(nonce), &HEADER, sealed).expect("short");
        u64::from(tag[0])
    }
}
