//! Writes a response as hyper would.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice, Write as _};
use std::pin::Pin;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::body::{Body, Bytes};
use axum::response::Response;
use http::header;
use http::response::Parts;
use hyper::body::Body as _;
use tokio::io::AsyncWriteExt as _;

use crate::http::socket::Socket;

/// Bytes that are copied behind the head: for the system, one slice is less work than two.
const COPIED_MAX: usize = 8 * 1024;

/// Bytes and slices from which on they are written. A client that does not read holds that much.
const GATHERED_MAX: usize = 32 * 1024;
const SLICES_MAX: usize = 64;

/// Room for a usual head.
const HEAD: usize = 384;

/// Bytes that are not written yet.
struct Output {
    copied: Vec<u8>,
    /// These follow.
    slices: Vec<Bytes>,
    is_chunked: bool,
}

pub(super) fn write(
    socket: &mut Socket,
    response: Response,
) -> impl Future<Output = io::Result<()>> {
    let (head, body) = response.into_parts();
    Output::new(&head, body.size_hint().exact()).finish(socket, body)
}

impl Output {
    fn new(head: &Parts, len: Option<u64>) -> Self {
        let room = len
            .and_then(|it| usize::try_from(it).ok())
            .filter(|it| *it <= COPIED_MAX);
        let mut text = Vec::with_capacity(HEAD + room.unwrap_or(0));
        let reason = head.status.canonical_reason().unwrap_or_default();
        for word in ["HTTP/1.1 ", head.status.as_str(), " ", reason, "\r\n"] {
            text.extend_from_slice(word.as_bytes());
        }
        for (name, value) in &head.headers {
            let (start, mut is_first) = (text.len(), true);
            text.extend_from_slice(name.as_ref());
            for letter in &mut text[start..] {
                if is_first {
                    letter.make_ascii_uppercase();
                }
                is_first = *letter == b'-';
            }
            text.extend_from_slice(b": ");
            text.extend_from_slice(value.as_bytes());
            text.extend_from_slice(b"\r\n");
        }
        let has_length = head.headers.contains_key(header::CONTENT_LENGTH);
        match len {
            _ if has_length => {}
            Some(len) => drop(write!(text, "Content-Length: {len}\r\n")),
            None => text.extend_from_slice(b"Transfer-Encoding: chunked\r\n"),
        }
        end_with_date(&mut text);
        Self {
            copied: text,
            slices: Vec::new(),
            is_chunked: !has_length && len.is_none(),
        }
    }

    async fn finish(mut self, socket: &mut Socket, mut body: Body) -> io::Result<()> {
        let mut gathered = 0;
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            let data = frame
                .map_err(io::Error::other)?
                .into_data()
                .unwrap_or_default();
            gathered += data.len();
            // An empty chunk would end the body.
            if !data.is_empty() {
                self.push_chunk(data);
            }
            if gathered >= GATHERED_MAX || self.slices.len() >= SLICES_MAX {
                self.write(socket).await?;
                gathered = 0;
            }
        }
        if self.is_chunked {
            self.push_chunk(Bytes::new());
        }
        self.write(socket).await?;
        socket.flush().await
    }

    fn push_chunk(&mut self, data: Bytes) {
        if !self.is_chunked {
            return self.push(data);
        }
        self.push(format!("{:X}\r\n", data.len()).into());
        self.push(data);
        self.push(Bytes::from_static(b"\r\n"));
    }

    fn push(&mut self, data: Bytes) {
        match self.slices.is_empty() && self.copied.len() + data.len() <= HEAD + COPIED_MAX {
            true => self.copied.extend_from_slice(&data),
            false => self.slices.push(data),
        }
    }

    async fn write(&mut self, socket: &mut Socket) -> io::Result<()> {
        if self.slices.is_empty() {
            socket.write_all(&self.copied).await?;
        } else {
            let all = std::iter::once(&self.copied[..]).chain(self.slices.iter().map(|it| &it[..]));
            let mut all: Vec<_> = all.filter(|it| !it.is_empty()).map(IoSlice::new).collect();
            let mut rest = &mut all[..];
            while !rest.is_empty() {
                match socket.write_vectored(rest).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    written => IoSlice::advance_slices(&mut rest, written),
                }
            }
        }
        self.copied.clear();
        self.slices.clear();
        Ok(())
    }
}

fn end_with_date(head: &mut Vec<u8>) {
    thread_local! {
        /// The last line, and its second.
        static DATE: RefCell<(String, Option<u64>)> = RefCell::default();
    }
    let now = SystemTime::now().max(UNIX_EPOCH);
    let second = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    DATE.with_borrow_mut(|(line, of)| {
        if of.replace(second) != Some(second) {
            *line = format!("Date: {}\r\n\r\n", httpdate::HttpDate::from(now));
        }
        head.extend_from_slice(line.as_bytes());
    });
}
