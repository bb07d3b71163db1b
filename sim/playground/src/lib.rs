//! Packs the module, the scripts and the styles into text for the page. `page/unpack.js` undoes it.
//!
//! What browsers unpack by themselves, gzip in base64, is half as long again.

use std::io::{self, Write};
use std::ops::RangeInclusive;

use lzma_rust2::{LzmaOptions, LzmaWriter};

/// The maximum size of the page in bytes. It contains the whole core and the simulator, and grows with them.
pub const PAGE_MAX: usize = 800_000;

/// The ASCII characters that are not digits, in ascending order. HTML parsers replace NUL, tools convert line
/// endings, and `<` could end the element that holds the text.
const SKIPPED: [u8; 4] = *b"\0\n\r<";
const RADIX: u128 = 124;
/// So many bytes become so many digits.
const GROUP: (usize, u32) = (13, 15);

/// The WebAssembly opcodes `local.get`, `local.set` and `local.tee`.
const LOCAL_OPCODES: RangeInclusive<u8> = LOCAL_GET..=0x22;
const LOCAL_GET: u8 = 0x20;
/// These rare bytes stand for a `local.get` of the latest variable, and of the one before it.
const GET_RECENT: [u8; 2] = [0x59, 0x5a];
/// Precedes a byte of the input that equals itself or one of [`GET_RECENT`].
const ESCAPE: u8 = 0x5b;

/// Compresses the bytes in the `.lzma` format, without position bits, and encodes the result as text.
///
/// # Errors
/// The encoder fails.
pub fn pack(bytes: &[u8]) -> io::Result<String> {
    let bytes = separate_operands(bytes);

    let mut options = LzmaOptions::with_preset(9);
    (options.lc, options.lp, options.pb) = (4, 0, 0);
    (options.dict_size, options.nice_len) = (1 << 21, 273);
    let mut writer = LzmaWriter::new_use_header(Vec::new(), &options, Some(bytes.len() as u64))?;
    writer.write_all(&bytes)?;
    Ok(writer.finish()?.chunks(GROUP.0).flat_map(digits).collect())
}

/// Moves the byte after each of the [`LOCAL_OPCODES`] to the end, so that code which differs only in its variables
/// compresses better. For the same reason, a read of a recent variable becomes one of [`GET_RECENT`]. The result
/// starts with the number of bytes before the moved ones.
fn separate_operands(bytes: &[u8]) -> Vec<u8> {
    let mut code = Vec::new();
    let mut operands = Vec::new();
    let mut recent = [0, 1];

    let mut rest = bytes.iter().copied();
    while let Some(byte) = rest.next() {
        if LOCAL_OPCODES.contains(&byte)
            && let Some(local) = rest.next()
        {
            match recent.iter().position(|other| *other == local) {
                Some(age) if byte == LOCAL_GET => code.push(GET_RECENT[age]),
                _ => {
                    code.push(byte);
                    operands.push(local);
                }
            }
            if local != recent[0] {
                recent = [local, recent[0]];
            }
        } else if byte == ESCAPE || GET_RECENT.contains(&byte) {
            code.extend([ESCAPE, byte]);
        } else {
            code.push(byte);
        }
    }

    let code_len = u32::try_from(code.len()).expect("a module is smaller than 4 GiB");
    [&code_len.to_le_bytes()[..], &code, &operands].concat()
}

/// The digits of a group, the lowest first. Its first byte is its lowest.
fn digits(group: &[u8]) -> impl Iterator<Item = char> {
    let number = group.iter().rfold(0, |number, byte| number << 8 | u128::from(*byte));
    (0..GROUP.1).map(move |place| {
        let digit = u8::try_from(number / RADIX.pow(place) % RADIX).expect("it is a digit");
        char::from(SKIPPED.iter().fold(digit, |code, skipped| code + u8::from(code >= *skipped)))
    })
}
