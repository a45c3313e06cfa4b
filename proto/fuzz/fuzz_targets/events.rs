//! Cursors of clients that follow events, and the reports of nodes.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| problems::fuzzing::run(input));
