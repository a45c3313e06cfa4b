//! The least of HTTP/1.1 that a player needs. A full client would take more CPU time than the server.

use std::io;
use std::net::SocketAddr;

use memchr::memmem::find;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::player::Part;

/// A connection for playlists, and one for parts.
pub(super) struct Client([TcpStream; 2]);

impl Client {
    pub(super) async fn connect(server: SocketAddr) -> io::Result<Self> {
        Ok(Self([
            TcpStream::connect(server).await?,
            TcpStream::connect(server).await?,
        ]))
    }

    pub(super) async fn load(&mut self, playlist: &str, part: Part<'_>) -> io::Result<Vec<u8>> {
        let [playlists, parts] = &mut self.0;
        ask(playlists, playlist).await?;
        if let Some((path, arrived)) = part {
            ask(parts, path).await?;
            arrived(&receive(parts).await?);
        }
        receive(playlists).await
    }
}

async fn ask(tcp: &mut TcpStream, path: &str) -> io::Result<()> {
    let request = [
        "GET ",
        path,
        " HTTP/1.1\r\nHost: a\r\nAccept-Encoding: gzip, deflate\r\n\r\n",
    ];
    tcp.write_all(request.concat().as_bytes()).await
}

async fn receive(tcp: &mut TcpStream) -> io::Result<Vec<u8>> {
    tcp.readable().await?;
    let mut response = Vec::with_capacity(16 * 1024);
    loop {
        if tcp.read_buf(&mut response).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if !response.starts_with(b"HTTP/1.1 200 ") {
            return Err(io::Error::other(
                String::from_utf8_lossy(&response).into_owned(),
            ));
        }
        if let Some(body) = body(&response) {
            return Ok(body);
        }
    }
}

/// The body of a response, once it is complete.
fn body(response: &[u8]) -> Option<Vec<u8>> {
    const LENGTH: &[u8] = b"\r\nContent-Length: ";
    let (head, mut rest) = response.split_at(find(response, b"\r\n\r\n")? + 4);
    let number = |line: &[u8], radix| {
        let end = memchr::memchr(b'\r', line)?;
        Some((
            usize::from_str_radix(str::from_utf8(&line[..end]).ok()?, radix).ok()?,
            end + 2,
        ))
    };
    if let Some(at) = find(head, LENGTH) {
        return Some(
            rest.get(..number(&head[at + LENGTH.len()..], 10)?.0)?
                .to_vec(),
        );
    }
    let mut body = Vec::new();
    loop {
        let (len, from) = number(rest, 16)?;
        body.extend_from_slice(rest.get(from..from + len)?);
        rest = rest.get(from + len + 2..)?;
        if len == 0 {
            return Some(body);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_body_is_complete_with_its_last_byte() {
        for response in [
            "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
        ]
        .map(str::as_bytes)
        {
            assert_eq!(super::body(response).unwrap(), b"abc");
            assert!((0..response.len()).all(|len| super::body(&response[..len]).is_none()));
        }
    }
}
