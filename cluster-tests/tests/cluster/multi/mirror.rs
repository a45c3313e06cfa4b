//! A presenter that writes and publishes to two independent clusters.

use client::{MirrorConnection, MultiEvent, MultiOptions, PublishMode, SoOutcome, Source};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::live::Viewer;
use selvage_cluster_tests::lab::numbered::{self, RATE};
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, ports, until};
use tokio::runtime::Runtime;

use super::facade::so;

fn until_more_frames(viewer: &Viewer) {
    let goal = numbered::watched(viewer).len() + RATE as usize;
    until("the viewer gets frames", PLAYER, || {
        numbered::watched(viewer).len() >= goal
    });
}

/// Sets a slot, and waits until these clusters have confirmed it.
fn set(presenter: &mut Process, slot: &str, value: &str, clusters: &[usize]) {
    presenter.say(&format!("{slot} {value}"));
    for cluster in clusters {
        until("the slot is written", PLAYER, || {
            (presenter.stdout()).contains(&format!("{value} at {cluster}"))
        });
    }
}

/// A cluster that the test kills and starts again, and one that stays.
struct Clusters {
    origin: Node,
    edge: Node,
    other: Cluster,
    /// The first edge of each.
    urls: [String; 2],
}

impl Clusters {
    fn start() -> Self {
        let origin = Node::founding(0, &ports::free(1), &[]);
        let (edge, other) = (
            Node::lasting_edge(0, &[origin.addr], &[]),
            Cluster::start(1, 2),
        );
        until("the edge is ready", PLAYER, || edge.is_ready());
        let urls = [edge.addr, other.edges[0].addr].map(|addr| format!("rtmp://{addr}/live"));
        Self {
            origin,
            edge,
            other,
            urls,
        }
    }

    /// Kills a cluster while a presenter publishes `show`. `set` sets a slot of `slides`, and waits for these clusters.
    fn check(&mut self, mut set: impl FnMut(&str, &str, &[usize])) {
        let viewers = [self.edge.addr, self.other.edges[0].addr]
            .map(|addr| Viewer::play(addr, "live", "show"));
        viewers.iter().for_each(until_more_frames);
        set("title", "Weaving", &[0, 1]);
        set("slide", "warp", &[0, 1]);

        self.edge.process.kill();
        self.origin.process.kill();
        for slide in ["weft", "loom"] {
            set("slide", slide, &[1]);
            until_more_frames(&viewers[1]);
        }

        self.origin.start_again();
        self.edge.start_again();
        until("the edge is ready", PLAYER, || self.edge.is_ready());
        until_more_frames(&Viewer::play(self.edge.addr, "live", "show"));
        let frames = numbered::watched(&viewers[1]);
        let is_whole = frames.is_sorted_by(|one, next| one.number + 1 == next.number);
        assert!(is_whole, "{}", numbered::describe(&frames));
    }
}

fn until_current_slots(urls: &[String]) {
    for url in urls {
        until("the cluster has the current slots", PLAYER, || {
            so(&["get", url, "slides"]).stdout == "slide=\"loom\"\ntitle=\"Weaving\"\n"
        });
    }
}

/// Five minutes of numbered frames.
fn show() -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, numbered::flv(1, 300 * RATE)).unwrap();
    file
}

#[test]
fn the_rust_presenter_survives_a_killed_cluster_and_restores_it() {
    let (mut clusters, show, runtime) = (Clusters::start(), show(), Runtime::new().unwrap());
    let urls = clusters.urls.clone();
    let (presenter, mut events) = runtime.block_on(async {
        let twins = [0, 1].map(|it| vec![format!("rtmp://{}/live", clusters.other.edges[it].addr)]);
        let (twins, _) = MirrorConnection::new(&twins, &MultiOptions::default()).unwrap();
        assert!(
            twins
                .connect()
                .await
                .unwrap_err()
                .to_string()
                .contains("lead to one cluster")
        );

        let (presenter, events) =
            MirrorConnection::new(&urls.clone().map(|it| vec![it]), &MultiOptions::default())
                .unwrap();
        presenter.connect().await.unwrap();
        presenter
            .shared_object_setup("slides", false)
            .await
            .unwrap();
        let video = Source::Flv(show.path().to_owned());
        presenter
            .publish("show", PublishMode::Live, None, Some(video))
            .await;
        (presenter, events)
    });
    let (slide, last_seen) = tokio::sync::watch::channel(None);
    runtime.spawn(async move {
        while let Some((_, event)) = events.next().await {
            if let MultiEvent::Sync { event, .. } = event {
                let changes = event.list.into_iter().filter(|it| it.name == "slide");
                changes.for_each(|it| drop(slide.send_replace(it.value)));
            }
        }
    });
    clusters.check(|slot, value, clusters| {
        runtime.block_on(async {
            let mut results = presenter
                .set_so_value(&format!("slides.data.{slot}"), value.into())
                .await
                .unwrap();
            for _ in clusters {
                let (cluster, outcome) = results.next().await.unwrap();
                assert!(
                    clusters.contains(&cluster) && matches!(outcome, Ok(SoOutcome::Success { .. })),
                    "{cluster}: {outcome:?}"
                );
            }
        });
    });
    until_current_slots(&urls);
    until("the presenter reads its last slide", PLAYER, || {
        *last_seen.borrow() == Some("loom".into())
    });
    assert_eq!(
        runtime
            .block_on(presenter.so_data("slides"))
            .unwrap()
            .slots
            .len(),
        2
    );
}

#[test]
fn the_commands_act_once_at_each_cluster() {
    let (mut clusters, show) = (Clusters::start(), show());
    let [first, second] = clusters.urls.clone();
    let twin = format!("rtmp://{}/live", clusters.other.edges[1].addr);
    let mirror = |command: &str, words: &[&str]| {
        so(&[
            &[command, "--mirror", "--persistent", &first, &second, &twin],
            words,
        ]
        .concat())
    };
    let counted = mirror("increment", &["score", "home"])
        .well("increment")
        .stdout;
    assert!(
        counted.lines().count() == 2 && counted.contains(&format!("{first} 1\n")),
        "{counted}"
    );
    assert_eq!(so(&["get", &twin, "score"]).stdout, "home=1\n");
    assert_eq!(mirror("get", &["score"]).well("get").stdout, "home=1\n");
    for (url, slot) in [(&first, "here"), (&second, "there")] {
        so(&["set", url, "score", &format!("{slot}=2")]).well("set");
        assert_eq!(mirror("get", &["score", slot]).well("get").stdout, "2\n");
    }

    let streams = [&first, &second].map(|it| format!("{it}/show"));
    let _publisher = Process::selvage(
        "publish",
        [
            "publish",
            "--mirror",
            show.path().to_str().unwrap(),
            &streams[0],
            &streams[1],
        ],
    );
    clusters.check(|slot, value, clusters| {
        let words = [
            "slides",
            &format!("{slot}=\"{value}\""),
            "--patience",
            "3",
            "--all",
        ];
        assert_eq!(
            mirror("set", &words[..4])
                .well("set")
                .stdout
                .lines()
                .count(),
            clusters.len()
        );
        assert_eq!(mirror("set", &words).status.success(), clusters.len() == 2);
    });
}

mod needs_system {
    use super::*;

    #[test]
    fn a_killed_cluster_costs_the_other_nothing_and_gets_stream_and_slots_when_it_returns() {
        let mut clusters = Clusters::start();
        let urls = clusters.urls.clone();
        let script = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../client/web/tests/presenter.js"
        );
        let mut node = program("node", "nodejs");
        node.arg(script).args(&urls);
        let mut presenter = Process::converse("node", &node);
        clusters.check(|slot, value, clusters| set(&mut presenter, slot, value, clusters));
        until_current_slots(&urls);
    }
}
