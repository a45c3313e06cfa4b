//! `Stream` as Adobe's reference describes it.

use selvage_script::{Event, Idle};

use crate::objects::{done, start};

#[test]
fn members_have_the_results_and_statuses_of_the_reference() {
    for (source, expected) in [
        // The script ranks above a client that publishes.
        ("cam.play('film')", "evict 1 cam|play film true"),
        ("Stream.get('cam?key=1').play(false)", "evict 1 cam"),
        (
            "trace(cam.play('cam'), idle.play('idle'))",
            "evict 1 cam|true false",
        ),
        (
            "trace(Stream.destroy(cam), Stream.destroy(cam), Stream.get('cam') == cam)",
            "evict 1 cam|true false false",
        ),
        ("idle.play(false)", ""),
        // Streams that play each other would pass a message around for ever.
        (
            "var a = Stream.get('a'), b = Stream.get('b'); a.play('idle'); b.play('a'); var looped = idle.play('b'); b.play('c'); if (looped || !idle.play('b')) throw 1",
            "play idle true|play a true|play c true|play b true",
        ),
        // Another format of the stream is no other source.
        (
            "var s = Stream.get('mp4:cam'); s.onStatus = say; s.play(false); s.play('cam'); trace(s.time > 0); s.play(false); trace(s.time)",
            "true|0|Publish.Start|Play.Reset|Play.Start|Unpublish.Success",
        ),
        (
            "[0, 1, 2, 3].forEach(function (it) { idle.play('a', -2, -1, it); })",
            "play a false|play a true|play a false|play a true",
        ),
        (
            "trace(idle.play(), idle.play(''), idle.play('a', -2, -1, true, {}), idle.send())",
            "false false false false",
        ),
        (
            "trace(Stream.get(), Stream.get('mp4:'), Stream.get('a/../b'), Stream.get('a..b/c').name)",
            "null null null a..b/c",
        ),
        (
            "idle.onStatus = say; trace(idle.clear())",
            "false|Clear.Failed",
        ),
        (
            "idle.name = 'x'; idle.setBufferTime(2); trace(idle.name, idle.type, idle.bufferTime, idle.time, idle.getOnMetaData())",
            "idle flv 2 0 null",
        ),
    ] {
        let source = format!(
            "function say(info) {{ trace(info.code.slice(10)); }}
            application.onPublish = function (client, cam) {{ var idle = Stream.get('idle'); {source} }};"
        );
        let mut isolate = start(&source, Idle);
        isolate.handle(Event::connect(1, []), 0);
        isolate.handle(publish(), 0);
        isolate.handle(Event::Timer, 60_000);
        assert_eq!(done(&mut isolate).join("|"), expected, "{source}");
    }
}

fn publish() -> Event {
    Event::Publish {
        client: 1,
        name: "cam".into(),
        query: String::new(),
        mode: "live",
    }
}

#[test]
fn a_stream_learns_of_its_publisher_and_a_past_one_is_not_evicted() {
    let source = "Stream.get('cam').onStatus = function (info) { trace(info.code); };
        application.onUnpublish = function (client, stream) { stream.play(false); Stream.destroy(stream); };";
    let mut isolate = start(source, Idle);
    isolate.handle(Event::connect(1, []), 0);
    isolate.handle(publish(), 0);
    isolate.handle(
        Event::Unpublish {
            client: 1,
            name: "cam".into(),
        },
        0,
    );
    isolate.handle(Event::Timer, 60_000);
    assert_eq!(
        done(&mut isolate),
        ["NetStream.Publish.Start", "NetStream.Unpublish.Success"]
    );
}
