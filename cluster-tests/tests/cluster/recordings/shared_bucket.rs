//! Two clusters keep their recordings below one prefix of a bucket in MinIO.

use selvage_cluster_tests::lab::feed::Feed;
use selvage_cluster_tests::lab::minio::Minio;
use selvage_cluster_tests::lab::{PLAYER, Process, until, until_costly};

use super::minio::{BucketCluster, FOLDER, clip};
use super::operated::cause_of;

#[test]
fn neither_a_viewer_nor_a_deletion_at_one_cluster_removes_the_recording_of_the_other() {
    let store = Minio::start();
    let sites = [(); 2].map(|()| {
        let site = BucketCluster::start(&store, 1);
        site.until_scanned(PLAYER);
        site
    });
    let [first, second] = sites.each_ref().map(|site| site.edge("edge-0"));
    // The second cluster cannot know who may get the recordings in the bucket.
    assert_eq!(second.status("main.flv"), 503);
    let open = ["open", "--yes", "--admin", &second.admin.to_string()];
    Process::selvage("open", open).wait(PLAYER).well("open");
    let segments = |name: &str| store.keys(&format!("{FOLDER}/{name}/"));
    let publish = |edge: &super::minio::Edge| {
        Feed::publish(edge.rtmp, "main", &clip()).finish();
        until_costly("it is uploaded", PLAYER, || segments("main").pop())
    };
    let own = publish(&first);
    first.record(&["delete", "live/main"]);
    until_costly("it is in the trash", PLAYER, || {
        segments("main").is_empty().then_some(())
    });
    let trash = store.keys("test/selvage-trash/");
    let name = format!("{}.removed", own.rsplit('/').next().unwrap());
    assert!(trash.len() == 1 && trash[0].ends_with(&name), "{trash:?}");

    let theirs = publish(&second);
    // The first cluster looks a name up once in 10 s, and then either plays that recording or leaves it alone.
    until("the first cluster has seen it", PLAYER, || {
        first.status("main.flv") == 200 || sites[0].has_logged("segments_left_alone")
    });
    Feed::publish(first.rtmp, "main", &clip()).finish();
    until_costly("both are uploaded", PLAYER, || {
        (segments("main").len() == 2).then_some(())
    });
    first.record(&["delete", "live/main"]);
    let cause = cause_of(first.admin, "segments_left_alone");
    assert!(
        cause.starts_with("1 segments in the object store"),
        "{cause}"
    );
    assert!(cause_of(first.admin, "store_shared").contains("test/selvage-logs/"));
    until_costly("only its own is removed", PLAYER, || {
        (segments("main") == std::slice::from_ref(&theirs)).then_some(())
    });
    assert_eq!(first.frames("main"), 0);
    until("the second cluster plays it", PLAYER, || {
        second.frames("main") == 12
    });
}
