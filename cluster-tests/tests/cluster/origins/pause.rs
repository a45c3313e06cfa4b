//! A process that is stopped for a while and continues, as on a paused machine.

use std::collections::BTreeSet;
use std::time::Duration;

use selvage_cluster_tests::judge::{self, Recorder};
use selvage_cluster_tests::lab::objects::{Member, PATIENT_EDGE, is_made};
use selvage_cluster_tests::lab::{Cluster, Live, Pace, stays_async};

/// The epochs that were granted to a stream, according to a log.
fn epochs(log: &str, what: &str, stream: &str) -> BTreeSet<String> {
    let lines = log.lines().filter(|line| line.contains(what));
    lines
        .filter(|line| line.contains(stream))
        .filter_map(|line| {
            let (_, epoch) = line.split_once("epoch=")?;
            let digits = epoch.split(|c: char| !c.is_ascii_digit());
            Some(digits.into_iter().next()?.to_owned())
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edges_keep_their_claims_after_an_origin_was_paused_for_longer_than_a_lease() {
    let mut cluster = Cluster::with_config(1, "", 2, PATIENT_EDGE);
    let recorder = Recorder::new("pause", 0);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let a = Member::join(edges[0], "still", 0, &recorder).await.unwrap();
    let b = Member::join(edges[1], "still", 1, &recorder).await.unwrap();
    assert!(is_made(&b.set("slot", "before").await));
    a.lock(60_000).await.unwrap();
    let live = tokio::task::spawn_blocking(move || {
        let live = Live::publish(edges[0], "live", "still", Pace::real());
        live.go_on(10);
        live
    });
    let live = live.await.unwrap();

    cluster.origins[0].process.freeze();
    let connected = async || !live.is_over() && a.over().is_none() && b.over().is_none();
    stays_async(
        "all clients are connected",
        Duration::from_secs(7),
        connected,
    )
    .await;
    cluster.origins[0].process.thaw();
    // A proposed end would be executed in this time.
    stays_async(
        "the publisher keeps its name",
        Duration::from_secs(3),
        async || {
            let granted = epochs(&cluster.origins[0].process.stderr(), " granted", "still");
            granted.len() == 1 && !live.is_over()
        },
    )
    .await;

    let (waiting, ()) = tokio::join!(b.set("slot", "waits"), async {
        stays_async("b waits", Duration::from_millis(500), async || {
            b.slot("slot").as_deref() == Some("before")
        })
        .await;
        assert!(is_made(&a.set("other", "a").await));
        a.unlock().await.unwrap();
    });
    assert!(is_made(&waiting), "{waiting:?}");
    let live = tokio::task::spawn_blocking(move || {
        live.go_on(10);
        live
    });
    let live = live.await.unwrap();
    assert!(!live.is_over());
    let granted = epochs(
        &cluster.edges[0].process.stderr(),
        " publish begins",
        "still",
    );
    assert_eq!(granted.len(), 1, "{granted:?}");
    let taken = epochs(&cluster.origins[0].process.stderr(), " granted", "still");
    assert_eq!(taken, granted);
    judge::demand(&recorder.history());
}
