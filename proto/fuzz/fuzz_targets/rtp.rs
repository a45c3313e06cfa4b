//! Any bytes as a session description with RTP packets and sender reports.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = remux::fuzzing::rtp(input);
});
