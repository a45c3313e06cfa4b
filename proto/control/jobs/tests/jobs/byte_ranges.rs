//! Byte ranges of HTTP sources, with servers that obey them and servers that do not.

use bytes::Bytes;
use selvage_jobs::hls::{Window, range_header};

/// The wanted bytes of a body that arrives in chunks of `size` bytes.
fn read(mut window: Window, body: &str, size: usize) -> String {
    let mut wanted = Vec::new();
    for mut chunk in body.as_bytes().chunks(size).map(Bytes::copy_from_slice) {
        window.trim(&mut chunk);
        wanted.extend(chunk);
    }
    String::from_utf8(wanted).unwrap()
}

#[test]
fn the_header_names_the_last_byte_unless_the_range_is_open() {
    assert_eq!(range_header(&(3..7)), "bytes=3-6");
    assert_eq!(range_header(&(3..u64::MAX)), "bytes=3-");
}

#[test]
fn the_range_is_found_wherever_the_server_begins() {
    for (status, header, body) in [
        (206, Some("bytes 3-6/10"), "3456"),
        (206, Some("bytes 2-9/10"), "23456789"),
        (206, Some("lines 3-6"), "0123456789"),
        (200, None, "0123456789"),
        (200, Some("bytes 3-6/10"), "0123456789"),
    ] {
        for size in 1..=body.len() {
            let window = Window::new(Some(3..7), status, header).unwrap();
            assert_eq!(window.within(body.len() as u64), 4);
            assert_eq!(
                read(window, body, size),
                "3456",
                "{status} {header:?} {size}"
            );
        }
    }
}

#[test]
fn a_response_that_lacks_the_start_of_the_range_is_a_fault() {
    for wanted in [Some(3..7), None] {
        assert_eq!(
            Window::new(wanted, 206, Some("bytes 4-6/10"))
                .unwrap_err()
                .code,
            "broken"
        );
    }
}

#[test]
fn a_whole_body_is_read_until_its_range_is_ended() {
    let mut window = Window::new(None, 200, None).unwrap();
    window.trim(&mut Bytes::from_static(b"0123"));
    assert!(!window.is_complete());
    window.end_after(2);
    let mut chunk = Bytes::from_static(b"4567");
    window.trim(&mut chunk);
    assert_eq!(chunk, "45");
    assert!(window.is_complete());
}
