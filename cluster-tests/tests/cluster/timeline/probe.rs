//! FFmpeg as the judge of an output.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use selvage_cluster_tests::lab::{PLAYER, Process};
use serde_json::Value;

use super::encoder::Encoder;

/// By how much audio and video may be out of sync, in milliseconds.
const SYNC_MS: f64 = 25.0;

/// One video frame of the cases.
const FRAME_MS: f64 = 100.0;

/// What FFmpeg finds in the first video track and the first audio track.
#[derive(Clone, Debug)]
pub(super) struct Probed {
    pub(super) tracks: [Track; 2],
    pub(super) duration_ms: f64,
    complaints: String,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Track {
    /// Presentation times in milliseconds, and hashes.
    packets: Vec<(f64, String)>,
    pub(super) decoded: usize,
}

impl Track {
    pub(super) const fn has_frames(&self) -> bool {
        self.decoded > 0
    }

    pub(super) fn remove_last_before(&mut self, ms: f64) {
        let count = self.packets.partition_point(|(time, _)| *time < ms);
        self.packets.remove(count - 1);
        self.decoded -= 1;
    }
}

pub(super) fn probe(file: &Path) -> Probed {
    let mut ffprobe = program("ffprobe", "ffmpeg");
    let entries = "packet=stream_index,pts_time,data_hash:format=duration:stream=index,codec_type,nb_read_frames";
    ffprobe.args([
        "-v",
        "error",
        "-of",
        "json",
        "-count_frames",
        "-show_data_hash",
        "crc32",
    ]);
    ffprobe.args(["-show_entries", entries]).arg(file);
    let done = Process::spawn("ffprobe", &ffprobe).wait(PLAYER);
    let json: Value = serde_json::from_str(&done.stdout).unwrap_or_default();
    let list = |name: &str| json[name].as_array().into_iter().flatten();
    let number = |value: &Value| value.as_str()?.parse::<f64>().ok();
    let track = |kind: &str| {
        let stream = list("streams").find(|it| it["codec_type"] == kind)?;
        let own = list("packets").filter(|it| it["stream_index"] == stream["index"]);
        let time = |it: &Value| number(&it["pts_time"]).unwrap_or(f64::NAN) * 1_000.0;
        Some(Track {
            packets: own
                .map(|it| (time(it), it["data_hash"].to_string()))
                .collect(),
            decoded: stream["nb_read_frames"].as_str()?.parse().ok()?,
        })
    };
    Probed {
        tracks: ["video", "audio"].map(|kind| track(kind).unwrap_or_default()),
        duration_ms: number(&json["format"]["duration"]).unwrap_or(f64::NAN) * 1_000.0,
        complaints: done.stderr,
    }
}

impl Probed {
    /// The H.264 and audio frames of an encoder at the times when they are due, without FFmpeg. A video frame counts by its
    /// slices, from the first key frame on: protocols differ in the other NAL units, and no decoder can use earlier frames.
    pub(super) fn of(encoder: &Encoder) -> Self {
        let hash = |data: &[u8]| {
            let mut hasher = DefaultHasher::new();
            data.hash(&mut hasher);
            hasher.finish().to_string()
        };
        let video = encoder.frames(VIDEO).skip_while(|it| it.body[0] != 0x17);
        let video = video.map(|it| {
            let mut slices = it.units();
            slices.retain(|unit| matches!(unit[0] & 31, 1..=5));
            let shift = i32::from_be_bytes([it.body[2], it.body[3], it.body[4], 0]) >> 8;
            let content = [&it.body[..1], &slices.concat()].concat();
            ((it.due + i64::from(shift)) as f64, hash(&content))
        });
        let audio = encoder.frames(AUDIO);
        let audio = audio.map(|it| (it.due as f64, hash(&it.body[1..])));
        let tracks = [video.collect(), audio.collect()].map(|packets: Vec<_>| Track {
            decoded: packets.len(),
            packets,
        });
        let mut this = Self {
            tracks,
            duration_ms: 0.0,
            complaints: String::new(),
        };
        this.duration_ms = this.length_ms();
        this
    }

    /// Leaves out audio frames that the source does not have.
    pub(super) fn remove_silence(&mut self, source: &Self) {
        let (own, source) = (&mut self.tracks[1], &source.tracks[1].packets);
        let before = own.packets.len();
        own.packets
            .retain(|(_, hash)| source.iter().any(|(_, known)| known == hash));
        own.decoded -= before - own.packets.len();
    }

    /// The longest time without an audio frame, from the first one to the last video frame.
    pub(super) fn longest_without_audio_ms(&self) -> f64 {
        let [video, audio] = &self.tracks;
        let times = audio.packets.iter().chain(video.packets.last());
        let steps = times.clone().zip(times.skip(1));
        steps.map(|(a, b)| b.0 - a.0).fold(0.0, f64::max)
    }

    fn first_ms(&self) -> f64 {
        let firsts = self.tracks.iter().filter_map(|it| it.packets.first());
        firsts.map(|(time, _)| *time).fold(f64::INFINITY, f64::min)
    }

    /// From the first frame to the end of the last one, which lasts as long as the one before.
    fn length_ms(&self) -> f64 {
        let ends = self.tracks.iter().filter_map(|track| {
            let [.., (before, _), (last, _)] = &track.packets[..] else {
                return None;
            };
            Some(2.0 * last - before)
        });
        ends.fold(0.0, f64::max) - self.first_ms()
    }

    /// Compares an output with its source. Around `steps` of the encoder's clock, frames may be out of sync.
    /// `is_converted` says that frames have other bytes.
    pub(super) fn matches(
        &self,
        source: &Self,
        steps: &[i64],
        is_converted: bool,
    ) -> Result<(), String> {
        if !self.complaints.is_empty() && (is_converted || source.complaints.is_empty()) {
            return Err(format!("FFmpeg says: {}", self.complaints));
        }
        let shift = self.first_ms() - source.first_ms();
        // The time of each frame in the source, and its error in the output.
        let mut errors: [Vec<(f64, f64)>; 2] = Default::default();
        for (index, kind) in ["video", "audio"].into_iter().enumerate() {
            let (own, source) = (&self.tracks[index], &source.tracks[index]);
            let counts = [own, source].map(|it| (it.packets.len(), it.decoded));
            if counts[0] != counts[1] {
                return Err(format!(
                    "{kind} has {:?} packets and frames, not {:?}",
                    counts[0], counts[1]
                ));
            }
            for ((time, hash), (due, expected)) in own.packets.iter().zip(&source.packets) {
                let error = time - shift - due;
                if hash != expected && !is_converted {
                    return Err(format!("{kind} has another frame at {due} ms"));
                }
                if error.is_nan() || error.abs() > FRAME_MS + SYNC_MS {
                    return Err(format!("{kind} at {due} ms is {error} ms late"));
                }
                errors[index].push((*due, error));
            }
        }
        let is_at_step = |due: f64| steps.iter().any(|at| (due - *at as f64).abs() < 300.0);
        for (due, error) in errors[0].iter().filter(|(due, _)| !is_at_step(*due)) {
            let audio = errors[1]
                .iter()
                .find(|(at, _)| at >= due)
                .or(errors[1].last());
            if let Some((_, other)) = audio.filter(|(_, other)| (error - other).abs() > SYNC_MS) {
                return Err(format!(
                    "at {due} ms video is {error} ms late, and audio {other} ms"
                ));
            }
        }
        match (self.duration_ms - source.length_ms()).abs() <= FRAME_MS + SYNC_MS {
            true => Ok(()),
            false => Err(format!(
                "it lasts {} ms, not {}",
                self.duration_ms,
                source.length_ms()
            )),
        }
    }
}
