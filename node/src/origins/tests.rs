use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::routing::get;
use http::Request;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;

use super::*;
use crate::link::Listener;
use crate::metrics::Metrics;

const HOUR: Duration = Duration::from_secs(3600);
const SOON: Duration = Duration::from_secs(40);

fn client() -> Client {
    let settings = Settings {
        ping_timeout: HOUR,
        ..Settings::default()
    };
    Client::new(settings, None, Calls::made(&Metrics::new("edge", "edge-0")))
}

fn call(origin: Origin, path: &str) -> Call<'static, ()> {
    let request = Request::get(path).body(Body::empty()).unwrap();
    boxed(async move { origin.oneshot(request).await.map(drop) })
}

/// Returns how often `/count` is called. `/hang` never answers.
fn serve(listener: Listener) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let counted = count.clone();
    let add = async move || counted.fetch_add(1, Ordering::Relaxed).to_string();
    let router = Router::new().route("/count", get(add));
    let router = router.route("/hang", get(pending::<()>));
    let server = link::server(&Settings::default()).add_routes(router.into());
    tokio::spawn(server.serve_with_incoming(listener.incoming()));
    count
}

/// Until the listener is served, its address behaves like a frozen process.
async fn frozen() -> (Listener, Address) {
    let listener = Listener::tcp(([127, 0, 0, 1], 0).into())
        .await
        .unwrap()
        .unguarded();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    (listener, address)
}

async fn until(holds: impl Fn() -> bool) {
    let (mut looks, end) = (tokio::time::interval(SLOW_CALL / 10), Instant::now() + SOON);
    while !holds() {
        assert!(looks.tick().await < end);
    }
}

async fn silenced(client: &Client, address: &Address) -> Origin {
    let origin = client.origin(address);
    tokio::spawn(call(origin.clone(), "/hang"));
    until(|| origin.is_silent()).await;
    origin
}

#[tokio::test]
async fn all_pools_skip_a_silent_origin_until_it_answers() {
    let (client, (listener, address)) = (client(), frozen().await);
    silenced(&client, &address).await;
    let origin = client.with_own_connections().origin(&address);
    let refused = timeout(SOON, call(origin.clone(), "/count")).await.unwrap();
    assert_eq!(refused.unwrap_err().code(), tonic::Code::Unavailable);

    let count = serve(listener);
    until(|| !origin.is_silent()).await;
    call(origin, "/count").await.unwrap();
    assert_eq!(count.load(Ordering::Relaxed), 1, "a refused call was sent");
}

#[tokio::test]
async fn calls_in_a_row_do_not_each_wait_for_a_silent_origin() {
    let (_listener, address) = frozen().await;
    let origin = silenced(&client(), &address).await;
    tokio::time::pause();
    let began = Instant::now();
    for _ in 0..1_000 {
        call(origin.clone(), "/count").await.unwrap_err();
    }
    assert!(began.elapsed() < SLOW_CALL, "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_slow_call_does_not_make_its_origin_silent() {
    let (client, (listener, address)) = (client(), frozen().await);
    serve(listener);
    let origin = client.origin(&address);
    let probed = 2 * SLOW_CALL + client.settings().connect_timeout;
    let hanging = timeout(probed, call(origin.clone(), "/hang"));
    assert!(hanging.await.is_err());
    assert!(!origin.is_silent());
}

#[tokio::test]
async fn a_refusal_ends_a_silence() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    let origin = silenced(&client(), &address).await;
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    until(|| !origin.is_silent()).await;
}

#[tokio::test(start_paused = true)]
async fn the_pool_forgets_an_unused_address() {
    let client = client();
    let [unused, held, new] = ["a", "b", "c"].map(|name| link::duplex(name).0);
    drop(client.origin(&unused));
    let _held = client.origin(&held);
    tokio::time::advance(IDLE_TIMEOUT).await;
    drop(client.origin(&new));
    assert_eq!(Vec::from_iter(client.pool.lock().keys()), [&held, &new]);
    assert_eq!(client.shared.silences.lock().len(), 2);
}

/// Origins whose names say after how many milliseconds they answer. The origin `0` is silent.
fn delayed(names: &[&str]) -> Vec<Origin> {
    let (client, address) = (client(), link::duplex("origin").0);
    let origin = |name: &&str| client.member(name, (*name != "0").then_some(&address));
    names.iter().map(origin).collect()
}

fn delay(origin: Origin) -> Call<'static, u64> {
    boxed(async move {
        let ms = origin.name().parse().unwrap();
        sleep(Duration::from_millis(ms)).await;
        Ok::<_, Status>(ms)
    })
}

/// The answers to `ask_any`, each with its time of arrival in milliseconds.
async fn arrivals(names: &[&str]) -> Vec<(u64, u128)> {
    let (mut answers, began) = (ask_any(delayed(names), HOUR, delay), Instant::now());
    let mut all = Vec::new();
    while let Some(answer) = answers.next().await {
        all.push((answer.unwrap(), began.elapsed().as_millis()));
    }
    all
}

#[tokio::test(start_paused = true)]
async fn quick_origins_are_asked_in_turn_and_silent_ones_last() {
    let expected = [(20, 20), (10, 30), (0, 30)];
    assert_eq!(arrivals(&["0", "20", "10"]).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_gets_one_other_call_beside_it() {
    let expected = [(2000, 2500), (10, 2510), (9000, 9000)];
    assert_eq!(arrivals(&["9000", "2000", "10"]).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_of_one_origin_keeps_the_answers_of_the_others() {
    let answers = ask_all(delayed(&["9000", "10"]), Duration::from_secs(1), delay).await;
    let [(_, late), (name, answer)] = answers.try_into().unwrap();
    assert_eq!(late.unwrap_err().message(), "9000 does not answer");
    assert_eq!((name.as_str(), answer.unwrap()), ("10", 10));
}

#[tokio::test(start_paused = true)]
async fn a_gathering_ends_when_its_caller_has_waited_enough() {
    let (mut answers, began) = (
        gather(delayed(&["9000", "10", "200"]), HOUR, delay),
        Instant::now(),
    );
    let mut all = Vec::new();
    while let Some(answer) = answers.next().await {
        all.push(answer.unwrap());
        answers.end_within(Duration::from_millis(250));
    }
    assert_eq!((all, answers.asked()), (vec![10, 200], 3));
    assert_eq!(began.elapsed().as_millis(), 260);
}

#[tokio::test]
async fn an_origin_that_is_presumed_silent_is_probed_until_it_answers() {
    let (client, (listener, address)) = (client(), frozen().await);
    client.presume_silent(&address);
    assert!(client.origin(&address).is_silent());
    serve(listener);
    until(|| !client.origin(&address).is_silent()).await;
}
