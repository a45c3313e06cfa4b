//! Segments and parts that many players ask for.
//!
//! The packager keeps a file as slices of the stream's frames, which costs no memory. A [popular](segment::Popular) one is also kept for some seconds
//! in one piece, and in [pages](PageFile) from which sockets send without a copy.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use node::budget::{Account, Need, Permit};
use tokio::time::Instant;

use super::lock;
use crate::transport::{PageFile, Pages};

/// A file in one piece.
pub(crate) struct Whole {
    pub(crate) bytes: Bytes,
    /// `None` if the file is small, or the system has no such files.
    pub(crate) pages: Option<Pages>,
    _file: Option<Arc<Mutex<PageFile>>>,
    /// A response keeps it with `bytes`, and not the file, which takes a descriptor.
    pub(crate) permit: Arc<Permit>,
}

/// How long a file stays whole. Most players have asked for it by then.
const KEPT: Duration = Duration::from_secs(6);

/// How long files of all streams go into the same [`PageFile`]. So at most four are open.
const APPENDED: Duration = Duration::from_secs(2);

/// Bytes from which a second system call costs less than a copy.
const PAGES_MIN: usize = 32 * 1024;

/// The file that is appended to, and since when.
static OPEN: Mutex<Option<(Weak<Mutex<PageFile>>, Instant)>> = Mutex::new(None);

impl Whole {
    /// Joins the slices of a file if the process can afford it, and keeps the result for [`KEPT`].
    pub(super) fn keep(slices: &[Bytes], account: &Account) -> Arc<Option<Arc<Self>>> {
        let len: usize = slices.iter().map(Bytes::len).sum();
        // The pages are a second copy.
        let permit = account.take(2 * len as u64, Need::Running).ok();
        let whole =
            Arc::new(permit.map(|permit| Arc::new(Self::new(slices.concat().into(), permit))));
        let kept = whole.clone();
        node::task::spawn(async move {
            tokio::time::sleep(KEPT).await;
            drop(kept);
        });
        whole
    }

    fn new(bytes: Bytes, permit: Permit) -> Self {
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
            permit: Arc::new(permit),
        }
    }
}
