//! Any bytes as the playlists, keys and segments of an HLS source.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = jobs::hls::fuzzing::run(input, std::time::Instant::now());
});
