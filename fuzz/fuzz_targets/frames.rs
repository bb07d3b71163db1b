#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| bruit::internal::fuzz_frames(data));
