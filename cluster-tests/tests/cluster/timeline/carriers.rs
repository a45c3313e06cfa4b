//! The cases of the matrix over SRT, RTSP, HLS and WHIP.
//!
//! Every output is made of the frames and times that a recording has, and the matrix over RTMP has FFmpeg judge those outputs. So
//! these tests compare the recording of each case with its source, within the same tolerances.
//!
//! The muxers and servers here share no code with the server's demuxers. The clock of each protocol wraps where that of RTMP
//! does. Continuity counters and RTP sequence numbers wrap in every case.

pub(super) mod caller;
mod camera;
mod packager;
mod transport;
mod whip;

use std::fmt::Write as _;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use selvage_cluster_tests::lab::{PLAYER, http, ports, until_ok};

use super::cases::{self, Case, RecordingCluster};
use super::encoder::{Encoder, Sent};
use super::matrix::for_all;
use super::probe::Probed;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Carrier {
    Srt,
    Rtsp,
    Hls,
}

use Carrier::{Hls, Rtsp, Srt};

/// The cases that a protocol cannot express.
const INEXPRESSIBLE: [(&str, &[Carrier]); 9] = [
    // Start codes are a fault only in RTMP.
    ("annex-b", &[Srt, Rtsp, Hls]),
    // Only RTMP publishes several video tracks.
    ("two-video-tracks", &[Srt, Rtsp, Hls]),
    // MPEG-TS has no stream type for G.711.
    ("g711-audio", &[Srt, Hls]),
    // RTSP pulls take AAC and G.711.
    ("mp3-audio", &[Rtsp]),
    // RTSP announces all tracks at the start.
    ("audio-2s-late-unannounced", &[Rtsp]),
    ("video-2s-late-unannounced", &[Rtsp]),
    // A pull connects again when a track has stopped for 10 s. The tests of pulls show that.
    ("audio-ends-for-good", &[Rtsp, Hls]),
    ("video-ends-for-good", &[Rtsp, Hls]),
    // Only the media sequence of HLS has more than 32 bits.
    ("counters-pass-32-bits", &[Srt, Rtsp]),
];

/// A pull takes as long as its source plays.
const LONGEST_CASE: Duration = Duration::from_secs(25);

fn cases_of(carrier: Carrier) -> Vec<Case> {
    let is_inexpressible = |case: &Case| {
        let mut rows = INEXPRESSIBLE.iter();
        rows.any(|(name, carriers)| *name == case.name && carriers.contains(&carrier))
    };
    let mut cases = cases::of_sources();
    cases.retain(|case| !is_inexpressible(case));
    cases
}

/// A timestamp in the ticks of a clock, which pass 0 when the 32 bits of RTMP wrap.
fn ticks(stamped: i64, rate: i64) -> i64 {
    let ms = (stamped + (1 << 31)).rem_euclid(1 << 32) - (1 << 31);
    (ms * rate + 500).div_euclid(1_000)
}

/// When a frame is presented, by the encoder's clock.
fn presented(sent: &Sent) -> i64 {
    sent.stamped + i64::from(if sent.kind == VIDEO { sent.body[4] } else { 0 })
}

/// The object type, the sample rate and the channels of AAC, as its configuration has them.
fn aac_config(encoder: &Encoder) -> Option<[u8; 2]> {
    let mut bodies = encoder.all.iter().filter(|it| it.kind == AUDIO);
    bodies.find_map(|it| it.body.strip_prefix(&[0xaf, 0])?.first_chunk().copied())
}

/// Serves each connection in a thread, until the test ends.
fn serve(handle: impl Fn(TcpStream) + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind(ports::any()).unwrap();
    let (addr, handle) = (listener.local_addr().unwrap(), Arc::new(handle));
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let handle = handle.clone();
            std::thread::spawn(move || handle(socket));
        }
    });
    addr
}

/// A cluster that pulls each case from the URL with its name after `prefix`.
fn pulling(cases: &[Case], prefix: &str, suffix: &str) -> RecordingCluster {
    let mut rules = String::new();
    for Case { name, encoder } in cases {
        let is_other = encoder.frames(AUDIO).any(|it| it.body[0] != 0xaf);
        let rule = format!("streams = 'live/{name}'\nurl = '{prefix}/{name}{suffix}'");
        writeln!(rules, "[[pull]]\n{rule}\ncopy_audio = {is_other}").unwrap();
    }
    RecordingCluster::start(&[], &rules)
}

fn compare(recorded: &Encoder, case: &Case) -> Result<(), String> {
    let mut source = case.encoder.clone();
    source.all.retain(|it| !it.lacks_picture());
    let has = |kind| source.frames(kind).next().is_some();
    if has(VIDEO) && recorded.parameter_sets() != source.parameter_sets()
        || has(AUDIO) && aac_config(recorded) != aac_config(&source)
    {
        return Err("a codec configuration differs".to_owned());
    }
    Probed::of(recorded).matches(&Probed::of(&source), &source.steps, false)
}

#[track_caller]
fn judge(setup: &RecordingCluster, cases: &[Case]) {
    let (mut waiting, mut faults): (Vec<&Case>, _) = (cases.iter().collect(), Vec::new());
    until_ok(PLAYER + LONGEST_CASE, || {
        while let Some(case) = waiting.last() {
            let path = format!("/recordings/live/{}", case.name);
            let (_, list) = http::get(setup.edge, &format!("{path}/index.m3u8")).unwrap();
            if !list.contains("#EXT-X-ENDLIST") {
                return Err(format!("{path} is not complete: {list}\n{faults:#?}"));
            }
            let file = http::get_bytes(setup.edge, &format!("{path}.flv")).unwrap();
            let fault = compare(&Encoder::of(&file), case).err();
            faults.extend(fault.map(|fault| format!("{}: {fault}", case.name)));
            waiting.pop();
        }
        Ok(())
    });
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_case_has_all_its_frames_at_their_times_over_srt() {
    let (cases, mut setup) = (cases_of(Srt), RecordingCluster::start(&[], ""));
    let edge = setup.srt();
    let faults = for_all(&setup, &cases, |_, case| {
        Vec::from_iter(caller::publish(edge, case).err())
    });
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    judge(&setup, &cases);
}

#[weight(alone)]
#[test]
fn every_case_has_all_its_frames_at_their_times_over_rtsp() {
    let (mut cases, camera) = (cases_of(Rtsp), camera::start(cases_of(Rtsp)));
    // A pull joins a running camera as a viewer does: audio begins 200 ms before the key frame.
    for case in cases
        .iter_mut()
        .filter(|it| it.name == "first-key-frame-late")
    {
        case.encoder = case.encoder.clone().without(AUDIO, 0..3_823);
    }
    judge(&pulling(&cases, &format!("rtsp://{camera}"), ""), &cases);
}

#[test]
fn every_case_has_all_its_frames_at_their_times_over_hls() {
    let cases = cases_of(Hls);
    let prefix = format!("http://{}", packager::start(&cases));
    judge(&pulling(&cases, &prefix, "/index.m3u8"), &cases);
}

#[weight(alone)]
#[test]
fn the_video_of_every_case_has_all_its_frames_at_their_times_over_whip() {
    // WHIP has RTP, as RTSP has.
    let mut cases = cases_of(Rtsp);
    cases.retain(|it| it.encoder.frames(VIDEO).next().is_some() && !it.name.contains("audio"));
    for case in &mut cases {
        case.encoder.all.retain(|it| it.kind == VIDEO);
    }
    let setup = RecordingCluster::start(&[], "");
    std::thread::scope(|scope| {
        for case in &cases {
            scope.spawn(|| whip::publish(setup.edge, case));
        }
    });
    judge(&setup, &cases);
}
