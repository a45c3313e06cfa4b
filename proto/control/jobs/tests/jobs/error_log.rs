//! What a job learns from the standard error of FFmpeg.

use selvage_jobs::ffmpeg::{ErrorLog, Overrun, Signs, last_lines};
use selvage_jobs::memory::Size;

fn read(log: &mut ErrorLog, text: &str) -> Signs {
    log.buffer().extend_from_slice(text.as_bytes());
    log.handle_read(text.len())
}

#[test]
fn a_wrong_passphrase_is_noticed_across_two_reads_and_not_in_later_lines() {
    let mut log = ErrorLog::default();
    assert!(!read(&mut log, "listening\nIncorrect pass").has_wrong_passphrase);
    assert!(read(&mut log, "phrase\n").has_wrong_passphrase);
    assert_eq!(read(&mut log, "listening\n"), Signs::default());
}

#[test]
fn the_first_frame_that_is_too_large_replaces_a_failed_allocation_and_stays() {
    let large = |size| format!("Picture size {size} exceeds specified max pixel count 100\n");
    let mut log = ErrorLog::default();
    let mut overrun = |text: &str| read(&mut log, text).overrun;
    assert_eq!(overrun("get_buffer() failed\n"), Some(Overrun::Allocation));
    assert_eq!(
        overrun(&large("640x360")),
        Some(Overrun::Frame(Size(640, 360)))
    );
    assert_eq!(overrun("get_buffer() failed\n"), None);
    assert_eq!(overrun(&large("1280x720")), None);
}

#[test]
fn an_unfinished_last_line_is_left_out() {
    let mut log = ErrorLog::default();
    read(&mut log, "first\ncannot open srt://host?passphrase=sec");
    assert_eq!(log.whole_lines(), "first\n");
}

#[test]
fn a_long_log_keeps_its_end_without_the_line_that_was_cut() {
    let mut log = ErrorLog::default();
    for _ in 0..10_000 {
        read(&mut log, "secret");
        assert!(log.buffer().len() <= 16 * 1024);
    }
    read(&mut log, "\nlast\n");
    assert_eq!(log.whole_lines(), "last\n");
}

#[test]
fn a_failure_shows_the_last_three_different_lines_without_their_prefixes() {
    let said =
        "one\n[flv @ 0x55d0] two\n\n[h264 @ 0x1] three\n[h264 @ 0x2] three\npipe:0: four\tfive\n";
    assert_eq!(last_lines(said), "two; three; four five");
    assert_eq!(last_lines("stream [0] is empty"), "stream [0] is empty");
}

#[test]
fn a_failure_explains_a_missing_protocol_and_a_missing_reason() {
    assert!(last_lines("srt://host: Protocol not found\nmore\n").contains("lacks the protocol"));
    assert_eq!(last_lines(""), "it gave no reason");
    assert_eq!(
        last_lines("Error opening input file pipe:0.\n"),
        "it gave no reason"
    );
}
