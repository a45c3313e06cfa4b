//! Any bytes as an `.fso` file.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| script::fuzzing::fso(input));
