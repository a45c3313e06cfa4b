//! Segments and parts that many players ask for.
//!
//! The packager keeps a file as slices of the stream's frames, which costs no memory. A popular one is also kept for some seconds
//! in one piece, and in [pages](PageFile) from which sockets send without a copy.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::lock;
use crate::transport::{PageFile, Pages};

/// The files of one stream that were asked for last, the oldest first.
#[derive(Default)]
pub(super) struct Popular(VecDeque<Asked>);

struct Asked {
    name: String,
    /// Since it last became whole.
    requests: u32,
    whole: Weak<Whole>,
}

/// A file in one piece.
pub(crate) struct Whole {
    pub(crate) bytes: Bytes,
    /// `None` if the file is small, or the system has no such files.
    pub(crate) pages: Option<Pages>,
    _file: Option<Arc<Mutex<PageFile>>>,
}

/// Requests within [`FILES_MAX`] other files that make a file popular. Making it whole costs about as much as three of them.
const REQUESTS: u32 = 8;

/// More than a playlist has of segments and parts.
const FILES_MAX: usize = 64;

/// How long a file stays whole. Most players have asked for it by then.
const KEPT: Duration = Duration::from_secs(6);

/// How long files of all streams go into the same [`PageFile`]. So at most four are open.
const APPENDED: Duration = Duration::from_secs(2);

/// Bytes from which a second system call costs less than a copy.
const PAGES_MIN: usize = 32 * 1024;

/// The file that is appended to, and since when.
static OPEN: Mutex<Option<(Weak<Mutex<PageFile>>, Instant)>> = Mutex::new(None);

impl Popular {
    pub(super) fn whole(&self, name: &str) -> Option<Arc<Whole>> {
        self.0.iter().rfind(|it| it.name == name)?.whole.upgrade()
    }

    /// Counts a request for the file with these slices. A name never has another content.
    pub(super) fn ask(&mut self, name: &str, slices: &[Bytes]) -> Option<Arc<Whole>> {
        let index = self
            .0
            .iter()
            .rposition(|it| it.name == name)
            .unwrap_or_else(|| {
                self.0.drain(..(self.0.len() + 1).saturating_sub(FILES_MAX));
                self.0.push_back(Asked {
                    name: name.to_owned(),
                    requests: 0,
                    whole: Weak::new(),
                });
                self.0.len() - 1
            });
        let asked = &mut self.0[index];
        if let Some(whole) = asked.whole.upgrade() {
            return Some(whole);
        }
        asked.requests = (asked.requests + 1) % REQUESTS;
        if asked.requests > 0 {
            return None;
        }
        let whole = Arc::new(Whole::new(slices.concat().into()));
        asked.whole = Arc::downgrade(&whole);
        let kept = whole.clone();
        node::task::spawn(async move {
            tokio::time::sleep(KEPT).await;
            drop(kept);
        });
        Some(whole)
    }
}

impl Whole {
    fn new(bytes: Bytes) -> Self {
        let file = (bytes.len() >= PAGES_MIN).then(|| {
            let mut open = lock(&OPEN);
            let recent = open
                .as_ref()
                .filter(|(_, since)| since.elapsed() < APPENDED);
            recent
                .and_then(|(file, _)| file.upgrade())
                .unwrap_or_else(|| {
                    let file = Arc::default();
                    *open = Some((Arc::downgrade(&file), Instant::now()));
                    file
                })
        });
        let pages = file
            .as_ref()
            .and_then(|file| lock(file).append(&bytes).ok());
        Self {
            bytes,
            pages,
            _file: file,
        }
    }
}
