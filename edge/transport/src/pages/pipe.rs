//! Keeps one popular file in a pipe, from which any number of sockets can send it.
//!
//! `sendfile` looks up and references each 4 KiB page of a file in memory. Bytes that have passed through a Unix socket are in
//! buffers of 32 KiB, and a pipe takes these over without a copy. `tee` duplicates the references into a second pipe, and `splice`
//! moves them from there into a socket.
//!
//! This saves 17 % of the CPU time of `sendfile` (`wrk -c50` at `selvage serve`, with a segment of 2.5 Mbit/s).

use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::sync::{Arc, LazyLock};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::{Pages, Source};

/// The most open pipes. Together they take at most a quarter of a user's pipe buffers (`fs.pipe-user-pages-soft`), because beyond
/// that limit Linux gives the user's processes only tiny pipes.
const PIPES_MAX: usize = 32;

/// Pipes take at most one of so many descriptors of the process.
const DESCRIPTORS_PER_PIPE: usize = 256;

/// The largest file in a pipe: see [`PIPES_MAX`].
const BYTES_MAX: usize = 4 << 20;

static PIPES: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(PagePipe::open_max()));

/// A pipe with the bytes of one file. Nothing reads from the pipe, so its content never changes.
pub struct PagePipe {
    reader: OwnedFd,
    _permit: SemaphorePermit<'static>,
}

impl PagePipe {
    /// The descriptors that each sending thread keeps.
    pub const DESCRIPTORS_PER_THREAD: usize = 3;

    /// How many pipes can be open at a time. Each takes one descriptor.
    pub fn open_max() -> usize {
        (node::descriptors::allowed() / DESCRIPTORS_PER_PIPE).min(PIPES_MAX)
    }

    /// Copies a file into a new pipe. The pages are valid until the pipe is dropped.
    ///
    /// # Errors
    /// The file is too large, too many pipes are open, or the system has no large buffers.
    pub fn fill(bytes: &[u8]) -> io::Result<(Arc<Self>, Pages)> {
        if bytes.len() > BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let pipe = Arc::new(Self {
            _permit: PIPES.try_acquire().or(Err(io::ErrorKind::QuotaExceeded))?,
            reader: system::fill(bytes)?,
        });
        let source = Source::Pipe(Arc::downgrade(&pipe));
        Ok((pipe, Pages { source, offset: 0 }))
    }

    /// See [`Pages::send`].
    pub(super) fn send(&self, to: BorrowedFd<'_>, offset: u64, len: usize) -> io::Result<usize> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        system::send(to, &self.reader, offset, len)
    }
}

#[cfg(target_os = "linux")]
mod system {
    use std::cell::Cell;
    use std::fs::File;
    use std::io::Write as _;
    use std::os::fd::AsFd as _;
    use std::os::unix::net::UnixStream;

    use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice, tee};

    use super::{BYTES_MAX, BorrowedFd, OwnedFd, io};

    /// The size of a Unix socket's buffers, unless memory is fragmented.
    const BUFFER: usize = 32 * 1024;

    /// Linux states a pipe's capacity as so many bytes for each buffer, whatever the buffer holds.
    const SLOT: usize = 4096;

    thread_local! {
        /// Always empty: a pipe that may have bytes left is not put back, because those bytes would reach the next client.
        static SCRATCH: Cell<Option<Scratch>> = const { Cell::new(None) };
    }

    /// The pipe between `tee` and `splice`.
    struct Scratch {
        reader: OwnedFd,
        writer: OwnedFd,
        null: File,
    }

    impl Scratch {
        fn open() -> io::Result<Self> {
            let (reader, writer) = pipe_for(BYTES_MAX)?;
            let null = File::options().write(true).open("/dev/null")?;
            Ok(Self {
                reader,
                writer,
                null,
            })
        }

        fn discard(&self, len: usize) -> io::Result<()> {
            splice_all(self.reader.as_fd(), self.null.as_fd(), len)
        }
    }

    pub(super) fn fill(bytes: &[u8]) -> io::Result<OwnedFd> {
        let (reader, writer) = pipe_for(bytes.len())?;
        let (mut near, far) = UnixStream::pair()?;
        near.set_nonblocking(true)?;
        for chunk in bytes.chunks(BUFFER) {
            near.write_all(chunk)?;
            splice_all(far.as_fd(), writer.as_fd(), chunk.len())?;
        }
        Ok(reader)
    }

    pub(super) fn send(
        to: BorrowedFd<'_>,
        from: &OwnedFd,
        offset: usize,
        len: usize,
    ) -> io::Result<usize> {
        let scratch = SCRATCH.take().map_or_else(Scratch::open, Ok)?;
        // `tee` always begins at the first byte.
        let end = offset + len;
        complete(tee(from, &scratch.writer, end, SpliceFlags::NONBLOCK), end)?;
        scratch.discard(offset)?;
        let sent = splice(&scratch.reader, None, to, None, len, SpliceFlags::NONBLOCK);
        if scratch.discard(len - sent.unwrap_or(0)).is_ok() {
            SCRATCH.set(Some(scratch));
        }
        Ok(sent?)
    }

    /// The reader and the writer of a pipe for `len` bytes. If the limit allows, the bytes also fit in buffers of the least size.
    fn pipe_for(len: usize) -> io::Result<(OwnedFd, OwnedFd)> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC)?;
        // The last chunk can have two incomplete buffers.
        let slots = (len.div_ceil(SLOT) + 2).min(BYTES_MAX / BUFFER);
        fcntl_setpipe_size(&writer, slots * SLOT)?;
        Ok((reader, writer))
    }

    fn splice_all(from: BorrowedFd<'_>, to: BorrowedFd<'_>, len: usize) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        complete(
            splice(from, None, to, None, len, SpliceFlags::NONBLOCK),
            len,
        )
    }

    /// Fails unless a call has moved `len` bytes. The error is never `WouldBlock`, which callers take for a full socket.
    fn complete(moved: rustix::io::Result<usize>, len: usize) -> io::Result<()> {
        (moved.map_err(io::Error::other)? == len).ok_or_else(|| io::ErrorKind::WriteZero.into())
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use super::{BorrowedFd, OwnedFd, io};

    pub(super) fn fill(_: &[u8]) -> io::Result<OwnedFd> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(super) fn send(_: BorrowedFd<'_>, _: &OwnedFd, _: usize, _: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::Read as _;
    use std::os::fd::AsFd as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    /// The length of a test file. The file fits into a pipe even if fragmented memory gives only buffers of 4 KiB.
    const LEN: usize = 400_003;

    fn content(seed: u32) -> Vec<u8> {
        (seed..).flat_map(u32::to_le_bytes).take(LEN).collect()
    }

    /// A socket that takes only a part of a file, and its peer.
    fn sockets() -> (UnixStream, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        near.set_nonblocking(true).unwrap();
        (socket2::SockRef::from(&near).set_send_buffer_size(10_001)).unwrap();
        (near, far)
    }

    #[test]
    fn clients_with_full_and_closed_sockets_get_only_their_own_bytes() {
        let mut clients = [0, 1 << 30].map(|seed| {
            let file = content(seed);
            (PagePipe::fill(&file).unwrap(), file, sockets(), 0)
        });
        let (closed, _) = sockets();
        let mut refusals = 0;
        while clients.iter().any(|it| it.3 < LEN) {
            for ((_, pages), file, (near, far), done) in clients.iter_mut().filter(|it| it.3 < LEN)
            {
                let error = pages.send(closed.as_fd(), LEN - *done).unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
                let sent = pages.send(near.as_fd(), LEN - *done).unwrap();
                pages.advance(sent);
                *done += sent;
                if *done < LEN {
                    let error = pages.send(near.as_fd(), LEN - *done).unwrap_err();
                    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
                    refusals += 1;
                }
                let mut received = vec![0; sent];
                far.read_exact(&mut received).unwrap();
                assert!(received == file[*done - sent..*done]);
            }
        }
        assert!(refusals > 4, "{refusals}");
    }

    #[test]
    fn a_failed_send_leaves_nothing_for_the_next_one() {
        let (near, mut far) = sockets();
        let (pipe, pages) = PagePipe::fill(b"first").unwrap();
        assert!(pages.send(near.as_fd(), 6).is_err());
        drop(pipe);
        assert!(!pages.is_open() && pages.send(near.as_fd(), 5).is_err());
        let (_pipe, pages) = PagePipe::fill(b"second").unwrap();
        assert_eq!(pages.send(near.as_fd(), 6).unwrap(), 6);
        drop(near);
        assert_eq!(io::read_to_string(&mut far).unwrap(), "second");
    }
}
