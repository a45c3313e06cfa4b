//! The requests of one connection of a pull. Redirects are followed here, so that each one passes the checks of the session.

use std::error::Error;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use jobs::endpoint::Endpoint;
use jobs::hls::file::{Content, HEAD_BYTES};
use jobs::hls::limits::{REDIRECTS_MAX, TIMEOUTS_PER_REQUEST};
use jobs::hls::{Fault, Request, Response, Session, Url, Window, range_header};
use jobs::memory::NO_MEMORY;
use node::http::ClientSettings;
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::{
    CONTENT_ENCODING, CONTENT_RANGE, COOKIE, LOCATION, RANGE, SET_COOKIE, USER_AGENT,
};
use reqwest::{Client, StatusCode};
use tokio::time::timeout;
use tokio_rustls::rustls;
use zlib_rs::{InflateConfig, ReturnCode};

use super::digest::Digest;
use crate::job::Job;
use crate::permits::BufferPermit;

const AGENT: &str = concat!("Selvage/", env!("CARGO_PKG_VERSION"));

pub(super) struct Http<'a> {
    job: &'a Job,
    client: Client,
    session: Mutex<Session>,
    digest: Digest,
}

/// The wanted bytes of a successful response.
pub(super) struct Body {
    response: reqwest::Response,
    /// The URL after all redirects.
    pub(super) url: Url,
    /// Bytes that have been looked at, and are read again.
    pub(super) head: Vec<u8>,
    window: Window,
    is_compressed: bool,
    /// How long the server may send nothing.
    timeout: Duration,
    permit: BufferPermit,
}

impl<'a> Http<'a> {
    /// Returns the URL of the first request, too.
    pub(super) async fn new(job: &'a Job, endpoint: &Endpoint) -> Result<(Self, Url), Fault> {
        let (session, url) = Session::new(&endpoint.url(&job.stream))?;
        let client = crate::remote::trust(job).await.and_then(|trust| {
            node::http::client(ClientSettings {
                trust: Some(trust),
                keeps_connections: true,
                ..ClientSettings::default()
            })
        });
        let client =
            client.map_err(|it| Fault::fatal("certificate", node::failure::chain(&*it)))?;
        let session = Mutex::new(session);
        let http = Self {
            job,
            client,
            session,
            digest: Digest::default(),
        };
        Ok((http, url))
    }

    /// Reads a whole file, or a range of it.
    pub(super) async fn fetch(&self, request: Request) -> Result<Response, Fault> {
        let wanted = request.range.as_ref().map(|it| it.end - it.start);
        let read = async {
            let body = self
                .get(request.url, request.range, request.timeout)
                .await?;
            body.read_all(request.bytes_max).await
        };
        let limit = TIMEOUTS_PER_REQUEST * request.timeout;
        let slow = |_| {
            Fault::new(
                "stalled",
                format!("it has not arrived within {} s", limit.as_secs()),
            )
        };
        let response = timeout(limit, read).await.map_err(slow)??;
        match wanted.is_none_or(|len| len == response.body.len() as u64) {
            true => Ok(response),
            false => Err(Fault::new("broken", "the file ends within its byte range")),
        }
    }

    /// Sends a request, and follows its redirects. A range may end at `u64::MAX`.
    pub(super) async fn get(
        &self,
        mut url: Url,
        range: Option<Range<u64>>,
        patience: Duration,
    ) -> Result<Body, Fault> {
        let mut was_challenged = false;
        for _ in 0..=REDIRECTS_MAX {
            let hop = self.session().hop(&url, |host| self.job.may_reach(host))?;
            let has_login = !hop.url.username().is_empty();
            let mut request = self
                .digest
                .get(&self.client, hop.url)
                .header(USER_AGENT, AGENT);
            if !hop.cookies.is_empty() {
                request = request.header(COOKIE, hop.cookies);
            }
            if let Some(range) = &range {
                request = request.header(RANGE, range_header(range));
            }
            let response = timeout(patience, request.send()).await;
            let response = response.map_err(|_| silent(patience))?.map_err(fault)?;
            let (status, headers) = (response.status(), response.headers());
            for cookie in headers
                .get_all(SET_COOKIE)
                .iter()
                .flat_map(|it| it.to_str())
            {
                self.session().set_cookie(&url, cookie);
            }
            if let Some(location) = headers.get(LOCATION).filter(|_| status.is_redirection()) {
                url = Session::redirect(&url, location.as_bytes())?;
                continue;
            }
            if has_login
                && status == StatusCode::UNAUTHORIZED
                && !std::mem::replace(&mut was_challenged, true)
                && self.digest.take_challenge(headers)
            {
                continue;
            }
            if !status.is_success() {
                return Err(Fault::of_status(status.as_u16()));
            }
            let sent = headers
                .get(CONTENT_RANGE)
                .and_then(|value| value.to_str().ok());
            let window = Window::new(range, status.as_u16(), sent)?;
            return Ok(Body {
                is_compressed: headers.get(CONTENT_ENCODING).is_some_and(|it| it == "gzip"),
                response,
                url,
                head: Vec::new(),
                window,
                timeout: patience,
                permit: self.job.buffer_permit(),
            });
        }
        Err(Fault::new(
            "broken",
            format!("more than {REDIRECTS_MAX} redirects"),
        ))
    }

    fn session(&self) -> MutexGuard<'_, Session> {
        self.session.lock()
    }
}

impl Body {
    /// Looks at the first bytes.
    pub(super) async fn content(&mut self) -> Result<Content, Fault> {
        while self.head.len() < HEAD_BYTES
            && let Some(chunk) = self.receive().await?
        {
            self.head.extend_from_slice(&chunk);
        }
        // Servers compress only text.
        Ok(if self.is_compressed {
            Content::Playlist
        } else {
            Content::of(&self.head)
        })
    }

    /// Whether the response has said how long it is.
    pub(super) fn has_length(&self) -> bool {
        self.response
            .headers()
            .contains_key(reqwest::header::CONTENT_LENGTH)
    }

    /// Leaves out the bytes from this offset on. Only [`Self::content`] has read before.
    pub(super) fn end_at(&mut self, end: u64) {
        self.head
            .truncate(usize::try_from(end).unwrap_or(usize::MAX));
        self.window.end_after(end - self.head.len() as u64);
    }

    /// The next bytes; `None` at the end.
    pub(super) async fn chunk(&mut self) -> Result<Option<Bytes>, Fault> {
        match self.head.is_empty() {
            true => self.receive().await,
            false => Ok(Some(std::mem::take(&mut self.head).into())),
        }
    }

    /// Reads to the end. Memory is charged before it is allocated.
    pub(super) async fn read_all(mut self, bytes_max: usize) -> Result<Response, Fault> {
        let too_long = || {
            Fault::new(
                "broken",
                format!("it has more than {} KiB", bytes_max >> 10),
            )
        };
        let promised = self
            .window
            .within(self.response.content_length().unwrap_or(0));
        let (mut body, promised) = (Vec::new(), promised.saturating_add(self.head.len()));
        while let Some(chunk) = self.chunk().await? {
            let len = body.len() + chunk.len();
            if len.max(promised) > bytes_max {
                return Err(too_long());
            }
            if len > body.capacity() {
                // The length in the header alone must not take memory.
                let most = if promised >= len { promised } else { bytes_max };
                let capacity = (2 * len).min(most);
                self.cover(capacity)?;
                body.reserve_exact(capacity - body.len());
            }
            body.extend_from_slice(&chunk);
        }
        // An object store sends a file as it was uploaded, whatever the request accepts.
        if let Some(len) = body.last_chunk().filter(|_| self.is_compressed) {
            let len = Some(u32::from_le_bytes(*len) as usize).filter(|len| *len <= bytes_max);
            let len = len.ok_or_else(too_long)?;
            self.cover(body.capacity() + len)?;
            body = gunzip(&body, len).ok_or_else(|| Fault::new("broken", "its gzip is damaged"))?;
        }
        body.shrink_to_fit();
        let url = self.url;
        Ok(Response { url, body })
    }

    fn cover(&mut self, bytes: usize) -> Result<(), Fault> {
        let covered = self.permit.cover(bytes);
        covered.map_err(|refusal| Fault::fatal(NO_MEMORY, refusal.message))
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Fault> {
        while !self.window.is_complete() {
            let chunk = timeout(self.timeout, self.response.chunk()).await;
            let Some(mut chunk) = chunk.map_err(|_| silent(self.timeout))?.map_err(fault)? else {
                break;
            };
            self.window.trim(&mut chunk);
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }
}

fn gunzip(data: &[u8], len: usize) -> Option<Vec<u8>> {
    // 16 demands the header and the checksum of gzip.
    let config = InflateConfig {
        window_bits: 16 + 15,
    };
    let mut plain = vec![0; len];
    let (_, code) = zlib_rs::decompress_slice(&mut plain, data, config);
    (code == ReturnCode::Ok).then_some(plain)
}

fn silent(patience: Duration) -> Fault {
    let why = format!("the server has sent nothing for {} s", patience.as_secs());
    Fault::new("stalled", why)
}

fn fault(error: reqwest::Error) -> Fault {
    let error = error.without_url();
    // The source of an I/O error skips the error that it wraps.
    let causes = std::iter::successors(error.source(), |cause| {
        let wrapped = cause
            .downcast_ref::<std::io::Error>()
            .and_then(|it| it.get_ref());
        wrapped
            .map(|it| it as &(dyn Error + 'static))
            .or_else(|| (*cause).source())
    });
    let last = causes.last().unwrap_or(&error);
    match (error.is_connect(), last.is::<rustls::Error>()) {
        (true, true) => Fault::fatal("certificate", format!("TLS has failed: {last}")),
        (true, false) => Fault::new("unreachable", format!("no connection: {last}")),
        (false, _) => Fault::new("broken", format!("the transfer has failed: {last}")),
    }
}
