//! Every case through a transcoder and through a push.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::api::TOKEN;
use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::playlists::segments;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use selvage_cluster_tests::lab::{Api, Cadence, PLAYER, http, ports, until, until_some};

use super::cases;
use super::cases::{Case, RecordingCluster, publish};
use super::matrix::{folder, until_complete};
use super::probe::probe;

/// How much faster than real time the cases are published.
const SPEED: u128 = 2;

/// Cases that are published at a time. Each has an FFmpeg.
const AT_ONCE: usize = 18;

/// Whether the worker has reported both jobs of a stream.
fn has_jobs(api: &Api, name: &str) -> bool {
    let (all, stream) = (api.ask("GET /jobs").1, format!("live/{name}"));
    let rules = all["rules"].as_array().into_iter().flatten();
    let jobs = rules.filter_map(|it| it["jobs"].as_array()).flatten();
    jobs.filter(|it| it["stream"] == stream && it["since"] != 0)
        .count()
        == 2
}

fn judge(
    setup: &RecordingCluster,
    api: &Api,
    destination: &RecordingCluster,
    case: &Case,
) -> Result<(), String> {
    let (name, edge) = (case.name, setup.edge);
    let has_video = case
        .encoder
        .all
        .iter()
        .any(|it| it.kind == VIDEO && it.is_frame());
    let folders = [format!("/live/{name}/"), format!("/live/{name}/@small/")];
    let (mut began, mut cadence) = (None, Cadence::every(Duration::from_millis(50)));
    let (last, edges) = (case.encoder.all.last().unwrap(), [edge]);
    let mut subscribe = cases::subscriber(&edges, case);
    publish(edge, case, |sent| {
        // A push of a stream without key frames begins with the next frame, so it must not miss all of a short stream.
        let began = *began.get_or_insert_with(|| {
            until("the worker has the jobs", PLAYER, || has_jobs(api, name));
            cadence = Cadence::every(Duration::from_millis(50));
            Instant::now()
        });
        subscribe(sent);
        while began.elapsed().as_millis() * SPEED < sent.sent.try_into().unwrap_or_default() {
            cadence.tick();
        }
        if std::ptr::eq(sent, last) {
            // On a busy machine, the jobs may not have begun yet.
            until(&format!("the push of {name} has begun"), PLAYER, || {
                destination.has_had(name)
            });
            until(
                &format!("the rendition of {name} has begun"),
                PLAYER,
                || {
                    !has_video
                        || http::get(edge, &format!("{}index.m3u8", folders[1]))
                            .unwrap()
                            .0
                            == 200
                },
            );
        }
    });

    if has_video {
        let [source, rendition] = folders.each_ref().map(|folder| {
            let is_over = || {
                http::get(edge, &format!("{folder}live.m3u8"))
                    .unwrap()
                    .1
                    .contains("ENDLIST")
            };
            until_some("the playlist ends", PLAYER, || {
                is_over().then(|| segments(edge, folder))
            })
        });
        let common: BTreeMap<_, _> = rendition
            .iter()
            .filter_map(|(number, own)| Some((number, (own, source.get(number)?))))
            .collect();
        if rendition.keys().last() != source.keys().last() || common.is_empty() {
            return Err(format!(
                "the source has {source:?}, the rendition {rendition:?}"
            ));
        }
        let saved = folder(setup, case);
        std::fs::create_dir_all(&saved).unwrap();
        for (number, (own, other)) in common.iter().rev().skip(1) {
            if (&own.date, own.discontinuity, own.duration_ms)
                != (&other.date, other.discontinuity, other.duration_ms)
            {
                return Err(format!(
                    "segment {number} is {other:?}, and {own:?} in the rendition"
                ));
            }
        }
        let frames = [0, 1].map(|index| {
            let all: Vec<_> = common
                .values()
                .map(|(own, other)| [other, own][index])
                .collect();
            let newest = all
                .iter()
                .filter(|it| it.discontinuity == all[all.len() - 1].discontinuity);
            let names = [&all[all.len() - 1].init]
                .into_iter()
                .chain(newest.map(|it| &it.name));
            let files =
                names.map(|it| http::get_bytes(edge, &format!("{}{it}", folders[index])).unwrap());
            let path = saved.join(format!("{index}.mp4"));
            std::fs::write(&path, files.collect::<Vec<_>>().concat()).unwrap();
            probe(&path).tracks.map(|it| it.decoded)
        });
        let [[video, audio], [own_video, own_audio]] = frames;
        // A job that starts late has fewer segments. At 48 kHz, AAC has 3 frames in 64 ms.
        let lasts_ms: u64 = common.values().map(|(own, _)| own.duration_ms).sum();
        let fills_segments = (own_audio as u64 + 10) * 64 >= 3 * lasts_ms;
        let is_right = match name {
            "g711-audio" => own_video == video && audio == 0 && fills_segments,
            // Its video may have B-frames, so the decoder keeps a slide until the next one comes.
            "slides-with-audio" => own_video + 1 >= video && own_audio == audio,
            _ => frames[0] == frames[1],
        };
        if !is_right {
            return Err(format!(
                "source and rendition have {frames:?} frames of video and audio: {source:?} and {rendition:?}"
            ));
        }
    }

    until_complete(destination.edge, &format!("live/{name}"));
    let pushed =
        tags(&http::get_bytes(destination.edge, &format!("/recordings/live/{name}.flv")).unwrap());
    for kind in [VIDEO, AUDIO] {
        // The push has only track 0.
        let is_plain = |body: &[u8]| kind == AUDIO || body[0] & 0x80 == 0;
        let sent = case
            .encoder
            .all
            .iter()
            .filter(|it| it.kind == kind && it.is_frame() && is_plain(&it.body));
        let sent: Vec<_> = sent.map(|it| &it.body[..]).collect();
        let got: Vec<_> = pushed
            .iter()
            .filter(|it| it.kind == kind)
            .map(|it| &it.body[..])
            .filter(|it| sent.contains(it))
            .collect();
        if !sent.ends_with(&got) || pushed.is_empty() {
            return Err(format!(
                "the push has {} of {} frames of kind {kind}, and not the last ones",
                got.len(),
                sent.len()
            ));
        }
    }
    Ok(())
}

#[weight(heavy)]
#[test]
fn every_case_has_its_segments_in_a_rendition_and_its_frames_in_a_push() {
    let (mut cases, destination) = (cases::all(), RecordingCluster::start(&[], ""));
    cases.extend(cases::of_rtmp());
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, TOKEN).unwrap();
    let api = Api::new(ports::free(1)[0], TOKEN);
    let admin = format!(
        "[admin]\nlisten = '{}'\ntoken_file = {:?}\n",
        api.addr,
        token.path()
    );
    let rules = format!(
        "{}transcodes = 100\n[[renditions]]\nstreams = 'live/*'\ntranscode = [{{ name = 'small', height = 16, bitrate = '20k' }}]\n\
         [[push]]\nstreams = 'live/*'\nurl = 'rtmp://{}/{{stream}}'\n",
        with_ffmpeg(),
        destination.edge
    );
    // A rendition gets its first viewer at its end. An origin with many streams would have only the last segment left to compare.
    let setup = RecordingCluster::start_with(&[], "limits.many_streams = 1000", &(rules + &admin));
    let judge = |case: &Case| {
        judge(&setup, &api, &destination, case)
            .err()
            .map(|why| format!("{}: {why}", case.name))
    };
    let faults: Vec<_> = std::thread::scope(|scope| {
        let shares = cases.chunks(cases.len().div_ceil(AT_ONCE));
        let threads: Vec<_> = shares
            .map(|share| scope.spawn(|| share.iter().filter_map(judge).collect::<Vec<_>>()))
            .collect();
        threads
            .into_iter()
            .flat_map(|it| {
                it.join()
                    .unwrap_or_else(|_| vec!["a case has panicked".to_owned()])
            })
            .collect()
    });
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
