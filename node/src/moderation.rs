//! Wake-up moderation for threads that pass on media.
//!
//! With many streams, frames arrive one by one, and a wake-up costs more than a frame. So a thread that
//! passes on many frames rests for [`REST`] to [`REST_MAX`] before it waits for input again, and then finds
//! the frames of many streams at once. Below [`BUSY`] frames a second nothing is delayed, except by
//! [`expect_more`].
//!
//! ```
//! let runtime = tokio::runtime::Builder::new_current_thread()
//!     .on_thread_park(node::moderation::rest)
//!     .build();
//! // In the tasks of the runtime, wherever frames are taken:
//! node::moderation::count(3);
//! ```

use std::cell::Cell;
use std::io;
use std::num::NonZero;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Runtime};

/// The least time from one wake-up to the next, while many frames pass. Each hop of a frame is delayed
/// by half of it on average.
pub const REST: Duration = Duration::from_millis(1);

/// The longest rest. A rest grows with the square root of the rate: the frames per wake-up grow
/// faster than their delay.
pub const REST_MAX: Duration = Duration::from_millis(4);

/// Frames a second from which on a thread rests: two for each rest.
pub const BUSY: u32 = 2_000;

/// How long a thread rests for the rest of a message.
const MESSAGE: Duration = Duration::from_micros(500);

/// How often the rate is measured. A shorter time would take the frames of one large batch for a high
/// rate.
const WINDOW: Duration = Duration::from_millis(20);

thread_local! {
    static LOAD: Load = const { Load::new() };
}

/// The calling thread has taken this many frames.
pub fn count(frames: usize) {
    LOAD.with(|load| load.count(frames));
}

/// The calling thread has taken a datagram. With many of them it rests for [`REST`] and no longer,
/// because a full UDP socket drops them.
pub fn count_datagram() {
    LOAD.with(|load| load.datagrams.set(load.datagrams.get().saturating_add(1)));
}

/// Whether the calling thread passes on so many frames that it rests.
#[must_use]
pub fn is_busy() -> bool {
    !present_rest().is_zero()
}

/// The least time between two wake-ups of the calling thread: zero, or from [`REST`] to [`REST_MAX`].
#[must_use]
pub fn present_rest() -> Duration {
    LOAD.with(|load| load.rest.get())
}

/// The calling thread has taken a part of a message, and the other parts follow at once. It rests before it
/// waits for input again, and then finds many of them, instead of waking up for each.
pub fn expect_more() {
    LOAD.with(|load| load.expects.set(true));
}

/// Rests, if the thread is busy. To be called before a thread of a runtime waits for input.
pub fn rest() {
    let pause = LOAD.with(|load| load.pause(Instant::now()));
    if !pause.is_zero() {
        std::thread::sleep(pause);
    }
}

/// As [`rest`], for the only worker of a runtime.
///
/// A worker that gets a task from another thread during its rest does not poll sockets and timers after it. They would wait for
/// tokio's interval of 61 tasks: dozens of rests. A task that yields makes the worker poll them before it rests again.
fn rest_alone() {
    rest();
    if is_busy() {
        crate::task::spawn(tokio::task::yield_now());
    }
}

/// A thread for blocking work ends after this idle time. Idle threads take turns, so with tokio's default of 10 s a few jobs a
/// second would keep all threads of a peak alive, each with a heap of its own.
const BLOCKING_IDLE: Duration = Duration::from_millis(100);

/// A runtime whose workers [`rest`]: so many, or one for each core.
pub(crate) fn runtime(workers: Option<usize>) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if let Some(workers) = workers {
        builder.worker_threads(workers);
    }
    let cores = || std::thread::available_parallelism().map_or(1, NonZero::get);
    let is_alone = workers.unwrap_or_else(cores) == 1;
    let rest = if is_alone { rest_alone } else { rest };
    builder.thread_keep_alive(BLOCKING_IDLE);
    builder.on_thread_park(rest).enable_all().build()
}

struct Load {
    frames: Cell<usize>,
    datagrams: Cell<usize>,
    /// When the counting began.
    since: Cell<Option<Instant>>,
    /// The least time between two wake-ups.
    rest: Cell<Duration>,
    /// Parts of a message follow.
    expects: Cell<bool>,
    /// When the thread began to wait for input the last time.
    waited: Cell<Option<Instant>>,
}

impl Load {
    const fn new() -> Self {
        Self {
            frames: Cell::new(0),
            since: Cell::new(None),
            datagrams: Cell::new(0),
            rest: Cell::new(Duration::ZERO),
            expects: Cell::new(false),
            waited: Cell::new(None),
        }
    }

    fn count(&self, frames: usize) {
        self.frames.set(self.frames.get().saturating_add(frames));
    }

    /// How long to rest before the thread waits for input.
    fn pause(&self, now: Instant) -> Duration {
        let since = self.since.get().unwrap_or(now);
        let passed = now.saturating_duration_since(since);
        self.since.set(Some(since));
        if passed >= WINDOW {
            let rate = |count: &Cell<usize>| count.take() as f64 / passed.as_secs_f64();
            self.rest
                .set(interval(rate(&self.frames), rate(&self.datagrams)));
            self.since.set(Some(now));
        }
        let worked = now.saturating_duration_since(self.waited.get().unwrap_or(now));
        let rest = self.rest.get().saturating_sub(worked);
        let pause = if self.expects.take() {
            rest.max(MESSAGE)
        } else {
            rest
        };
        self.waited.set(Some(now + pause));
        pause
    }
}

/// The least time between two wake-ups, at these rates per second.
fn interval(frames: f64, datagrams: f64) -> Duration {
    let busy = f64::from(BUSY);
    if frames + datagrams < busy {
        Duration::ZERO
    } else if datagrams >= busy {
        REST
    } else {
        REST.mul_f64((frames / busy).sqrt()).clamp(REST, REST_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;
    use std::sync::{Arc, Barrier};
    use std::task::Poll;

    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[test]
    fn the_blocking_threads_of_a_peak_end_although_small_jobs_continue() {
        thread_local!(static HELD: Cell<Option<Arc<Barrier>>> = const { Cell::new(None) });
        let (runtime, peak) = (runtime(Some(1)).unwrap(), Arc::new(Barrier::new(20)));
        for _ in 0..20 {
            let peak = peak.clone();
            runtime.spawn_blocking(move || {
                peak.wait();
                HELD.set(Some(peak));
            });
        }
        let began = Instant::now();
        while Arc::strong_count(&peak) > 5 {
            assert!(began.elapsed() < Duration::from_secs(30));
            runtime.spawn_blocking(|| {});
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    #[test]
    fn a_worker_that_is_woken_during_each_rest_still_reads_its_sockets() {
        let (mut writer, reader) = UnixStream::pair().unwrap();
        reader.set_nonblocking(true).unwrap();
        let (wakers, to_wake) = std::sync::mpsc::channel::<std::task::Waker>();
        std::thread::spawn(move || {
            for waker in to_wake {
                std::thread::sleep(REST / 2);
                waker.wake();
            }
        });
        let take_frames = move |cx: &std::task::Context<'_>| {
            count(1000);
            wakers.send(cx.waker().clone()).unwrap();
        };
        let work = async move {
            let mut reader = tokio::net::UnixStream::from_std(reader).unwrap();
            let mut waits = Vec::new();
            while waits.len() < 20 {
                let (mut reading, mut wake_ups) = (std::pin::pin!(reader.read_u8()), Vec::new());
                let read = poll_fn(|cx| {
                    wake_ups.push((LOAD.with(|load| load.waited.get()), is_busy()));
                    if reading.as_mut().poll(cx).is_ready() {
                        return Poll::Ready(());
                    }
                    if wake_ups.len() == 1 {
                        writer.write_all(&[0]).unwrap();
                    }
                    take_frames(cx);
                    Poll::Pending
                });
                read.await;
                wake_ups.dedup();
                // A worker that is not yet busy does not rest, so its turns are not counted.
                let has_rested = wake_ups.iter().all(|(_, was_busy)| *was_busy);
                waits.extend(has_rested.then_some(wake_ups.len() - 1));
            }
            waits
        };
        let runtime = runtime(Some(1)).unwrap();
        let waits = runtime.block_on(runtime.spawn(work)).unwrap();
        assert_eq!(
            waits.iter().max(),
            Some(&1),
            "rests before each read: {waits:?}"
        );
    }

    /// Plays a second of frames, one for each wake-up. Returns the wake-ups.
    fn wake_ups(load: &Load, begin: Instant, frames: u32) -> u32 {
        let step = Duration::from_secs(1) / frames;
        let (mut now, mut next, mut count) = (begin, begin, 0);
        while next < begin + Duration::from_secs(1) {
            now = now.max(next);
            count += 1;
            while next <= now {
                load.count(1);
                next += step;
            }
            now += load.pause(now);
        }
        count
    }

    #[test]
    fn a_busy_thread_rests_by_its_load_and_a_quiet_one_wakes_for_each_frame() {
        let load = Load::new();
        let begin = Instant::now();
        let second = Duration::from_secs(1);
        assert_eq!(wake_ups(&load, begin, 500), 500);
        // The rate is known after the first window.
        let busy = wake_ups(&load, begin + second, 8_000);
        assert!((500..800).contains(&busy), "{busy}");
        // The interval varies: some frames come later than a rest lasts.
        let busy = wake_ups(&load, begin + 2 * second, 2_100);
        assert!((900..1_200).contains(&busy), "{busy}");
        assert_eq!(wake_ups(&load, begin + 3 * second, 500), 500);
    }

    #[test]
    fn rests_are_limited_and_short_with_many_datagrams() {
        assert_eq!(interval(1e6, 100.0), REST_MAX);
        assert_eq!(interval(1e6, 3000.0), REST);
        assert_eq!(interval(1500.0, 1500.0), REST);
    }

    #[test]
    fn a_quiet_thread_rests_once_for_the_rest_of_a_message() {
        let load = Load::new();
        let begin = Instant::now();
        load.expects.set(true);
        assert_eq!(load.pause(begin), MESSAGE);
        assert_eq!(load.pause(begin + REST), Duration::ZERO);
    }
}
