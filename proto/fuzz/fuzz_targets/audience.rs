//! The stored rows of broadcasts and of the history.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| audience::fuzzing::run(input));
