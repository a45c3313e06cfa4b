//! The tracker with a real ledger: leaders that change, writes that are lost, and the limits.
#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests fail by panicking, in their helpers too"
)]

use ledger::limits::ROW_BYTES_MAX;
use ledger::tables::{Entry, Schema as _};
use ledger::{Command, Ledger};
use model::LogIndex;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use selvage_audience::limits::{
    BROADCASTS_MAX, COUNT_EVERY_MS, HISTORY_SECONDS, QUALITIES_MAX, SAMPLES_MAX, WRITES_MAX,
};
use selvage_audience::{
    Broadcast, Dimension, History, Observation, Published, Segment, Source, Summary, Tracker,
    Traffic, Viewers,
};

const GAP_MS: u64 = 300_000;
const START_MS: u64 = 1_798_000_000_400;

struct Cluster {
    ledger: Ledger,
    tracker: Tracker,
    now_ms: u64,
    entries: u64,
    /// What the edges report.
    seen: Observation,
    /// Whether writes are applied, and whether the leader gets the confirmation.
    applies: bool,
    confirms: bool,
}

fn viewers(protocol: &str, quality: &str, count: u64) -> Viewers {
    Viewers {
        protocol: protocol.to_owned(),
        quality: quality.to_owned(),
        thousandths: count * 1_000,
        segment: (protocol == "hls").then_some(Segment {
            number: 7,
            duration_ms: 2_000,
        }),
    }
}

fn rtmp(count: u64) -> Vec<Viewers> {
    vec![viewers("rtmp", "source", count)]
}

impl Cluster {
    fn new() -> Self {
        let ledger = Ledger::new();
        Self {
            tracker: Tracker::new(ledger.tables(), GAP_MS, START_MS),
            ledger,
            now_ms: START_MS,
            entries: 0,
            seen: Observation::default(),
            applies: true,
            confirms: true,
        }
    }

    fn publish(&mut self, stream: &str, epoch: u64, viewers: Vec<Viewers>) {
        let published = Published {
            playback: selvage_audience::Playback::default(),
            epoch,
            source: Source::Encoder,
            viewers,
        };
        self.seen.streams.insert(stream.to_owned(), published);
    }

    fn count_after(&mut self, ms: u64) {
        self.now_ms += ms;
        let reports = self
            .seen
            .streams
            .values_mut()
            .flat_map(|it| &mut it.viewers);
        for report in reports.filter(|it| it.quality != "stalled") {
            if let Some(segment) = &mut report.segment {
                segment.number = self.now_ms / segment.duration_ms;
            }
        }
        self.tracker.observe(self.seen.clone(), self.now_ms);
        let changes = self.tracker.changes(self.ledger.tables(), self.now_ms);
        assert!(changes.len() <= 2 * WRITES_MAX + 1);
        for change in changes.into_iter().filter(|_| self.applies) {
            self.entries += 1;
            let entry = Entry {
                number: self.entries,
                write: Some(change.write),
            };
            self.ledger
                .apply(LogIndex(self.entries), &Command::Tables(entry));
            if self.confirms {
                self.tracker.handle_stored(change.receipt, self.now_ms);
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 1_000 / COUNT_EVERY_MS {
            self.count_after(COUNT_EVERY_MS);
        }
    }

    fn go_off_air(&mut self, seconds: u64) {
        self.seen.streams.clear();
        self.run(seconds);
    }

    fn elect(&mut self, after_ms: u64) {
        self.now_ms += after_ms;
        self.tracker = Tracker::new(self.ledger.tables(), GAP_MS, self.now_ms);
    }

    fn stored(&self) -> Vec<Broadcast> {
        let rows = self.ledger.tables().rows::<Broadcast>();
        rows.map(|(_, it)| it).collect()
    }

    fn only(&self) -> Summary {
        let [only] = &self.stored()[..] else {
            panic!("{:#?}", self.stored());
        };
        only.summary.clone()
    }
}

fn share(summary: &Summary, name: &str) -> (u64, u64) {
    let share = summary.shares.iter().find(|it| it.name == name).unwrap();
    (share.peak, share.watched_ms / 1_000)
}

#[test]
fn a_broadcast_has_its_peak_and_its_time_watched_by_protocol_and_quality() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, Vec::new());
    cluster.run(10);
    let at_two_edges = vec![
        viewers("rtmp", "360p", 2),
        viewers("rtmp", "360p", 1),
        viewers("hls", "source", 4),
    ];
    cluster.publish("live/a", 1, at_two_edges);
    let joined = cluster.now_ms / 1_000 + 2;
    cluster.run(100);
    cluster.publish("live/a", 1, vec![viewers("flv", "360p", 5)]);
    cluster.run(50);
    cluster.go_off_air(4);

    let summary = cluster.only();
    assert_eq!((summary.peak, summary.peak_at), (7, joined));
    assert_eq!((summary.watched_ms, summary.seconds()), (950_000, 158));
    let shares = ["rtmp", "hls", "flv", "source", "360p"].map(|it| share(&summary, it));
    assert_eq!(shares, [(3, 300), (4, 400), (5, 250), (4, 400), (5, 550)]);
    assert!(!summary.is_live);
    let samples: Vec<_> = cluster.stored()[0].samples().collect();
    assert_eq!(samples.len(), 32);
    assert_eq!((samples[0].viewers, samples[10].viewers), (0.0, 7.0));
    assert_eq!(samples[10].shares, [3.0, 3.0, 4.0, 4.0, 0.0]);
}

#[test]
fn the_log_gets_no_entry_off_air_and_two_a_minute_for_a_long_broadcast() {
    let mut cluster = Cluster::new();
    cluster.run(600);
    assert_eq!(cluster.entries, 0);
    cluster.publish("live/a", 1, rtmp(9));
    cluster.run(900);
    let before = cluster.entries;
    cluster.run(600);
    assert_eq!(cluster.entries - before, 20);
    cluster.go_off_air(4);
    let before = cluster.entries;
    cluster.run(600);
    cluster.elect(1_000);
    cluster.run(600);
    assert_eq!(cluster.entries, before);
}

#[test]
fn a_reconnect_within_the_gap_continues_a_broadcast_and_its_pause_is_not_watched() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, rtmp(1));
    cluster.run(60);
    cluster.seen.streams.get_mut("live/a").unwrap().source = Source::Fallback;
    cluster.run(200);
    assert!(!cluster.only().is_live);
    cluster.elect(1_000);
    cluster.publish("live/a", 3, rtmp(1));
    cluster.run(60);
    cluster.go_off_air(302);
    assert_eq!(cluster.only().watched_ms / 1_000, 116);
    assert_eq!(cluster.only().average(), 1.0);
    cluster.publish("live/a", 4, rtmp(1));
    cluster.run(2);
    assert_eq!(cluster.stored().len(), 2);
}

#[test]
fn a_new_leader_fills_the_time_that_the_old_one_has_not_stored() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, rtmp(10));
    cluster.run(1_234);
    cluster.elect(6_000);
    cluster.run(60);
    cluster.go_off_air(4);
    assert_eq!(
        cluster.only().watched_ms,
        10 * (1_234 + 6 + 60 - 2) * 1_000 + 4_000
    );
}

#[test]
fn a_broadcast_that_was_live_at_a_crash_is_ended_by_the_next_leader() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, rtmp(3));
    cluster.run(30);
    let shown = cluster.only();
    cluster.elect(86_400_000);
    cluster.go_off_air(2);
    let after = cluster.only();
    assert_eq!((shown.is_live, after.is_live), (true, false));
    assert_eq!(
        (after.watched_ms, after.seen_ms),
        (shown.watched_ms, shown.seen_ms)
    );
    assert!(!cluster.tracker.is_active());
}

#[test]
fn a_clock_that_steps_back_begins_a_new_broadcast_and_a_small_skew_does_not() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, rtmp(1));
    cluster.run(60);
    cluster.now_ms -= 30_000;
    cluster.run(60);
    assert!(cluster.only().watched_ms <= 90_000);
    cluster.now_ms -= 3_600_000;
    cluster.run(20);
    let live: Vec<_> = cluster
        .stored()
        .iter()
        .map(|it| it.summary.is_live)
        .collect();
    assert_eq!(live, [true, false]);
    let window = History::of(cluster.ledger.tables()).window(3_600, cluster.now_ms);
    assert!(window.to <= cluster.now_ms / 1_000 && window.samples.len() <= 3);
}

#[test]
fn steps_of_the_own_clock_are_no_time_on_air() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, rtmp(1));
    cluster.run(60);
    let began = cluster.only().began;
    for step_ms in [600_000, -600_000, -1_700_000_000_000, 1_700_000_600_000] {
        cluster.now_ms = cluster.now_ms.checked_add_signed(step_ms).unwrap();
        let tables = cluster.ledger.tables();
        cluster.tracker.handle_step(tables, step_ms, cluster.now_ms);
        cluster.run(60);
        assert!(cluster.only().is_live);
    }
    cluster.seen.streams.clear();
    cluster.run(10);
    let summary = cluster.only();
    assert_eq!(summary.began, began + 600);
    assert!((298..=300).contains(&summary.seconds()), "{summary:?}");
    assert_eq!(summary.watched_ms / 1_000, summary.seconds());
}

#[test]
fn players_that_probe_every_variant_do_not_raise_the_peak() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, Vec::new());
    cluster.run(4);
    let probing = ["source", "720p", "360p"].map(|it| viewers("hls", it, 15));
    cluster.publish("live/a", 1, probing.into());
    cluster.run(10);
    let settled = vec![viewers("hls", "source", 10), viewers("hls", "360p", 5)];
    cluster.publish("live/a", 1, settled);
    cluster.run(30);
    let summary = cluster.only();
    assert_eq!(summary.peak, 15);
    assert!(summary.shares.iter().all(|it| it.name != "720p"));
}

#[test]
fn probing_does_not_raise_the_peak_at_a_new_leader_or_with_a_stalled_rendition() {
    let mut cluster = Cluster::new();
    let playing = [rtmp(2), vec![viewers("hls", "source", 15)]].concat();
    cluster.publish("live/a", 1, playing.clone());
    cluster.run(4);
    let probing = [playing, vec![viewers("hls", "stalled", 15)]].concat();
    cluster.publish("live/a", 1, probing);
    cluster.run(30);
    cluster.elect(1_000);
    cluster.run(30);
    cluster.go_off_air(4);
    let summary = cluster.only();
    assert!(
        summary.peak == 17 && summary.average() > 16.9,
        "{summary:?}"
    );
}

#[test]
fn a_new_leader_does_not_move_viewers_to_a_quality_that_they_only_probe() {
    let mut cluster = Cluster::new();
    let playing = vec![viewers("rtmp", "low", 2), viewers("hls", "source", 3)];
    cluster.publish("live/a", 1, playing.clone());
    cluster.run(4);
    cluster.publish(
        "live/a",
        1,
        [
            playing,
            vec![viewers("hls", "stalled", 3), viewers("hls", "low", 3)],
        ]
        .concat(),
    );
    cluster.run(30);
    cluster.elect(1_000);
    cluster.run(10);
    cluster.go_off_air(4);
    let summary = cluster.only();
    let qualities = summary
        .shares
        .iter()
        .filter(|it| it.dimension == Dimension::Quality);
    let peaks: Vec<_> = qualities.map(|it| (it.name.as_str(), it.peak)).collect();
    assert_eq!(peaks, [("low", 2), ("source", 3)]);
    assert!(summary.average() > 4.9, "{summary:?}");
}

/// The edges count each variant at its own pace, and players that stall are missing from the source's count meanwhile.
#[test]
fn probes_do_not_raise_the_peak_of_a_quality_while_the_count_of_the_source_dips() {
    let hls = |quality, thousandths| Viewers {
        thousandths,
        ..viewers("hls", quality, 0)
    };
    // Without players before the dip, the probes are the first count.
    for (before, dip) in [(3_000, 1_500), (3_000, 0), (0, 0)] {
        let mut cluster = Cluster::new();
        for (source, low, seconds) in [(before, 0, 4), (dip, 1_500, 4), (3_000, 0, 20)] {
            let others = viewers("rtmp", "low", 2);
            let reports = vec![others, hls("source", source), hls("low", low)];
            cluster.publish("live/a", 1, reports);
            cluster.run(seconds);
        }
        let summary = cluster.only();
        let peaks = ["hls", "source", "low"].map(|it| share(&summary, it).0);
        assert_eq!((summary.peak, peaks), (5, [3, 3, 2]), "{before}, {dip}");
    }
}

#[test]
fn probes_do_not_take_the_place_of_viewers_whose_edge_misses_a_new_leaders_first_count() {
    let mut cluster = Cluster::new();
    let (playing, other_edge) = (viewers("hls", "source", 2), viewers("rtmp", "low", 2));
    cluster.publish("live/a", 1, vec![playing.clone(), other_edge.clone()]);
    cluster.run(4);
    cluster.elect(1_000);
    let probing = vec![playing, viewers("hls", "low", 2)];
    cluster.publish("live/a", 1, probing.clone());
    cluster.run(2);
    cluster.publish("live/a", 1, [probing, vec![other_edge]].concat());
    cluster.run(6);
    cluster.go_off_air(4);
    let summary = cluster.only();
    assert_eq!((summary.peak, share(&summary, "low").0), (4, 2));
}

#[test]
fn viewers_of_a_rendition_count_after_six_segments_and_keep_counting_when_they_switch_back() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, vec![viewers("hls", "low", 4)]);
    cluster.run(14 + 20);
    cluster.publish("live/a", 1, vec![viewers("hls", "source", 4)]);
    cluster.run(20);
    cluster.publish("live/a", 1, vec![viewers("hls", "low", 4)]);
    cluster.run(20);
    cluster.go_off_air(4);
    let summary = cluster.only();
    let shares = ["low", "source"].map(|it| share(&summary, it));
    assert_eq!(shares, [(4, 160), (4, 80)]);
}

#[test]
fn a_row_fits_the_ledger_whatever_the_length_and_the_names() {
    let mut cluster = Cluster::new();
    let name = |number: u64| format!("{number:064}");
    let many = (0..30).map(|it| viewers(&name(it), &name(it), 1 << 38));
    cluster.publish(&"s".repeat(800), 1, many.collect());
    for _ in 0..3_000 {
        cluster.count_after(900_000);
    }
    let broadcast = cluster.stored().remove(0);
    assert!(broadcast.samples().count() as u64 <= SAMPLES_MAX);
    assert!(broadcast.encode().len() <= ROW_BYTES_MAX);
    let shares = broadcast.summary.shares.iter();
    let qualities: Vec<_> = shares
        .filter(|it| it.dimension == Dimension::Quality)
        .collect();
    assert_eq!(qualities.len(), QUALITIES_MAX);
    let watched_ms: u64 = qualities.iter().map(|it| it.watched_ms).sum();
    assert_eq!(watched_ms, broadcast.summary.watched_ms);
}

#[test]
fn invented_streams_neither_delay_nor_displace_a_watched_broadcast() {
    let mut cluster = Cluster::new();
    cluster.publish("live/old", 1, rtmp(2));
    cluster.run(10);
    for number in 0..BROADCASTS_MAX as u64 / 2 + 300 {
        cluster.seen.streams.clear();
        cluster.publish(&format!("junk/{number}-a"), 1, Vec::new());
        cluster.publish(&format!("junk/{number}-b"), 1, Vec::new());
        cluster.run(2);
    }
    cluster.go_off_air(120);
    let kept: Vec<_> = Summary::all(cluster.ledger.tables()).collect();
    assert!(
        (BROADCASTS_MAX..BROADCASTS_MAX + 10).contains(&kept.len()),
        "{}",
        kept.len()
    );
    assert!(kept.iter().any(|it| it.stream == "live/old"));
    assert!(kept.iter().all(|it| it.stream != "junk/0-a" && !it.is_live));

    for number in 0..1_000 {
        cluster.publish(&format!("camera/{number}"), 1, Vec::new());
    }
    cluster.run(10);
    cluster.publish("live/new", 1, rtmp(2));
    cluster.run(2);
    assert!(Summary::all(cluster.ledger.tables()).any(|it| it.stream == "live/new"));
}

#[test]
fn the_history_has_rates_without_spikes_and_keeps_its_sums_while_it_ages() {
    let mut cluster = Cluster::new();
    cluster.publish("live/a", 1, rtmp(4));
    for step in 0..1_000_u64 {
        // The second edge joins with a large counter, and restarts later.
        let late = (step > 100).then_some(("b", if step < 200 { 1 << 40 } else { 0 }));
        let counters = [("a", step * 250_000)].into_iter().chain(late);
        let traffic = counters.map(|(edge, sent)| (edge.to_owned(), Traffic { received: 0, sent }));
        cluster.seen.traffic = traffic.collect();
        cluster.run(2);
    }
    let window = |cluster: &Cluster, seconds| {
        History::of(cluster.ledger.tables()).window(seconds, cluster.now_ms)
    };
    let hour = window(&cluster, 3_600);
    assert!(hour.step == 10 && hour.samples.len() > 190);
    for it in &hour.samples[1..] {
        assert_eq!((it.viewers, it.peak, it.streams), (4.0, 4, 1.0));
        assert_eq!((it.bitrate_in, it.bitrate_out), (0.0, 1e6));
    }
    cluster.go_off_air(4);

    // An unwatched stream keeps the history moving.
    cluster.publish("live/b", 2, Vec::new());
    for days in [1, 20, 11] {
        for _ in 0..days * 24 {
            cluster.count_after(3_600_000);
            cluster.run(2);
        }
        let month = window(&cluster, HISTORY_SECONDS);
        let watched = month
            .samples
            .iter()
            .map(|it| it.viewers * month.step as f64);
        let expected = if days == 11 { 0.0 } else { 4.0 * 1_998.0 };
        assert!((watched.sum::<f64>() - expected).abs() < 1e-6, "{days}");
        assert!(month.samples.len() <= 181);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Viewers(u64, u64),
    Reconnect,
    OffAir,
    Elect(u64),
    Log { applies: bool, confirms: bool },
}

fn step() -> impl Strategy<Value = (Step, u64)> {
    let step = prop_oneof![
        4 => (0..20_u64, 0..20_u64).prop_map(|(rtmp, hls)| Step::Viewers(rtmp, hls)),
        1 => Just(Step::Reconnect),
        1 => Just(Step::OffAir),
        2 => (0..20_000_u64).prop_map(Step::Elect),
        2 => any::<(bool, bool)>().prop_map(|(applies, confirms)| Step::Log { applies, confirms }),
    ];
    (step, prop_oneof![3 => 2..40_u64, 1 => 40..700_u64])
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(56), ..ProptestConfig::default() })]

    #[test]
    fn stored_figures_never_shrink_and_always_add_up(steps in prop::collection::vec(step(), 1..25)) {
        let (mut cluster, mut epoch, mut most) = (Cluster::new(), 1, 0);
        let mut shown: Vec<Broadcast> = Vec::new();
        for (step, seconds) in steps {
            match step {
                Step::Viewers(count, hls) => {
                    most = most.max(count + hls);
                    cluster.publish("live/a", epoch, [rtmp(count), vec![viewers("hls", "low", hls)]].concat());
                }
                Step::Reconnect | Step::OffAir => {
                    epoch += 1;
                    cluster.seen.streams.clear();
                    if matches!(step, Step::Reconnect) {
                        cluster.publish("live/a", epoch, Vec::new());
                    }
                }
                Step::Elect(after_ms) => cluster.elect(after_ms),
                Step::Log { applies, confirms } => (cluster.applies, cluster.confirms) = (applies, confirms),
            }
            cluster.run(seconds);
            let stored = cluster.stored();
            for before in shown.iter().map(|it| &it.summary) {
                let now = &stored.iter().find(|it| it.summary.began == before.began).unwrap().summary;
                prop_assert!(now.peak >= before.peak && now.watched_ms >= before.watched_ms && now.seen_ms >= before.seen_ms);
            }
            for broadcast in &stored {
                let summary = &broadcast.summary;
                prop_assert!(summary.peak <= most && summary.watched_ms <= summary.peak * (summary.seconds() + 1) * 1_000);
                prop_assert_eq!(broadcast.samples().map(|it| it.peak).max(), Some(summary.peak));
                for dimension in [Dimension::Protocol, Dimension::Quality] {
                    let shares = summary.shares.iter().filter(|it| it.dimension == dimension);
                    let sum: u64 = shares.map(|it| it.watched_ms).sum();
                    prop_assert!(sum.abs_diff(summary.watched_ms) <= summary.watched_ms / 1_000);
                }
            }
            shown = stored;
        }
        (cluster.applies, cluster.confirms) = (true, true);
        cluster.go_off_air(60);
        let stored = cluster.stored();
        prop_assert!(stored.iter().all(|it| !it.summary.is_live));
        prop_assert!(stored.windows(2).all(|it| it[0].summary.seen_ms < it[1].summary.began * 1_000));
    }
}
