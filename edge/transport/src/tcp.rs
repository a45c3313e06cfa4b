//! A plain TCP socket that can leave the reactor while a timer decides when it is read.
//!
//! The reactor reports every packet, also while no task waits for it. For an encoder that is read between pauses, these reports
//! only wake the thread. The socket is registered again as soon as a task must wait for it.

use std::io::{self, IoSlice};
use std::task::{Context, Poll, Waker, ready};

use bytes::{BufMut, Bytes, BytesMut};
use rustix::buffer::spare_capacity;
use rustix::net::{RecvFlags, recv};
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// See the [module](self).
pub(super) enum Tcp {
    Registered(TcpStream),
    Unregistered {
        socket: std::net::TcpStream,
        /// Whether a read has emptied the socket since the last [`Tcp::unregister`].
        is_drained: bool,
    },
    /// The reactor has refused a change, which closes the socket.
    Closed,
}

impl Tcp {
    /// Leaves the reactor until the next wait. No task may be waiting for the socket.
    pub(super) fn unregister(&mut self) -> io::Result<()> {
        let socket = match std::mem::replace(self, Self::Closed) {
            Self::Registered(tcp) => tcp.into_std()?,
            Self::Unregistered { socket, .. } => socket,
            Self::Closed => return Err(io::ErrorKind::NotConnected.into()),
        };
        let is_drained = false;
        *self = Self::Unregistered { socket, is_drained };
        Ok(())
    }

    /// The socket, after it has joined the reactor if necessary.
    #[inline]
    pub(super) fn registered(&mut self) -> io::Result<&TcpStream> {
        if matches!(self, Self::Unregistered { .. }) {
            *self = Self::Registered(std::mem::replace(self, Self::Closed).into_registered()?);
        }
        match self {
            Self::Registered(tcp) => Ok(tcp),
            Self::Unregistered { .. } | Self::Closed => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    pub(super) fn into_registered(self) -> io::Result<TcpStream> {
        match self {
            Self::Registered(tcp) => Ok(tcp),
            Self::Unregistered { socket, .. } => TcpStream::from_std(socket),
            Self::Closed => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// The socket, for calls that never wait.
    pub(super) fn raw(&self) -> io::Result<SockRef<'_>> {
        match self {
            Self::Registered(tcp) => Ok(tcp.into()),
            Self::Unregistered { socket, .. } => Ok(socket.into()),
            Self::Closed => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// See [`Socket::read`](super::socket::Socket::read).
    pub(super) fn read(
        &mut self,
        cx: Option<&mut Context<'_>>,
        buffer: &mut BytesMut,
        most: usize,
    ) -> Poll<io::Result<usize>> {
        if let (Self::Unregistered { socket, is_drained }, None, usize::MAX) =
            (&mut *self, &cx, most)
        {
            if *is_drained {
                return Poll::Pending;
            }
            let read = receive(socket, buffer);
            *is_drained = buffer.len() < buffer.capacity();
            return read;
        }
        let mut idle = Context::from_waker(Waker::noop());
        let (tcp, cx) = (self.registered()?, cx.unwrap_or(&mut idle));
        loop {
            match read_ready(tcp, &mut (&mut *buffer).limit(most)) {
                Some(read) => return Poll::Ready(read),
                None => ready!(tcp.poll_read_ready(cx))?,
            }
        }
    }

    /// See [`Socket::write`](super::socket::Socket::write).
    pub(super) fn write(
        &mut self,
        cx: Option<&mut Context<'_>>,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        let written = match self {
            Self::Registered(tcp) => write_now(tcp, slices),
            Self::Unregistered { .. } | Self::Closed => self.raw()?.send_vectored(slices),
        };
        if let (Err(error), Some(cx)) = (&written, cx)
            && error.kind() == io::ErrorKind::WouldBlock
            && self.registered()?.poll_write_ready(cx)?.is_ready()
        {
            // The socket got room after the write.
            cx.waker().wake_by_ref();
        }
        written
    }
}

/// Reads into the spare capacity of `buffer`. Safe code can fill only that of a `Vec`; the conversions keep the allocation.
fn receive(socket: &std::net::TcpStream, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
    let mut bytes = Vec::from(std::mem::take(buffer));
    // A shared buffer was copied without its spare capacity, and an empty read would look like the end of the stream.
    bytes.reserve(edge_config::limits::READ_BUFFER);
    let received = recv(socket, spare_capacity(&mut bytes), RecvFlags::empty());
    *buffer = Bytes::from(bytes).into();
    match received {
        Err(rustix::io::Errno::AGAIN) => Poll::Pending,
        done => Poll::Ready(Ok(done?.0)),
    }
}

/// Appends what is there; `None` if that is nothing. A read that does not fill the buffer has emptied the socket. So its
/// readiness is cleared, which saves the next read.
pub(super) fn read_ready(tcp: &TcpStream, into: &mut impl BufMut) -> Option<io::Result<usize>> {
    let mut read = None;
    let outcome = tcp.try_io(Interest::READABLE, || {
        let room = into.chunk_mut().len();
        let taken = *read.insert(tcp.try_read_buf(into)?);
        if taken > 0 && taken < room {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(taken)
    });
    match (outcome, read) {
        (_, Some(taken)) => Some(Ok(taken)),
        (Err(error), None) if error.kind() == io::ErrorKind::WouldBlock => None,
        (done, None) => Some(done),
    }
}

/// Writes what the socket takes now. For the system, a single slice is less work than a list with one, and
/// `sendmsg` less than `writev`, which passes through the layer of files.
pub(super) fn write_now(tcp: &TcpStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    match slices {
        [only] => tcp.try_write(only),
        slices => tcp.try_io(Interest::WRITABLE, || {
            socket2::SockRef::from(tcp).send_vectored(slices)
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::{Read as _, Write as _};

    use super::*;
    use edge_config::limits::READ_BUFFER;

    /// An unregistered socket, and its peer.
    async fn connected() -> (Tcp, std::net::TcpStream) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        peer.set_nodelay(true).unwrap();
        let mut tcp = Tcp::Registered(listener.accept().await.unwrap().0);
        tcp.unregister().unwrap();
        (tcp, peer)
    }

    /// Reads after a pause, and pauses again until there is a result.
    fn read_between_pauses(tcp: &mut Tcp, buffer: &mut BytesMut) -> usize {
        loop {
            tcp.unregister().unwrap();
            if let Poll::Ready(read) = tcp.read(None, buffer, usize::MAX) {
                assert!(matches!(tcp, Tcp::Unregistered { .. }));
                return read.unwrap();
            }
        }
    }

    #[tokio::test]
    async fn input_and_its_end_are_read_with_and_without_the_reactor() {
        let (mut tcp, mut peer) = connected().await;
        let mut buffer = BytesMut::with_capacity(2 * READ_BUFFER);
        let allocation = buffer.as_ptr();
        assert!(tcp.read(None, &mut buffer, usize::MAX).is_pending());
        peer.write_all(b"a").unwrap();
        assert_eq!(read_between_pauses(&mut tcp, &mut buffer), 1);
        assert_eq!(buffer.as_ptr(), allocation);

        // This byte arrives before the socket is registered.
        peer.write_all(b"b").unwrap();
        assert!(tcp.read(None, &mut buffer, usize::MAX).is_pending());
        let read = poll_fn(|cx| tcp.read(Some(cx), &mut buffer, usize::MAX));
        assert_eq!(read.await.unwrap(), 1);

        let kept = buffer.split_to(1);
        peer.write_all(b"c").unwrap();
        drop(peer);
        assert_eq!(read_between_pauses(&mut tcp, &mut buffer), 1);
        assert_eq!(read_between_pauses(&mut tcp, &mut buffer), 0);
        assert_eq!((&kept[..], &buffer[..]), (&b"a"[..], &b"bc"[..]));
    }

    #[tokio::test]
    async fn a_full_unregistered_socket_wakes_its_writer() {
        let (mut tcp, mut peer) = connected().await;
        let (slices, mut written) = ([IoSlice::new(&[7; 10_000])], 0);
        let (is_full, when_full) = std::sync::mpsc::channel();
        let reader = std::thread::spawn(move || {
            when_full.recv().unwrap();
            peer.read_to_end(&mut Vec::new()).unwrap()
        });
        while matches!(tcp, Tcp::Unregistered { .. }) {
            let write = poll_fn(|cx| match tcp.write(Some(cx), &slices) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    is_full.send(()).unwrap();
                    Poll::Pending
                }
                done => Poll::Ready(done.unwrap()),
            });
            written += write.await;
        }
        drop(tcp);
        assert_eq!(reader.join().unwrap(), written);
    }
}
