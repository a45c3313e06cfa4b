//! Datagrams for a connection, a listener and a caller of SRT.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| srt::fuzzing::packets(input));
