//! Segments and parts that many players ask for.
//!
//! The packager keeps a file as slices of the stream's frames, which costs no memory. A [popular](segment::Popular) one is also kept for some seconds
//! as one buffer, and in [pages](Pages) from which sockets send without a copy.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use node::budget::{Account, Need, Permit};
use parking_lot::Mutex;
use tokio::time::Instant;

use edge_transport::{PageFile, PagePipe, Pages};

/// A file in one piece.
pub struct Whole {
    pub bytes: Bytes,
    /// `None` if the file is small, or the system has no such files.
    pub pages: Option<Pages>,
    _owner: Option<Owner>,
    /// A response keeps it with `bytes`, and not the file, which takes a descriptor.
    pub permit: Arc<Permit>,
}

/// The [`PageFile`] or [`PagePipe`] behind [`Whole::pages`]. The pages are valid while their owner lives.
type Owner = Arc<dyn Send + Sync>;

/// How long a file stays whole. Most players have asked for it by then.
const KEPT: Duration = Duration::from_secs(6);

/// How long files of all streams go into the same [`PageFile`]. So at most four are open.
const APPENDED: Duration = Duration::from_secs(2);

/// Bytes from which a second system call costs less than a copy.
const PAGES_MIN: usize = 32 * 1024;

/// Bytes from which a file is worth one of the few [pipes](PagePipe).
const PIPE_MIN: usize = 96 * 1024;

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
        let (owner, pages) = copy_to_pages(&bytes).unzip();
        Self {
            bytes,
            pages,
            _owner: owner,
            permit: Arc::new(permit),
        }
    }
}

fn copy_to_pages(bytes: &[u8]) -> Option<(Owner, Pages)> {
    if bytes.len() >= PIPE_MIN
        && let Ok((pipe, pages)) = PagePipe::fill(bytes)
    {
        return Some((pipe, pages));
    }
    let file = (bytes.len() >= PAGES_MIN).then(open_file)?;
    let pages = file.lock().append(bytes).ok()?;
    Some((file, pages))
}

fn open_file() -> Arc<Mutex<PageFile>> {
    let mut open = OPEN.lock();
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
}
