//! Shares a thread between the future that drives a `LocalSet` and the tasks of that set.

use std::time::Duration;

/// A caller that has run for less than this yields only once to the other tasks of its thread.
const LONG: Duration = Duration::from_millis(1);

/// Lets the tasks run that are ready, for at most as long as the caller has `worked`.
///
/// A `LocalSet` polls its driving future again after every 61 tasks. A shard that writes to thousands of clients
/// in each turn would then read from only 61 of them in between, and their requests would wait for seconds.
pub async fn pass(worked: Duration) {
    // The reactor wakes the tasks whose sockets have become readable.
    tokio::task::yield_now().await;
    if worked >= LONG {
        let last_in_queue = node::task::spawn_local(async {});
        let _has_waited_enough = tokio::time::timeout(worked, last_in_queue).await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;
    use std::rc::Rc;

    use tokio::task::LocalSet;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[tokio::test]
    async fn all_clients_that_have_sent_during_a_long_turn_are_read_before_the_next() {
        const CLIENTS: usize = 300;
        let shard = async {
            let read = Rc::new(Cell::new(0));
            let connect = |_| {
                let ((client, server), read) = (UnixStream::pair().unwrap(), read.clone());
                server.set_nonblocking(true).unwrap();
                let server = tokio::net::UnixStream::from_std(server).unwrap();
                node::task::spawn_local(async move {
                    server.readable().await.unwrap();
                    read.set(read.get() + 1);
                });
                client
            };
            let mut clients: Vec<_> = (0..CLIENTS).map(connect).collect();
            pass(HOUR).await;
            assert_eq!(read.get(), 0);
            for client in &mut clients {
                client.write_all(&[0]).unwrap();
            }
            pass(HOUR).await;
            assert_eq!(read.get(), CLIENTS);
        };
        LocalSet::new().run_until(shard).await;
    }

    #[tokio::test]
    async fn a_long_queue_of_tasks_delays_the_next_turn_only_briefly() {
        const TASKS: usize = 1_000;
        let shard = async {
            let done = Rc::new(Cell::new(0));
            for done in std::iter::repeat_n(done.clone(), TASKS) {
                node::task::spawn_local(async move {
                    let began = std::time::Instant::now();
                    while began.elapsed() < LONG {}
                    done.set(done.get() + 1);
                });
            }
            pass(LONG).await;
            assert!(done.get() < TASKS / 2, "{}", done.get());
        };
        LocalSet::new().run_until(shard).await;
    }
}
