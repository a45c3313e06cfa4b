//! What is requested and passed on, and when.

use aes::cipher::{Array, BlockModeEncrypt as _, InnerIvInit as _, KeyInit as _};
use proptest::prelude::*;

use super::*;
use crate::hls::file::{self, Content, Step};

const RENDITIONS: &str = "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"g\",URI=\"other.m3u8\"\n\
    #EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"g\",DEFAULT=YES,URI=\"a.m3u8\"\n#EXT-X-STREAM-INF:BANDWIDTH=1,AUDIO=\"g\"\nv.m3u8\n";

#[test]
fn a_live_playlist_is_joined_near_its_end_and_played_in_real_time() {
    let run = Pull::new().run(19_950, live(|ms| 100 + ms / 1_000));
    assert_eq!(run.seconds(), (97..117).collect::<Vec<_>>());
    assert_paced(&run.media(Kind::Video));
    assert_paced(&run.media(Kind::Audio));
    assert!(run.count("/index.m3u8") <= 40 && run.count("/97.ts") == 1);
}

#[test]
fn times_may_begin_again_with_or_without_a_discontinuity() {
    for words in [
        "0 1 2 #EXT-X-DISCONTINUITY 0 1 2",
        "0 1 2 #EXT-X-DISCONTINUITY 5 6 7",
        "7 8 9 0 1 2",
        "0 1 2 9000 9001 9002",
    ] {
        let run = Pull::new().run(60_000, vod(words));
        let seconds: Vec<u64> = words.split(' ').filter_map(|it| it.parse().ok()).collect();
        assert_eq!((run.seconds(), &run.end), (seconds, &Some(Ok(()))));
        assert_eq!(run.media(Kind::Audio).len(), 60);
        assert_paced(&run.media(Kind::Video));
    }
}

#[test]
fn a_stale_playlist_fails_and_is_not_published_again() {
    let mut pull = Pull::new();
    let run = pull.run(60_000, live(|_| 50));
    assert_eq!(
        (run.seconds(), run.fault().0, run.ended_ms),
        (vec![47, 48, 49], "stalled", 10_000)
    );
    let run = pull.run(60_000, live(|_| 50));
    assert_eq!(
        (run.frames.len(), run.fault().0, run.ended_ms),
        (0, "stalled", 10_000)
    );
    // Two caches with old copies.
    let run = pull.run(30_000, live(|ms| if ms / 1_000 % 2 == 0 { 49 } else { 48 }));
    assert_eq!(run.frames.len(), 0);
    assert_eq!(pull.run(60_000, live(|_| 52)).seconds(), [50, 51]);
}

#[test]
fn the_remains_of_a_live_stream_are_published_once_and_vod_each_time() {
    let ended = |path: &str, _| match path {
        "/index.m3u8" => Ok((window("", 50) + "#EXT-X-ENDLIST").into()),
        _ => Ok(segment(path)),
    };
    let mut pull = Pull::new();
    assert_eq!(pull.run(60_000, ended).seconds(), [47, 48, 49]);
    assert_eq!(pull.run(60_000, ended).fault().0, "absent");
    let mut pull = Pull::new();
    for _ in 0..2 {
        assert_eq!(pull.run(60_000, vod("0 1 2 3")).seconds(), [0, 1, 2, 3]);
    }
}

#[test]
fn media_sequence_numbers_may_begin_anew_or_jump() {
    let restarting = |ms| {
        if ms < 2_000 {
            50 + ms / 1_000
        } else {
            ms / 1_000 - 1
        }
    };
    let run = Pull::new().run(7_950, live(restarting));
    assert_eq!(run.seconds(), [47, 48, 49, 50, 0, 1, 2, 3]);
    let run = Pull::new().run(
        6_950,
        live(|ms| ms / 1_000 + if ms < 2_000 { 50 } else { 80 }),
    );
    assert_eq!(
        (run.seconds(), run.skips.len()),
        (vec![47, 48, 49, 50, 79, 80, 81], 1)
    );
    // A cache answers once with an old copy.
    let run = Pull::new().run(
        5_950,
        live(|ms| if ms / 500 == 4 { 20 } else { 50 + ms / 1_000 }),
    );
    assert_eq!(run.seconds(), [47, 48, 49, 50, 51, 52]);
}

#[test]
fn a_pull_that_is_far_behind_catches_up() {
    let run = Pull::new().run(
        30_000,
        live(|ms| ms / 1_000 + if ms < 1_000 { 50 } else { 54 }),
    );
    assert_eq!(
        run.seconds(),
        (47..=*run.seconds().last().unwrap()).collect::<Vec<_>>()
    );
    assert!(run.seconds().len() >= 32);
}

#[test]
fn a_failing_segment_is_requested_again_and_then_skipped_with_a_report() {
    let run = Pull::new().run(60_000, vod("0 missing 2 #EXT-X-GAP 3 page 5"));
    assert_eq!((run.seconds(), &run.end), (vec![0, 2, 5], &Some(Ok(()))));
    assert_eq!((run.count("/missing"), run.count("/3")), (3, 0));
    assert_eq!(
        run.skips,
        [
            "a segment: HTTP status 404",
            "a segment: it is not MPEG-TS, MP4 or packed audio"
        ]
    );

    let (mut server, mut failures) = (vod("0 1 2"), 0..2);
    let run = Pull::new().run(60_000, |path: &str, ms| {
        match path == "/2" && failures.next().is_some() {
            true => Err(Fault::of_status(503)),
            false => server(path, ms),
        }
    });
    assert_eq!((run.seconds(), run.skips.len()), (vec![0, 1, 2], 0));

    for words in ["missing", "0 missing missing missing 4"] {
        let run = Pull::new().run(60_000, vod(words));
        assert_eq!(run.fault(), ("absent", "a segment: HTTP status 404"));
    }
}

#[test]
fn an_audio_rendition_is_merged_by_time_although_its_playlist_differs() {
    // The second start is just before the clock of MPEG-TS wraps, so the two readers begin on different sides of that.
    for start in [100, 95_446] {
        let run = Pull::new().run(15_000, |path: &str, ms| match path {
            "/index.m3u8" => Ok(RENDITIONS.into()),
            "/v.m3u8" => Ok(window("", start + 1 + ms / 1_000).into()),
            "/a.m3u8" => Ok(window("a", start + ms / 1_000).into()),
            _ => Ok(segment(path)),
        });
        let (video, audio) = (run.media(Kind::Video), run.media(Kind::Audio));
        assert_paced(&video);
        assert_paced(&audio);
        assert!(audio.len() > 140 && video.len().abs_diff(audio.len()) <= 1);
        assert!(
            video
                .iter()
                .zip(&audio)
                .all(|(v, a)| v.0.abs_diff(a.0) <= 20 && v.1.abs_diff(a.1) <= 1)
        );
        assert_eq!(run.frames[0].1.kind, Kind::Data);
    }
}

#[test]
fn renditions_stay_together_over_a_discontinuity_and_over_missing_segments() {
    let mut video = vod("v0 v1 missing v3 v4 v5 #EXT-X-DISCONTINUITY v0 v1 v2");
    let mut audio = vod("a0 a1 a2 a3 #EXT-X-GAP a4 a5 #EXT-X-DISCONTINUITY a0 a1 a2");
    let run = Pull::new().run(60_000, |path: &str, ms| match path {
        "/index.m3u8" => Ok(RENDITIONS.into()),
        "/v.m3u8" => video("/index.m3u8", ms),
        "/a.m3u8" => audio("/index.m3u8", ms),
        _ => video(path, ms),
    });
    for kind in [Kind::Video, Kind::Audio] {
        let media = run.media(kind);
        assert_eq!(media.len(), 80);
        assert!(
            media
                .iter()
                .all(|(at, time)| (at % 6_000).abs_diff(*time) <= 20),
            "{media:?}"
        );
    }
}

#[test]
fn video_goes_on_without_its_audio_rendition() {
    let run = Pull::new().run(20_000, |path: &str, ms| match path {
        "/index.m3u8" => Ok(RENDITIONS.into()),
        "/v.m3u8" => Ok(window("v", 50 + ms / 1_000).into()),
        "/a.m3u8" if ms < 9_000 => Err(Fault::of_status(500)),
        "/a.m3u8" => Ok(window("a", 50 + ms / 1_000).into()),
        _ => Ok(segment(path)),
    });
    assert_paced(&run.media(Kind::Video));
    assert_eq!(
        run.skips[0],
        "the audio rendition: the playlist: HTTP status 500"
    );
    assert!(run.end.is_none() && !run.media(Kind::Audio).is_empty());
}

fn encrypted(mut data: Vec<u8>, key: u8, iv: u128) -> Vec<u8> {
    let padding = 16 - data.len() % 16;
    data.resize(data.len() + padding, padding.try_into().unwrap());
    let cipher = aes::Aes128Enc::new(&Array([key; 16]));
    let mut encryptor = cbc::Encryptor::inner_iv_init(cipher, &Array(iv.to_be_bytes()));
    encryptor.encrypt_blocks(Array::cast_slice_from_core_mut(data.as_chunks_mut().0));
    data
}

#[test]
fn keys_may_change_with_their_uri_or_under_it() {
    let mut server = vod(
        "#EXT-X-KEY:METHOD=AES-128,URI=\"k\" #EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"skd://a\",KEYFORMAT=\"drm\" 0 1 \
         #EXT-X-KEY:METHOD=AES-128,URI=\"m\",IV=0X0A 2 3 #EXT-X-KEY:METHOD=NONE 4",
    );
    let mut changing = 2..;
    let run = Pull::new().run(60_000, |path: &str, ms| match path {
        "/k" => Ok(vec![1; 16]),
        "/m" => Ok(vec![changing.next().unwrap(); 16]),
        "/0" => Ok(encrypted(segment(path), 1, 0)),
        "/1" => Ok(encrypted(segment(path), 1, 1)),
        "/2" => Ok(encrypted(segment(path), 2, 10)),
        "/3" => Ok(encrypted(segment(path), 3, 10)),
        _ => server(path, ms),
    });
    assert_eq!(
        (run.seconds(), run.count("/k"), run.skips.len()),
        (vec![0, 1, 2, 3, 4], 1, 0)
    );
    assert_eq!(run.media(Kind::Audio).len(), 50);

    let run = Pull::new().run(60_000, vod("#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"k\" 0"));
    let why = "a segment: it is encrypted with SAMPLE-AES; only AES-128 is supported";
    assert_eq!((run.fault(), run.requests.len()), (("refused", why), 0));
}

#[test]
fn fragmented_mp4_may_be_byte_ranges_of_one_file() {
    let file = corpus("fmp4/hevc_opus");
    let starts = (0..file.len()).filter(|at| file[*at..].starts_with(b"moof"));
    let [first, second] = starts.map(|at| at - 4).collect::<Vec<_>>()[..] else {
        panic!("two fragments");
    };
    let (one, two) = (second - first, file.len() - second);
    let mut server = vod(&format!(
        "#EXT-X-MAP:URI=\"f\",BYTERANGE=\"{first}\" #EXT-X-BYTERANGE:{one}@{first} f #EXT-X-BYTERANGE:{two} f"
    ));
    let run = Pull::new().run(60_000, |path: &str, ms| match path {
        "/f" => Ok(file.clone()),
        _ => server(path, ms),
    });
    let count = |kind| run.frames.iter().filter(|it| it.1.kind == kind).count();
    assert_eq!(
        (count(Kind::Video), count(Kind::Audio), run.count("/f")),
        (11, 52, 3)
    );
}

#[test]
fn packed_audio_is_a_source() {
    let mut server = vod("p p");
    let run = Pull::new().run(60_000, |path: &str, ms| match path {
        "/p" => Ok(corpus("mpegts/packed_aac")),
        _ => server(path, ms),
    });
    assert_eq!((run.frames.len(), run.end), (23, Some(Ok(()))));
    assert!((420..=450).contains(&run.ended_ms));
}

#[test]
fn only_the_best_or_the_named_variant_is_requested() {
    let variants = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=500,RESOLUTION=640x360\nlow/index.m3u8?token=s3cret\n\
        #EXT-X-STREAM-INF:BANDWIDTH=3000,RESOLUTION=1920x1080,CODECS=\"avc1.64,ec-3\"\ndolby.m3u8\n\
        #EXT-X-STREAM-INF:BANDWIDTH=2000,RESOLUTION=1920x1080,CODECS=\"avc1.64, mp4a.40.2\"\nhigh.m3u8\n\
        #EXT-X-STREAM-INF:BANDWIDTH=9000,RESOLUTION=3840x2160,CODECS=\"dvh1.05\"\nvision.m3u8\n\
        #EXT-X-STREAM-INF:BANDWIDTH=1000,RESOLUTION=1280x720,NAME=\"HD\"\ngone.m3u8\n\
        #EXT-X-STREAM-INF:BANDWIDTH=1000,RESOLUTION=1280x720\nbackup.m3u8\n\
        #EXT-X-STREAM-INF:BANDWIDTH=64,CODECS=\"mp4a.40.2\"\nradio.m3u8\n";
    let run = |variant| {
        Pull {
            variant,
            ..Pull::new()
        }
        .run(1_500, |path: &str, _| match path {
            "/index.m3u8" => Ok(variants.into()),
            "/gone.m3u8" => Err(Fault::of_status(404)),
            _ => Ok("#EXTM3U\n#EXT-X-ENDLIST".into()),
        })
    };
    for (variant, paths) in [
        ("", "/high.m3u8"),
        ("worst", "/low/index.m3u8"),
        ("low", "/low/index.m3u8"),
        ("640x360", "/low/index.m3u8"),
        ("3000", "/dolby.m3u8"),
        ("radio", "/radio.m3u8"),
        ("hd", "/gone.m3u8 /gone.m3u8"),
        ("720p", "/gone.m3u8 /gone.m3u8 /backup.m3u8"),
    ] {
        assert_eq!(run(variant).requests.join(" "), paths, "{variant}");
    }
    let why = run("480p").fault().1.to_owned();
    assert!(why.starts_with("the playlist has no variant \"480p\", but 360p (500), 1080p (3000)"));
}

#[test]
fn a_variant_without_readable_segments_gives_way_to_the_next() {
    let variants = "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=2\nbest.m3u8\n#EXT-X-STREAM-INF:BANDWIDTH=1\nlow.m3u8\n";
    let run = Pull::new().run(9_000, |path: &str, ms| match path {
        "/index.m3u8" => Ok(variants.into()),
        "/best.m3u8" => Ok(window("gone", 100 + ms / 1_000).into()),
        "/low.m3u8" => Ok(window("", 100 + ms / 1_000).into()),
        _ if path.starts_with("/gone") => Err(Fault::of_status(404)),
        _ => Ok(segment(path)),
    });
    assert_eq!((run.skips.len(), &run.end), (3, &None));
    assert_eq!(run.seconds()[..4], [100, 101, 102, 103]);
}

#[test]
fn a_file_is_read_in_real_time_whatever_single_timestamps_say() {
    let mut bytes = flv::file::Writer::header(true, false).to_vec();
    for index in 0..40 {
        let time = [(10, 9_000), (20, 1), (30, 1 << 30)]
            .into_iter()
            .find(|it| it.0 == index);
        let time = time.map_or(5_000 + index * 100, |it| it.1);
        bytes.extend(flv::file::Writer::tag(8, time, b"\x2fmp3").unwrap());
    }
    assert_eq!(
        (Content::of(&bytes), Content::of(&segment("/1"))),
        (Content::Flv, Content::Ts)
    );
    let (mut reader, mut pull, mut passed) = (
        file::Reader::new(Content::Flv, true),
        Pull::new(),
        Vec::new(),
    );
    reader.push(Some(&bytes));
    loop {
        match reader.poll(pull.now).unwrap() {
            Step::Frame(_) => passed.push(pull.ms()),
            Step::Wait(until) => pull.now = until,
            Step::Read => break,
        }
    }
    assert!(
        passed.len() == 40
            && passed
                .iter()
                .zip(0..)
                .all(|(at, index)| at.abs_diff(index * 100) <= 100)
    );
}

#[test]
fn a_radio_stream_is_read_without_ffmpeg() {
    let bytes = corpus("mpegts/packed_aac");
    let (mut reader, mut now, mut frames) = (
        file::Reader::new(Content::of(&bytes), false),
        Instant::now(),
        0,
    );
    bytes.chunks(100).for_each(|it| reader.push(Some(it)));
    loop {
        match reader.poll(now).unwrap() {
            Step::Frame(_) => frames += 1,
            Step::Wait(until) => now = until,
            Step::Read => break,
        }
    }
    assert_eq!(frames, 12);
}

#[test]
fn an_index_after_the_media_gets_the_offsets_for_a_place_before_it() {
    let boxed = |name: &[u8], content: &[u8]| {
        [
            &u32::try_from(8 + content.len()).unwrap().to_be_bytes(),
            name,
            content,
        ]
        .concat()
    };
    let index = |offset: u8| {
        let chunks = boxed(b"stco", &[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, offset]);
        [b"stbl", b"minf", b"mdia", b"trak", b"moov"]
            .iter()
            .fold(chunks, |it, name| boxed(*name, &it))
    };
    let head = [boxed(b"ftyp", b"isom"), boxed(b"mdat", b"media")].concat();
    assert_eq!(file::media_before_index(&head), Some(12..25));
    assert_eq!(
        file::media_before_index(&[&index(0)[..], &head].concat()),
        None
    );
    assert_eq!(
        file::moved_index([boxed(b"free", b""), index(20)].concat()),
        Some(index(80))
    );
}

proptest! {
    #![proptest_config(super::playlists::seeded(40))]

    /// The playlist grows unsteadily, caches answer with copies that are up to two segments old, requests fail, and the pull
    /// reconnects.
    #[test]
    fn no_segment_is_published_twice_or_out_of_order(
        steps in proptest::collection::vec((0_u64..3, 0_u64..3), 30),
        failures in proptest::collection::vec(proptest::bool::weighted(0.2), 50),
        reconnects in proptest::collection::btree_set(1_000_u64..29_000, 0..4),
    ) {
        let mut server = live(|ms| {
            let (grown, old) = steps.split_at(usize::try_from(ms / 1_000).unwrap().min(29));
            50 + grown.iter().map(|it| it.0).sum::<u64>() - old[0].1
        });
        let (mut pull, mut failures, mut seconds) = (Pull::new(), failures.iter().cycle(), Vec::new());
        for until in reconnects.into_iter().chain([30_000]) {
            let run = pull.run(until, |path: &str, ms| match path.ends_with("ts") && failures.next() == Some(&true) {
                true => Err(Fault::of_status(500)),
                false => server(path, ms),
            });
            seconds.extend(run.seconds());
        }
        prop_assert!(seconds.len() > 5 && seconds.is_sorted_by(|a, b| a < b), "{:?}", seconds);
    }
}
