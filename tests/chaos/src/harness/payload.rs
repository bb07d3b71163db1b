//! The payloads of KV values and broadcasts. Each is derived from a number, so a reader can verify it.

/// Returns a payload that encodes `number`. Most payloads are short, but one in 16 needs several datagrams.
pub(super) fn encode(number: u64) -> String {
    let repeats = match number % 16 {
        0 => 800,
        4 | 8 | 12 => 64,
        _ => 2,
    };
    format!("{number:015} ").repeat(repeats)
}

/// Returns the number that a payload encodes, or `None` if the payload is corrupt.
pub(super) fn decode(payload: &str) -> Option<u64> {
    payload.split(' ').next()?.parse().ok().filter(|&number| encode(number) == payload)
}
