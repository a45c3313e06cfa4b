//! Runs the HTTP/2 streams of a connection in the connection's own task.
//!
//! A new part of low-latency HLS wakes thousands of requests. With a task for each stream, all of them would make their responses
//! before the first connection writes one. Here a response is written as soon as it is made.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::limits::HTTP_STALL;
use crate::task::Boxed;

/// The connection's bit in [`State::woken`].
const CONNECTION: u64 = 1;

/// How often the streams and the connection are polled before other tasks get the thread.
const ROUNDS_MAX: usize = 4;

/// Hyper's future for the connection.
type Serving<'a, T> = Pin<&'a mut (dyn Future<Output = T> + Send)>;

tokio::task_local! {
    /// [`Stream::unread_since`] of the stream that is being polled.
    static UNREAD_SINCE: Cell<Option<Instant>>;
}

/// Sets whether the calling stream waits for its flow-control window. After [`HTTP_STALL`] of that, the stream is reset. The other
/// streams of its connection continue.
pub(super) fn set_unread(is_unread: bool) {
    let _ = UNREAD_SINCE.try_with(|since| since.set(is_unread.then(Instant::now)));
}

/// Passes hyper's new streams to [`Streams`].
#[derive(Clone, Default)]
pub(super) struct Executor(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// A bit for the connection and for each slot that must be polled.
    woken: u64,
    /// `None` while the task runs or is scheduled.
    task: Option<Waker>,
    new: Vec<Boxed<'static, ()>>,
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, stream: F) {
        // Hyper calls this only while `Streams` polls it, so the task needs no wake-up.
        self.state().new.push(Box::pin(stream));
    }
}

impl Executor {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Clears these bits of [`State::woken`], and returns those that were set.
    fn take_woken(&self, bits: u64) -> u64 {
        let mut state = self.state();
        let woken = state.woken & bits;
        state.woken &= !bits;
        woken
    }

    fn waker(&self, bit: u64) -> Waker {
        let executor = self.clone();
        Arc::new(BitWaker { executor, bit }).into()
    }
}

struct BitWaker {
    executor: Executor,
    bit: u64,
}

impl Wake for BitWaker {
    fn wake(self: Arc<Self>) {
        let mut state = self.executor.state();
        state.woken |= self.bit;
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }
}

/// The streams of one connection. Dropping this value cancels them.
pub(super) struct Streams {
    executor: Executor,
    connection: Waker,
    slots: Vec<Slot>,
}

/// A place for one stream. Later streams reuse the slot and its waker.
struct Slot {
    waker: Waker,
    stream: Option<Stream>,
}

/// The bit of a slot. Beyond 63, slots share bits, which only costs needless polls.
const fn bit_of(slot: usize) -> u64 {
    2 << (slot % 63)
}

impl Streams {
    pub(super) fn new() -> Self {
        let executor = Executor::default();
        Self {
            connection: executor.waker(CONNECTION),
            executor,
            slots: Vec::new(),
        }
    }

    pub(super) fn executor(&self) -> Executor {
        self.executor.clone()
    }

    /// Polls the connection and its streams until the connection ends. A later call continues a cancelled one.
    pub(super) async fn drive<T>(&mut self, mut connection: Serving<'_, T>) -> T {
        self.executor.state().woken |= CONNECTION;
        poll_fn(|cx| self.poll(connection.as_mut(), cx)).await
    }

    fn poll<T>(&mut self, mut connection: Serving<'_, T>, cx: &Context<'_>) -> Poll<T> {
        self.executor.state().task = None;
        for _ in 0..ROUNDS_MAX {
            self.poll_streams();
            if self.executor.take_woken(CONNECTION) != 0 {
                let mut cx = Context::from_waker(&self.connection);
                if let Poll::Ready(ended) = connection.as_mut().poll(&mut cx) {
                    // A request may arrive with the end of its connection, such as the `DELETE` of a page that closes.
                    self.poll_streams();
                    return Poll::Ready(ended);
                }
            }
            let mut state = self.executor.state();
            if state.woken == 0 && state.new.is_empty() {
                state.task = Some(cx.waker().clone());
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Polls the streams that are new or woken.
    fn poll_streams(&mut self) {
        let mut woken = self.executor.take_woken(!CONNECTION);
        let new = std::mem::take(&mut self.executor.state().new);
        for future in new {
            let index = self.free_slot();
            self.slots[index].stream = Some(Stream {
                future,
                unread_since: None,
                timer: None,
            });
            woken |= bit_of(index);
        }
        for (index, Slot { waker, stream }) in self.slots.iter_mut().enumerate() {
            if woken & bit_of(index) != 0 {
                stream.take_if(|it| it.poll(&mut Context::from_waker(waker)).is_ready());
            }
        }
    }

    fn free_slot(&mut self) -> usize {
        let free = self.slots.iter().position(|it| it.stream.is_none());
        free.unwrap_or_else(|| {
            let waker = self.executor.waker(bit_of(self.slots.len()));
            let stream = None;
            self.slots.push(Slot { waker, stream });
            self.slots.len() - 1
        })
    }
}

impl Drop for Streams {
    fn drop(&mut self) {
        // Unpolled streams and the executor form a reference cycle. Dropping a stream may call a waker, so the lock is released first.
        let state = std::mem::take(&mut *self.executor.state());
        drop(state);
    }
}

struct Stream {
    future: Boxed<'static, ()>,
    /// See [`set_unread`].
    unread_since: Option<Instant>,
    /// Only a response that has waited for the client has a timer.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Stream {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let polled = UNREAD_SINCE.sync_scope(Cell::new(self.unread_since), || {
            let polled = catch_unwind(AssertUnwindSafe(|| self.future.as_mut().poll(cx)));
            self.unread_since = UNREAD_SINCE.with(Cell::get);
            // A handler that panics resets only its own stream.
            polled.unwrap_or(Poll::Ready(()))
        });
        let (Poll::Pending, Some(since)) = (polled, self.unread_since) else {
            return polled;
        };
        let due = since + HTTP_STALL;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(due)));
        if timer.deadline() != due {
            timer.as_mut().reset(due);
        }
        timer.as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use hyper::rt::Executor as _;
    use tokio::sync::{mpsc, oneshot};
    use tokio::time::{sleep, timeout};

    use super::*;

    fn poll_once<T>(streams: &mut Streams, connection: Serving<'_, T>) -> Poll<T> {
        pin!(streams.drive(connection)).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn the_connection_gets_a_response_in_the_poll_that_makes_it() {
        let mut streams = Streams::new();
        let (respond, mut responses) = mpsc::unbounded_channel();
        let start = |number| {
            let ((wake, woken), respond) = (oneshot::channel::<()>(), respond.clone());
            streams.executor().execute(async move {
                woken.await.unwrap();
                respond.send(number).unwrap();
            });
            (number, wake)
        };
        // More streams than bits.
        let waiting: Vec<_> = (0..150).map(start).collect();
        for (number, wake) in waiting.into_iter().rev() {
            let mut connection = pin!(responses.recv());
            assert!(poll_once(&mut streams, connection.as_mut()).is_pending());
            wake.send(()).unwrap();
            let written = poll_once(&mut streams, connection);
            assert_eq!(written, Poll::Ready(Some(number)));
        }
        assert_eq!(streams.free_slot(), 0);
    }

    #[test]
    fn a_request_that_arrives_with_the_end_of_the_connection_is_handled() {
        let (mut streams, (handle, mut handled)) = (Streams::new(), oneshot::channel());
        let executor = streams.executor();
        let connection = pin!(async { executor.execute(async { handle.send(()).unwrap() }) });
        assert!(poll_once(&mut streams, connection).is_ready());
        assert_eq!(handled.try_recv(), Ok(()));
    }

    #[test]
    fn streams_end_with_their_connection_even_before_their_first_poll() {
        let streams = Streams::new();
        let (held, state) = (streams.executor(), Arc::downgrade(&streams.executor.0));
        streams.executor().execute(async move { drop(held) });
        drop(streams);
        assert_eq!(state.strong_count(), 0);
    }

    #[tokio::test]
    async fn a_busy_or_panicking_stream_stops_neither_other_streams_nor_other_tasks() {
        let (mut streams, (respond, response)) = (Streams::new(), oneshot::channel());
        let executor = streams.executor();
        executor.execute(async { panic!("in a handler") });
        executor.execute(poll_fn(|cx| {
            cx.waker().wake_by_ref();
            Poll::Pending
        }));
        let other = tokio::spawn(async { 7 });
        executor.execute(async { respond.send(other.await.unwrap()).unwrap() });
        assert_eq!(streams.drive(pin!(response)).await, Ok(7));
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_unbroken_wait_for_the_client_resets_a_stream() {
        let (mut streams, (alive, reset)) = (Streams::new(), oneshot::channel::<()>());
        streams.executor().execute(async move {
            let _alive = alive;
            for is_unread in [true, true, true, false, false, false, true] {
                set_unread(is_unread);
                sleep(HTTP_STALL / 2).await;
            }
            pending::<()>().await;
        });
        let began = Instant::now();
        let ended = timeout(10 * HTTP_STALL, streams.drive(pin!(reset))).await;
        assert!(ended.is_ok());
        assert_eq!(began.elapsed(), 4 * HTTP_STALL);
    }
}
