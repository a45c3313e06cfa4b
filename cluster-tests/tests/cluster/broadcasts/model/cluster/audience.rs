//! Clients that keep trying all outlets while the operator acts and nodes fail.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use selvage_cluster_tests::dice::Dice;
use selvage_cluster_tests::lab::numbered::frames_in;
use selvage_cluster_tests::lab::{Cadence, PLAYER, until};

use super::oracle::Round;
use super::outlets::{Named, Ports, RELAYS, Source, Visit, WAYS, Way};

/// A client begins at most one visit in this time.
const VISIT_EVERY: Duration = Duration::from_millis(400);

/// The ways of clients with a share link. All ways pass the same gate.
const INVITED: [Way; 4] = [
    Way::Rtmp,
    Way::Hls("live.m3u8"),
    Way::RecordingHls,
    Way::RecordingFile(".flv"),
];

#[derive(Default)]
pub(super) struct Shared {
    pub(super) edges: Mutex<Vec<Ports>>,
    /// The queries of all share links, also of revoked ones.
    pub(super) links: Mutex<Vec<String>>,
    pub(super) rounds: Mutex<Vec<Round>>,
    pub(super) named: Named,
    is_over: AtomicBool,
}

/// One kind of client: its way, its stream, and whether it has a link.
pub(super) type Kind = (Way, Source, bool);

/// The clients end when this is dropped.
#[derive(Default)]
pub(super) struct Audience(pub(super) Arc<Shared>);

pub(super) fn kinds() -> impl Iterator<Item = Kind> {
    let strangers = WAYS.map(|way| (way, Source::Channel, false));
    let invited = INVITED.map(|way| (way, Source::Channel, true));
    let relayed = RELAYS.map(|source| (Way::Rtmp, source, false));
    strangers.into_iter().chain(invited).chain(relayed)
}

impl Round {
    pub(super) const fn kind(&self) -> Kind {
        (self.way, self.source, self.link.is_some())
    }
}

impl Audience {
    pub(super) fn arrive(&self, seed: u64) {
        for (kind, number) in kinds().zip(1..) {
            let (shared, mut dice) = (self.0.clone(), Dice::new(seed, number));
            std::thread::spawn(move || {
                while !shared.is_over.load(Ordering::Relaxed) {
                    let mut cadence = Cadence::every(VISIT_EVERY);
                    cadence.tick();
                    shared.visit(kind, &mut dice);
                    cadence.tick();
                }
            });
        }
    }

    /// Waits until each kind of client has made a whole visit that began after this call.
    pub(super) fn until_all_have_looked(&self) {
        let now = Instant::now();
        for kind in kinds() {
            until(&format!("{kind:?} has looked again"), 2 * PLAYER, || {
                let rounds = self.0.rounds.lock();
                rounds
                    .iter()
                    .rev()
                    .any(|round| round.kind() == kind && round.began > now)
            });
        }
    }
}

impl Drop for Audience {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn visit(&self, (way, source, is_invited): Kind, dice: &mut Dice) {
        let (edges, links) = (self.edges.lock().clone(), self.links.lock().clone());
        // Half of the visits go to the newest edge, and half have the newest link.
        let mut choose = |count| {
            if dice.percent(50) {
                count - 1
            } else {
                dice.below(count)
            }
        };
        let (edge, link) = (choose(edges.len()), is_invited.then(|| choose(links.len())));
        let (began, mut got) = (Instant::now(), Vec::new());
        let visit = Visit {
            ports: edges[edge],
            source,
            query: link.map_or("", |link| &links[link]),
            leaves: began + dice.millis(500, 4_000),
            named: &self.named,
        };
        // Some of the lab's clients panic when the edge refuses or dies. The frames that arrived before are still judged.
        let _ = catch_unwind(AssertUnwindSafe(|| visit.make(way, &mut got)));
        self.rounds.lock().push(Round {
            way,
            source,
            link,
            edge,
            began,
            ended: Instant::now(),
            frames: frames_in(&got).into_iter().collect(),
        });
    }
}
