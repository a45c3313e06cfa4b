//! Renditions look like their sources, and playlists describe them.

use std::net::SocketAddr;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::jobs::with;
use selvage_cluster_tests::lab::live::is_picture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder, program};
use selvage_cluster_tests::lab::playlists::{segments, variants};
use selvage_cluster_tests::lab::raw::{Message, Raw};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http, until, until_ok, until_some};

const RULE: &str = "transcodes = 20\n[[renditions]]\nname = 'all'\nstreams = 'live/*'\n\
    transcode = [{ name = 'low', height = 72, bitrate = '200k' }]\n";

/// SEI with the text "Hi" in the channel CC1, and a control code of CC3.
const CAPTIONS: &[u8] =
    b"\0\0\0\x18\x06\x04\x14\xb5\0\x31GA94\x03\x43\xff\xfc\x94\x25\xfc\xc8\xe9\xfd\x15\x20\xff\x80";

/// SEI that rotates by 90 degrees. FFmpeg's filter `h264_metadata` cannot add it: from the second key frame on, the filter puts
/// it after the slice, where decoders ignore it.
const ROTATION: &[u8] = b"\0\0\0\x07\x06\x2f\x03\x08\0\x09\x80";

/// A source, and what its rendition must be.
struct Case {
    name: &'static str,
    /// Filters for a grey frame, and further arguments of the encoder.
    source: &'static str,
    /// In the multivariant playlist, in this order.
    listed: &'static [&'static str],
    /// In FFmpeg's description of the rendition and of its frames.
    shown: &'static [&'static str],
}

const CASES: [Case; 8] = [
    Case {
        name: "anamorphic",
        source: "scale=180:144,setdar=16/9",
        listed: &[
            "=256x144",
            "VIDEO-RANGE=SDR,CLOSED-CAPTIONS=NONE",
            "=128x72",
        ],
        shown: &["128x72 [SAR 1:1 DAR 16:9]", "stdev:[0.0 "],
    },
    Case {
        name: "interlaced",
        // The second field is white. Scaling would mix it into the first one.
        source: r"scale=128:96,geq=lum=if(mod(Y\,2)\,235\,16):cb=128:cr=128,setfield=tff -flags +ildct",
        listed: &["=128x96", "=96x72"],
        shown: &["progressive", "mean:[18 128 128]"],
    },
    Case {
        name: "full-range",
        source: "scale=128:96,geq=lum=0:cb=128:cr=128 -color_range pc",
        listed: &["=96x72"],
        shown: &["mean:[16 128 128]"],
    },
    Case {
        name: "hdr",
        source: "scale=128:96,format=yuv422p10le -colorspace bt2020nc -color_primaries bt2020 -color_trc smpte2084",
        listed: &["VIDEO-RANGE=PQ", "=96x72", "VIDEO-RANGE=PQ"],
        shown: &["(High)", "yuv420p(tv, bt2020nc/bt2020/smpte2084"],
    },
    Case {
        name: "hd-without-colours",
        source: "scale=960:720,setsar=1",
        listed: &["=96x72"],
        shown: &["yuv420p(tv, bt709"],
    },
    Case {
        name: "odd-portrait",
        source: "scale=91:161,format=yuv444p,setsar=1,fps=30000/1001",
        listed: &["=91x161,FRAME-RATE=29.9", "=72x128,FRAME-RATE=29.9"],
        shown: &["72x128 [SAR 1:1", "stdev:[0.0 "],
    },
    Case {
        name: "rotated",
        source: "scale=128:96",
        listed: &["=128x96", "=96x72"],
        shown: &["rotation of 90.00 degrees", "stdev:[0.0 "],
    },
    Case {
        name: "captions",
        source: "scale=128:96,setfield=tff -flags +ildct",
        listed: &[
            "INSTREAM-ID=\"CC1\"",
            "INSTREAM-ID=\"CC3\"",
            "CAPTIONS=\"captions\"",
            "CAPTIONS=\"captions\"",
        ],
        shown: &["A/53 closed captions (9 bytes)"],
    },
];

/// Encodes `seconds` of video that starts at second `from`, with a key frame every 2 s.
fn encode(folder: &Path, source: &str, (from, seconds): (u32, u32)) -> Vec<Message> {
    let file = folder.join("source.flv");
    let input = format!("-y -f lavfi -i color=gray:s=64x48:r=5:d={seconds}");
    let x264 = "-c:v libx264 -preset ultrafast -force_key_frames expr:gte(t,2*n_forced)";
    let arguments = format!("{input} -vf {source} {x264} {}", file.display());
    encoder(Ffmpeg::Legacy, &arguments)
        .wait(PLAYER)
        .well("ffmpeg");
    let mut all = tags(&std::fs::read(file).unwrap());
    // The last tag ends the sequence.
    all.pop();
    all.iter_mut().for_each(|it| it.time += from * 1_000);
    all
}

/// A publisher that sends as much as a test tells it to.
struct Publisher(Raw, u32);

impl Publisher {
    fn start(edge: SocketAddr, name: &str) -> Self {
        let mut raw = Raw::connect(edge, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        raw.publish(stream, name).unwrap();
        Self(raw, stream)
    }

    fn send(&mut self, messages: &[Message]) {
        for it in messages {
            self.0.send(it.kind, self.1, it.time, &it.body).unwrap();
        }
    }
}

/// What FFmpeg says about a segment.
fn describe(site: &Cluster, folder: &str, number: u64) -> String {
    let edge = site.public(0);
    let segment = until_some("the segment is there", PLAYER, || {
        segments(edge, folder).remove(&number)
    });
    let files = [segment.init, segment.name];
    let files = files.map(|it| http::get_bytes(edge, &format!("{folder}{it}")).unwrap());
    let file = site.folder.path().join("segment.mp4");
    std::fs::write(&file, files.concat()).unwrap();
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg.args(["-nostdin", "-noautorotate", "-i"]).arg(file);
    // Full range becomes limited range, so only a wrong flag changes the values.
    ffmpeg.args([
        "-vf",
        "scale=out_range=tv,format=yuv420p,showinfo",
        "-f",
        "null",
        "-",
    ]);
    Process::spawn("ffmpeg", &ffmpeg)
        .wait(PLAYER)
        .well("ffmpeg")
        .stderr
}

fn until_listed(edge: SocketAddr, name: &str, listed: &[&str]) {
    until_ok(PLAYER, || {
        let (playlist, _) = variants(edge, &format!("live/{name}"), 2);
        let rest = listed
            .iter()
            .try_fold(&*playlist, |rest, it| Some(rest.split_once(it)?.1));
        rest.map(drop)
            .ok_or(format!("{name} lacks {listed:?}: {playlist}"))
    });
}

fn newest(edge: SocketAddr, folder: &str) -> u64 {
    until_some("it has a segment", PLAYER, || {
        segments(edge, folder).into_keys().last()
    })
}

fn renditions_look_like_their_sources(ffmpeg: Ffmpeg) {
    // Each source is sent at once, before its first viewer comes. An origin with many streams would keep only the last segment.
    let site = Cluster::plan(1, 1)
        .origin_keys("limits.many_streams = 100")
        .start_with(&(with(ffmpeg) + RULE));
    let (edge, mut faults) = (site.public(0), Vec::new());
    for case in &CASES {
        let mut messages = encode(site.folder.path(), case.source, (0, 6));
        for frame in messages.iter_mut().filter(|it| is_picture(it)) {
            let is_key = frame.body[0] >> 4 == 1;
            let sei = match case.name {
                "captions" => CAPTIONS,
                "rotated" if is_key => ROTATION,
                _ => continue,
            };
            frame.body.splice(5..5, sei.iter().copied());
        }
        let mut publisher = Publisher::start(edge, case.name);
        publisher.send(&messages);
        let folder = format!("/live/{}/@low/", case.name);
        let first = until_some("it has a segment", PLAYER, || {
            segments(edge, &folder).into_keys().next()
        });
        for number in [first, first + 1] {
            let shown = describe(&site, &folder, number);
            if let Some(missing) = case.shown.iter().find(|it| !shown.contains(**it)) {
                faults.push(format!("{} lacks {missing}: {shown}", case.name));
            }
        }
        until_listed(edge, case.name, case.listed);
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));

    // A phone is turned, and a channel changes from 16:9 to 4:3. No frame is lost at a change.
    let (mut publisher, folder) = (Publisher::start(edge, "changes"), "/live/changes/@low/");
    let mut first = None;
    for (index, (source, sizes)) in (0..).zip([
        ("scale=160:90,setsar=1", ["160x90", "128x72"]),
        ("scale=90:160,setsar=1", ["90x160", "72x128"]),
        ("scale=180:144,setdar=16/9", ["256x144", "128x72"]),
        ("scale=180:144,setdar=4/3", ["192x144", "96x72"]),
    ]) {
        publisher.send(&encode(site.folder.path(), source, (6 * index, 6)));
        until_listed(edge, "changes", &sizes);
        let oldest = || segments(edge, "/live/changes/").into_keys().next().unwrap();
        let number = *first.get_or_insert_with(oldest) + 3 * u64::from(index);
        let shown = describe(&site, folder, number);
        assert_eq!(
            shown.matches(&format!(" s:{} ", sizes[1])).count(),
            10,
            "{shown}"
        );
        if index > 0 {
            let before = describe(&site, folder, number - 1);
            assert_eq!(before.matches("stdev:[0.0 ").count(), 10, "{before}");
        }
    }
    assert!(
        site.jobs("all")
            .unwrap()
            .iter()
            .all(|it| it["failures"] == 0)
    );
}

#[test]
fn renditions_of_ffmpeg_5_look_like_their_sources() {
    renditions_look_like_their_sources(Ffmpeg::Legacy);
}

#[test]
fn renditions_of_ffmpeg_9_look_like_their_sources() {
    renditions_look_like_their_sources(Ffmpeg::Modern);
}

#[test]
fn a_report_does_not_run_ahead_of_a_stalled_ffmpeg() {
    let site = Cluster::plan(1, 1).start_with(&(with(Ffmpeg::Legacy) + RULE));
    let (edge, messages) = (
        site.public(0),
        encode(site.folder.path(), "scale=128:96", (0, 12)),
    );
    let (early, late) = messages.split_at(messages.len() / 2);
    let mut publisher = Publisher::start(edge, "a");
    publisher.send(early);
    let before = newest(edge, "/live/a/@low/");
    let child = Pid::from_raw(site.children().into_keys().next().unwrap()).unwrap();
    kill_process(child, Signal::STOP).unwrap();
    publisher.send(late);
    until("the source goes on", PLAYER, || {
        newest(edge, "/live/a/") >= before + 3
    });
    let (_, low) = http::get(edge, "/live/a/low.m3u8").unwrap();
    let (_, report) = low
        .split_once("URI=\"@low/low.m3u8\",LAST-MSN=")
        .expect(&low);
    let (number, part) = report.trim().split_once(",LAST-PART=").unwrap();
    assert!(number.parse::<u64>().unwrap() <= before + 2, "{low}");
    let path = format!("/live/a/@low/low.m3u8?_HLS_msn={number}&_HLS_part={part}");
    assert_eq!(http::get(edge, &path).unwrap().0, 200);
}
