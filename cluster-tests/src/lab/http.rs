//! A minimal HTTP client.

use std::fmt::Write as _;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use super::raw::dial;

/// Returns the status code and the body of a page.
///
/// # Errors
/// The server does not respond, or not in HTTP.
pub fn get(addr: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    let (status, body) = ask(addr, path)?;
    let body = String::from_utf8(body).map_err(io::Error::other)?;
    Ok((status, body))
}

/// The body of a successful response.
///
/// # Errors
/// There is no response, or it has another status than 200.
pub fn get_bytes(addr: SocketAddr, path: &str) -> io::Result<Vec<u8>> {
    match ask(addr, path)? {
        (200, body) => Ok(body),
        (status, _) => Err(io::Error::other(format!("status {status}"))),
    }
}

/// Like [`get`], at an admin port of the lab's edges and origins.
///
/// # Errors
/// Those of [`get`].
pub fn get_authorized(addr: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    let response = Request::new("GET", path).authorized().send(addr)?;
    Ok((response.status, response.text()))
}

/// The value of a metric without labels, if the node responds and has it.
#[must_use]
pub fn metric(addr: SocketAddr, name: &str) -> Option<u64> {
    let (_, page) = get(addr, "/metrics").ok()?;
    let mut lines = page.lines();
    lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

fn ask(addr: SocketAddr, path: &str) -> io::Result<(u16, Vec<u8>)> {
    let response = Request::new("GET", path).send(addr)?;
    Ok((response.status, response.body))
}

/// A request with any method, headers and body.
#[derive(Clone, Debug)]
pub struct Request {
    line: String,
    headers: Vec<String>,
    body: Vec<u8>,
}

/// A response.
#[derive(Clone, Debug)]
pub struct Response {
    /// Its status code.
    pub status: u16,
    head: String,
    /// Its body, if that was read.
    pub body: Vec<u8>,
}

impl Request {
    /// A request without headers but `Host`.
    #[must_use]
    pub fn new(method: &str, path: &str) -> Self {
        Self {
            line: format!("{method} {path}"),
            headers: Vec::new(),
            body: Vec::new(),
        }
    }

    /// Adds header lines such as `Origin: null`. One for `Host` replaces the server's address.
    #[must_use]
    pub fn headers(mut self, lines: &[impl AsRef<str>]) -> Self {
        self.headers
            .extend(lines.iter().map(|line| line.as_ref().to_owned()));
        self
    }

    /// Adds the [admin token](super::api::TOKEN) of the lab's edges and origins.
    #[must_use]
    pub fn authorized(self) -> Self {
        self.headers(&[format!("Authorization: Bearer {}", super::api::TOKEN)])
    }

    /// Sets the body.
    #[must_use]
    pub fn body(mut self, body: &[u8]) -> Self {
        self.body = body.to_vec();
        self.headers(&[format!("Content-Length: {}", body.len())])
    }

    /// Sends it, and reads the whole response.
    ///
    /// # Errors
    /// The server does not respond, or not in HTTP.
    pub fn send(&self, server: SocketAddr) -> io::Result<Response> {
        // A response to HTTP/1.0 is never chunked.
        let (head, socket) = self.begin(dial(server)?, "1.0")?;
        head.finish(socket)
    }

    /// Sends it in this version of HTTP, and reads the head of the response.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub fn begin(&self, mut socket: TcpStream, version: &str) -> io::Result<(Response, TcpStream)> {
        let mut text = format!("{} HTTP/{version}\r\n", self.line);
        if !self.headers.iter().any(|line| line.starts_with("Host:")) {
            let _ = write!(text, "Host: {}\r\n", socket.peer_addr()?);
        }
        for line in &self.headers {
            let _ = write!(text, "{line}\r\n");
        }
        socket.write_all(&[text.as_bytes(), b"\r\n", &self.body].concat())?;
        let head = read_head(&mut socket)?;
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.ok_or_else(|| io::Error::other(format!("no HTTP: {head}")))?;
        let body = Vec::new();
        Ok((Response { status, head, body }, socket))
    }
}

impl Response {
    /// Reads the body.
    ///
    /// # Errors
    /// The connection fails.
    pub fn finish(mut self, socket: TcpStream) -> io::Result<Self> {
        let length = self
            .header("content-length")
            .and_then(|length| length.parse().ok());
        socket
            .take(length.unwrap_or(u64::MAX))
            .read_to_end(&mut self.body)?;
        Ok(self)
    }

    /// The value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        let found = headers.find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.trim())
    }

    /// The body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body of a successful response.
    ///
    /// # Errors
    /// See [`Self::into_error`].
    pub fn into_success(self) -> io::Result<Vec<u8>> {
        match self.status {
            200 => Ok(self.body),
            _ => Err(self.into_error()),
        }
    }

    /// The status and the body as an error.
    #[must_use]
    pub fn into_error(self) -> io::Error {
        io::Error::other(format!("status {}: {}", self.status, self.text()))
    }
}

/// Reads the head of a request or a response, and nothing after it.
///
/// # Errors
/// The connection ends before.
pub fn read_head(socket: &mut TcpStream) -> io::Result<String> {
    let (mut head, mut buffer) = (Vec::new(), [0; 4096]);
    loop {
        let (seen, before) = (socket.peek(&mut buffer)?, head.len());
        if seen == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        head.extend_from_slice(&buffer[..seen]);
        let end = head.windows(4).position(|four| four == b"\r\n\r\n");
        head.truncate(end.map_or(head.len(), |end| end + 4));
        socket.read_exact(&mut buffer[..head.len() - before])?;
        if end.is_some() {
            return Ok(String::from_utf8_lossy(&head).into_owned());
        }
    }
}
