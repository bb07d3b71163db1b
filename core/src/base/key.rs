//! A key of a member map or of the KV store. Several collections hold each key and lookups compare keys
//! often, so short keys are stored inline.

use alloc::string::String;
use alloc::sync::Arc;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::num::NonZeroU8;

use hashbrown::Equivalent;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The fixed overhead in bytes that each entry or tombstone counts towards size limits, in addition to its
/// key and value.
pub const ENTRY_BYTES: usize = 32;
/// The maximum length of an inline key. With this limit, a `Key` takes 24 bytes.
const INLINE_BYTES_MAX: usize = 23;
/// The number of bytes that UTF-8 validation checks at once. A shorter key is padded to this length for
/// validation.
const UTF8_BLOCK_BYTES: usize = 16;

/// A UTF-8 key, ordered by its bytes.
#[derive(Clone)]
pub(crate) enum Key {
    Inline(Inline),
    /// A longer key, whose clones share one allocation.
    Heap(Arc<str>),
}

/// A short string that is stored inline. `bytes` is the first field, so that it has the alignment of `Key`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct Inline {
    /// The string, padded with zeros.
    bytes: [u8; INLINE_BYTES_MAX],
    /// The length plus one. The compiler uses the value 0 to distinguish the variants of `Key`.
    len_plus_one: NonZeroU8,
}

impl Inline {
    fn new(text: &str) -> Option<Self> {
        let mut bytes = [0; INLINE_BYTES_MAX];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        let len_plus_one = u8::try_from(text.len() + 1).ok().and_then(NonZeroU8::new)?;
        Some(Self { bytes, len_plus_one })
    }

    /// Packs this string into three integers, in the same way as the free function `words`.
    fn words(&self) -> [u64; 3] {
        let word = |from: usize| word(&self.bytes[from..from + 8]);
        [word(0), word(8), word(INLINE_BYTES_MAX - 8) << 8 | u64::from(self.len_plus_one.get())]
    }

    fn len(&self) -> usize {
        usize::from(self.len_plus_one.get()) - 1
    }

    fn as_str(&self) -> &str {
        let padded_len = self.len().max(UTF8_BLOCK_BYTES);
        let text =
            core::str::from_utf8(&self.bytes[..padded_len]).expect("the bytes were copied from a `str`");
        &text[..self.len()]
    }
}

/// Packs the bytes and then the length of a short string into three integers, which sort like the string.
/// Returns `None` if the string is too long.
#[inline]
fn words(text: &[u8]) -> Option<[u64; 3]> {
    let len = text.len();
    // Read the final, partial word from the last eight bytes, and shift out the bytes that belong to the
    // previous word.
    let last = |word_end: usize| word(&text[len - 8..]) << (8 * (word_end - len));
    let len_plus_one = len as u64 + 1;

    match len {
        0..8 => {
            let word = text.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
            Some([word << ((64 - 8 * len) % 64), 0, len_plus_one])
        }
        8 => Some([word(text), 0, len_plus_one]),
        9..=16 => Some([word(&text[..8]), last(16), len_plus_one]),
        17..=INLINE_BYTES_MAX => Some([word(&text[..8]), word(&text[8..16]), last(24) | len_plus_one]),
        _ => None,
    }
}

#[inline]
fn word(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.try_into().expect("callers pass eight bytes"))
}

/// A borrowed key, for hash map lookups.
#[derive(Clone, Copy)]
pub(crate) enum KeyRef<'a> {
    /// A short key, packed by [`words`].
    Inline([u64; 3]),
    Heap(&'a str),
}

impl<'a> From<&'a str> for KeyRef<'a> {
    fn from(text: &'a str) -> Self {
        words(text.as_bytes()).map_or(Self::Heap(text), Self::Inline)
    }
}

impl Hash for KeyRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Inline(words) => {
                for word in words {
                    state.write_u64(*word);
                }
            }
            Self::Heap(text) => text.hash(state),
        }
    }
}

impl Equivalent<Key> for KeyRef<'_> {
    fn equivalent(&self, key: &Key) -> bool {
        match (self, key) {
            (Self::Inline(words), Key::Inline(inline)) => *words == inline.words(),
            (Self::Heap(wanted), Key::Heap(text)) => **wanted == **text,
            _ => false,
        }
    }
}

impl Key {
    /// Borrows this key for a lookup.
    fn as_key_ref(&self) -> KeyRef<'_> {
        match self {
            Self::Inline(inline) => KeyRef::Inline(inline.words()),
            Self::Heap(text) => KeyRef::Heap(text),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Inline(inline) => inline.as_str(),
            Self::Heap(text) => text,
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline(inline) => &inline.bytes[..inline.len()],
            Self::Heap(text) => text.as_bytes(),
        }
    }
}

impl From<&str> for Key {
    fn from(text: &str) -> Self {
        Inline::new(text).map_or_else(|| Self::Heap(text.into()), Self::Inline)
    }
}

/// Lets ordered maps look up a key by its bytes, without repeating the UTF-8 validation.
impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_key_ref().equivalent(other)
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Inline(left), Self::Inline(right)) => left.words().cmp(&right.words()),
            _ => self.as_bytes().cmp(other.as_bytes()),
        }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_key_ref().hash(state);
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| text.as_str().into())
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn inline_and_heap_keys_behave_like_strings() {
        let texts = ["", "a", "a\0", "aaaaaaaaaaaaaaaaaaaaaaa", "aaaaaaaaaaaaaaaaaaaaaaaa", "ab", "é"];
        let keys: Vec<Key> = texts.map(Key::from).into();
        assert!(keys.is_sorted() && texts.is_sorted());

        for (key, text) in keys.iter().zip(texts) {
            assert_eq!(key.as_str(), text);
            assert!(KeyRef::from(text).equivalent(key));

            let bytes = postcard::to_vec(key).expect("serialisation succeeds");
            assert_eq!(bytes, postcard::to_vec(text).expect("serialisation succeeds"));
            assert_eq!(postcard::from_bytes::<Key>(&bytes).expect("the encoding is valid"), *key);
        }

        assert_eq!(size_of::<Key>(), 24);
    }
}
