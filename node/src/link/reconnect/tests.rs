use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::*;

const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(50),
    longest: Duration::from_millis(300),
};

const RECONNECT: Reconnect = Reconnect {
    link: "test",
    level: Level::WARN,
    backoff: BACKOFF,
    timeout: Duration::from_secs(3),
};

#[test]
fn pauses_double_up_to_the_longest() {
    let pauses = [0, 1, 2, 3, 4, 5, 33, usize::MAX].map(|n| BACKOFF.after(n).as_millis());
    assert_eq!(pauses, [0, 50, 100, 200, 300, 300, 300, 300]);
}

#[test]
fn a_failure_is_new_if_the_candidate_failed_otherwise_before() {
    let mut attempts = Attempts::new(BACKOFF);
    let mut fail = |error: &str| {
        let (candidate, _) = attempts.next(2);
        attempts.handle_end(candidate, &End::NotConnected(error.to_owned()))
    };
    let are_new = ["a", "b", "a", "b", "c", "b"].map(&mut fail);
    assert_eq!(are_new, [true, true, false, false, true, false]);
    let lasted = BACKOFF.longest * 2;
    assert!(attempts.handle_end(0, &End::Closed { lasted }));
    let again = End::NotConnected("b".to_owned());
    assert!(
        attempts.handle_end(1, &again),
        "it was connected in between"
    );
}

/// What happens at one attempt.
#[derive(Clone, Copy)]
enum Attempt {
    Refused,
    /// The peer accepts the connection and then hangs.
    Hangs,
    /// The connection is up for this many milliseconds.
    Lasts(u64),
}

use Attempt::{Hangs, Lasts, Refused};

/// Runs with a scripted result for each attempt. Returns the candidates that were tried, each with
/// the milliseconds since the previous attempt began.
async fn tried<const N: usize>(names: [char; N], script: &[Attempt]) -> Vec<(char, u128)> {
    let tried = RefCell::new(Vec::new());
    let last = RefCell::new(Instant::now());
    let candidates = || {
        let is_over = tried.borrow().len() == script.len();
        names.into_iter().filter(move |_| !is_over)
    };
    let connect = |name| {
        let since = last.replace(Instant::now()).elapsed().as_millis();
        let attempt = script[tried.borrow().len()];
        tried.borrow_mut().push((name, since));
        async move {
            match attempt {
                Refused => Err("refused".into()),
                Hangs => pending().await,
                Lasts(time) => Ok(Duration::from_millis(time)),
            }
        }
    };
    let serve = |time| async move {
        tokio::time::sleep(time).await;
        Ok(())
    };
    RECONNECT.run(candidates, connect, serve).await;
    tried.into_inner()
}

#[tokio::test(start_paused = true)]
async fn one_peer_is_tried_with_growing_pauses_until_a_connection_lasts() {
    let script = [Refused, Refused, Refused, Lasts(1000), Refused, Refused];
    let times = [0, 50, 100, 200, 1050, 100];
    let expected = times.map(|time| ('a', time));
    assert_eq!(tried(['a'], &script).await, expected);
}

#[tokio::test(start_paused = true)]
async fn several_peers_take_turns_and_the_pause_comes_when_all_have_failed() {
    let script = [
        Refused,
        Refused,
        Refused,
        Refused,
        Lasts(1000),
        Refused,
        Refused,
    ];
    let expected = [
        ('a', 0),
        ('b', 0),
        ('a', 50),
        ('b', 50),
        ('a', 100),
        // It was connected: the other one is tried at once.
        ('b', 1000),
        ('a', 50),
    ];
    assert_eq!(tried(['a', 'b'], &script).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_accepts_and_hangs_is_given_up_for_the_next() {
    let script = [Hangs, Lasts(1000), Hangs, Lasts(1000)];
    let expected = [('a', 0), ('b', 3000), ('a', 1000), ('b', 3050)];
    assert_eq!(tried(['a', 'b'], &script).await, expected);
}

#[tokio::test(start_paused = true)]
async fn peers_that_accept_and_leave_at_once_are_not_tried_without_pauses() {
    let times = [0, 0, 50, 50, 100, 100];
    let tried = tried(['a', 'b'], &[Lasts(0); 6]).await;
    assert_eq!(
        tried.iter().map(|(_, time)| *time).collect::<Vec<_>>(),
        times
    );
}

fn list(hosts: &[&str]) -> Addresses {
    let addresses = hosts
        .iter()
        .map(|host| format!("{host}:1").parse().unwrap());
    Arc::new(addresses.collect::<BTreeSet<Address>>())
}

/// Connections of tasks that [`PerAddress`] started: the host, and what ends the connection.
type Connections = mpsc::UnboundedReceiver<(String, oneshot::Sender<()>)>;

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A starter of tasks whose connections are up until they are ended from outside.
fn starter() -> (
    impl Fn(Address, watch::Receiver<Addresses>) -> Task,
    Connections,
) {
    let (connected, connections) = mpsc::unbounded_channel();
    let start = move |address: Address, listed: watch::Receiver<Addresses>| {
        let connected = connected.clone();
        let task = async move {
            let candidates = || listed.borrow().get(&address).cloned();
            let connect = |address: Address| {
                let (end, ended) = oneshot::channel::<()>();
                connected.send((address.host().to_owned(), end)).unwrap();
                async move { Ok(ended) }
            };
            let serve = |ended: oneshot::Receiver<()>| async move {
                let _ = ended.await;
                Ok(())
            };
            RECONNECT.run(candidates, connect, serve).await;
        };
        Box::pin(task) as Task
    };
    (start, connections)
}

#[tokio::test(start_paused = true)]
async fn an_unlisted_address_keeps_its_connection_and_is_connected_again_when_it_is_back() {
    let (sender, listed) = watch::channel(list(&["a"]));
    let mut links = PerAddress::new(listed);
    let (start, mut connections) = starter();
    links.update(&start);
    let (host, first) = connections.recv().await.unwrap();
    assert_eq!((host.as_str(), links.count()), ("a", 1));

    sender.send_replace(list(&["b"]));
    links.changed().await;
    links.update(&start);
    let (host, _second) = connections.recv().await.unwrap();
    assert_eq!((host.as_str(), links.count()), ("b", 2));
    assert!(!first.is_closed(), "a link that works stays");

    // Its task ends, and the address is listed again before the end was noticed.
    drop(first);
    links.changed().await;
    sender.send_replace(list(&["a", "b"]));
    links.update(&start);
    let (host, _third) = connections.recv().await.unwrap();
    assert_eq!((host.as_str(), links.count()), ("a", 2));
}

#[tokio::test(start_paused = true)]
async fn dropping_the_links_closes_their_connections() {
    let (_sender, listed) = watch::channel(list(&["a", "b"]));
    let mut links = PerAddress::new(listed);
    let (start, mut connections) = starter();
    links.update(&start);
    let (_, mut first) = connections.recv().await.unwrap();
    let (_, mut second) = connections.recv().await.unwrap();
    drop(links);
    first.closed().await;
    second.closed().await;
}
