//! The table in `docs/reference/codecs.md` is true, and encoders may pack their codecs in unusual ways.

use std::io::Read as _;
use std::time::Duration;

use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::peer::{self, Decoded, Ffmpeg};
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Message, Raw, dial, kind};
use selvage_cluster_tests::lab::{Cadence, PLAYER, http, until, until_some};

use super::vod_files::{H264, SOURCE, Served, first_segments, in_chromium, probe};

const AAC: &str = "-c:a aac";
const HEVC: &str =
    "-c:v libx265 -preset ultrafast -x265-params keyint=25:open-gop=0:log-level=error";
const AV1: &str = "-c:v libaom-av1 -usage realtime -cpu-used 8 -g 25";
const VP9: &str = "-c:v libvpx-vp9 -deadline realtime -cpu-used 8 -g 25";

/// A row of the table: a codec, and whether each output has it.
struct Row {
    codec: &'static str,
    cells: Vec<(&'static str, bool)>,
}

fn table() -> Vec<Row> {
    let page = include_str!("../../../../docs/reference/codecs.md");
    let lines = page
        .lines()
        .skip_while(|line| !line.starts_with("| codec |"));
    let cells = |line: &'static str| line.trim_matches('|').split('|').map(str::trim).collect();
    let lines: Vec<Vec<&str>> = lines
        .take_while(|it| it.starts_with('|'))
        .map(cells)
        .collect();
    let is_yes = |cell: &&str| match *cell {
        "yes" => true,
        "no" => false,
        other => panic!("a cell says {other}"),
    };
    let row = |line: &Vec<&'static str>| Row {
        codec: line[0],
        cells: lines[0][1..]
            .iter()
            .copied()
            .zip(line[1..].iter().map(is_yes))
            .collect(),
    };
    lines[2..].iter().map(row).collect()
}

impl Row {
    /// The name of its stream and of its files.
    fn name(&self) -> String {
        self.codec.replace(['.', ' '], "")
    }

    /// The kind of its track, and the arguments with which FFmpeg encodes it.
    fn encoder(&self) -> (u8, &'static str) {
        match self.codec {
            "H.264" => (kind::VIDEO, H264),
            "HEVC" => (kind::VIDEO, HEVC),
            "AV1" => (kind::VIDEO, AV1),
            "VP9" => (kind::VIDEO, VP9),
            "Sorenson Spark" | "VP6" => (kind::VIDEO, "-c:v flv -g 25"),
            "AAC" => (kind::AUDIO, AAC),
            "MP3" => (kind::AUDIO, "-c:a libmp3lame -ar 44100"),
            "Opus" => (kind::AUDIO, "-c:a libopus"),
            "FLAC" => (kind::AUDIO, "-c:a flac -sample_fmt s16"),
            "AC-3" => (kind::AUDIO, "-c:a ac3"),
            "E-AC-3" => (kind::AUDIO, "-c:a eac3"),
            "G.711" => (kind::AUDIO, "-c:a pcm_alaw -ar 8000"),
            // Few builds of FFmpeg encode it.
            "Speex" => (kind::AUDIO, "-i speex.source.flv -map 0 -map 2 -c:a copy"),
            "Nellymoser" => (kind::AUDIO, "-c:a nellymoser -ar 22050"),
            other => panic!("no sample of {other}"),
        }
    }

    /// Writes `NAME.flv`, with H.264 or AAC as the other track. Returns what FFmpeg decodes of it.
    fn encode(&self, served: &Served) -> Decoded {
        let (name, (kind, args)) = (self.name(), self.encoder());
        let other = if kind == kind::VIDEO { AAC } else { H264 };
        let file = format!("{name}.flv");
        if self.codec == "Speex" {
            let sample = include_bytes!("../../../media/speex.flv");
            std::fs::write(served.at("speex.source.flv"), sample).unwrap();
        }
        served.make(Ffmpeg::Modern, &format!("{SOURCE} {args} {other} {file}"));
        std::fs::copy(served.at(&file), served.at(&format!("{name}.encoded.flv"))).unwrap();
        let decoded = play(served.at(&file).to_str().unwrap());
        if self.codec == "VP6" {
            // FFmpeg cannot encode it. The server reads only the number of the codec, so these frames stand for it.
            let mut tags = served.tags(&file);
            for tag in tags.iter_mut().filter(|tag| tag.kind == kind) {
                tag.body[0] = tag.body[0] & 0xf0 | 4;
            }
            served.write_flv(&file, &tags);
        }
        decoded
    }

    /// Writes `NAME-copy.mp4`, with the tracks of `NAME.flv`.
    fn copy(&self, served: &Served) {
        let (name, copy) = (self.name(), format!("{}-copy.mp4", self.name()));
        // Only QuickTime has a place for the old codecs.
        let is_old =
            ["Sorenson Spark", "VP6", "G.711", "Speex", "Nellymoser"].contains(&self.codec);
        let format = if is_old { "mov" } else { "mp4" };
        served.make(
            Ffmpeg::Modern,
            &format!("-i {name}.encoded.flv -c copy -f {format} {copy}"),
        );
        if self.codec == "VP6" {
            let mut file = std::fs::read(served.at(&copy)).unwrap();
            let at = file.windows(4).rposition(|it| it == b"FLV1").unwrap();
            file[at..at + 4].copy_from_slice(b"VP6F");
            std::fs::write(served.at(&copy), file).unwrap();
        }
    }

    /// Whether FFmpeg decodes at least this share of the track, unchanged. The other track must be there in any case.
    #[track_caller]
    fn is_in(&self, url: &str, source: &Decoded, share: usize) -> bool {
        let played = play(url);
        let mut tracks = [
            (&played.video, &source.video),
            (&played.audio, &source.audio),
        ];
        tracks.rotate_left(usize::from(self.encoder().0 == kind::AUDIO));
        let [own, other] = tracks;
        assert!(
            agrees(other.0, other.1, share),
            "{url}: {played:?} of {source:?}"
        );
        assert!(
            own.0.is_empty() || agrees(own.0, own.1, share),
            "{url}: {played:?} of {source:?}"
        );
        !own.0.is_empty()
    }
}

fn play(url: &str) -> Decoded {
    peer::decode_recording(Ffmpeg::Modern, url)
}

/// Whether the played frames are `percent` of the source, in a row. Containers trim the first and last audio frames in
/// different ways.
fn agrees(played: &[String], source: &[String], percent: usize) -> bool {
    let inner = played
        .get(2..played.len().saturating_sub(2))
        .unwrap_or_default();
    !inner.is_empty()
        && (played.len() + 2) * 100 >= source.len() * percent
        && source.windows(inner.len()).any(|it| it == inner)
}

/// What players got of a live stream.
struct Live {
    rtmp: Vec<Message>,
    http_flv: Vec<Message>,
    /// A file with the first two segments.
    hls: String,
}

/// Publishes `NAME.flv` as `live/NAME`, and waits until its recording is complete.
fn publish(served: &Served, name: &str) -> Live {
    let (edge, file) = (served.edge(), format!("{name}.flv"));
    let source = served.tags(&file);
    let last = &source.iter().rfind(|tag| tag.body.len() > 16).unwrap().body;
    let has_last = |data: &[u8]| data.windows(last.len()).any(|it| it == last);
    let mut publisher = NetStream::connect(edge);
    publisher.say("publish", &[Amf::text(name), Amf::text("live")]);
    publisher.until("Publish.Start");
    publisher.raw.set_chunk_size(60_000).unwrap();
    // An edge begins at most one segment per second, so this is twice the real time.
    let mut send = |tags: &[Message]| {
        let (mut cadence, mut due) = (Cadence::every(Duration::from_millis(20)), 0);
        for tag in tags {
            while due < tag.time {
                cadence.tick();
                due += 40;
            }
            let NetStream { raw, stream } = &mut publisher;
            raw.send(tag.kind, *stream, tag.time, &tag.body).unwrap();
        }
    };
    // Players join at the first key frame.
    let is_key =
        |tag: &Message| tag.kind == kind::VIDEO && tag.body.len() > 500 && tag.body[0] != 0x90;
    let (beginning, rest) = source.split_at(source.iter().position(is_key).unwrap() + 1);
    send(beginning);
    let mut viewer = Raw::connect(edge, "live").unwrap();
    let stream = viewer.create_stream().unwrap();
    viewer.play(stream, name).unwrap();
    let request = http::Request::new("GET", &format!("/live/{file}"));
    let mut socket = until_some("the stream is served as HTTP-FLV", PLAYER, || {
        let (response, socket) = request.begin(dial(edge).unwrap(), "1.0").unwrap();
        (response.status == 200).then_some(socket)
    });
    send(rest);

    let mut rtmp = vec![viewer.read_media().unwrap()];
    while !has_last(&rtmp[rtmp.len() - 1].body) {
        rtmp.push(viewer.read_media().unwrap());
    }
    let mut flv = vec![0; 13];
    socket.read_exact(&mut flv).unwrap();
    loop {
        let mut head = [0; 11];
        socket.read_exact(&mut head).unwrap();
        let mut rest = vec![0; u32::from_be_bytes([0, head[1], head[2], head[3]]) as usize + 4];
        socket.read_exact(&mut rest).unwrap();
        flv.extend([&head[..], &rest].concat());
        if has_last(&rest) {
            break;
        }
    }
    let hls = served.at(&format!("{name}.hls.mp4"));
    let segments = first_segments(edge, &format!("/live/{name}/live.m3u8"), 2);
    std::fs::write(&hls, segments).unwrap();
    publisher.say("closeStream", &[]);
    publisher.until("Unpublish.Success");
    until("the recording is complete", PLAYER, || {
        let list = http::get(edge, &format!("/recordings/live/{name}/index.m3u8"));
        list.unwrap().1.contains("#EXT-X-ENDLIST")
    });
    // FFmpeg skips a segment that is missing, but hls.js stops there.
    let playlist = format!("/recordings/live/{name}/index.m3u8");
    let listed = http::get(edge, &playlist)
        .unwrap()
        .1
        .matches("#EXTINF")
        .count();
    first_segments(edge, &playlist, listed);
    Live {
        rtmp,
        http_flv: tags(&flv),
        hls: hls.display().to_string(),
    }
}

fn download_flv(served: &Served, path: &str) -> Vec<Message> {
    tags(&http::get_bytes(served.edge(), &format!("/recordings/{path}.flv")).unwrap())
}

/// Whether the messages of a kind are those of the source. The last ones may be missing.
fn are_unchanged(got: &[Message], source: &[Message], kind: u8) -> bool {
    let [got, source] = [got, source].map(|all| {
        let of_kind = all.iter().filter(|it| it.kind == kind);
        of_kind.map(|it| &it.body).collect::<Vec<_>>()
    });
    source.iter().filter(|body| !got.contains(body)).count() <= 2
}

/// Checks the cells of a row, except that for Chromium.
fn check(served: &Served, row: &Row) {
    let (name, (kind, _)) = (row.name(), row.encoder());
    let source = row.encode(served);
    let tags = served.tags(&format!("{name}.flv"));
    let live = publish(served, &name);
    let whole = |url: &str| row.is_in(url, &source, 100);
    let unchanged = |got: &[Message]| are_unchanged(got, &tags, kind);
    let recorded = |ending| served.url(&format!("live/{name}{ending}"));
    let [vod_mp4, vod_hls] = served.packed(&name);
    for (column, is_yes) in &row.cells {
        let found = match *column {
            "RTMP, HTTP-FLV" => vec![unchanged(&live.rtmp), unchanged(&live.http_flv)],
            "FLV file" => ["live", "vod"]
                .map(|app| unchanged(&download_flv(served, &format!("{app}/{name}"))))
                .to_vec(),
            "HLS" => vec![
                row.is_in(&live.hls, &source, 60),
                whole(&recorded("/index.m3u8")),
                whole(&vod_hls),
            ],
            "MP4 file" => vec![whole(&recorded(".mp4")), whole(&vod_mp4)],
            "read from an MP4 VOD file" => {
                row.copy(served);
                vec![whole(&served.url(&format!("vod/{name}-copy.flv")))]
            }
            "hls.js in Chromium" => continue,
            other => panic!("no check of {other}"),
        };
        assert!(
            found.iter().all(|it| it == is_yes),
            "{name}, {column}: {found:?}"
        );
    }
}

fn check_rows(kind: u8) {
    let served = Served::start();
    let rows: Vec<Row> = table()
        .into_iter()
        .filter(|row| row.encoder().0 == kind)
        .collect();
    assert!(rows.len() >= 6);
    // Publishing mostly waits, so some rows are checked at a time.
    for some in rows.chunks(3) {
        std::thread::scope(|scope| {
            for row in some {
                scope.spawn(|| check(&served, row));
            }
        });
    }
}

#[test]
fn the_table_of_the_manual_is_true_for_video() {
    check_rows(kind::VIDEO);
}

#[test]
fn the_table_of_the_manual_is_true_for_audio() {
    check_rows(kind::AUDIO);
}

/// Bytes of the header of an H.264 or HEVC frame, if the message is one.
fn nal_header(tag: &Message) -> Option<usize> {
    match tag.body[..] {
        _ if tag.kind != kind::VIDEO => None,
        [0x17 | 0x27, 1, ..] | [0x93 | 0xa3, ..] => Some(5),
        [0x91 | 0xa1, ..] => Some(8),
        _ => None,
    }
}

#[test]
fn captions_inside_h264_survive_every_output() {
    // SEI with "Hi" in CEA-608, as ATSC A/53 has it.
    const CAPTION: &[u8] = b"\0\0\0\x12\x06\x04\x0e\xb5\0\x31GA94\x03\x41\xff\xfc\xc8\xe9\xff\x80";
    let served = Served::start();
    served.make(Ffmpeg::Legacy, &format!("{SOURCE} {H264} {AAC} plain.flv"));
    let mut tags = served.tags("plain.flv");
    for tag in &mut tags {
        if let Some(at) = nal_header(tag) {
            tag.body.splice(at..at, CAPTION.iter().copied());
        }
    }
    served.write_flv("captions.flv", &tags);
    served.write_flv("annex-b.flv", &start_codes(tags.clone()));
    served.make(Ffmpeg::Legacy, "-i captions.flv -c copy copy.mp4");
    let live = publish(&served, "captions");
    served.write_flv("rtmp.flv", &live.rtmp);
    served.write_flv("http.flv", &live.http_flv);
    let mut outputs = vec![(live.hls, 100)];
    outputs.extend(["rtmp.flv", "http.flv"].map(|it| (served.at(it).display().to_string(), 150)));
    for stream in ["live/captions", "vod/copy", "vod/annex-b"] {
        let urls = [".mp4", ".flv", "/index.m3u8"].map(|it| served.url(&format!("{stream}{it}")));
        // FLV keeps the start codes.
        let urls = urls.into_iter().filter(|it| !it.ends_with("annex-b.flv"));
        outputs.extend(urls.map(|url| (url, 150)));
    }
    for (url, frames) in outputs {
        let found = probe(
            "-select_streams v -show_entries frame_side_data=side_data_type",
            &url,
        );
        let captions = found.iter().filter(|it| it.contains("Closed Captions"));
        assert_eq!(captions.count(), frames, "{url}");
    }
}

type Change = fn(Vec<Message>) -> Vec<Message>;

fn start_codes(mut tags: Vec<Message>) -> Vec<Message> {
    for tag in &mut tags {
        let Some(header) = nal_header(tag) else {
            continue;
        };
        let units = tag.body.split_off(header);
        let mut rest = &units[..];
        while let Some((len, after)) = rest.split_first_chunk() {
            let (unit, after) = after.split_at(u32::from_be_bytes(*len) as usize);
            tag.body.extend([&[0, 0, 1], unit].concat());
            rest = after;
        }
    }
    tags
}

fn no_configs(mut tags: Vec<Message>) -> Vec<Message> {
    let is_config = |tag: &Message| matches!(tag.body[..], [0x17, 0, ..] | [0x90, ..]);
    tags.retain(|tag| tag.kind == kind::DATA || !is_config(tag));
    tags
}

/// AAC-LC with 48 kHz and one channel in ADTS, without a configuration.
fn adts(mut tags: Vec<Message>) -> Vec<Message> {
    tags.retain(|tag| !tag.body.starts_with(&[0xaf, 0]));
    for tag in tags.iter_mut().filter(|tag| tag.kind == kind::AUDIO) {
        let header = 0x00ff_f14c_4000_1ffc_u64 | (tag.body.len() as u64 + 5) << 13;
        tag.body
            .splice(2..2, header.to_be_bytes().into_iter().skip(1));
    }
    tags
}

/// Three MP3 frames in each message, like Flash Media Live Encoder.
fn three_at_once(tags: Vec<Message>) -> Vec<Message> {
    let (audio, mut joined): (Vec<_>, Vec<_>) =
        tags.into_iter().partition(|it| it.kind == kind::AUDIO);
    joined.extend(audio.chunks(3).map(|three| {
        let mut first = three[0].clone();
        first
            .body
            .extend(three[1..].iter().flat_map(|it| &it.body[1..]));
        first
    }));
    joined.sort_by_key(|tag| tag.time);
    joined
}

/// The legacy format for MP3 at 8 kHz.
fn format_14(mut tags: Vec<Message>) -> Vec<Message> {
    for tag in tags.iter_mut().filter(|tag| tag.kind == kind::AUDIO) {
        tag.body[0] = 0xe2;
    }
    tags
}

/// Writes `NAME.flv` as an unusual encoder would send it, and `NAME.source.flv` as FFmpeg does. Returns the names.
fn unusual_streams(served: &Served) -> Vec<&'static str> {
    let same: Change = |tags| tags;
    let both: Change = |tags| start_codes(no_configs(tags));
    let h264 = format!("{H264} -x264-params repeat-headers=1");
    let hevc = format!("{HEVC}:repeat-headers=1");
    let streams: [(&str, &str, &str, Change); 12] = [
        ("h264-bare-ac3", &h264, "-c:a ac3 -ac 6", no_configs),
        ("h264-annex-b", &h264, AAC, both),
        ("hevc-annex-b-eac3", &hevc, "-c:a eac3 -ar 44100", both),
        ("av1-bare", AV1, "-c:a libopus -ac 2", no_configs),
        ("vp9-bare", VP9, AAC, no_configs),
        ("adts", H264, AAC, adts),
        (
            "opus-surround",
            H264,
            "-c:a libopus -ac 6 -mapping_family 1",
            same,
        ),
        ("flac-24", H264, "-c:a flac -sample_fmt s32", same),
        (
            "mp3-vbr",
            H264,
            "-c:a libmp3lame -q:a 4 -ac 2 -ar 44100",
            same,
        ),
        ("mp3-mpeg-2", H264, "-c:a libmp3lame -ar 22050", same),
        (
            "mp3-joined",
            H264,
            "-c:a libmp3lame -ar 22050",
            three_at_once,
        ),
        ("mp3-mpeg-2.5", H264, "-c:a libmp3lame -ar 11025", format_14),
    ];
    let write = |(name, video, audio, change): (&'static str, &str, &str, Change)| {
        let source = format!("{name}.source.flv");
        served.make(
            Ffmpeg::Modern,
            &format!("{SOURCE} -t 3 {video} {audio} {source}"),
        );
        served.write_flv(&format!("{name}.flv"), &change(served.tags(&source)));
        name
    };
    streams.map(write).to_vec()
}

#[test]
fn unusual_framing_and_missing_configurations_reach_hls_and_mp4() {
    let served = Served::start();
    for name in unusual_streams(&served) {
        let source = play(served.at(&format!("{name}.source.flv")).to_str().unwrap());
        for url in served.packed(name) {
            let played = play(&url);
            assert_eq!(played.video, source.video, "{url}");
            assert!(
                agrees(&played.audio, &source.audio, 100),
                "{url}: {played:?} of {source:?}"
            );
        }
    }
}

mod needs_system {
    use super::*;

    const PLAYED: &str = "160x120+audio";

    #[weight(graphical)]
    #[test]
    fn the_table_of_the_manual_is_true_for_chromium() {
        let served = Served::start();
        let mut rows = table();
        // Whether Chromium decodes HEVC depends on the graphics card.
        rows.retain(|row| row.codec != "HEVC");
        let playlist = |row: &Row| {
            row.encode(&served);
            served.url(&format!("vod/{}/index.m3u8", row.name()))
        };
        let urls: Vec<_> = rows.iter().map(playlist).collect();
        for (row, played) in rows.iter().zip(in_chromium(&urls)) {
            let cell = ("hls.js in Chromium", played == PLAYED);
            assert!(row.cells.contains(&cell), "{}: {played}", row.codec);
        }
    }

    #[weight(graphical)]
    #[test]
    fn chromium_plays_unusual_framing_and_missing_configurations() {
        let served = Served::start();
        let names = unusual_streams(&served).into_iter();
        // Chromium decodes no AC-3.
        let urls = names
            .filter(|name| !name.ends_with("ac3"))
            .flat_map(|name| served.packed(name).into_iter().take(2));
        let urls: Vec<_> = urls.collect();
        for (played, url) in in_chromium(&urls).iter().zip(&urls) {
            assert_eq!(played, PLAYED, "{url}");
        }
    }
}
