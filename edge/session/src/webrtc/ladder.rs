//! Reads the renditions that a viewer's [`Quality`] asks for.

use jobs::ladder::Rung;
use node::budget::Short;
use remux::webrtc::Quality;

use edge_access::{Grant, Play};
use edge_egress::{Next, Reader, Readers};

pub(super) struct Ladder {
    pub(super) quality: Quality,
    /// The levels from 1 on, each with the name of its rendition.
    levels: Vec<(String, Option<Reader>)>,
}

impl Ladder {
    pub(super) fn new(mut rungs: Vec<Rung>) -> Self {
        rungs.sort_by_key(|it| std::cmp::Reverse(it.bitrate));
        Self {
            quality: Quality::new(rungs.iter().map(|it| it.bitrate)),
            levels: rungs.into_iter().map(|it| (it.name, None)).collect(),
        }
    }

    /// Opens and closes readers after a choice.
    pub(super) fn follow(&mut self, grant: &Grant<Play>, readers: &Readers) -> Result<(), Short> {
        for (level, (name, reader)) in (1..).zip(&mut self.levels) {
            if !self.quality.is_read(level) {
                *reader = None;
            } else if reader.is_none() {
                *reader = (grant.beside(name).map(|it| readers.watch(&it))).transpose()?;
            }
        }
        Ok(())
    }

    /// Waits until an open rendition has a frame or an event, and returns it with the rendition's quality level. Cancel safe.
    pub(super) async fn next(&mut self) -> (usize, Next) {
        let read = (1..).zip(&mut self.levels);
        let mut read = read.filter_map(|(level, it)| Some((level, it.1.as_mut()?)));
        // At most the current level and the next one are read.
        let (first, second) = (read.next(), read.next());
        tokio::select! {
            biased;
            found = next_of(first) => found,
            found = next_of(second) => found,
        }
    }
}

async fn next_of(read: Option<(usize, &mut Reader)>) -> (usize, Next) {
    match read {
        Some((level, reader)) => (level, reader.next().await),
        None => std::future::pending().await,
    }
}
