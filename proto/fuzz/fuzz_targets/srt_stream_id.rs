//! Stream IDs of SRT.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| srt::fuzzing::stream_id(input));
