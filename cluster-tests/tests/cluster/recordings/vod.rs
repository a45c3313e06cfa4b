//! MP4 and FLV files in a folder of the origins, as people have them, played by players of other vendors.

use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, program};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http};

/// A player with so large a buffer does not get a film in real time.
const AT_ONCE: [&str; 2] = ["-rtmp_buffer", "3600000"];

/// Makes a film of the fixture, by these arguments of FFmpeg.
fn film(path: &Path, args: &[&str]) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg.args(["-v", "error", "-nostdin"]);
    ffmpeg.arg("-i").arg(Fixture::H264.path());
    ffmpeg.args(args).arg(path);
    let made = Process::spawn("ffmpeg making a film", &ffmpeg).wait(PLAYER);
    made.well("ffmpeg making a film");
}

/// What a player says that cannot play.
fn refusal(url: &str) -> String {
    let mut player = program("ffmpeg", "ffmpeg");
    player.args(["-v", "info", "-nostdin", "-i", url, "-f", "null", "-"]);
    let said = Process::spawn("ffmpeg playing", &player).wait(PLAYER);
    assert!(!said.status.success(), "{url}: {said:?}");
    said.stderr
}

#[test]
fn films_of_all_kinds_are_played_at_every_edge() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("films");
    let at = |name: &str| folder.join(name);
    let copy = ["-t", "3", "-c", "copy"];
    film(&at("film.mp4"), &copy);
    film(&at("Film.mp4"), &["-t", "4", "-c", "copy"]);
    film(&at("series/Часть 1, Zoë.mp4"), &copy);
    film(&at("begun.mp4"), &["-ss", "6.5", "-c", "copy"]);
    let tracks = [
        "-t", "3", "-map", "0:v", "-map", "0:a", "-map", "0:a", "-c", "copy",
    ];
    film(&at("tracks.mov"), &tracks);
    film(
        &at("old.flv"),
        &["-c", "copy", "-flvflags", "no_duration_filesize"],
    );
    film(&at("unknown.mp4"), &["-an", "-c:v", "mpeg4"]);
    let whole = std::fs::read(at("old.flv")).unwrap();
    std::fs::write(at("cut.flv"), &whole[..whole.len() / 2]).unwrap();
    let whole = std::fs::read(at("film.mp4")).unwrap();
    std::fs::write(at("cut.mp4"), &whole[..whole.len() / 2]).unwrap();
    std::fs::write(at("text.flv"), "This is no film.").unwrap();
    std::fs::write(temporary.path().join("above.flv"), "").unwrap();

    let vod = format!("[vod]\nfolder = {:?}\n", folder.to_str().unwrap());
    let cluster = Cluster::with_config(2, &vod, 1, "");
    let edge = cluster.edges[0].addr;
    for (name, file) in [
        ("mp4:film.mp4", "film.mp4"),
        ("mp4:film", "film.mp4"),
        ("film", "film.mp4"),
        ("Film", "Film.mp4"),
        ("mp4:series/Часть 1, Zoë.mp4", "series/Часть 1, Zoë.mp4"),
        ("tracks", "tracks.mov"),
        ("flv:old", "old.flv"),
    ] {
        // For librtmp, a name ends with a space.
        let url = format!("rtmp://{edge}/vod/{name}").replace(' ', "%20");
        let played = peer::decode_recording(Ffmpeg::Legacy, &url);
        let expected = peer::decode_file(Ffmpeg::Legacy, &at(file));
        assert!(expected.video.len() > 70, "{name}");
        assert_eq!(played.video, expected.video, "{name}");
    }
    let played = peer::decode_recording(Ffmpeg::Legacy, &format!("rtmp://{edge}/vod/cut.flv"));
    let expected = peer::decode_file(Ffmpeg::Legacy, &at("old.flv"));
    // The newest pictures may need one that is lost.
    let played = played.but_the_last(3).video;
    assert!(played.len() > 70 && expected.video.starts_with(&played));
    // The file says that it begins between two key frames. Players get the pictures before, too.
    let played = peer::decode_recording(Ffmpeg::Legacy, &format!("rtmp://{edge}/vod/begun"));
    let expected = peer::decode_file(Ffmpeg::Legacy, &at("begun.mp4"));
    assert!(played.video.ends_with(&expected.video));
    for (name, why) in [
        ("unknown.mp4", "mp4v"),
        ("cut.mp4", "no index"),
        ("text", "neither MP4 nor FLV"),
    ] {
        let said = refusal(&format!("rtmp://{edge}/vod/{name}"));
        assert!(said.contains(why), "{name}: {said}");
    }
    // Over HTTP, too.
    let whole = peer::decode_file(Ffmpeg::Legacy, &at("film.mp4"));
    for path in ["film.mp4", "film.flv", "film/index.m3u8"] {
        let url = format!("http://{edge}/recordings/vod/{path}");
        let played = peer::decode_recording(Ffmpeg::Legacy, &url);
        assert_eq!(played.video, whole.video, "{path}");
    }
    for hidden in ["../above.flv", "%2e%2e/above.flv", "none.mp4"] {
        let (code, _) = http::get(edge, &format!("/recordings/vod/{hidden}")).unwrap();
        assert_eq!(code, 404, "{hidden}");
    }
}

/// The times of a stream's pictures in milliseconds, from the first one on.
fn times(url: &str) -> Vec<u64> {
    let mut probe = program("ffprobe", "ffmpeg");
    probe.args(["-v", "error", "-select_streams", "v"]);
    if url.starts_with("rtmp") {
        probe.args(AT_ONCE);
    }
    probe.args(["-show_entries", "packet=pts_time", "-of", "csv=p=0", url]);
    let said = Process::spawn("ffprobe", &probe)
        .wait(PLAYER)
        .well("ffprobe");
    let seconds = said.stdout.lines().map(|line| line.trim_matches(','));
    let seconds = seconds.filter_map(|text| text.parse::<f64>().ok());
    let mut times: Vec<_> = seconds.map(Duration::from_secs_f64).collect();
    times.sort();
    let first = times[0];
    times
        .iter()
        .map(|time| u64::try_from((*time - first).as_millis()).unwrap())
        .collect()
}

#[test]
fn films_of_newer_codecs_fragmented_ones_and_those_with_any_frame_rate_are_played() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("films");
    let at = |name: &str| folder.join(name);
    // As OBS writes them, and FFmpeg without an empty index.
    let obs = "frag_keyframe+empty_moov+delay_moov+default_base_moof";
    film(&at("obs.mp4"), &["-c", "copy", "-movflags", obs]);
    film(
        &at("first.mp4"),
        &["-c", "copy", "-movflags", "frag_keyframe"],
    );
    let short = ["-c", "copy", "-movflags", obs, "-frag_duration", "200000"];
    film(&at("short.mov"), &short);
    let whole = std::fs::read(at("obs.mp4")).unwrap();
    std::fs::write(at("crashed.mp4"), &whole[..whole.len() * 2 / 3]).unwrap();
    // Between 20 and 25 pictures a second, with pauses.
    let rate = [
        "-vf",
        "select=mod(n\\,5)*lt(mod(n\\,50)\\,40)",
        "-fps_mode",
        "vfr",
    ];
    film(&at("rates.mp4"), &rate);
    let modern = [
        (Fixture::Hevc, "hevc"),
        (Fixture::Av1, "av1"),
        (Fixture::Vp9, "vp9"),
    ];
    for (fixture, name) in modern {
        let mut ffmpeg = Ffmpeg::Modern.command();
        ffmpeg
            .args(["-v", "error", "-nostdin", "-i"])
            .arg(fixture.path());
        ffmpeg.args(["-c", "copy"]).arg(at(&format!("{name}.mp4")));
        let made = Process::spawn("ffmpeg making a film", &ffmpeg).wait(PLAYER);
        made.well("ffmpeg making a film");
    }
    let vod = format!("[vod]\nfolder = {:?}\n", folder.to_str().unwrap());
    let cluster = Cluster::with_config(1, &vod, 1, "");
    let edge = cluster.edges[0].addr;
    let url = |name: &str| format!("rtmp://{edge}/vod/{name}");
    let h264 = ["obs", "first", "short", "rates"].map(|name| (Ffmpeg::Legacy, name));
    let modern = modern.map(|(_, name)| (Ffmpeg::Modern, name));
    for (player, name) in h264.into_iter().chain(modern) {
        let ending = if name == "short" { "mov" } else { "mp4" };
        let expected = peer::decode_file(player, &at(&format!("{name}.{ending}")));
        assert!(expected.video.len() > 100, "{name}");
        assert_eq!(
            peer::decode_recording(player, &url(name)).video,
            expected.video,
            "{name}"
        );
        let file = format!("http://{edge}/recordings/vod/{name}.mp4");
        assert_eq!(
            peer::decode_recording(player, &file).video,
            expected.video,
            "{name}"
        );
    }
    let crashed = peer::decode_recording(Ffmpeg::Legacy, &url("crashed")).but_the_last(3);
    let expected = peer::decode_file(Ffmpeg::Legacy, &at("obs.mp4"));
    assert!(crashed.video.len() > 100 && expected.video.starts_with(&crashed.video));
    let (played, expected) = (
        times(&url("rates")),
        times(at("rates.mp4").to_str().unwrap()),
    );
    let apart = played
        .iter()
        .zip(&expected)
        .map(|(ours, theirs)| ours.abs_diff(*theirs));
    assert_eq!(played.len(), expected.len());
    assert!(apart.max().unwrap() <= 2, "{played:?} {expected:?}");
}

/// Sound that is described as HE-AAC: half the rate is coded, and decoders make the rest.
fn with_sbr(path: &Path) {
    let low = ["-c:v", "copy", "-c:a", "aac", "-ar", "24000", "-ac", "1"];
    film(path, &low);
    let mut file = std::fs::read(path).unwrap();
    // AAC-LC with 24 kHz and one channel, and what FFmpeg appends.
    let plain = [0xaf, 0, 0x13, 0x08, 0x56, 0xe5, 0];
    let at = file.windows(plain.len()).position(|it| it == plain);
    // ISO/IEC 14496-3, 1.6.2.1: type 5, 24 kHz, one channel, with extension 48 kHz, of type 2.
    let with_sbr = [0xaf, 0, 0x2b, 0x09, 0x88, 0, 0];
    let at = at.expect("the configuration of the sound");
    file[at..at + plain.len()].copy_from_slice(&with_sbr);
    std::fs::write(path, file).unwrap();
}

#[test]
fn sound_with_sbr_has_the_right_rate_and_speed() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path().join("films");
    let flv = folder.join("low.flv");
    with_sbr(&flv);
    let mut convert = program("ffmpeg", "ffmpeg");
    convert.args(["-v", "error", "-nostdin", "-i"]).arg(&flv);
    convert.args(["-c", "copy"]).arg(folder.join("low2.mp4"));
    let converted = Process::spawn("ffmpeg", &convert).wait(PLAYER);
    converted.well("ffmpeg");
    let vod = format!("[vod]\nfolder = {:?}\n", folder.to_str().unwrap());
    let cluster = Cluster::with_config(1, &vod, 1, "");
    let edge = cluster.edges[0].addr;
    for name in ["low", "low2"] {
        for url in [
            format!("rtmp://{edge}/vod/{name}"),
            format!("http://{edge}/recordings/vod/{name}.mp4"),
            format!("http://{edge}/recordings/vod/{name}.flv"),
            format!("http://{edge}/recordings/vod/{name}/index.m3u8"),
        ] {
            let mut player = program("ffmpeg", "ffmpeg");
            if url.starts_with("rtmp") {
                player.args(AT_ONCE);
            }
            player.args(["-v", "info", "-nostdin", "-i", &url]);
            // As it comes out of the decoder.
            player.args(["-map", "0:a", "-f", "framecrc", "-"]);
            let said = Process::spawn("ffmpeg", &player)
                .wait(PLAYER)
                .well("ffmpeg");
            assert!(said.stdout.contains("#sample_rate 0: 48000"), "{url}");
            let blocks = said.stdout.lines().filter(|line| !line.starts_with('#'));
            let blocks = blocks.map(|line| {
                let mut fields = line.split(',').map(|field| field.trim().parse::<u32>());
                let begin = fields.nth(2).unwrap().unwrap();
                (begin, fields.next().unwrap().unwrap())
            });
            let blocks: Vec<_> = blocks.collect();
            // Ten seconds, of which no part is left out or stretched.
            let samples: u32 = blocks.iter().map(|(_, length)| length).sum();
            let (last, length) = blocks.last().unwrap();
            for end in [samples, last + length] {
                assert!((470_000..490_000).contains(&end), "{url}: {end}");
            }
        }
    }
}
