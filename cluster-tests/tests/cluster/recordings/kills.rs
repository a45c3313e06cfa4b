//! A stream is recorded while the origin that records it is killed again and again.
//!
//! `SELVAGE_RECORDED_SECONDS=600 cluster-tests/run recordings::kills:: --no-capture` publishes a stream of ten minutes and
//! kills ten origins.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::feed::video_frames;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, Settings, ports, until};

use super::outage::{RATE, Show, owner};

#[test]
fn an_exported_recording_has_every_live_picture_though_its_origins_were_killed() {
    let seconds = std::env::var("SELVAGE_RECORDED_SECONDS");
    let seconds: usize = seconds.map_or(30, |seconds| seconds.parse().unwrap());
    let kills = (seconds / 7).clamp(1, 10);
    let settings = Settings::new("record.streams = ['live/*']");
    let mut cluster =
        Cluster::start_configured(3, &settings.args(), 2, &["--admin", &ports::any()]);
    let admin = cluster.edges[0].listener("admin");
    let file = Fixture::H264.lasting(seconds.try_into().unwrap());
    let mut show = Show::start(&cluster, &file);
    for kill in 1..=kills {
        show.run_to(seconds * kill / (kills + 1));
        show.restart(owner(&mut cluster));
    }
    let live = show.finish();
    assert!(live.len() >= RATE * seconds, "{} pictures", live.len());
    // The last part is written a moment later.
    until(
        "the exported file has every picture, once, in order",
        PLAYER,
        || {
            let file = cluster.folder.path().join("a.flv");
            let mut export = selvage();
            export.args(["record", "export", "live/a", "--admin", &admin.to_string()]);
            Process::spawn("export", export.arg(&file))
                .wait(PLAYER)
                .well("export");
            let exported = std::fs::read(&file).unwrap();
            std::fs::remove_file(&file).unwrap();
            let exported = video_frames(&exported);
            let same = exported
                .iter()
                .zip(&live)
                .take_while(|(ours, theirs)| ours == theirs);
            let same = same.count();
            assert_eq!(same, exported.len(), "after {same} of {}", live.len());
            same == live.len()
        },
    );
    println!("{} pictures, {kills} origins killed", live.len());
}
