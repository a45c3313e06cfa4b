//! Any bytes as an init segment with fragments of MP4.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = remux::fuzzing::fmp4(input);
});
