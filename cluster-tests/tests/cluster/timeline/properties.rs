//! Seeded imperfect encoders against the machines of live HLS and of recordings.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::BytesMut;
use media::Backlog;
use model::{Epoch, Kind, Position, RecordMode, Sequenced, Unwrapper};
use recording::{Content, Finished, Timeline, Writer};
use segment::{Cutter, File, Latency, Packager};
use selvage_cluster_tests::dice::Dice;
use selvage_cluster_tests::judge::playlist::Watch;
use selvage_cluster_tests::lab::raw::kind::{AUDIO, VIDEO};
use shiguredo_mp4::Decode as _;
use shiguredo_mp4::boxes::MoofBox;

use super::cases::regular;
use super::encoder::{Encoder, Sent};

const NOW: u64 = 1_766_000_000_000;
const LENGTH: i64 = 40_000;
const RATE: i64 = 44_100;

/// The number of a silent frame that fills a pause.
const SILENT: i64 = -1;

/// An encoder with some of all imperfections, and the milliseconds between its video frames. Each frame ends with its
/// kind and its number.
fn draw(dice: &mut Dice) -> (Encoder, i64) {
    let mut number =
        |from: i64, to: i64| from + i64::try_from(dice.roll() >> 1).unwrap() % (to - from);
    let step = [17, 33, 40, 67, 100, 200][usize::try_from(number(0, 6)).unwrap()];
    let group = number(500, 5_000) / step;
    let mut encoder = regular(1);
    encoder.all.retain(|it| !it.is_frame());
    let mut add = |kind, time, head: &[u8], count: i64| {
        let body = [head, &[kind], &count.to_be_bytes()].concat();
        encoder.all.push(Sent::new(kind, time, body));
    };
    for count in 0..LENGTH / step {
        let first = if count % group == 0 { 0x17 } else { 0x27 };
        add(
            VIDEO,
            count * step,
            &[first, 1, 0, 0, 0, 0, 0, 0, 10, 0x41],
            count,
        );
    }
    for count in 0..LENGTH * RATE / 1_024_000 {
        add(AUDIO, count * 1_024_000 / RATE, &[0xaf, 1], count);
    }
    let mut encoder = encoder.change(None, |_| {});
    // One track is the imperfect one. Where both are silent, nothing tells a gap from a jump.
    let (kind, other) = [(VIDEO, AUDIO), (AUDIO, VIDEO)][usize::from(number(0, 2) == 0)];
    let (at, length) = (number(3_000, 25_000), number(300, 20_000));
    let mut quiet = at - 4_000..at + length + 4_000;
    encoder = match number(0, 9) {
        0 => encoder.without(kind, at..at + length),
        1 => encoder.without(kind, at..i64::MAX),
        2 => encoder.without(kind, 0..i64::MAX),
        3 | 4 => {
            quiet = 0..length + 8_000;
            let late = encoder.without(kind, 0..length / (step * group) * step * group);
            if number(0, 2) == 0 {
                late
            } else {
                late.unannounced(kind)
            }
        }
        5 => encoder
            .without(other, 0..i64::MAX)
            .without(kind, at..at + length / 2),
        6 => {
            quiet = 0..LENGTH;
            let slides = encoder.slides(usize::try_from(number(1, 4)).unwrap());
            if kind == VIDEO {
                slides
            } else {
                slides.without(AUDIO, 0..i64::MAX)
            }
        }
        _ => encoder,
    };
    encoder = encoder.jump(
        0,
        [5_000_000, (1 << 32) - 9_000][usize::from(number(0, 2) == 0)],
    );
    for round in 0..number(0, 3) {
        let at = number(6_000, 14_000) + round * 16_000;
        let by = [
            -3_000_000 / 2,
            -number(600, 9_000),
            number(100_000, 1 << 29),
        ];
        if !quiet.contains(&at) {
            encoder = encoder.jump(at, by[usize::try_from(number(0, 3)).unwrap()]);
        }
    }
    for at in [number(1_000, 4_000), number(17_000, 20_000)] {
        encoder = encoder.step_back([kind, other][usize::from(at % 2 == 0)], at, number(0, 40));
    }
    let encoder = match number(0, 4) {
        0 => encoder.ahead(
            [kind, other][usize::from(number(0, 2) == 0)],
            number(100, 4_000),
        ),
        1 => encoder.in_runs(number(100, 2_000)),
        _ => encoder,
    };
    (encoder, step)
}

/// The frames and stamps that the publisher's edge sends. `speed` 1 is real time.
fn publish(encoder: &Encoder, speed: i64) -> Vec<Sequenced> {
    let (mut cutter, mut clock, mut frames) = (Cutter::default(), Unwrapper::default(), Vec::new());
    cutter.begin(Epoch(1), None);
    for sent in &encoder.all {
        let kind = if sent.kind == VIDEO {
            Kind::Video
        } else {
            Kind::Audio
        };
        let frame = flv::frame(
            kind,
            clock.unwrap(sent.wire_time()),
            sent.body.clone().into(),
        );
        let frame = frame.unwrap().unwrap();
        frames.extend(cutter.note(&frame, NOW.saturating_add_signed(sent.sent / speed)));
        frames.push(frame);
    }
    let at = |seq| Position {
        epoch: Epoch(1),
        seq,
    };
    frames
        .into_iter()
        .zip(0..)
        .map(|(frame, seq)| Sequenced { at: at(seq), frame })
        .collect()
}

/// The samples of segments in a row, by kind: number, and time in milliseconds.
fn samples(mut file: &[u8], shift_ms: i64, found: &mut BTreeMap<u8, Vec<(i64, i64)>>) {
    while !file.is_empty() {
        let len = u32::from_be_bytes(file[..4].try_into().unwrap()) as usize;
        let moof = (&file[4..8] == b"moof").then(|| MoofBox::decode(file).unwrap().0);
        for traf in moof.into_iter().flat_map(|it| it.traf_boxes) {
            let mut time = traf.tfdt_box.unwrap().base_media_decode_time.cast_signed();
            let mut at = usize::try_from(traf.trun_boxes[0].data_offset.unwrap()).unwrap();
            for sample in &traf.trun_boxes[0].samples {
                at += sample.size.unwrap() as usize;
                let (kind, number) = match file[..at].ends_with(&[0x23, 0x80]) {
                    true => (AUDIO, SILENT.to_be_bytes()),
                    false => (file[at - 9], file[at - 8..at].try_into().unwrap()),
                };
                let ms = if kind == AUDIO {
                    time * 1_000 / RATE
                } else {
                    time
                };
                found
                    .entry(kind)
                    .or_default()
                    .push((i64::from_be_bytes(number), ms + shift_ms));
                time += i64::from(sample.duration.unwrap());
            }
        }
        file = &file[len..];
    }
}

/// Every frame is there once and in order, and video and audio are in sync.
fn check(
    encoder: &Encoder,
    step: i64,
    found: &BTreeMap<u8, Vec<(i64, i64)>>,
) -> Result<(), String> {
    let mut errors = Vec::new();
    for kind in [VIDEO, AUDIO] {
        let found = found.get(&kind).map_or(&[][..], Vec::as_slice);
        if let Some(pair) = found.windows(2).find(|pair| pair[0].1 > pair[1].1) {
            return Err(format!("track {kind} goes back: {pair:?}"));
        }
        let found: Vec<_> = found.iter().filter(|it| it.0 != SILENT).collect();
        let number = |it: &Sent| i64::from_be_bytes(*it.body.last_chunk().unwrap());
        if !encoder
            .frames(kind)
            .map(number)
            .eq(found.iter().map(|(number, _)| *number))
        {
            return Err(format!(
                "track {kind} has {} of {} frames",
                found.len(),
                encoder.frames(kind).count()
            ));
        }
        errors.extend(
            encoder
                .frames(kind)
                .zip(found)
                .map(|(sent, (_, ms))| (sent.due, ms - sent.due)),
        );
    }
    errors.retain(|(due, _)| encoder.steps[1..].iter().all(|at| at.abs_diff(*due) > 600));
    errors.sort_unstable();
    for pair in errors.windows(2) {
        // A jump is closed to within a frame.
        let is_jump = encoder
            .steps
            .iter()
            .any(|at| (pair[0].0..=pair[1].0).contains(at));
        if (pair[0].1 - pair[1].1).abs() > if is_jump { step.max(24) + 25 } else { 25 } {
            return Err(format!("times and their errors: {pair:?}"));
        }
    }
    Ok(())
}

/// Notes the files that a playlist names. One name has one content.
fn download(
    packager: &Packager,
    list: &str,
    files: &mut BTreeMap<String, Vec<u8>>,
) -> Result<(), String> {
    for line in list.lines().filter(|line| !line.contains("PRELOAD-HINT")) {
        let Some(name) = line
            .split('"')
            .nth(1)
            .or((!line.starts_with('#')).then_some(line))
        else {
            continue;
        };
        let File::Here(data) = packager.file(name) else {
            return Err(format!("{name} is listed and missing"));
        };
        let data = data.concat();
        if *files.entry(name.to_owned()).or_insert_with(|| data.clone()) != data {
            return Err(format!("{name} has two contents"));
        }
    }
    Ok(())
}

fn live(encoder: &Encoder, step: i64, sent: &[Sequenced], dice: &mut Dice) -> Result<(), String> {
    let (mut packager, mut files, mut segments) =
        (Packager::default(), BTreeMap::new(), Vec::new());
    let mut watches = [Latency::Usual, Latency::Low].map(|it| (it, Watch::of_imperfect_encoder()));
    // Another edge gets a backlog at once, and then batches that repeat frames.
    let (joins, mut backlog, mut late) = (
        dice.below(sent.len()),
        Backlog::default(),
        Packager::default(),
    );
    let mut late_next = joins;
    for index in 0..=sent.len() {
        let parts = packager.parts();
        match sent.get(index) {
            Some(item) => packager.push(item.at, &item.frame),
            None => packager.end(),
        }
        if index <= joins {
            backlog
                .push(sent[index].at, sent[index].frame.clone())
                .unwrap();
            if index == joins {
                late.read(&backlog);
            }
        } else if index == sent.len() || dice.percent(2) {
            let batch = &sent[late_next.saturating_sub(dice.below(9))..index];
            batch.iter().for_each(|it| late.push(it.at, &it.frame));
            late_next = index;
            if index == sent.len() {
                late.end();
            }
            download(
                &late,
                &late.playlist(Latency::Low, "").unwrap_or_default(),
                &mut files,
            )?;
        }
        for (latency, watch) in watches.iter_mut().filter(|_| packager.parts() != parts) {
            let Some(list) = packager.playlist(*latency, "") else {
                continue;
            };
            watch.see(&list, Instant::now());
            watch.rest();
            if let Some(broken) = watch.broken().first() {
                return Err(broken.clone());
            }
            if *latency == Latency::Low {
                download(&packager, &list, &mut files)?;
            }
            let new = list
                .lines()
                .filter(|it| !it.starts_with('#') && !segments.iter().any(|known| known == it));
            segments.extend(new.map(str::to_owned).collect::<Vec<_>>());
        }
    }
    let [last, late_last] =
        [&packager, &late].map(|it| it.playlist(Latency::Usual, "").unwrap_or_default());
    if !late_last.lines().skip(5).all(|line| last.contains(line)) {
        return Err(format!("edges differ:\n{last}\n{late_last}"));
    }
    let mut found = BTreeMap::new();
    segments
        .iter()
        .for_each(|name| samples(&files[name], 0, &mut found));
    check(encoder, step, &found)
}

/// What an origin records of these frames, with the configurations of those before.
fn record(before: &[Sequenced], frames: &[Sequenced]) -> Vec<Finished> {
    let mut writer = Writer::new(RecordMode::Replace);
    before.iter().for_each(|it| writer.prime(&it.frame));
    let mut all: Vec<Finished> = frames
        .iter()
        .filter_map(|it| writer.push(it, NOW))
        .collect();
    all.extend(writer.end());
    all
}

fn recorded(
    encoder: &Encoder,
    step: i64,
    sent: &[Sequenced],
    dice: &mut Dice,
) -> Result<(), String> {
    let all = record(&[], sent);
    let (before, frames) = sent.split_at(dice.below(sent.len()));
    // The next origin makes the same recording segments, once it has met a boundary of the first.
    let late = record(before, frames);
    if let Some(other) = late.iter().skip(2).find(|it| !all.contains(it)) {
        return Err(format!("only the second origin has {}", other.segment));
    }
    let mut found = BTreeMap::new();
    for (entry, made) in Timeline::new(all.iter().map(|it| it.segment))
        .entries()
        .iter()
        .zip(&all)
    {
        let content =
            Content::read(&entry.segment, BytesMut::from(&made.data.concat()[..])).unwrap();
        let whole = content
            .segment(&entry.segment, entry.from)
            .ok_or("a segment has no tracks")?;
        let shift_ms = entry.position_ms.cast_signed() - entry.time.0.cast_signed();
        samples(&whole.media.concat(), shift_ms, &mut found);
    }
    check(encoder, step, &found)
}

/// `SELVAGE_SEEDS=FIRST..END` runs other seeds.
#[test]
fn imperfect_encoders_lose_no_frame_and_get_the_same_valid_files_everywhere() {
    let seeds = std::env::var("SELVAGE_SEEDS").unwrap_or_else(|_| "0..100".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    let faults = (first.parse().unwrap()..end.parse().unwrap()).filter_map(|seed: u64| {
        let dice = &mut Dice::new(seed, 0);
        let (encoder, step) = draw(dice);
        let sent = publish(&encoder, *dice.pick(&[1, 1, 50]));
        let live = live(&encoder, step, &sent, dice).map_err(|it| format!("live: {it}"));
        let both = live.and_then(|()| recorded(&encoder, step, &sent, dice));
        both.err().map(|fault| format!("seed {seed}: {fault}"))
    });
    let faults: Vec<String> = faults.collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
