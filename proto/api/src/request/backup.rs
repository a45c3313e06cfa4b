//! The requests below `/backup`.

use model::{StreamKey, url};

use super::fields::Query;
use super::{invalid, required_stream};
use crate::{Error, Page};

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
    /// The most items in a page. Each page lists all of them again, so pages are long.
    pub const PAGE_MAX: usize = 20_000;

    /// The methods of `/backup/REST`.
    pub(super) fn methods(rest: &str) -> Option<&'static str> {
        match rest {
            "state" => Some("GET, POST"),
            "streams" | "segments" | "files" | "file" => Some("GET"),
            _ => None,
        }
    }

    /// `method` is one of [`Self::methods`].
    pub(super) fn parse(method: &str, rest: &str, query: &mut Query<'_>) -> Result<Self, Error> {
        Ok(match rest {
            "state" if method == "POST" => Self::Begin,
            "state" => Self::State {
                origin: required(query, "origin")?,
                id: required(query, "id")?,
                part: part(query)?,
            },
            "streams" => Self::Streams(query.page_of(Self::PAGE_MAX)?),
            "segments" => Self::Segments {
                stream: required_stream(query)?,
                open: query.flag("open")?,
                page: query.page_of(Self::PAGE_MAX)?,
            },
            "files" => Self::Files {
                origin: required(query, "origin")?,
                page: query.page_of(Self::PAGE_MAX)?,
            },
            _ => Self::File {
                origin: required(query, "origin")?,
                path: required(query, "path")?,
                part: part(query)?,
            },
        })
    }

    /// The path and the query, without `/api/v1`.
    #[must_use]
    pub fn target(&self) -> String {
        let paged =
            |page: &Page| format!("limit={}&after={}", page.limit, url::encode(&page.after));
        match self {
            Self::Begin => "/backup/state".to_owned(),
            Self::State { origin, id, part } => {
                let (origin, id) = (url::encode(origin), url::encode(id));
                format!("/backup/state?origin={origin}&id={id}&part={part}")
            }
            Self::Streams(page) => format!("/backup/streams?{}", paged(page)),
            Self::Segments { stream, open, page } => {
                let (stream, page) = (stream.path(), paged(page));
                let stream = url::encode(&stream);
                format!("/backup/segments?stream={stream}&open={open}&{page}")
            }
            Self::Files { origin, page } => {
                let origin = url::encode(origin);
                format!("/backup/files?origin={origin}&{}", paged(page))
            }
            Self::File { origin, path, part } => {
                let (origin, path) = (url::encode(origin), url::encode(path));
                format!("/backup/file?origin={origin}&path={path}&part={part}")
            }
        }
    }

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

fn required(query: &mut Query<'_>, name: &'static str) -> Result<String, Error> {
    let text = query.text(name)?.filter(|text| !text.is_empty());
    text.ok_or_else(|| Error::Invalid(format!("{name} is missing")))
}

fn part(query: &mut Query<'_>) -> Result<u64, Error> {
    let part = required(query, "part")?.parse::<u32>().map(u64::from);
    part.map_err(|_| invalid("part: expected a number from 0"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    use super::*;
    use crate::Request;

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(50), ..Config::default() })]

        #[test]
        fn a_target_is_read_back_and_needs_the_admin_token(text in "\\PC{1,12}", part: u32) {
            let page = Page { after: text.clone(), limit: Backup::PAGE_MAX };
            let stream = crate::request::stream("live/a+b &c").unwrap();
            let (origin, part) = (|| text.clone(), u64::from(part));
            for request in [
                Backup::Begin,
                Backup::State { origin: origin(), id: text.clone(), part },
                Backup::Streams(page.clone()),
                Backup::Segments { stream, open: true, page: page.clone() },
                Backup::Files { origin: origin(), page },
                Backup::File { origin: origin(), path: text.clone(), part },
            ] {
                let method = if request == Backup::Begin { "POST" } else { "GET" };
                let parsed = Request::parse(method, &request.target(), b"").unwrap();
                prop_assert!(parsed.check_export(false).is_err());
                prop_assert_eq!(parsed, Request::Backup(request));
            }
        }
    }
}
