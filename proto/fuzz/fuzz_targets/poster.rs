//! Files that operators upload as posters.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| api::fuzzing::poster(input));
