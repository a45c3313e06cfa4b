//! RTMP over a WebSocket: its bytes in binary messages, whose borders mean nothing.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use super::Tunnels;
use crate::limits::WRITE_STALL;
use crate::observe::metrics::Protocol;

/// Names of the protocol that clients may ask for.
const PROTOCOLS: [&str; 2] = ["rtmp", "binary"];

/// Bytes of a message.
const MESSAGE_MAX: usize = 1 << 20;

/// How often the client is asked for a sign of life. Its browser answers, and proxies see that the connection is used.
const PING_EVERY: Duration = Duration::from_secs(20);

/// Bytes that are sent in one message.
const READ: usize = 64 * 1024;

/// Accepts a WebSocket.
pub(crate) fn accept(
    tunnels: &Tunnels,
    upgrade: WebSocketUpgrade,
    client: SocketAddr,
    headers: &HeaderMap,
) -> Response {
    if let Err(origin) = tunnels.check_page(client.ip(), headers) {
        let why = format!("pages of {origin} may not connect here: add it to http.pages\n");
        return (StatusCode::FORBIDDEN, why).into_response();
    }
    let Some(pipe) = tunnels.enter(client, Protocol::WebSocket) else {
        let why = "there are too many connections\n";
        return (StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    };
    upgrade
        .protocols(PROTOCOLS)
        .max_message_size(MESSAGE_MAX)
        .on_upgrade(|socket| carry(socket, pipe))
}

/// Passes bytes on in both directions, until one side ends.
async fn carry(socket: WebSocket, pipe: DuplexStream) {
    let (mut read, mut write) = tokio::io::split(pipe);
    let (mut to_client, mut from_client) = socket.split();
    let up = async {
        while let Some(Ok(message)) = from_client.next().await {
            match message {
                Message::Binary(bytes) => {
                    if write.write_all(&bytes).await.is_err() {
                        // The edge has closed the connection. What it said last is on its way.
                        tokio::time::sleep(WRITE_STALL).await;
                        return close_code::NORMAL;
                    }
                }
                Message::Text(_) => return close_code::UNSUPPORTED,
                Message::Close(_) => break,
                Message::Ping(_) | Message::Pong(_) => {}
            }
        }
        close_code::NORMAL
    };
    let down = async {
        let mut buffer = BytesMut::new();
        let mut ping = tokio::time::interval(PING_EVERY);
        loop {
            buffer.reserve(READ);
            let message = tokio::select! {
                read = read.read_buf(&mut buffer) => match read {
                    Ok(0) | Err(_) => return close_code::NORMAL,
                    Ok(_) => Message::Binary(buffer.split().freeze()),
                },
                _ = ping.tick() => Message::Ping(Bytes::new()),
            };
            if to_client.send(message).await.is_err() {
                return close_code::NORMAL;
            }
        }
    };
    let code = tokio::select! {
        code = up => code,
        code = down => code,
    };
    let reason = "".into();
    let _ = to_client
        .send(Message::Close(Some(CloseFrame { code, reason })))
        .await;
}

impl Tunnels {
    /// Checks the page that a browser names in `Origin`. Otherwise any page could use the rights that its visitor's
    /// address has.
    ///
    /// # Errors
    /// The page's host.
    fn check_page(&self, client: IpAddr, headers: &HeaderMap) -> Result<(), String> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let Some(origin) = text(header::ORIGIN) else {
            return Ok(());
        };
        let host = origin.split_once("://").map_or(origin, |(_, host)| host);
        let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
        let is_near = matches!(name, "localhost" | "127.0.0.1" | "[::1]");
        let is_own = text(header::HOST) == Some(host);
        let is_allowed = match &self.0.pages {
            Some(pages) => pages.iter().any(|page| page.has(origin)),
            None => true,
        };
        match is_own || is_allowed || is_near && client.to_canonical().is_loopback() {
            true => Ok(()),
            false => Err(origin
                .chars()
                .filter(|c| !c.is_control())
                .take(200)
                .collect()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_others_may_connect_only_if_they_are_named() {
        let check = |pages: Option<&[&str]>, client: [u8; 4], origin: &str| {
            let pages = pages.map(|pages| pages.iter().map(|page| page.parse().unwrap()).collect());
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, "tv.example.com:1935".parse().unwrap());
            if !origin.is_empty() {
                headers.insert(header::ORIGIN, origin.parse().unwrap());
            }
            Tunnels::new(pages)
                .check_page(client.into(), &headers)
                .is_ok()
        };
        let (here, far) = ([127, 0, 0, 1], [192, 0, 2, 7]);
        let named: &[&str] = &["https://www.example.com"];
        assert!(check(Some(&[]), far, ""), "no browser");
        assert!(check(Some(&[]), far, "http://tv.example.com:1935"));
        assert!(!check(Some(&[]), here, "https://evil.example"));
        assert!(check(Some(&[]), here, "http://localhost:8000"));
        assert!(!check(Some(&[]), far, "http://localhost:8000"));
        assert!(check(Some(named), far, "https://www.example.com"));
        assert!(!check(
            Some(named),
            far,
            "https://www.example.com.evil.example"
        ));
        assert!(check(None, far, "https://evil.example"));
    }
}
