//! The requests of players, and their responses.
//!
//! 1. [`Packager::request`] reads a request.
//! 2. Call [`Packager::respond`] at once and whenever [`Packager::parts`] changes, until it has a response.
//! 3. After a timeout, [`Packager::refuse_late`] has the reason.

use std::fmt;

use bytes::Bytes;

use crate::cut::target;
use crate::limits::AHEAD_MAX;
use crate::multivariant::Other;
use crate::{File, Latency, Packager, Problem};

/// Stands for the client's query in a playlist that all clients share. No playlist has this character otherwise.
pub const QUERY: &str = "\0";

/// A request for a file of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// `index.m3u8`.
    Multivariant,
    /// `live.m3u8`.
    Playlist,
    /// `low.m3u8`, with the segment and part that the playlist must have before it is sent.
    LowLatency(Option<(u64, Option<u64>)>),
    /// A segment, a part or an init segment.
    Media(&'a str),
}

/// The content of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// A playlist, with [`QUERY`] behind each URL.
    Playlist(Bytes),
    /// A file that never changes, in slices.
    Media(Vec<Bytes>),
}

/// Why a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The request is wrong, for this reason.
    Invalid(&'static str),
    /// The stream has other files.
    NoSuchFile,
    /// The stream has no publisher.
    NotPublished,
    /// The stream is published, but the playlist or its awaited part has not come in time.
    Late,
    /// The stream cannot be packed.
    Problem(Problem),
}

impl Packager {
    /// Reads the request for a file with a query.
    ///
    /// # Errors
    /// The query has invalid directives.
    pub fn request<'a>(&self, file: &'a str, query: &str) -> Result<Request<'a>, Refusal> {
        Ok(match file {
            "index.m3u8" => Request::Multivariant,
            "live.m3u8" => Request::Playlist,
            "low.m3u8" => {
                let awaited = awaited(query).map_err(Refusal::Invalid)?;
                if let (Some((number, _)), Some(newest)) = (awaited, self.newest())
                    && !self.has_ended
                    && number > newest + AHEAD_MAX
                {
                    return Err(Refusal::Invalid("this segment is too far in the future"));
                }
                Request::LowLatency(awaited)
            }
            file => Request::Media(file),
        })
    }

    /// The response, or `None` if the request must wait. A media playlist is made once for all requests until the next frame.
    /// `others` returns the other variants, which a low-latency playlist reports about.
    #[must_use]
    pub fn respond(
        &self,
        request: Request<'_>,
        others: &dyn Fn() -> Vec<Other>,
    ) -> Option<Result<Response, Refusal>> {
        let latency = match request {
            Request::Multivariant => {
                return Some(Ok(Response::Playlist(self.multivariant(QUERY)?.into())));
            }
            Request::Playlist => Latency::Usual,
            Request::LowLatency(Some((number, part)))
                if !self.has_ended && !self.has(number, part) =>
            {
                return None;
            }
            Request::LowLatency(_) => Latency::Low,
            Request::Media(name) => {
                return match self.file(name) {
                    File::Here(data) => Some(Ok(Response::Media(data))),
                    File::Soon | File::Unknown if self.has_dropped(name) => {
                        Some(Err(Refusal::NoSuchFile))
                    }
                    File::Soon => None,
                    // The first request after a restart of this edge may come before the stream.
                    File::Unknown => self.newest().map(|_| Err(Refusal::NoSuchFile)),
                };
            }
        };
        let playlist = self.playlists[usize::from(latency == Latency::Low)].get_or_init(|| {
            let mut text = self.playlist(latency, QUERY)?;
            if latency == Latency::Low {
                self.report(&mut text, &others(), QUERY);
            }
            Some(text.into())
        });
        playlist.clone().map(|text| Ok(Response::Playlist(text)))
    }

    /// How long a request should wait, at least: three target durations (RFC 8216bis, 6.2.5.2).
    #[must_use]
    pub fn timeout_ms(&self) -> u64 {
        3_000 * target(self.longest_ms())
    }

    /// Why a request that has waited too long fails.
    #[must_use]
    pub fn refuse_late(&self, request: Request<'_>) -> Refusal {
        match (request, self.problem(), self.newest()) {
            (_, Some(problem), _) => Refusal::Problem(problem),
            (_, None, None) => Refusal::NotPublished,
            (Request::Media(_), None, Some(_)) => Refusal::NoSuchFile,
            (Request::LowLatency(_) | Request::Multivariant | Request::Playlist, None, Some(_)) => {
                Refusal::Late
            }
        }
    }
}

/// The directives of a blocking reload (RFC 8216bis, 6.2.5.2).
fn awaited(query: &str) -> Result<Option<(u64, Option<u64>)>, &'static str> {
    let number = |name: &str| {
        let value = model::url::values(query, name).next();
        let number = value.map(str::parse::<u64>).transpose();
        number.map_err(|_| "_HLS_msn and _HLS_part are numbers")
    };
    match (number("_HLS_msn")?, number("_HLS_part")?) {
        (Some(segment), part) => Ok(Some((segment, part))),
        (None, Some(_)) => Err("_HLS_part needs _HLS_msn"),
        (None, None) => Ok(None),
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(why) => f.write_str(why),
            Self::NoSuchFile => f.write_str("there is no such segment"),
            Self::NotPublished => f.write_str("the stream is not published"),
            Self::Late => f.write_str("the publisher has not sent this segment yet: try again"),
            Self::Problem(Problem::Codec(codec)) => {
                write!(f, "HLS cannot carry {codec}: play the stream as .flv")
            }
        }
    }
}

impl std::error::Error for Refusal {}
