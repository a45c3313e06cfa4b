//! Sources whose audio changes its configuration.

use super::*;

/// Two seconds from `ms` on, in which the audio begins `late` milliseconds after the video and is written `lag` later still.
fn part(ms: u64, config: &[u8], (late, lag): (i64, i64), kinds: &[Kind]) -> Vec<u8> {
    let mut reader = ts::Reader::default();
    reader.push(&corpus("mpegts/avc_aac"));
    let frames = std::iter::from_fn(|| reader.poll_frame());
    let video: Vec<_> = frames.filter(|it| it.kind == Kind::Video).collect();
    let (zero, aac) = (MediaTime(0), audio::Codec::Aac);
    let mut all = vec![
        (i64::MIN, 0, video[0].clone()),
        (i64::MIN, 0, audio::config(aac, 0, zero, config)),
    ];
    for at in (0..2_000).step_by(40) {
        all.push((at, at, video[if at == 0 { 1 } else { 2 }].clone()));
        all.push((
            at + late + lag,
            at + late,
            audio::frame(aac, 0, zero, config),
        ));
    }
    all.sort_by_key(|it| it.0);
    let (mut writer, mut bytes) = (ts::Writer::default(), Vec::new());
    for (_, at, frame) in all.iter().filter(|it| kinds.contains(&it.2.kind)) {
        writer.write(frame, MediaTime(ms.saturating_add_signed(*at)), &mut bytes);
    }
    bytes
}

#[test]
fn a_change_of_audio_comes_directly_before_the_key_frame_of_its_insert() {
    const VARIANTS: &str = "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"g\",URI=\"a.m3u8\"\n\
        #EXT-X-STREAM-INF:BANDWIDTH=1,AUDIO=\"g\"\nv.m3u8\n";
    let skews = [(0, 0), (60, 0), (-60, 0), (-300, 0), (20, 700)];
    for (skew, has_rendition) in skews.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let run = Pull::new().run(60_000, |path: &str, _| {
            let lane = &path[1..2];
            let kinds: &[Kind] = match lane {
                "v" => &[Kind::Video],
                "a" => &[Kind::Audio],
                _ => &[Kind::Video, Kind::Audio],
            };
            let parts = ["0", "1", "2"].map(|it| format!("#EXTINF:2,\n{lane}{it}\n"));
            let parts = parts.join("#EXT-X-DISCONTINUITY\n");
            Ok(match &path[2..] {
                "0" => part(10_000, &[0x11, 0x90], (0, 0), kinds),
                "1" => part(50_000, &[0x12, 0x10], skew, kinds),
                "2" => part(12_000, &[0x11, 0x90], skew, kinds),
                "ndex.m3u8" if has_rendition => VARIANTS.into(),
                _ => format!("#EXTM3U\n#EXT-X-TARGETDURATION:2\n{parts}#EXT-X-ENDLIST\n").into(),
            })
        });
        let case = format!("{skew:?}, {has_rendition}");
        let (mut config, mut changes, mut is_changed) = (None, 0, false);
        for (_, frame) in &run.frames {
            if frame.class == Class::Config && frame.kind == Kind::Audio {
                is_changed = config.replace(&frame.payload[2..]).is_some();
            } else if matches!(frame.class, Class::Key | Class::Delta | Class::Audio) {
                assert!(!is_changed || frame.class == Class::Key, "{case}");
                assert!(
                    frame.class != Class::Audio || config == Some(&frame.payload[2..]),
                    "{case}"
                );
                changes += usize::from(std::mem::take(&mut is_changed));
            }
        }
        let counts = [Kind::Video, Kind::Audio].map(|it| run.media(it).len());
        assert_eq!((changes, counts), (2, [150, 150]), "{case}");
        assert!(
            (5_500..7_000).contains(&run.ended_ms),
            "{case}: {}",
            run.ended_ms
        );
    }
}
