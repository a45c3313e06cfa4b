//! Local ports that carry RTMP to an edge in another way, so that any RTMP client can use a tunnel or another address.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::http::Request;
use super::ports;
use super::raw::{dial, dial_from_elsewhere, is_timeout};

/// Connects from the test's own loopback address, which is not 127.0.0.1.
#[must_use]
pub fn from_elsewhere(edge: SocketAddr) -> SocketAddr {
    listen(move |client| {
        let server = dial_from_elsewhere(edge)?;
        server.set_read_timeout(None)?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        std::thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Both)
        });
        io::copy(&mut &server, &mut &*client).map(drop)
    })
}

/// RTMPT. Each request has these header lines.
#[must_use]
pub fn rtmpt(edge: SocketAddr, headers: &[String]) -> SocketAddr {
    let headers: Arc<[String]> = headers.into();
    listen(move |mut client| {
        let (headers, number) = (headers.clone(), Arc::new(AtomicU64::new(0)));
        let post = move |path: &str, body: &[u8]| {
            let path = format!("{path}/{}", number.fetch_add(1, Ordering::Relaxed));
            let response = Request::new("POST", &path)
                .headers(&headers)
                .body(body)
                .send(edge)?;
            response.into_success()
        };
        let session = String::from_utf8_lossy(&post("/open", &[0])?)
            .trim()
            .to_owned();
        // One request at a time keeps the responses in order. `idle` waits at the edge, which paces the loop.
        client.set_read_timeout(Some(std::time::Duration::from_millis(20)))?;
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let answer = match client.read(&mut buffer) {
                Ok(0) => return post(&format!("/close/{session}"), &[0]).map(drop),
                Ok(read) => post(&format!("/send/{session}"), &buffer[..read])?,
                Err(error) if is_timeout(&error) => post(&format!("/idle/{session}"), &[0])?,
                Err(error) => return Err(error),
            };
            client.write_all(answer.get(1..).unwrap_or_default())?;
        }
    })
}

/// RTMP over a WebSocket, whose request has these header lines.
#[must_use]
pub fn web_socket(edge: SocketAddr, headers: &[String]) -> SocketAddr {
    let headers = headers.to_vec();
    listen(move |mut client| {
        let mut server = WebSocket::open(edge, "/live", &headers)?;
        server.0.set_read_timeout(None)?;
        let (mut from, mut to) = (client.try_clone()?, WebSocket(server.0.try_clone()?));
        std::thread::spawn(move || {
            let mut buffer = vec![0; 64 * 1024];
            while let Ok(read @ 1..) = from.read(&mut buffer)
                && to.send(&buffer[..read]).is_ok()
            {}
            to.0.shutdown(Shutdown::Both)
        });
        loop {
            client.write_all(&server.receive()?)?;
        }
    })
}

/// A client of RFC 6455, for binary messages.
#[derive(Debug)]
pub struct WebSocket(pub TcpStream);

impl WebSocket {
    /// Opens one.
    ///
    /// # Errors
    /// The server does not switch protocols. The text has its status and reason.
    pub fn open(server: SocketAddr, path: &str, headers: &[String]) -> io::Result<Self> {
        let upgrade = [
            "Connection: Upgrade",
            "Upgrade: websocket",
            "Sec-WebSocket-Version: 13",
            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
        ];
        let request = Request::new("GET", path).headers(headers).headers(&upgrade);
        let (head, socket) = request.begin(dial(server)?, "1.1")?;
        match head.status {
            101 => Ok(Self(socket)),
            _ => Err(head.finish(socket)?.into_error()),
        }
    }

    /// Sends a message.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn send(&mut self, payload: &[u8]) -> io::Result<()> {
        let mut frame = match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
            (Ok(short @ ..126), _) => vec![0x82, 0x80 | short],
            (_, Ok(length)) => [&[0x82, 0x80 | 126][..], &length.to_be_bytes()].concat(),
            (_, Err(_)) => [
                &[0x82, 0x80 | 127][..],
                &(payload.len() as u64).to_be_bytes(),
            ]
            .concat(),
        };
        // A mask of zeros leaves the payload as it is.
        frame.extend([0; 4]);
        self.0.write_all(&[&frame, payload].concat())
    }

    /// The payload of the next data frame.
    ///
    /// # Errors
    /// The connection is closed. The text has the server's reason.
    pub fn receive(&mut self) -> io::Result<Vec<u8>> {
        loop {
            let [kind, length] = self.take()?;
            let length = match length {
                126 => u64::from(u16::from_be_bytes(self.take()?)),
                127 => u64::from_be_bytes(self.take()?),
                short => u64::from(short),
            };
            let mut payload = Vec::new();
            (&self.0).take(length).read_to_end(&mut payload)?;
            match kind & 0x0f {
                8 => {
                    return Err(io::Error::other(format!(
                        "closed: {}",
                        String::from_utf8_lossy(&payload)
                    )));
                }
                9 | 10 => {}
                _ => return Ok(payload),
            }
        }
    }

    fn take<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.0.read_exact(&mut bytes).map(|()| bytes)
    }
}

/// Serves each connection on a thread, and closes it afterwards. The threads end with the test's process.
fn listen(serve: impl Fn(&TcpStream) -> io::Result<()> + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind(ports::any()).expect("a free port");
    let (addr, serve) = (listener.local_addr().expect("it is bound"), Arc::new(serve));
    std::thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let serve = serve.clone();
            std::thread::spawn(move || {
                let _ = client.set_nodelay(true);
                let _ = serve(&client);
                client.shutdown(Shutdown::Write)
            });
        }
    });
    addr
}
