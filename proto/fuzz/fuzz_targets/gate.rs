//! Requests, answers, revocations and bans at the gate, in any order.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| access::fuzzing::gate(input));
