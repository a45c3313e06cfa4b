//! The push of the first stream, and what its destination receives.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use client::{Item, Options, Player, Target};
use parking_lot::Mutex;
use rtmp::MessageKind;
use selvage_cluster_tests::lab::{Cluster, SOON, until_async};

use super::{Workload, number_of};

/// Another cluster, which is not restarted, with one viewer.
pub(super) struct Destination {
    cluster: Cluster,
    /// The number of each video frame, and the phase in which it arrived.
    seen: Arc<Mutex<Vec<(u32, usize)>>>,
}

impl Destination {
    pub(super) fn start() -> Self {
        Self {
            cluster: Cluster::start(1, 1),
            seen: Arc::default(),
        }
    }

    /// The rule for the edges' configuration.
    pub(super) fn rule(&self) -> String {
        let url = self.cluster.url(0, "live", "pushed");
        format!("[[push]]\nname = 'out'\nstreams = 'live/s0'\nurl = '{url}'\n")
    }

    pub(super) fn watch(&self, workload: &Arc<Workload>) {
        let target: Target = self.cluster.url(0, "live", "pushed").parse().unwrap();
        let (workload, seen) = (Arc::clone(workload), Arc::clone(&self.seen));
        tokio::spawn(async move {
            let mut player = Player::open(&target, &Options::player()).await.unwrap();
            while let Ok(item) = player.next().await {
                if let Item::Message(arrival) = item
                    && arrival.message.kind == MessageKind::Video
                    && arrival.message.payload.get(1) == Some(&1)
                {
                    let phase = workload.phase.load(Ordering::Relaxed);
                    let number = number_of(&arrival.message.payload);
                    seen.lock().push((number, phase));
                }
            }
        });
    }

    pub(super) async fn until_past(&self, frame: u32) {
        until_async(&format!("the push goes past {frame}"), SOON, || {
            let seen = self.seen.lock();
            seen.last().is_some_and(|(number, _)| *number > frame)
        })
        .await;
    }

    /// Checks that every frame arrived once and in order. The exception is the move of the push when an edge is restarted:
    /// the next worker begins at the newest key frame. `edges` is the number of phases that restart edges.
    #[track_caller]
    pub(super) fn judge(&self, edges: usize) {
        let seen = self.seen.lock();
        let mut moves = Vec::new();
        for pair in seen.windows(2) {
            let ((before, _), (after, phase)) = (pair[0], pair[1]);
            if after == before + 1 {
                continue;
            }
            let is_move = phase < edges && after.is_multiple_of(super::KEY_EVERY);
            assert!(
                is_move && !moves.contains(&phase),
                "the destination got {after} after {before} in phase {phase}"
            );
            println!("phase {phase}: the push moved, and went from {before} to {after}");
            moves.push(phase);
        }
    }
}
