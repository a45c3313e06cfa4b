//! Checks that viewers may still get the recording that a clip is made of.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use model::{LogIndex, StreamKey};
use node::task::boxed;

use crate::job::Job;
use edge_access::Grant;
use edge_cluster::library::Entry;
use edge_cluster::settings::Reviewer;

/// The part of a recording that a clip is made of. Jobs that share the clip share this, too.
pub(super) struct Excerpt {
    recording: StreamKey,
    entries: Vec<Entry>,
    /// The recording's generation before the entries were listed.
    generation: LogIndex,
    is_withdrawn: AtomicBool,
}

/// One job's checks of an excerpt.
pub(super) struct Review {
    excerpt: Arc<Excerpt>,
    generation: LogIndex,
    /// The position of the settings under which the excerpt was last found open.
    open_at: Option<LogIndex>,
}

impl Excerpt {
    pub(super) fn new(
        recording: StreamKey,
        entries: Vec<Entry>,
        generation: LogIndex,
    ) -> Arc<Self> {
        Arc::new(Self {
            recording,
            entries,
            generation,
            is_withdrawn: AtomicBool::new(false),
        })
    }

    /// Whether a [`Review`] has found that a broadcast in the excerpt was hidden, closed, trimmed or deleted.
    pub(super) fn is_withdrawn(&self) -> bool {
        self.is_withdrawn.load(Ordering::Relaxed)
    }
}

impl Review {
    pub(super) fn of(excerpt: &Arc<Excerpt>) -> Self {
        Self {
            excerpt: excerpt.clone(),
            generation: excerpt.generation,
            open_at: None,
        }
    }

    /// Whether the job may send the excerpt's frames now. The answer covers every acknowledged change, and is immediate while the
    /// settings stay the same. An edge without a lease cannot know, so it withdraws the excerpt.
    pub(super) async fn is_open(&mut self, job: &Job) -> bool {
        let (context, excerpt) = (&job.context, &*self.excerpt);
        let position = context.recordings.confirmed_position().await;
        let mut is_open = position.is_some() && !excerpt.is_withdrawn();
        if is_open && std::mem::replace(&mut self.open_at, position) != position {
            let (recordings, generation) = (&context.recordings, &mut self.generation);
            is_open = match Grant::replay_for(&context.gate, &job.stream, excerpt.recording.clone())
            {
                Some(grant) => {
                    !boxed(recordings.is_withdrawn(&grant, &excerpt.entries, generation)).await
                }
                None => false,
            };
        }
        excerpt.is_withdrawn.fetch_or(!is_open, Ordering::Relaxed);
        is_open
    }
}

/// Whether the job may send the frames of all these excerpts now. If not, `reviewer` keeps its position, so the edge confirms the
/// operator's change only when the job has ended its publish.
pub(super) async fn are_open(reviews: &mut [Review], job: &Job, reviewer: &Reviewer) -> bool {
    if reviews.is_empty() {
        return true;
    }
    reviewer.send_modify(|checked| *checked = checked.or(Some(LogIndex(0))));
    for review in &mut *reviews {
        if !review.is_open(job).await {
            return false;
        }
    }
    reviewer.send_replace(reviews.iter().filter_map(|review| review.open_at).min());
    true
}
