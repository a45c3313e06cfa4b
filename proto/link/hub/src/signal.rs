//! Wakes one task of any runtime.

use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A notification for one waiting task. A notification that comes first is kept until the task waits.
#[derive(Default)]
pub(crate) struct Signal(Mutex<State>);

#[derive(Default)]
struct State {
    is_set: bool,
    waker: Option<Waker>,
}

impl Signal {
    pub(crate) fn notify(&self) {
        let mut state = self.0.lock();
        state.is_set = true;
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Resolves when [`Self::notify`] was called since this last resolved. A dropped future loses no notification.
    pub(crate) fn notified(&self) -> impl Future<Output = ()> {
        std::future::poll_fn(|context| {
            let mut state = self.0.lock();
            if std::mem::take(&mut state.is_set) {
                return Poll::Ready(());
            }
            let waker = context.waker();
            if !state.waker.as_ref().is_some_and(|it| it.will_wake(waker)) {
                state.waker = Some(waker.clone());
            }
            Poll::Pending
        })
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn notifications_wake_the_task_once_and_are_kept_until_it_waits() {
        let (signal, task) = (Signal::default(), Arc::new(Task::default()));
        let waker = Waker::from(task.clone());
        let poll = || pin!(signal.notified()).poll(&mut Context::from_waker(&waker));
        assert_eq!(poll(), Poll::Pending);
        signal.notify();
        signal.notify();
        assert_eq!(task.0.load(Ordering::Relaxed), 1);
        assert_eq!([poll(), poll()], [Poll::Ready(()), Poll::Pending]);
    }
}
