//! VOD files show what FFmpeg shows of the same file: rotation, pixel aspect ratio, edit lists, sample descriptions.

use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::browser::Browser;
use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::peer::{self, Decoded, Ffmpeg, program};
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http, until, until_some};
use tempfile::TempDir;

/// Inputs of FFmpeg: a test pattern, and a tone that rises, so that no two audio frames are alike.
pub(super) const SOURCE: &str =
    "-f lavfi -i testsrc2=s=160x120:r=25:d=6 -f lavfi -i aevalsrc=sin(600*t*(4+t))/4:s=48000:d=6";
pub(super) const H264: &str = "-c:v libx264 -preset veryfast -g 25 -sc_threshold 0";

/// A cluster that records `live/*`, and its VOD folder.
pub(super) struct Served {
    cluster: Cluster,
    folder: TempDir,
}

impl Served {
    pub(super) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let vod = folder.path().display();
        let text = format!("record.streams = ['live/*']\nvod.folder = '{vod}'\n");
        let cluster = Cluster::with_config(1, &text, 1, "");
        Self { cluster, folder }
    }

    pub(super) fn edge(&self) -> SocketAddr {
        self.cluster.edges[0].addr
    }

    pub(super) fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The URL of a file of a recording, such as `vod/a.mp4`.
    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}/recordings/{path}", self.edge())
    }

    /// Runs FFmpeg in the folder. The arguments contain no spaces.
    #[track_caller]
    pub(super) fn make(&self, ffmpeg: Ffmpeg, args: &str) {
        let mut command = ffmpeg.command();
        command.current_dir(self.folder.path());
        command
            .args(["-v", "error", "-nostdin"])
            .args(args.split_whitespace());
        let made = command.output().unwrap();
        assert!(
            made.status.success(),
            "{args}: {}",
            String::from_utf8_lossy(&made.stderr)
        );
    }

    pub(super) fn tags(&self, name: &str) -> Vec<Message> {
        tags(&std::fs::read(self.at(name)).unwrap())
    }

    pub(super) fn write_flv(&self, name: &str, tags: &[Message]) {
        let mut file = b"FLV\x01\x05\0\0\0\x09\0\0\0\0".to_vec();
        for tag in tags {
            let len = u32::try_from(tag.body.len()).unwrap();
            let [high, time @ ..] = tag.time.to_be_bytes();
            let head = [
                &[tag.kind],
                &len.to_be_bytes()[1..],
                &time,
                &[high, 0, 0, 0],
            ];
            file.extend([&head.concat()[..], &tag.body, &(len + 11).to_be_bytes()].concat());
        }
        std::fs::write(self.at(name), file).unwrap();
    }

    /// Copies an MP4 file, and overwrites bytes at an offset in the content of the first box of a type.
    fn patch(&self, (from, to): (&str, &str), name: &[u8; 4], offset: usize, bytes: &[u8]) {
        let mut file = std::fs::read(self.at(from)).unwrap();
        let at = file.windows(4).position(|it| it == name).unwrap() + 4 + offset;
        file[at..at + bytes.len()].copy_from_slice(bytes);
        std::fs::write(self.at(to), file).unwrap();
    }

    /// `plain.mp4`: H.264 with B-frames, and AAC.
    fn with_plain_file() -> Self {
        let served = Self::start();
        let args = format!("{SOURCE} {H264} -c:a aac -movflags faststart plain.mp4");
        served.make(Ffmpeg::Legacy, &args);
        served
    }

    /// The URLs of a VOD file as MP4 and HLS.
    pub(super) fn packed(&self, name: &str) -> [String; 2] {
        [".mp4", "/index.m3u8"].map(|ending| self.url(&format!("vod/{name}{ending}")))
    }

    /// The same, and as FLV and over RTMP.
    fn outputs(&self, name: &str) -> Vec<String> {
        let rtmp = format!("rtmp://{}/vod/{name}", self.edge());
        [
            self.packed(name),
            [self.url(&format!("vod/{name}.flv")), rtmp],
        ]
        .concat()
    }
}

/// The lines that ffprobe prints for these options.
#[track_caller]
pub(super) fn probe(options: &str, url: &str) -> Vec<String> {
    let mut probe = program("ffprobe", "ffmpeg");
    probe.args(["-v", "error", "-of", "default=nw=1:nk=1"]);
    if url.starts_with("rtmp") {
        probe.args(["-rtmp_buffer", "3600000"]);
    }
    probe.args(options.split(' ')).arg(url);
    let said = Process::spawn(url, &probe).wait(PLAYER).well(url);
    said.stdout.lines().map(str::to_owned).collect()
}

/// The init segment and this many segments of a playlist, as soon as it has them.
pub(super) fn first_segments(edge: SocketAddr, playlist: &str, count: usize) -> Vec<u8> {
    let names = until_some("the playlist has the segments", PLAYER, || {
        let (_, list) = http::get(edge, playlist).unwrap();
        let init = list.split("#EXT-X-MAP:URI=\"").nth(1)?.split('"').next();
        let segments = list
            .lines()
            .filter(|line| !line.starts_with('#'))
            .take(count);
        let names: Vec<_> = init
            .into_iter()
            .chain(segments)
            .map(str::to_owned)
            .collect();
        (names.len() > count).then_some(names)
    });
    let (folder, _) = playlist.rsplit_once('/').unwrap();
    let download = |name: &String| http::get_bytes(edge, &format!("{folder}/{name}")).unwrap();
    names.iter().flat_map(download).collect()
}

fn play(url: &str) -> Decoded {
    peer::decode_recording(Ffmpeg::Legacy, url)
}

/// Files with a matrix or a pixel aspect ratio, and the size at which they are shown.
fn turned_and_stretched(served: &Served) -> [(&'static str, &'static str); 6] {
    let phone = Path::new(env!("CARGO_MANIFEST_DIR")).join("media/rotated.mp4");
    std::fs::copy(phone, served.at("phone.mp4")).unwrap();
    for args in [
        "-display_rotation 180 -i plain.mp4 -c copy overturned.mov",
        "-display_hflip -i plain.mp4 -c copy mirrored.mp4",
        "-display_rotation 270 -i plain.mp4 -c copy -movflags frag_keyframe fragmented.mp4",
        "-i plain.mp4 -c copy -aspect 2 -movflags faststart wide.mp4",
    ] {
        served.make(Ffmpeg::Modern, args);
    }
    // Only the size in the header of the track remains.
    let mut file = std::fs::read(served.at("wide.mp4")).unwrap();
    let at = file.windows(4).position(|it| it == b"pasp").unwrap();
    file[at..at + 4].copy_from_slice(b"free");
    std::fs::write(served.at("header.mp4"), file).unwrap();
    [
        ("phone.mp4", "120x160"),
        ("overturned.mov", "160x120"),
        ("mirrored.mp4", "160x120"),
        ("fragmented.mp4", "120x160"),
        ("wide.mp4", "240x120"),
        ("header.mp4", "240x120"),
    ]
}

#[test]
fn a_file_is_unavailable_and_not_absent_while_its_origin_hangs_or_is_down() {
    let mut served = Served::with_plain_file();
    let edge = served.edge();
    let status = |path| {
        http::get(edge, &format!("/recordings/vod/{path}"))
            .unwrap()
            .0
    };
    served.cluster.origins[0].process.freeze();
    assert_eq!(status("plain/index.m3u8"), 503);
    served.cluster.origins[0].process.kill();
    for path in ["plain.mp4", "plain.flv", "plain/sessions.json", "other.mp4"] {
        assert_eq!(status(path), 503, "{path}");
    }
    served.cluster.origins[0].start_again();
    until("the origin says which file exists", PLAYER, || {
        let plain = status("plain/index.m3u8");
        assert_ne!(plain, 404);
        plain == 200 && status("other.mp4") == 404
    });
}

#[test]
fn rotation_and_pixel_aspect_reach_mp4_and_hls() {
    let served = Served::with_plain_file();
    let shape = |url: &str| {
        let entries = "stream=sample_aspect_ratio:stream_side_data=displaymatrix";
        probe(&format!("-select_streams v -show_entries {entries}"), url)
    };
    let plain = shape(served.at("plain.mp4").to_str().unwrap());
    for (name, _) in turned_and_stretched(&served) {
        let file = served.at(name).display().to_string();
        let expected = (shape(&file), play(&file).video);
        assert_ne!(expected.0, plain, "{name}");
        let [mp4, hls] = served.packed(name);
        assert_eq!((shape(&mp4), play(&mp4).video), expected, "{mp4}");
        // FFmpeg's reader of playlists drops the aspect ratio of their segments.
        let segment = first_segments(
            served.edge(),
            &format!("/recordings/vod/{name}/index.m3u8"),
            1,
        );
        std::fs::write(served.at("segment.mp4"), segment).unwrap();
        let segment = served.at("segment.mp4").display().to_string();
        assert_eq!((shape(&segment), play(&hls).video), expected, "{hls}");
    }
}

/// When the last video frame, the last audio frame and the first video frame are shown, in seconds after the first frame of
/// either track.
fn ends(url: &str) -> [f64; 3] {
    let [video, audio] = ["v", "a"].map(|track| {
        let lines = probe(
            &format!("-select_streams {track} -show_entries packet=pts_time,flags"),
            url,
        );
        // FFmpeg marks the frames that an edit list hides.
        let shown = lines.chunks(2).filter(|packet| !packet[1].contains('D'));
        let mut times: Vec<f64> = shown.map(|packet| packet[0].parse().unwrap()).collect();
        times.sort_by(f64::total_cmp);
        times
    });
    let first = video[0].min(audio[0]);
    [video[video.len() - 1], audio[audio.len() - 1], video[0]].map(|time| time - first)
}

/// The checksum of each video frame, however short it is.
fn every_frame(url: &str) -> Vec<String> {
    let mut ffmpeg = Ffmpeg::Modern.command();
    ffmpeg.args(["-v", "error", "-xerror", "-nostdin"]);
    if url.starts_with("rtmp") {
        ffmpeg.args(["-rtmp_buffer", "3600000"]);
    }
    ffmpeg.args(["-i", url]);
    let output = "-an -noautoscale -fps_mode passthrough -enc_time_base 1:1000 -f framecrc -";
    ffmpeg.args(output.split(' '));
    let said = Process::spawn(url, &ffmpeg).wait(PLAYER).well(url);
    assert_eq!(said.stderr, "", "{url}");
    let frames = said.stdout.lines().filter(|line| !line.starts_with('#'));
    frames
        .map(|line| line.split(',').nth(5).unwrap().to_owned())
        .collect()
}

#[test]
fn edit_lists_keep_the_duration_and_the_offset_of_the_audio() {
    let served = Served::with_plain_file();
    let late = |track| format!("-i plain.mp4 -itsoffset 1.2 -i plain.mp4 {track} -c copy");
    for args in [
        "-ss 2.4 -i plain.mp4 -c copy trimmed.mov".to_owned(),
        late("-map 0:v -map 1:a") + " late-audio.mp4",
        late("-map 1:v -map 0:a") + " late-video.mp4",
        "-i plain.mp4 -c copy -movflags negative_cts_offsets negative.mp4".to_owned(),
    ] {
        served.make(Ffmpeg::Legacy, &args);
    }
    // The first edit list is that of the video.
    served.patch(
        ("plain.mp4", "short.mp4"),
        b"elst",
        8,
        &4_000_u32.to_be_bytes(),
    );
    for (name, hidden) in [
        ("plain.mp4", 0),
        ("trimmed.mov", 10),
        ("late-audio.mp4", 0),
        ("late-video.mp4", 0),
        ("negative.mp4", 0),
        ("short.mp4", 0),
    ] {
        let file = served.at(name).display().to_string();
        let (frames, [video, audio, start]) = (every_frame(&file), ends(&file));
        for url in served.outputs(name) {
            let played = every_frame(&url);
            assert!(
                played.ends_with(&frames),
                "{url}: {} of {}",
                played.len(),
                frames.len()
            );
            assert!(
                played.len() <= frames.len() + hidden,
                "{url}: {}",
                played.len()
            );
            let ours = ends(&url);
            // In HLS, silence follows audio that ends early.
            let is_filled = name == "late-video.mp4" && url.ends_with(".m3u8");
            let is_in_step = match is_filled {
                true => (ours[2] - start).abs() <= 0.025 && (ours[0] - ours[1]).abs() <= 0.2,
                false => (ours[0] - ours[1] - video + audio).abs() <= 0.025,
            };
            let is_near = (ours[0] - video).abs() <= 0.04 && is_in_step;
            assert!(is_near, "{url}: {ours:?} instead of {video} and {audio}");
        }
    }
}

#[test]
fn a_file_that_was_joined_from_two_sizes_shows_both() {
    let served = Served::start();
    served.make(Ffmpeg::Legacy, &format!("{SOURCE} -t 3 {H264} -an one.flv"));
    served.make(
        Ffmpeg::Legacy,
        &format!("{SOURCE} -t 3 {H264} -an -s 192x108 two.flv"),
    );
    let later = served
        .tags("two.flv")
        .into_iter()
        .skip(1)
        .map(|tag| Message {
            time: tag.time + 3_000,
            ..tag
        });
    served.write_flv(
        "both.flv",
        &[served.tags("one.flv"), later.collect()].concat(),
    );
    served.make(Ffmpeg::Modern, "-i both.flv -c copy joined.mp4");
    let file = std::fs::read(served.at("joined.mp4")).unwrap();
    assert_eq!(file.windows(4).filter(|it| it == b"avcC").count(), 2);
    let expected = every_frame(served.at("joined.mp4").to_str().unwrap());
    assert_eq!(expected.len(), 150);
    // FFmpeg cannot follow HLS to a second init segment.
    for url in served
        .outputs("joined")
        .iter()
        .filter(|it| !it.ends_with("m3u8"))
    {
        assert_eq!(every_frame(url), expected, "{url}");
    }
}

#[test]
fn names_of_cameras_and_of_macos_are_found_and_files_may_exceed_4_gib() {
    let served = Served::with_plain_file();
    served.make(Ffmpeg::Legacy, "-i plain.mp4 -c copy GOPR0001.MP4");
    served.make(Ffmpeg::Legacy, "-i plain.mp4 -c copy Zoe\u{308}.MOV");
    // FFmpeg leaves room for a long header of `mdat`. The index moves beyond a hole, which takes no space on the disk.
    let small = std::fs::read(served.at("GOPR0001.MP4")).unwrap();
    let place = |name| small.windows(4).rposition(|it| it == name).unwrap() - 4;
    let (media, index) = (place(b"mdat") - 8, place(b"moov"));
    let (large, len) = (File::create(served.at("large.mp4")).unwrap(), 5_u64 << 30);
    let head = [&small[..media], b"\0\0\0\x01mdat", &len.to_be_bytes()].concat();
    large.write_all_at(&small[..index], 0).unwrap();
    large.write_all_at(&head, 0).unwrap();
    large
        .write_all_at(&small[index..], media as u64 + len)
        .unwrap();

    let expected = play(served.at("plain.mp4").to_str().unwrap()).video;
    let rtmp = [
        "GOPR0001",
        "mp4:GOPR0001.MP4",
        "Zo\u{eb}",
        "mp4:Zo\u{eb}.mov",
        "large",
    ];
    let rtmp = rtmp.map(|name| format!("rtmp://{}/vod/{name}", served.edge()));
    let http = [
        "GOPR0001.mp4",
        "GOPR0001.MP4",
        "GOPR0001.MP4/index.m3u8",
        "Zo%C3%AB.flv",
        "Zoe%CC%88.MOV.mp4",
    ];
    let http = http.map(|path| served.url(&format!("vod/{path}")));
    for url in rtmp.iter().chain(&http) {
        assert_eq!(play(url).video, expected, "{url}");
    }
    assert_eq!(
        http::get(served.edge(), "/recordings/vod/gopr0001.mp4")
            .unwrap()
            .0,
        404
    );
}

/// Plays each URL to its end in Chromium, playlists with hls.js. Returns for each the size of the video and whether audio
/// was decoded, as in `160x120+audio`, or an error.
pub(super) fn in_chromium(urls: &[String]) -> Vec<String> {
    let page = r#"<!doctype html><body><script src="/modules/hls.js/dist/hls.js"></script><script>
        (async () => {
            for (const url of URLS) {
                const video = document.body.appendChild(document.createElement("video"));
                const hls = new Hls();
                const result = await new Promise((resolve) => {
                    video.onended = () => resolve(`${video.videoWidth}x${video.videoHeight}`
                        + (video.webkitAudioDecodedByteCount > 0 ? "+audio" : ""));
                    video.onerror = () => resolve("error:" + encodeURIComponent(video.error.message));
                    hls.on(Hls.Events.ERROR, (_, data) => data.fatal && resolve("error:" + data.details));
                    if (url.endsWith(".m3u8")) {
                        hls.loadSource(url);
                        hls.attachMedia(video);
                    } else {
                        video.src = url;
                    }
                    video.defaultPlaybackRate = video.playbackRate = 8;
                    video.autoplay = true;
                });
                hls.destroy();
                video.remove();
                await fetch("/report?" + result);
            }
        })();
        </script>"#;
    let browser = Browser::open(&page.replace("URLS", &format!("{urls:?}")));
    for (index, url) in urls.iter().enumerate() {
        until(&format!("Chromium has played {url}"), PLAYER, || {
            browser.reports().len() > index
        });
    }
    browser.reports()
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn chromium_turns_and_stretches_video_and_plays_a_trimmed_file() {
        let served = Served::with_plain_file();
        served.make(Ffmpeg::Legacy, "-ss 2.9 -i plain.mp4 -c copy trimmed.mp4");
        let [phone, _, _, _, wide, header] = turned_and_stretched(&served);
        let files = [phone, wide, header, ("trimmed.mp4", "160x120")];
        let urls = files.map(|(name, _)| served.packed(name)).concat();
        let sizes = files.map(|(_, size)| [size; 2]).concat();
        for ((played, url), size) in in_chromium(&urls).iter().zip(&urls).zip(sizes) {
            assert!(played.starts_with(size), "{url}: {played}");
        }
    }
}
