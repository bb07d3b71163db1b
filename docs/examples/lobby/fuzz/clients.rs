#![no_main]
#[path = "../tests/sim.rs"]
mod sim;

libfuzzer_sys::fuzz_target!(|data: &[u8]| sim::lobby().run_bytes(data));
