//! Ends a WebSocket with the closing handshake of RFC 6455, section 7.

use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket};

/// How long the client may take to answer the Close frame.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);

/// Sends a Close frame, and reads until the client has answered. If the socket were closed earlier, anything that the client
/// still sends would reset the connection. A browser then reports a failure, and may lose the last messages.
pub async fn close(mut socket: WebSocket, frame: Option<CloseFrame>) {
    // Sending fails if the client has begun the handshake. Reading then sends the answer.
    let _ = socket.send(Message::Close(frame)).await;
    let read_all = async { while let Some(Ok(_)) = socket.recv().await {} };
    let _ = tokio::time::timeout(ANSWERED_WITHIN, read_all).await;
}
