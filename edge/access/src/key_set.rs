//! A JSON Web Key Set (RFC 7517) that another server publishes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use node::task::Boxed;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::address::{Address, Failure};
use super::token_keys::{TokenKey, from_key_set};

/// The interval of regular fetches.
const FETCH_EVERY: Duration = Duration::from_secs(60);

/// The pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The shortest pause between fetches. Any client can request one with a made-up `kid`.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// How long a client waits for a requested fetch.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a response may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The keys of the last successful fetch; none before the first. Fetching ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct KeySet {
    keys: watch::Receiver<Arc<[TokenKey]>>,
    fetches: Arc<Fetches>,
}

#[derive(Default)]
struct Fetches {
    wanted: Notify,
    started: AtomicU64,
    finished: watch::Sender<u64>,
    error: node::problems::LastError,
}

/// Downloads the text of the set.
type Download = Box<dyn Fn() -> Boxed<'static, Result<String, Failure>> + Send + Sync>;

impl KeySet {
    /// Must be called within a tokio runtime.
    pub(super) fn follow(address: Address) -> Self {
        let (host, address) = (address.host().to_owned(), Arc::new(address));
        Self::start(host, Box::new(move || Box::pin(download(address.clone()))))
    }

    pub(super) fn start(host: String, download: Download) -> Self {
        let (sender, keys) = watch::channel(Arc::default());
        let fetches = Arc::<Fetches>::default();
        let shared = fetches.clone();
        node::task::spawn(async move {
            tokio::select! {
                () = keep_fetching(&host, &download, &sender, &shared) => {}
                () = sender.closed() => {}
            }
        });
        Self { keys, fetches }
    }

    pub(super) fn keys(&self) -> Arc<[TokenKey]> {
        self.keys.borrow().clone()
    }

    /// Why the last fetch has failed.
    pub(super) fn failure(&self) -> Option<String> {
        self.fetches.error.get()
    }

    /// Resolves when the keys have changed since the last call.
    pub(super) async fn changed(&mut self) {
        if self.keys.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Requests a fetch. Resolves when the keys change, when a fetch that began after the call has ended, or after
    /// [`REFRESH_TIMEOUT`]. Concurrent callers share one fetch.
    pub(super) async fn refresh(&self) {
        let mut set = self.clone();
        set.keys.mark_unchanged();
        let next = self.fetches.started.load(Ordering::SeqCst) + 1;
        let mut finished = self.fetches.finished.subscribe();
        self.fetches.wanted.notify_one();
        tokio::select! {
            () = set.changed() => {}
            _ = finished.wait_for(|finished| *finished >= next) => {}
            () = sleep(REFRESH_TIMEOUT) => {}
        }
    }
}

async fn keep_fetching(
    host: &str,
    download: &Download,
    keys: &watch::Sender<Arc<[TokenKey]>>,
    fetches: &Fetches,
) {
    let (mut last, mut is_reported) = (String::new(), false);
    loop {
        let number = fetches.started.fetch_add(1, Ordering::SeqCst) + 1;
        let fetched = fetch(download).await;
        let cause = |why| {
            format!(
                "The keys for tokens cannot be read from {host}, so new keys are unknown: {why}."
            )
        };
        fetches.error.set(fetched.as_ref().err().map(cause));
        let pause = match fetched {
            Ok((text, fetched)) => {
                if text != last || is_reported {
                    info!(host, "keys for tokens were read");
                }
                if text != last {
                    keys.send_replace(fetched.into());
                }
                (last, is_reported) = (text, false);
                FETCH_EVERY
            }
            Err(failure) => {
                if !std::mem::replace(&mut is_reported, true) {
                    warn!(host, %failure, "cannot read the keys for tokens; those before stay in force");
                }
                RETRY_AFTER
            }
        };
        fetches.finished.send_replace(number);
        sleep(PAUSE_MIN).await;
        let _ = timeout(pause - PAUSE_MIN, fetches.wanted.notified()).await;
    }
}

async fn fetch(download: &Download) -> Result<(String, Vec<TokenKey>), Failure> {
    let text = timeout(TIMEOUT, download()).await;
    let text = text.map_err(|_| "no answer in time")??;
    match from_key_set(&text) {
        keys if keys.is_empty() => Err("the response is no JSON Web Key Set".into()),
        keys => Ok((text, keys)),
    }
}

async fn download(address: Arc<Address>) -> Result<String, Failure> {
    match address.get().await? {
        (200, _, body) => Ok(String::from_utf8(body.into())?),
        (code, _, _) => Err(format!("status {code}").into()),
    }
}
