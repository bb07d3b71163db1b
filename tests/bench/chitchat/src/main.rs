//! Compares bruit's member maps and KV store with chitchat on the same workload, in simulated time. In
//! chitchat each member writes only its own keys, so a shared key is modelled as the latest of their values.
//! Prints the table for the documentation:
//! `cargo run --release --manifest-path tests/bench/chitchat/Cargo.toml -- [MEMBERS]`.
//!
//! chitchat runs on its own in-process transport, which delivers at once; bruit on the simulator, with links of 1 ms. Both have
//! their usual settings: chitchat gossips once a second, bruit is `Config::lan`. Both detect failures meanwhile, and the bytes are
//! those of all datagrams.

mod bruit;
mod chitchat_;

use std::time::Duration;

/// The number of keys that a newcomer takes from 16 members, each with a value of 32 characters.
const KEYS: usize = 10_000;
const OWNERS: usize = 16;

/// The results of one kind of keys.
struct Figures {
    /// The bytes per second that a member sends in the steady state. The KV store variant holds some keys.
    settled: f64,
    /// The time until all members have a changed value.
    change: Duration,
    /// The time until a newcomer has all keys, and the bytes that it has received or, for chitchat, that all have sent beyond what
    /// they send anyway.
    newcomer: (Duration, u64),
    /// How many of these keys are lost when all members restart one by one, without disks.
    lost: usize,
}

fn main() {
    let members = std::env::args().nth(1).map_or(256, |text| text.parse().expect("a number of members"));
    let figures = [bruit::measure_cluster(members), bruit::measure(members), chitchat_::measure(members)];
    let row = |what: String, of: fn(&Figures) -> String| {
        println!("| {what} | {} |", figures.each_ref().map(of).join(" | "));
    };
    println!("| | bruit, KV store | bruit, maps | chitchat |\n|---|---:|---:|---:|");
    row(format!("bytes a second from each of {members} settled members"), |of| format!("{:.0}", of.settled));
    row(format!("a changed value is known to all {members}"), |of| seconds(of.change));
    row(format!("a newcomer has {KEYS} keys of {OWNERS} members"), |of| {
        format!("{}, {} kB", seconds(of.newcomer.0), of.newcomer.1 / 1_000)
    });
    row(format!("of these, lost after {OWNERS} restarts without disks"), |of| of.lost.to_string());
}

fn seconds(time: Duration) -> String {
    if time < Duration::from_millis(100) {
        format!("{} ms", time.as_millis())
    } else {
        format!("{:.1} s", time.as_secs_f64())
    }
}

/// A text of 32 characters that no compression makes much shorter than 16 bytes.
fn value(owner: usize, key: usize) -> String {
    let word = |salt: u64| {
        let mixed = (owner as u64 * 1_000_003 + key as u64 + salt).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (mixed ^ mixed >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9)
    };
    format!("{:016x}{:016x}", word(1), word(1 << 40))
}
