//! Every case in every output, judged by FFmpeg against the source. The cases are published faster than they play.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Instant;

use selvage_cluster_tests::judge::playlist::Watch;
use selvage_cluster_tests::lab::{PLAYER, http, until_some};

use super::cases::{self, Case, RecordingCluster, publish};
use super::probe::{Track, probe};

/// Cases that are judged at a time.
const THREADS: usize = 8;

/// A player that keeps all segments of a playlist in a folder.
pub(super) struct Download {
    edge: SocketAddr,
    /// The path of the playlist's folder, and its name.
    path: (String, &'static str),
    folder: PathBuf,
    /// The lines of each segment, by its media sequence number.
    segments: BTreeMap<u64, String>,
    duration_ms: f64,
}

impl Download {
    pub(super) fn new(edge: SocketAddr, path: (String, &'static str), folder: PathBuf) -> Self {
        std::fs::create_dir_all(&folder).unwrap();
        Self {
            edge,
            path,
            folder,
            segments: BTreeMap::new(),
            duration_ms: 0.0,
        }
    }

    fn playlist(&self, name: &str) -> Option<String> {
        let (status, text) = http::get(self.edge, &format!("{}/{name}", self.path.0)).unwrap();
        (status == 200).then_some(text)
    }

    /// Downloads what is new. Returns the playlist.
    pub(super) fn reload(&mut self) -> Option<String> {
        let text = self.playlist(self.path.1)?;
        let save = |name: &str| {
            if !self.folder.join(name).exists() {
                let file = http::get_bytes(self.edge, &format!("{}/{name}", self.path.0));
                std::fs::write(self.folder.join(name), file.unwrap()).unwrap();
            }
        };
        let (mut number, mut seconds, mut lines) = (0, 0.0, String::new());
        for line in text.lines() {
            match line.split_once(':').unwrap_or((line, "")) {
                ("#EXT-X-MEDIA-SEQUENCE", value) => number = value.parse().unwrap(),
                ("#EXT-X-MAP", value) => {
                    save(value.split('"').nth(1).unwrap());
                    if !self.segments.values().any(|it| it.contains(line)) {
                        writeln!(lines, "{line}").unwrap();
                    }
                }
                ("#EXT-X-GAP" | "#EXT-X-DISCONTINUITY", _) => writeln!(lines, "{line}").unwrap(),
                ("#EXTINF", value) => seconds = value.trim_end_matches(',').parse().unwrap(),
                (name, _) if !name.starts_with('#') => {
                    save(name);
                    writeln!(lines, "#EXTINF:{seconds},\n{name}").unwrap();
                    if !self.segments.contains_key(&number) {
                        self.duration_ms += seconds * 1_000.0;
                        self.segments.insert(number, lines.clone());
                    }
                    (number, lines) = (number + 1, String::new());
                }
                _ => {}
            }
        }
        Some(text)
    }

    /// Writes one playlist with everything.
    pub(super) fn finish(self) -> PathBuf {
        let segments: String = self.segments.into_values().collect();
        let text = format!(
            "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:30\n{segments}#EXT-X-ENDLIST\n"
        );
        std::fs::write(self.folder.join("all.m3u8"), text).unwrap();
        self.folder.join("all.m3u8")
    }
}

/// Publishes a case while a player follows its playlists. Returns the rules that playlists broke.
fn live(edge: SocketAddr, case: &Case, folder: &Path) -> Vec<String> {
    let path = (format!("/live/{}", case.name), "live.m3u8");
    let mut download = Download::new(edge, path, folder.join("live"));
    let mut watches = [(); 2].map(|()| Watch::of_imperfect_encoder());
    let mut reload = |download: &mut Download| {
        let lists = [download.reload()?, download.playlist("low.m3u8")?];
        for (watch, list) in watches.iter_mut().zip(&lists) {
            watch.see(list, Instant::now());
            watch.rest();
        }
        Some(lists.iter().all(|list| list.ends_with("#EXT-X-ENDLIST\n")))
    };
    let (mut reached, edges) = (0, [edge]);
    let mut subscribe = cases::subscriber(&edges, case);
    publish(edge, case, |sent| {
        subscribe(sent);
        // No segment may leave the playlist unseen. The first playlist waits for announced tracks.
        until_some("the playlist follows the publisher", PLAYER, || {
            let lag_ms = if download.segments.is_empty() {
                11_000.0
            } else {
                7_000.0
            };
            let is_near = download.duration_ms + lag_ms >= reached as f64;
            is_near
                .then_some(())
                .or_else(|| reload(&mut download).and(None))
        });
        reached = sent.sent;
    });
    until_some("the playlist ends", PLAYER, || {
        reload(&mut download).filter(|ended| *ended)
    });
    let broken = watches.iter().flat_map(|it| it.broken().first().cloned());
    download.finish();
    broken.collect()
}

pub(super) fn until_complete(edge: SocketAddr, stream: &str) {
    until_some("the recording is complete", PLAYER, || {
        let (_, list) = http::get(edge, &format!("/recordings/{stream}/index.m3u8")).unwrap();
        list.contains("#EXT-X-ENDLIST").then_some(())
    });
}

/// The HLS, MP4 and FLV of a recording or a VOD file.
fn stored(edge: SocketAddr, stream: &str, folder: &Path) -> [PathBuf; 3] {
    let path = (format!("/recordings/{stream}"), "index.m3u8");
    let mut download = Download::new(edge, path, folder.to_owned());
    until_complete(edge, stream);
    download.reload().unwrap();
    let [mp4, flv] = ["mp4", "flv"].map(|ending| {
        let path = folder.join(format!("file.{ending}"));
        let file = http::get_bytes(edge, &format!("/recordings/{stream}.{ending}"));
        std::fs::write(&path, file.unwrap()).unwrap();
        path
    });
    [download.finish(), mp4, flv]
}

pub(super) fn folder(setup: &RecordingCluster, case: &Case) -> PathBuf {
    setup.folder.path().join(".outputs").join(case.name)
}

/// Publishes a case. Returns the rules that playlists broke.
pub(super) fn follow(setup: &RecordingCluster, case: &Case) -> Vec<String> {
    live(setup.edge, case, &folder(setup, case))
}

fn judge(setup: &RecordingCluster, case: &Case) -> Vec<String> {
    let (edge, name, folder) = (setup.edge, case.name, folder(setup, case));
    let (live, mut faults) = (folder.join("live/all.m3u8"), Vec::new());
    let recorded = stored(edge, &format!("live/{name}"), &folder.join("recorded"));
    let vod = stored(edge, &format!("vod/{name}"), &folder.join("vod"));
    let (source, mut encoder) = (folder.join("source.flv"), case.encoder.clone().corrected());
    std::fs::write(&source, encoder.file()).unwrap();
    let whole = probe(&source);
    let mut carried = whole.clone();
    let has_sets_apart = name.ends_with("-apart");
    if has_sets_apart {
        encoder.all.retain(|it| !it.lacks_picture());
        std::fs::write(&source, encoder.file()).unwrap();
        carried = probe(&source);
    }
    if name == "every-frame-marked-as-key" {
        let list = std::fs::read_to_string(&live).unwrap();
        if list
            .split("#EXTINF:")
            .nth(1)
            .is_none_or(|it| !it.starts_with("4."))
        {
            faults.push(format!(
                "the first segment does not end at the second key frame: {list}"
            ));
        }
    }
    let mut in_hls = carried.clone();
    if name == "audio-pauses-with-delay" {
        // Silence has taken the place of the late frame.
        in_hls.tracks[1].remove_last_before(3_000.0);
    }
    assert!(whole.tracks.iter().any(Track::has_frames), "{name}");
    if name == "g711-audio" {
        (carried.tracks[1], in_hls.tracks[1]) = Default::default();
    }
    for output in [live].into_iter().chain(recorded).chain(vod) {
        let is_flv = output.extension().is_some_and(|it| it == "flv");
        let is_hls = output.ends_with("all.m3u8");
        let source = match (is_flv, is_hls) {
            (true, _) => &whole,
            (_, true) => &in_hls,
            _ => &carried,
        };
        let is_converted =
            name == "annex-b" && !is_flv || is_hls && (name == "mp3-audio" || has_sets_apart);
        let mut probed = probe(&output);
        // Browsers stall in a pause of audio, or close it. So HLS and MP4 have silence there.
        let is_paused = name.starts_with("audio-pauses") || name.starts_with("audio-ends");
        if is_paused && is_hls && probed.longest_without_audio_ms() > 600.0 {
            faults.push(format!("{}: silence is missing", output.display()));
        }
        if !is_flv && (is_paused || ["audio-3s-ahead", "runs-of-2s"].contains(&name)) {
            probed.remove_silence(source);
        }
        if name == "audio-stamped-3s-ahead" && output.ends_with("live/all.m3u8") {
            // The last segment has the rest of the audio, but must not exceed the target duration.
            probed.duration_ms += 2_500.0;
        }
        if let Err(fault) = probed.matches(source, &case.encoder.steps, is_converted) {
            faults.push(format!(
                "{}: {fault}",
                output.strip_prefix(&folder).unwrap().display()
            ));
        }
    }
    faults
}

/// Runs a step for all cases. Returns its faults.
pub(super) fn for_all(
    setup: &RecordingCluster,
    cases: &[Case],
    step: impl Fn(&RecordingCluster, &Case) -> Vec<String> + Sync,
) -> Vec<String> {
    let named = |case: &Case| {
        let (name, faults) = (case.name, step(setup, case));
        faults
            .into_iter()
            .map(move |fault| format!("{name}: {fault}"))
    };
    let run = |cases: &[Case]| cases.iter().flat_map(named).collect::<Vec<_>>();
    std::thread::scope(|scope| {
        let shares = cases.chunks(cases.len().div_ceil(THREADS));
        let threads: Vec<_> = shares.map(|cases| scope.spawn(|| run(cases))).collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    })
}

#[weight(heavy)]
#[test]
fn every_case_has_all_its_frames_at_their_times_in_every_output() {
    let mut cases = cases::of_sources();
    cases.extend(cases::of_rtmp());
    // RTMP has no counters.
    cases.retain(|it| !it.name.starts_with("counters-"));
    let setup = RecordingCluster::start(&cases, "");
    let faults = [follow, judge]
        .map(|step| for_all(&setup, &cases, step))
        .concat();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
