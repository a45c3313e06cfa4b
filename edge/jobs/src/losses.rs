//! Passes what a pull leaves out of its source to the session of its publish, where problems and the API find it.

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use remux::Notice;
use remux::limits::NOTICES_MAX;

use edge_observe::sessions::Session;

/// Most notices come before the first frame, and so before the publish.
#[derive(Default)]
pub(super) struct Losses(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    session: Weak<Session>,
    /// The notices since the newest connection began.
    notices: Vec<Notice>,
}

impl Losses {
    /// A connection begins that may become the next publish.
    pub(super) fn begin_connection(&self) {
        self.inner().notices.clear();
    }

    /// The newest connection is published.
    pub(super) fn set_session(&self, session: &Arc<Session>) {
        let mut inner = self.inner();
        inner.session = Arc::downgrade(session);
        inner
            .notices
            .iter()
            .for_each(|it| session.note_skipped(*it));
    }

    pub(super) fn note_skipped(&self, notice: Notice) {
        let mut inner = self.inner();
        if inner.notices.len() < NOTICES_MAX {
            inner.notices.push(notice);
        }
        inner
            .session
            .upgrade()
            .inspect(|it| it.note_skipped(notice));
    }

    /// See [`Session::set_damaged`].
    pub(super) fn set_damaged(&self, count: u64) {
        if count > 0 {
            self.inner()
                .session
                .upgrade()
                .inspect(|it| it.set_damaged(count));
        }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}
