//! Requests of HTTP/1.1 at a public port.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| node::http::fuzzing::requests(input));
