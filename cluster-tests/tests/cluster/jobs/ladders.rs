//! Ladders without a transcoder: the tracks of one publish, and several publishes.

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::{segments, until_aligned, variants};
use selvage_cluster_tests::lab::{Cluster, http};

fn source() -> String {
    format!("-re -stream_loop -1 -i {}", Fixture::H264.path().display())
}

/// Without the B-frames of the source, so it has other decoding times.
const SMALL: &str = "libx264 -preset ultrafast -force_key_frames source -x264-params keyint=infinite:scenecut=0 \
    -fps_mode passthrough -enc_time_base:v 1:1000";

#[test]
fn the_tracks_of_one_publish_are_variants_and_languages_with_equal_segments_at_every_edge() {
    let site = Cluster::plan(1, 2)
        .start_with("[[renditions]]\nstreams = 'live/two'\nlanguages = ['en', 'pt-BR']\n");
    let video = format!(
        "-map 0:v -map 0:v -map 0:v -c:v {SMALL} -c:v:0 copy -filter:v:1 scale=160:-2 -filter:v:2 scale=90:160"
    );
    let publish = |audio: &str, name: &str| {
        encoder(
            Ffmpeg::Modern,
            &format!(
                "{} {video} {audio} -c:a copy -f flv {}",
                source(),
                site.url(0, "live", name)
            ),
        )
    };
    let _publishers = [
        publish("-map 0:a", "one"),
        publish("-map 0:a -map 0:a", "two"),
    ];
    let edges = [site.public(0), site.public(1)];

    // The upright track is other content.
    let (playlist, folders) = variants(edges[0], "live/one", 2);
    assert_eq!(folders, ["/live/one/", "/live/one/@v1/"]);
    assert!(
        playlist.contains("RESOLUTION=160x") && playlist.matches("mp4a.40.2").count() == 2,
        "{playlist}"
    );
    let first = until_aligned(&edges[..1], &folders, 0);
    // The second edge joins in the middle of the stream.
    until_aligned(&edges, &folders, first);
    let (_, low) = http::get(edges[1], "/live/one/@v1/low.m3u8?token=t").unwrap();
    assert!(
        low.contains("#EXT-X-RENDITION-REPORT:URI=\"../low.m3u8?token=t\",LAST-MSN="),
        "{low}"
    );
    let (_, low) = http::get(edges[1], "/live/one/low.m3u8").unwrap();
    assert!(
        low.contains("#EXT-X-RENDITION-REPORT:URI=\"@v1/low.m3u8\",LAST-MSN="),
        "{low}"
    );

    let (playlist, mut folders) = variants(edges[1], "live/two", 2);
    for media in [
        "LANGUAGE=\"en\",DEFAULT=YES,AUTOSELECT=YES,URI=\"@a0/",
        "LANGUAGE=\"pt-BR\",DEFAULT=NO,AUTOSELECT=YES,URI=\"@a1/",
    ] {
        assert!(playlist.contains(media), "{playlist}");
    }
    folders.extend(["/live/two/@a0/", "/live/two/@a1/"].map(str::to_owned));
    until_aligned(&edges, &folders, 0);
    let file = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    let played = peer::decode(
        Ffmpeg::Legacy,
        &format!("http://{}{}live.m3u8", edges[0], folders[0]),
        3,
    );
    assert!(played.audio.is_empty());
    played.but_the_last(3).shows(&file);
    let played = peer::decode(
        Ffmpeg::Legacy,
        &format!("http://{}{}live.m3u8", edges[0], folders[3]),
        2,
    );
    assert!(
        played.video.is_empty() && played.audio.len() > 80,
        "{played:?}"
    );
}

#[test]
fn publishes_with_one_clock_are_variants_and_another_clock_is_named() {
    let site = Cluster::plan(1, 2).start_with(
        "[[renditions]]\nname = 'all'\nstreams = 'live/*'\nsuffixes = ['_low', '_late']\n",
    );
    let url = |edge, name| {
        format!(
            "-avoid_negative_ts disabled -f flv {}",
            site.url(edge, "live", name)
        )
    };
    let small = format!("-an -vf scale=160:-2 -c:v {SMALL}");
    let at = |seconds: f32| format!("-output_ts_offset {seconds}");
    let outputs = [
        format!("-c copy {} {}", at(1.0), url(0, "a")),
        format!("{small} {} {}", at(1.0), url(1, "a_low")),
        format!("{small} {} {}", at(1.4), url(1, "a_late")),
    ];
    let _publisher = encoder(
        Ffmpeg::Legacy,
        &format!("{} {}", source(), outputs.join(" ")),
    );
    let (_, folders) = variants(site.public(0), "live/a", 2);
    assert_eq!(folders, ["/live/a/", "/live/a/@low/"]);
    until_aligned(&[site.public(0), site.public(1)], &folders, 0);
    let message = site.until_error("all", "clock");
    assert!(
        message.contains("key frames are not at the times"),
        "{message}"
    );
    // It is an ordinary stream, too.
    assert!(!segments(site.public(0), "/live/a_late/").is_empty());
}
