//! Limits the open calls of a streaming method. Each holds a queue, so their number bounds the
//! memory of the method.

use std::pin::Pin;
use std::sync::Arc;

use fabric::LinkError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Response, Status};

use origin_config::limits::Limits;

/// The slots of one method. Clones share them.
#[derive(Clone)]
pub(super) struct Slots {
    max: usize,
    free: Arc<Semaphore>,
}

/// The slot of one call. Dropping it frees the slot.
pub(super) struct Slot {
    _permit: OwnedSemaphorePermit,
}

type Messages<T> = Pin<Box<dyn Stream<Item = T> + Send>>;

impl Slots {
    pub(super) fn new(max: usize) -> Self {
        let free = Arc::new(Semaphore::new(max.min(Semaphore::MAX_PERMITS)));
        Self { max, free }
    }

    /// For a method that each edge or origin keeps open once.
    pub(super) fn per_link(limits: &Limits) -> Self {
        Self::new(limits.calls())
    }

    pub(super) fn take(&self) -> Result<Slot, Status> {
        match Arc::clone(&self.free).try_acquire_owned() {
            Ok(_permit) => Ok(Slot { _permit }),
            Err(_) => Err(fabric::status::of(&LinkError::LimitExceeded(format!(
                "{} open calls",
                self.max
            )))),
        }
    }
}

impl Slot {
    /// A response that keeps the slot until it ends.
    pub(super) fn respond<T>(
        self,
        messages: impl Stream<Item = T> + Send + 'static,
    ) -> Response<Messages<T>> {
        Response::new(Box::pin(messages.map(move |message| {
            let _held = &self;
            message
        })))
    }
}
