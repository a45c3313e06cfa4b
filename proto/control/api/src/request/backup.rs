//! The requests below `/backup`.

use model::StreamKey;

use crate::input::{
    BACKUP_PAGE_MAX, FileQuery, OriginQuery, PageQuery, StateQuery, StoredSegmentsQuery,
    StreamQuery,
};
use crate::{Error, Page, Request};

/// A request of `selvage backup`. Each needs the admin token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backup {
    /// Takes a snapshot of the state of the Raft log, which the answering origin keeps for a while.
    Begin,
    /// A part of such a snapshot.
    State {
        /// The origin that keeps it.
        origin: String,
        /// Identifies it there.
        id: String,
        /// Counts from 0.
        part: u64,
    },
    /// The streams that may have a recording.
    Streams(Page),
    /// The segments that the stores keep of a recording.
    Segments {
        /// Its stream.
        stream: StreamKey,
        /// Whether the segment that is being recorded is wanted, too.
        open: bool,
        /// Whether the repair shall compare the recording with the catalog.
        compare: bool,
        /// Which of them.
        page: Page,
    },
    /// The files that deployed applications have written at an origin.
    Files {
        /// That origin.
        origin: String,
        /// Which of them.
        page: Page,
    },
    /// A part of such a file.
    File {
        /// The origin that has it.
        origin: String,
        /// As it was listed.
        path: String,
        /// Counts from 0.
        part: u64,
    },
}

impl Backup {
    /// The origin that must answer, unless any can.
    #[must_use]
    pub fn origin(&self) -> Option<&str> {
        match self {
            Self::State { origin, .. } | Self::Files { origin, .. } | Self::File { origin, .. } => {
                Some(origin)
            }
            Self::Begin | Self::Streams(_) | Self::Segments { .. } => None,
        }
    }
}

pub(crate) fn state(query: StateQuery) -> Request {
    Request::Backup(Backup::State {
        origin: query.origin.0,
        id: query.id.0,
        part: query.part.into(),
    })
}

pub(crate) fn segments(
    (stream, query, page): (StreamQuery, StoredSegmentsQuery, PageQuery<BACKUP_PAGE_MAX>),
) -> Result<Request, Error> {
    Ok(Request::Backup(Backup::Segments {
        stream: stream.key()?,
        open: query.open,
        compare: query.compare,
        page: page.into(),
    }))
}

pub(crate) fn files((query, page): (OriginQuery, PageQuery<BACKUP_PAGE_MAX>)) -> Request {
    Request::Backup(Backup::Files {
        origin: query.origin.0,
        page: page.into(),
    })
}

pub(crate) fn file(query: FileQuery) -> Request {
    Request::Backup(Backup::File {
        origin: query.origin.0,
        path: query.path.0,
        part: query.part.into(),
    })
}
