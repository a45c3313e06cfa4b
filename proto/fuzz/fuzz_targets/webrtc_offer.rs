//! SDP offers of WHIP and WHEP.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| webrtc::fuzzing::offer(input));
