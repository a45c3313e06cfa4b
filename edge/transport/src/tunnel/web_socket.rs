//! RTMP over a WebSocket: its bytes in binary messages, whose borders mean nothing.

use std::time::Duration;

use access::Peer;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use futures_util::{SinkExt as _, StreamExt as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{End, Tunnels};
use crate::{Charge, web_socket};
use edge_config::limits::WRITE_STALL;
use edge_observe::metrics::Protocol;

/// Names of the protocol that clients may ask for.
const PROTOCOLS: [&str; 2] = ["rtmp", "binary"];

/// Bytes of a message.
const MESSAGE_MAX: usize = 1 << 20;

/// How often the client is asked for a sign of life. Its browser answers, and proxies see that the connection is used.
const PING_EVERY: Duration = Duration::from_secs(20);

/// Bytes that are sent in one message.
const READ: usize = 64 * 1024;

/// Bytes that are read from the socket at a time. The library allocates them for each connection.
const READ_BUFFER: usize = 16 * 1024;

impl Tunnels {
    /// Accepts a WebSocket on the connection with this charge.
    pub fn accept(
        &self,
        upgrade: WebSocketUpgrade,
        client: Peer,
        connection: Option<&Charge>,
    ) -> Response {
        let Some(end) = self.enter(client, Protocol::WebSocket) else {
            let why = "there are too many connections\n";
            return (StatusCode::SERVICE_UNAVAILABLE, why).into_response();
        };
        if let Some(connection) = connection {
            connection.set_tunnelled(end.charge.clone());
        }
        upgrade
            .protocols(PROTOCOLS)
            .read_buffer_size(READ_BUFFER)
            .max_frame_size(MESSAGE_MAX)
            .max_message_size(MESSAGE_MAX)
            .on_upgrade(|socket| carry(socket, end))
    }
}

/// Passes bytes on in both directions, until one side ends.
async fn carry(socket: WebSocket, End { pipe, charge }: End) {
    let (mut read, mut write) = tokio::io::split(pipe);
    let (mut to_client, mut from_client) = socket.split();
    let up = async {
        while let Some(Ok(message)) = from_client.next().await {
            charge.end_message();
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
    // The session ends with its pipe, and does not wait for the handshake.
    drop((read, write));
    if let Ok(socket) = to_client.reunite(from_client) {
        let reason = "".into();
        web_socket::close(socket, Some(CloseFrame { code, reason })).await;
    }
}
