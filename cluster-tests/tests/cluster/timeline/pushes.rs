//! The times that the destination of a push gets.

use selvage_cluster_tests::lab::live::is_picture;
use selvage_cluster_tests::lab::raw::kind::AUDIO;
use selvage_cluster_tests::lab::{SOON, Viewer, until};

use super::cases::{Case, RecordingCluster, publish, regular};

#[test]
fn a_push_begins_at_0_and_continues_through_jumps_and_publishers() {
    const HOUR: i64 = 3_600_000;
    let destination = RecordingCluster::start(&[], "");
    let url = format!("rtmp://{}/live/a", destination.edge);
    let setup =
        RecordingCluster::start(&[], &format!("[[push]]\nstreams = 'live/a'\nurl = '{url}'"));
    // An RTMP viewer gets the timestamps as they are pushed.
    let viewer = Viewer::play(destination.edge, "live", "a");
    let times = || -> Vec<i64> {
        viewer.look(|seen| {
            let pictures = seen.media.iter().filter(|(_, it)| is_picture(it));
            pictures.map(|(_, it)| it.time.into()).collect()
        })
    };
    for round in 0..2 {
        let start = regular(6_000).jump(0, (5 + round) * HOUR);
        let encoder = start.jump(2_500, HOUR).jump(4_500, -(6 + round) * HOUR);
        let (case, mut pictures) = (Case { name: "a", encoder }, times().len());
        publish(setup.edge, &case, |sent| {
            if sent.is_frame() && sent.kind != AUDIO {
                // The push joins at the first key frame, and then follows each frame.
                until("the destination has the last frame", SOON, || {
                    times().len() >= pictures
                });
                pictures += 1;
            }
        });
        until("the destination has all frames", SOON, || {
            times().len() == pictures
        });
    }
    let times = times();
    assert!(times[0] < 100 && times[59] < times[60], "{times:?}");
    for publish in times.chunks(60) {
        let is_steady = |pair: &[i64]| (50..=150).contains(&(pair[1] - pair[0]));
        assert!(publish.windows(2).all(is_steady), "{times:?}");
    }
    assert!(times[60] - times[59] < 60_000, "{times:?}");
}
