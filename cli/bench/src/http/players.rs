//! Players over HTTP. They read and count, so that they cost less than any server.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};

use crate::stream;

/// How a stream is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// One response without an end.
    Flv,
    /// A playlist every second, and each segment.
    Hls,
}

impl Protocol {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Flv => "HTTP-FLV",
            Self::Hls => "HLS",
        }
    }
}

/// What all players share.
#[derive(Debug)]
pub(super) struct Tally {
    server: SocketAddr,
    /// Whether playlists are files beside the segments.
    has_files: bool,
    /// The buffer that all players read into.
    scratch: RefCell<Vec<u8>>,
    pub(super) bytes: Cell<u64>,
    pub(super) lost: Cell<usize>,
}

const SCRATCH: usize = 512 * 1024;

impl Tally {
    pub(super) fn new(server: SocketAddr, has_files: bool) -> Self {
        Self {
            server,
            has_files,
            scratch: RefCell::new(vec![0; SCRATCH]),
            bytes: Cell::new(0),
            lost: Cell::new(0),
        }
    }
}

/// Plays until the connection ends.
pub(super) async fn watch(tally: &Tally, protocol: Protocol, number: u32) -> io::Result<()> {
    let name = stream::name(usize::try_from(number).unwrap_or_default());
    let mut tcp = TcpStream::connect(tally.server).await?;
    match protocol {
        Protocol::Flv => {
            ask(&mut tcp, &format!("/live/{name}.flv")).await?;
            while read(tally, &mut tcp, usize::MAX).await? > 0 {}
            Ok(())
        }
        Protocol::Hls => {
            let (playlist, folder) = match tally.has_files {
                true => (format!("/live/{name}.m3u8"), "/live".to_owned()),
                false => (format!("/live/{name}/live.m3u8"), format!("/live/{name}")),
            };
            let mut seen = Vec::new();
            let mut next = Instant::now();
            loop {
                let list = load(tally, &mut tcp, &playlist, true).await?;
                let list = String::from_utf8_lossy(&list);
                let segments: Vec<String> = list
                    .lines()
                    .filter(|line| !line.starts_with('#'))
                    .map(str::to_owned)
                    .collect();
                // A player begins with the last three segments.
                let from = match seen.is_empty() {
                    true => segments.len().saturating_sub(3),
                    false => 0,
                };
                for segment in &segments[from..] {
                    if !seen.contains(segment) {
                        load(tally, &mut tcp, &format!("{folder}/{segment}"), false).await?;
                    }
                }
                seen = segments;
                next += Duration::from_secs(1);
                sleep_until(next).await;
            }
        }
    }
}

async fn ask(tcp: &mut TcpStream, path: &str) -> io::Result<()> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n");
    tcp.write_all(request.as_bytes()).await
}

/// Loads a file. Its content is returned only if it `is_kept`.
async fn load(
    tally: &Tally,
    tcp: &mut TcpStream,
    path: &str,
    is_kept: bool,
) -> io::Result<Vec<u8>> {
    ask(tcp, path).await?;
    let mut answer = Vec::new();
    let end = loop {
        if tcp.read_buf(&mut answer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(end) = answer.windows(4).position(|four| four == b"\r\n\r\n") {
            break end;
        }
    };
    let head = String::from_utf8_lossy(&answer[..end]).to_ascii_lowercase();
    let len = head.split_once("content-length: ");
    let len = len.and_then(|(_, len)| len.lines().next()?.parse::<usize>().ok());
    let (true, Some(len)) = (head.starts_with("http/1.1 200 "), len) else {
        return Err(io::Error::other(head));
    };
    let mut content = answer.split_off(end + 4);
    let mut left = len.saturating_sub(content.len());
    tally.bytes.set(tally.bytes.get() + content.len() as u64);
    if is_kept {
        content.resize(len, 0);
        tcp.read_exact(&mut content[len - left..]).await?;
    } else {
        content.clear();
        while left > 0 {
            left -= read(tally, tcp, left).await?;
        }
    }
    // SRS takes one request on a connection.
    if head.contains("\r\nconnection: close") {
        *tcp = TcpStream::connect(tally.server).await?;
    }
    Ok(content)
}

/// Reads once, at most so many bytes, into the shared buffer.
async fn read(tally: &Tally, tcp: &mut TcpStream, most: usize) -> io::Result<usize> {
    loop {
        tcp.readable().await?;
        let mut scratch = tally.scratch.borrow_mut();
        let most = most.min(scratch.len());
        match tcp.try_read(&mut scratch[..most]) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => {
                tally.bytes.set(tally.bytes.get() + read as u64);
                return Ok(read);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}
