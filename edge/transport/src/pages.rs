//! Bytes that many sockets send without a copy for each.
//!
//! `send` copies its bytes into new pages of the kernel, which is most of the cost of a long write.
//! `sendfile` only refers to the pages of a file. So a burst or a segment for a large audience is copied once, into a
//! file in memory, and sent from there.
//!
//! Sockets read those pages until their bytes are acknowledged. So a file is only appended to, and never
//! used again. The kernel frees a page when the file is closed and the last socket is done with it.

mod pipe;

use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Weak};

pub use self::pipe::PagePipe;
/// Sends bytes that leave together with the pages after them.
pub(super) use self::system::send_head;

/// A file in memory. It is opened by the first bytes, and closed when this value is dropped.
#[derive(Default)]
pub struct PageFile {
    file: Option<Arc<File>>,
    len: u64,
}

/// Where bytes are in a [`PageFile`] or a [`PagePipe`]. It keeps neither open, so slow clients hold no descriptors.
#[derive(Clone)]
pub struct Pages {
    source: Source,
    offset: u64,
}

#[derive(Clone)]
enum Source {
    File(Weak<File>),
    Pipe(Weak<PagePipe>),
}

impl PageFile {
    /// Appends bytes.
    ///
    /// # Errors
    /// The system has no such files, or refuses.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<Pages> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(Arc::new(system::create()?)),
        };
        let offset = self.len;
        file.write_all_at(bytes, offset)?;
        self.len += bytes.len() as u64;
        let source = Source::File(Arc::downgrade(file));
        Ok(Pages { source, offset })
    }
}

impl Pages {
    /// Whether the file or pipe is still open.
    pub(super) fn is_open(&self) -> bool {
        match &self.source {
            Source::File(file) => file.strong_count() > 0,
            Source::Pipe(pipe) => pipe.strong_count() > 0,
        }
    }

    /// Skips bytes that were sent.
    pub(super) const fn advance(&mut self, sent: usize) {
        self.offset += sent as u64;
    }

    /// Sends as many of `len` bytes as the socket takes.
    ///
    /// # Errors
    /// `WouldBlock` if the socket is full. Other errors may be about the file.
    pub(super) fn send(&self, socket: BorrowedFd<'_>, len: usize) -> io::Result<usize> {
        let closed = io::ErrorKind::NotFound;
        match &self.source {
            Source::File(file) => {
                system::send(socket, &*file.upgrade().ok_or(closed)?, self.offset, len)
            }
            Source::Pipe(pipe) => pipe.upgrade().ok_or(closed)?.send(socket, self.offset, len),
        }
    }
}

#[cfg(target_os = "linux")]
mod system {
    use rustix::fs::{MemfdFlags, memfd_create, sendfile};
    use rustix::net::SendFlags;
    use rustix::process::{Resource, getrlimit};

    use super::{BorrowedFd, File, io};

    pub(super) fn create() -> io::Result<File> {
        // A write beyond such a limit would end the process with `SIGXFSZ`.
        if getrlimit(Resource::Fsize).current.is_some() {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(memfd_create(c"selvage-bursts", MemfdFlags::CLOEXEC)?.into())
    }

    pub(in super::super) fn send_head(to: BorrowedFd<'_>, head: &[u8]) -> io::Result<usize> {
        Ok(rustix::net::send(
            to,
            head,
            SendFlags::MORE | SendFlags::NOSIGNAL,
        )?)
    }

    pub(super) fn send(
        to: BorrowedFd<'_>,
        from: &File,
        mut offset: u64,
        len: usize,
    ) -> io::Result<usize> {
        Ok(sendfile(to, from, Some(&mut offset), len)?)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use super::{BorrowedFd, File, io};

    pub(super) fn create() -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(in super::super) fn send_head(to: BorrowedFd<'_>, head: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::write(to, head)?)
    }

    pub(super) fn send(_: BorrowedFd<'_>, _: &File, _: u64, _: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
