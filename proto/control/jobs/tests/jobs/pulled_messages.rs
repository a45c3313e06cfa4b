//! Which messages of an RTMP source become frames, and at which times.

use amf::Value;
use bytes::Bytes;
use model::{Kind, MediaTime};
use selvage_jobs::pull::Messages;

const AAC: &[u8] = &[0xaf, 1, 0];

fn data(name: &str) -> Bytes {
    let fields = Value::object([("name", Value::from("a"))]);
    amf::amf0::write_all(&[name.into(), fields]).unwrap()
}

#[test]
fn messages_for_the_connection_and_empty_ones_do_not_reach_viewers() {
    let mut messages = Messages::default();
    for name in ["|RtmpSampleAccess", "onStatus", "onPlayStatus"] {
        assert!(
            messages.handle_rtmp(Kind::Data, 0, data(name)).is_none(),
            "{name}"
        );
    }
    for kind in [Kind::Audio, Kind::Video, Kind::Data] {
        assert!(
            messages.handle_rtmp(kind, 0, Bytes::new()).is_none(),
            "{kind:?}"
        );
    }
    assert!(!messages.has_media());
}

#[test]
fn data_reaches_viewers_but_only_video_or_audio_shows_that_the_source_works() {
    let mut messages = Messages::default();
    assert!(
        messages
            .handle_rtmp(Kind::Data, 0, data("onCuePoint"))
            .is_some()
    );
    assert!(!messages.has_media());
    assert!(messages.handle_rtmp(Kind::Audio, 0, AAC.into()).is_some());
    assert!(messages.has_media());
}

#[test]
fn data_with_the_time_zero_does_not_disturb_the_clock_of_the_media() {
    let mut messages = Messages::default();
    // The last two times are more than 2^31 ms after zero, and the last one has wrapped.
    for time in [0x7000_0000, 0x9000_0000, 0x1_0000_0010].map(MediaTime) {
        let frame = messages.handle_tag(Kind::Audio, time.wire(), AAC.into());
        assert_eq!(frame.unwrap().time, time);
        messages.handle_tag(Kind::Data, 0, data("onCuePoint"));
    }
}
