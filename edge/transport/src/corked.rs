//! Sends several HTTP/2 frames in one system call.
//!
//! The `h2` crate flushes after each DATA frame, which has at most 16 KiB. [`Corked`] leaves such a frame in the buffer of TLS, and
//! sends the buffer with the next flush that follows no DATA frame. `h2` makes that flush at the end of each poll.

use std::io::{self, IoSlice, Write as _};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

/// The most bytes that are held back: two full frames. With the next frame, they stay below the 64 KiB that rustls buffers.
const HELD_MAX: usize = 40 * 1024;

/// The first write of a poll is held back only from this length on. A shorter one is usually a whole response.
const FIRST_HELD_MIN: usize = 15 * 1024;

/// A TLS connection that carries HTTP/2.
pub(super) struct Corked<T> {
    tls: Box<TlsStream<T>>,
    /// Bytes that were written since the last complete flush.
    unflushed: usize,
    /// Whether the last write was held back.
    skips_flush: bool,
    /// Whether there was a write since the last read. `h2` begins each poll with a read.
    has_written: bool,
}

impl<T> Corked<T> {
    pub(super) const fn new(tls: Box<TlsStream<T>>) -> Self {
        Self {
            tls,
            unflushed: 0,
            skips_flush: false,
            has_written: false,
        }
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for Corked<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.has_written = false;
        Pin::new(&mut self.tls).poll_read(cx, into)
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Corked<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(from)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = from.iter().map(|it| it.len()).sum();
        self.unflushed = self.unflushed.saturating_add(len);
        let may_continue = std::mem::replace(&mut self.has_written, true) || len >= FIRST_HELD_MIN;
        // `h2` writes a DATA frame as two slices, header and payload, and all other frames as one.
        self.skips_flush = from.len() > 1 && may_continue && self.unflushed <= HELD_MAX;
        if self.skips_flush
            && let taken @ 1.. = self.tls.get_mut().1.writer().write_vectored(from)?
        {
            return Poll::Ready(Ok(taken));
        }
        Pin::new(&mut self.tls).poll_write_vectored(cx, from)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.skips_flush) {
            // Another poll flushes, even if this flush was the last one of its poll.
            cx.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        let flushed = Pin::new(&mut self.tls).poll_flush(cx);
        flushed.map_ok(|()| self.unflushed = 0)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use futures_util::FutureExt as _;
    use node::tls::{Identity, Trust, acceptor, client_config};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::TlsConnector;

    use super::*;

    #[tokio::test]
    async fn data_frames_wait_for_a_full_buffer_another_frame_or_a_second_flush() {
        let identity = Identity::for_development().unwrap();
        let trust = Trust::from_pem(Path::new("pem"), identity.certificate_pem().as_ref());
        let connector = TlsConnector::from(client_config(&trust.unwrap(), None, &[]).unwrap());
        let (near, far) = tokio::io::duplex(1 << 20);
        let (server, client) = tokio::join!(
            acceptor(&identity, &[]).unwrap().accept(near),
            connector.connect("localhost".try_into().unwrap(), far),
        );
        let (mut server, mut client) = (Corked::new(Box::new(server.unwrap())), client.unwrap());
        let payload = vec![7; 15_991];
        let data = [IoSlice::new(&[0; 9]), IoSlice::new(&payload)];
        let (data, other, nothing) = (&data[..], &data[..1], &data[..0]);
        let mut arrived = Vec::new();
        let short = &[data[0], IoSlice::new(&payload[..991])][..];
        for frame in [short, data, data, data, data, other, short, nothing] {
            if !frame.is_empty() {
                assert_ne!(server.write_vectored(frame).await.unwrap(), 0);
            }
            server.flush().await.unwrap();
            let mut bytes = Vec::new();
            let all = tokio::task::unconstrained(client.read_to_end(&mut bytes));
            assert!(all.now_or_never().is_none());
            arrived.push(bytes.len());
        }
        assert_eq!(arrived, [1_000, 0, 0, 48_000, 0, 16_009, 0, 1_000]);
    }
}
