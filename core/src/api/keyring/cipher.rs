//! The cipher: AES-256-GCM-SIV (RFC 8452). If a nonce is reused, for example by a cloned process, an attacker
//! learns only whether the two datagrams are equal (rule F1).
//!
//! Without the `seal` feature, no cipher or key can be constructed, so all code that needs a key is
//! unreachable.

pub(crate) const NONCE_BYTES: usize = 12;
pub(crate) const TAG_BYTES: usize = 16;

#[cfg(feature = "seal")]
mod imp {
    use aes::Aes256Enc;
    use aes_gcm_siv::aead::{AeadInOut, KeyInit};
    use aes_gcm_siv::{AesGcmSiv, Nonce, Tag};

    use super::{NONCE_BYTES, TAG_BYTES};

    /// The cipher for one key. The key is zeroed on drop.
    ///
    /// GCM-SIV derives a new key from each nonce and never uses AES decryption, so the encrypt-only
    /// `Aes256Enc` halves the cost of that key setup.
    pub(crate) struct Cipher(AesGcmSiv<Aes256Enc>);

    impl Cipher {
        pub(crate) fn new(key: &[u8; 32]) -> Option<Self> {
            Some(Self(AesGcmSiv::new(key.into())))
        }

        /// Encrypts `message` in place, and returns a tag that authenticates `message` and the plaintext
        /// `header`.
        pub(crate) fn seal(
            &self,
            nonce: [u8; NONCE_BYTES],
            header: &[u8],
            message: &mut [u8],
        ) -> [u8; TAG_BYTES] {
            let tag = self.0.encrypt_inout_detached(&Nonce::from(nonce), header, message.into());
            tag.expect("a datagram is shorter than 64 GiB").into()
        }

        /// Decrypts `message` in place. Returns false if authentication fails, in which case the caller must
        /// discard `message`.
        pub(crate) fn open(
            &self,
            nonce: [u8; NONCE_BYTES],
            header: &[u8],
            message: &mut [u8],
            tag: [u8; TAG_BYTES],
        ) -> bool {
            let nonce = Nonce::from(nonce);
            let tag = Tag::from(tag);
            self.0.decrypt_inout_detached(&nonce, header, message.into(), &tag).is_ok()
        }
    }
}

#[cfg(not(feature = "seal"))]
mod imp {
    use super::{NONCE_BYTES, TAG_BYTES};

    /// An uninhabited type, because this build has no cipher.
    pub(crate) enum Cipher {}

    impl Cipher {
        pub(crate) const fn new(_key: &[u8; 32]) -> Option<Self> {
            None
        }

        pub(crate) const fn seal(&self, _: [u8; NONCE_BYTES], _: &[u8], _: &mut [u8]) -> [u8; TAG_BYTES] {
            match *self {}
        }

        pub(crate) const fn open(
            &self,
            _: [u8; NONCE_BYTES],
            _: &[u8],
            _: &mut [u8],
            _: [u8; TAG_BYTES],
        ) -> bool {
            match *self {}
        }
    }
}

pub(super) use imp::Cipher;

#[cfg(test)]
#[cfg(feature = "seal")]
mod tests {
    use super::*;

    /// The first two vectors of RFC 8452, appendix C.2.
    #[test]
    fn cipher_matches_rfc_8452_test_vectors() {
        let mut key = [0; 32];
        key[0] = 1;
        let mut nonce = [0; NONCE_BYTES];
        nonce[0] = 3;
        let cipher = Cipher::new(&key).expect("the `seal` feature is enabled");

        let tag = cipher.seal(nonce, &[], &mut []);
        assert_eq!(u128::from_be_bytes(tag), 0x07f5_f416_9bbf_55a8_400c_d47e_a6fd_400f);

        let mut message = [1, 0, 0, 0, 0, 0, 0, 0];
        let tag = cipher.seal(nonce, &[], &mut message);
        assert_eq!(u64::from_be_bytes(message), 0xc2ef_328e_5c71_c83b);
        assert_eq!(u128::from_be_bytes(tag), 0x8431_2213_0f73_64b7_61e0_b974_27e3_df28);

        assert!(cipher.open(nonce, &[], &mut message, tag));
        assert_eq!(message, [1, 0, 0, 0, 0, 0, 0, 0]);
        assert!(!cipher.open(nonce, &[0], &mut message, tag), "the header is authenticated");
    }
}
