//! Any bytes as a transport stream, whole and in pieces, and as packed audio.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = remux::fuzzing::mpegts(input);
});
