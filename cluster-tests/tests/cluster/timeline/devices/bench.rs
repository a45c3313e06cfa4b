//! Publishes transport streams at a cluster that records and pushes them, and compares all outputs with FFmpeg's reading of the input.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::{Cluster, PLAYER, http, until};

use crate::timeline::carriers::caller;
use crate::timeline::cases::RecordingCluster;
use crate::timeline::matrix::{Download, until_complete};

const PACKET: usize = 188;

pub(super) struct Input {
    /// The name of the stream below `live`.
    name: String,
    bytes: Vec<u8>,
    /// The stream in which FFmpeg finds the expected frames.
    reference: Vec<u8>,
    /// The code of a problem for which the sender waits before it hangs up.
    awaited: Option<&'static str>,
}

pub(super) struct Bench {
    site: Cluster,
    srt: SocketAddr,
    destination: RecordingCluster,
}

/// The decoded video frames, and the packets of the first audio track: the time of each in seconds, and its checksum.
type Frames = [Vec<(f64, String)>; 2];

impl Input {
    pub(super) fn new(name: &str, bytes: Vec<u8>) -> Self {
        let (name, awaited) = (format!("rec-{name}"), None);
        Self {
            name,
            reference: bytes.clone(),
            bytes,
            awaited,
        }
    }

    pub(super) fn with_frames_of(self, reference: Vec<u8>) -> Self {
        Self { reference, ..self }
    }

    pub(super) fn awaiting(self, code: &'static str) -> Self {
        Self {
            awaited: Some(code),
            ..self
        }
    }

    /// The packets, each with the time of the last PCR since the first one.
    fn packets(&self) -> impl Iterator<Item = (Duration, &[u8])> {
        let (mut first, mut time) = (None, Duration::ZERO);
        self.bytes.chunks(PACKET).map(move |it| {
            if it[3] & 0x20 != 0 && it[4] >= 7 && it[5] & 0x10 != 0 {
                let ticks = it[6..11]
                    .iter()
                    .fold(0, |all, byte| all << 8 | u64::from(*byte))
                    >> 7;
                let since = ticks.wrapping_sub(*first.get_or_insert(ticks)) % (1 << 33);
                time = Duration::from_millis(since / 90);
            }
            (time, it)
        })
    }

    /// The sender waits here for the push, which begins at the newest key frame: just before the second sequence parameter set.
    fn last_chance(&self) -> Duration {
        let has_set = |packet: &[u8]| packet.windows(4).any(|it| it == [0, 0, 1, 0x67]);
        let second = self.packets().filter(|it| has_set(it.1)).nth(1);
        second
            .or(self.packets().last())
            .unwrap()
            .0
            .saturating_sub(Duration::from_millis(100))
    }
}

fn frames(file: &Path, is_aac: bool) -> Frames {
    let filter = if is_aac { "-bsf:a aac_adtstoasc" } else { "" };
    let maps = "-map 0:v:0? -map 0:a:u:? -fps_mode passthrough -enc_time_base:v 1/1000 -c:a copy";
    let line = format!(
        "-analyzeduration 20M -i {} {maps} {filter} -f framecrc -",
        file.display()
    );
    let text = encoder(Ffmpeg::Modern, &line).wait(PLAYER).stdout;
    ["video", "audio"].map(|kind| {
        let header = |it: &str| {
            Some(
                it.strip_prefix("#media_type ")?
                    .strip_suffix(kind)?
                    .replace(": ", ""),
            )
        };
        let Some(index) = text.lines().find_map(header) else {
            return Vec::new();
        };
        let rate = text
            .lines()
            .find_map(|it| it.strip_prefix(&format!("#tb {index}: 1/")));
        let rate: f64 = rate.unwrap().parse().unwrap();
        let rows = text
            .lines()
            .map(|it| it.split(',').map(str::trim).collect::<Vec<_>>());
        let own = rows.filter(|it| it[0] == index);
        own.map(|it| (it[2].parse::<f64>().unwrap() / rate, it[5].to_owned()))
            .collect()
    })
}

/// The indices of the expected frames that are not found in their order. Outputs may add silence.
fn missing(expected: &[(f64, String)], found: &[(f64, String)]) -> Vec<usize> {
    let mut rest = found;
    let mut is_found = |frame: &(f64, String)| {
        let at = rest.iter().position(|it| it.1 == frame.1);
        at.inspect(|at| rest = &rest[at + 1..]).is_some()
    };
    (0..expected.len())
        .filter(|it| !is_found(&expected[*it]))
        .collect()
}

impl Bench {
    pub(super) fn start(inputs: &[Input]) -> Self {
        let destination = RecordingCluster::start(&[], "");
        let mut tables = "[jobs]\nffmpeg = '/absent'\n[play]\nrepublish_wait = '1s'\n".to_owned();
        for Input { name, .. } in inputs {
            let url = format!("rtmp://{}/live/{name}", destination.edge);
            writeln!(
                tables,
                "[[push]]\nname = '{name}'\nstreams = 'live/{name}'\nurl = '{url}'"
            )
            .unwrap();
        }
        let site = Cluster::plan(1, 1).start_with(&tables);
        let srt = site.srt(0);
        Self {
            site,
            srt,
            destination,
        }
    }

    pub(super) fn edge(&self) -> SocketAddr {
        self.site.public(0)
    }

    /// The log lines of the problems that a stream and its push have had.
    fn problems(&self, name: &str, code: &str) -> Vec<String> {
        let (log, parts) = (
            self.site.edges[0].process.stderr(),
            [
                format!("problem begins code={code:?}"),
                format!("live/{name}"),
            ],
        );
        let is_own = |line: &&str| {
            line.contains(&parts[0]) && line.split(['"', ' ']).any(|it| it == parts[1])
        };
        log.lines().filter(is_own).map(str::to_owned).collect()
    }

    /// Sends an input, and calls `look` again and again meanwhile.
    fn publish(&self, input: &Input, mut look: impl FnMut()) {
        let (name, mut packets) = (&input.name, input.packets().peekable());
        let mut pause = Some(input.last_chance());
        let (started, mut began) = (Instant::now(), Instant::now());
        let bursts = std::iter::from_fn(|| {
            assert!(
                started.elapsed() < PLAYER,
                "{name} waits in vain for its push or its problem"
            );
            let mut until = began.elapsed();
            if let Some(at) = pause.filter(|at| *at < until) {
                (until, began) = (at, Instant::now().checked_sub(at).unwrap());
                pause.take_if(|_| self.has_pushed(name));
            }
            let is_awaited = |code| self.problems(name, code).is_empty();
            if packets.peek().is_none() && !input.awaited.is_some_and(is_awaited) {
                return None;
            }
            let due = std::iter::from_fn(|| packets.next_if(|it| it.0 <= until));
            Some(due.flat_map(|it| it.1).copied().collect())
        });
        std::thread::scope(|scope| {
            let sender = scope.spawn(|| caller::send(self.srt, name, bursts).unwrap());
            until("the sender has finished", 2 * PLAYER, || {
                look();
                sender.is_finished()
            });
        });
    }

    fn has_pushed(&self, name: &str) -> bool {
        let (_, jobs) = self.site.api(0).ask("GET /jobs");
        let rules = jobs["rules"].as_array().into_iter().flatten();
        let mut own = rules.filter(|it| it["name"] == name);
        own.any(|it| it["jobs"][0]["state"] == "running")
    }

    /// Returns when all recordings are complete.
    pub(super) fn publish_all(&self, inputs: &[Input]) {
        std::thread::scope(|scope| {
            for input in inputs {
                scope.spawn(|| {
                    self.publish(input, || ());
                    until_complete(self.edge(), &format!("live/{}", input.name));
                });
            }
        });
    }

    /// Returns the tracks that lack frames in an output, unless a problem with one of the `excuses` names the track.
    pub(super) fn judge(&self, inputs: &[Input], excuses: &[&str]) -> Vec<String> {
        std::thread::scope(|scope| {
            let judge = |input| scope.spawn(move || self.judge_one(input, excuses));
            let threads: Vec<_> = inputs.iter().map(judge).collect();
            threads
                .into_iter()
                .flat_map(|it| it.join().unwrap())
                .collect()
        })
    }

    #[expect(
        clippy::print_stdout,
        reason = "the output of a failed test explains it"
    )]
    fn judge_one(&self, input: &Input, excuses: &[&str]) -> Vec<String> {
        let (name, edge) = (&input.name, self.edge());
        let (stream, folder) = (format!("live/{name}"), self.site.folder.path().join(name));
        let mut live = Download::new(
            edge,
            (format!("/{stream}"), "live.m3u8"),
            folder.join("live"),
        );
        self.publish(input, || drop(live.reload()));
        until("the playlist ends", PLAYER, || {
            live.reload()
                .is_some_and(|it| it.contains("#EXT-X-ENDLIST"))
        });
        let [recording, push] =
            [(edge, "own.flv"), (self.destination.edge, "pushed.flv")].map(|(edge, file)| {
                until_complete(edge, &stream);
                let bytes = http::get_bytes(edge, &format!("/recordings/{stream}.flv"));
                std::fs::write(folder.join(file), bytes.unwrap()).unwrap();
                folder.join(file)
            });
        let mut recorded = Download::new(
            edge,
            (format!("/recordings/{stream}"), "index.m3u8"),
            folder.join("recorded"),
        );
        recorded.reload().unwrap();
        std::fs::write(folder.join("input.ts"), &input.reference).unwrap();
        let is_aac = !name.contains("ac3");
        let expected = frames(&folder.join("input.ts"), is_aac);
        let counts = expected.each_ref().map(Vec::len);
        println!("{name}: FFmpeg finds {counts:?} frames");
        assert!(
            counts[0] >= 70 && (counts[1] >= 85 || name.contains("open-gop")),
            "{name}"
        );
        let outputs = [
            ("the recording", recording),
            ("recorded HLS", recorded.finish()),
            ("live HLS", live.finish()),
            ("the push", push),
        ];
        let (mut faults, first_key_frame) = (Vec::new(), expected[0][0].0);
        for (output, file) in outputs {
            let tracks = ["video", "audio"]
                .into_iter()
                .zip(&expected)
                .zip(frames(&file, is_aac));
            for ((track, expected), found) in tracks {
                let mut lost = missing(expected, &found);
                // A push begins at a key frame.
                lost.retain(|it| output != "the push" || expected[*it].0 >= first_key_frame);
                let mut problems = excuses.iter().flat_map(|code| self.problems(name, code));
                match problems.find(|it| it.split("remedy=").next().unwrap().contains(track)) {
                    _ if lost.is_empty() => {}
                    Some(problem) => println!(
                        "{name}: {output} lacks {} {track} frames: {problem}",
                        lost.len()
                    ),
                    None => faults.push(format!(
                        "{name}: {output} lacks {} of {} {track} frames, from {} to {}, and has {}",
                        lost.len(),
                        expected.len(),
                        lost[0],
                        lost[lost.len() - 1],
                        found.len()
                    )),
                }
            }
        }
        faults
    }
}
