//! Pages that behave like the viewers' page send beacons to edges, each of which has a [`Crowd`].
#![allow(clippy::cast_precision_loss, reason = "the numbers are small")]

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::*;

/// The simulation's steps in a second, and in the interval of the beacons.
const STEPS: (u32, u32) = (4, 40);

struct World {
    edges: Vec<Crowd>,
    /// By the step of the interval in which a page reports: the probability of its last period, if it had one.
    pages: Vec<Vec<Option<f64>>>,
    /// No beacon reaches an edge.
    is_losing: bool,
    /// What the cached status says.
    chance: f64,
    step: u32,
    random: TestRng,
}

impl World {
    fn new(edges: usize, seed: u8) -> Self {
        Self {
            edges: std::iter::repeat_with(Crowd::default).take(edges).collect(),
            pages: vec![Vec::new(); STEPS.1 as usize],
            is_losing: false,
            chance: 1.0,
            step: 0,
            random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]),
        }
    }

    fn now(&self) -> Duration {
        Duration::from_secs(self.step.into()) / STEPS.0
    }

    fn open(&mut self, pages: usize) {
        for _ in 0..pages {
            let step = self.random.random_range(0..self.pages.len());
            self.pages[step].push(None);
        }
    }

    /// Returns the number of beacons. Each watching page has stalled once in its interval, for a second.
    fn run(&mut self, seconds: u32, is_watching: bool) -> usize {
        let (mut sent, edges) = (0, self.edges.len());
        let sharing = u32::try_from(edges).unwrap();
        for _ in 0..seconds * STEPS.0 {
            self.step += 1;
            let now = self.now();
            if self.step.is_multiple_of(STEPS.0) {
                self.chance = self.edges[self.random.random_range(0..edges)].chance(sharing, now);
            }
            for last in &mut self.pages[(self.step % STEPS.1) as usize] {
                let is_first = last.is_none();
                let sampled = *last.insert(self.chance.min(last.unwrap_or(1.0) * 1.25));
                let chance = sampled / if is_first { FIRST_RARER } else { 1.0 };
                if self.random.random_bool(chance) {
                    let watched = match is_watching && !is_first {
                        true => "&watching=1&watched_ms=10000&stalls=1&stalled_ms=1000",
                        false => "",
                    };
                    let beacon = Beacon::parse(&format!("chance={chance}{watched}")).unwrap();
                    let edge = &mut self.edges[self.random.random_range(0..edges)];
                    if !self.is_losing {
                        edge.handle(&beacon, sharing, now);
                    }
                    sent += 1;
                }
            }
        }
        sent
    }

    fn count(&mut self) -> (f64, Playback) {
        let (now, mut viewers, mut playback) = (self.now(), 0.0, Playback::default());
        for count in self.edges.iter_mut().map(|it| it.count(now)) {
            viewers += count.viewers.values().sum::<f64>();
            playback.add(count.playback, 1.0);
        }
        (viewers, playback)
    }
}

#[test]
fn any_crowd_sends_as_many_beacons_and_is_counted_within_a_tenth() {
    for (pages, edges) in [(500, 1), (500, 2), (5_000, 2), (100_000, 1), (100_000, 10)] {
        for seed in 0..3 {
            let (mut world, case) = (World::new(edges, seed), (pages, edges, seed));
            world.open(pages);
            let arriving = world.run(20, false);
            assert!(arriving < 1_500, "{case:?}: {arriving} beacons");
            world.run(30, false);
            assert!(world.count().0 < 0.5, "{case:?}: waiting pages are viewers");
            let sent = world.run(60, true);
            assert!((2_200..2_800).contains(&sent), "{case:?}: {sent} beacons");
            let (viewers, playback) = world.count();
            let error = viewers / pages as f64 - 1.0;
            assert!(error.abs() < 0.1, "{case:?}: {viewers} viewers");
            assert!((playback.stalls_per_hour().unwrap() - 360.0).abs() < 1.0);
            assert!((playback.stalled_share().unwrap() - 0.1).abs() < 0.001);
        }
    }
}

#[test]
fn a_small_audience_is_counted_exactly_and_forgotten_after_it_has_left() {
    let mut world = World::new(3, 0);
    world.open(17);
    world.run(25, true);
    assert!((world.count().0 - 17.0).abs() < 0.001);
    world.pages.iter_mut().for_each(Vec::clear);
    world.run(11, true);
    let now = world.now();
    assert!(!world.edges.iter_mut().any(|it| it.is_there(now)));
}

#[test]
fn neither_new_edges_nor_lost_beacons_cause_a_flood() {
    let mut world = World::new(2, 0);
    world.open(100_000);
    world.run(60, true);
    world.edges.fill_with(Crowd::default);
    assert!(world.run(20, true) < 1_200);
    world.is_losing = true;
    assert!(world.run(20, true) < 1_500);
    world.is_losing = false;
    assert!(world.run(60, true) < 3_200);
    assert!((world.count().0 / 100_000.0 - 1.0).abs() < 0.1);
}
