//! A stream behind its lock.

use model::StreamKey;
use parking_lot::{Mutex, MutexGuard};

use super::Stream;

/// A stream that links and outputs share. [`Hub`](crate::hub::Hub) changes it.
pub struct SharedStream {
    key: StreamKey,
    stream: Mutex<Stream>,
}

impl SharedStream {
    pub(crate) const fn new(key: StreamKey, stream: Stream) -> Self {
        let stream = Mutex::new(stream);
        Self { key, stream }
    }

    /// The stream's name.
    #[must_use]
    pub const fn key(&self) -> &StreamKey {
        &self.key
    }

    /// Never held across an await.
    pub fn lock(&self) -> MutexGuard<'_, Stream> {
        self.stream.lock()
    }
}
