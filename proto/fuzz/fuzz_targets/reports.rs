//! The reports of a node, as an origin takes them.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| reports::fuzzing::run(input));
