//! STUN, DTLS and SRTP packets, before, during and after a handshake.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _frames = webrtc::fuzzing::packets(input);
});
