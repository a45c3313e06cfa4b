//! The entries, the manifest and the index of a backup.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| archive::fuzzing::run(input));
