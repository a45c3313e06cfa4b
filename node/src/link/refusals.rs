//! Logs refused links. Peers retry several times a second, so each peer and reason is a warning only
//! once in [`REFUSALS_QUIET`] for the whole process.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{Address, Mismatch, handshake};
use crate::limits::{REFUSALS_LOGGED, REFUSALS_QUIET};

/// When a warning was logged, by peer and reason.
static WARNED: Mutex<BTreeMap<(String, String), Instant>> = Mutex::new(BTreeMap::new());

/// The reason, if a connection or a call has failed because one end did not admit the other.
pub fn refusal(error: &(dyn Error + 'static)) -> Option<String> {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    causes.find_map(|cause| {
        if let Some(status) = cause.downcast_ref::<tonic::Status>() {
            let is_refused = status.code() == tonic::Code::Unauthenticated;
            return is_refused.then(|| status.message().to_owned());
        }
        if cause.is::<Mismatch>() {
            return Some(cause.to_string());
        }
        let inner = cause.downcast_ref::<std::io::Error>()?.get_ref()?;
        inner.is::<handshake::Error>().then(|| inner.to_string())
    })
}

/// Warns if `error` is a [`refusal`]. For callers that otherwise retry silently, since an origin
/// that is down is no news.
pub fn warn_if_refused(origin: &Address, error: &(dyn Error + 'static)) {
    if let Some(reason) = refusal(error) {
        warn_unreachable(origin, &reason);
    }
}

/// Warns that an origin cannot be reached, unless the same was logged recently.
pub fn warn_unreachable(origin: &Address, reason: &str) {
    if is_new(origin.to_string(), reason) {
        tracing::warn!(%origin, reason, "cannot connect to origin");
    }
}

/// Logs a refusal by a listener.
pub(super) fn log(peer: Option<SocketAddr>, reason: &str) {
    let host = peer.map(|peer| peer.ip().to_string()).unwrap_or_default();
    let peer = peer.map(tracing::field::display);
    if is_new(host, reason) {
        tracing::warn!(peer, reason, "refused a node's connection");
    } else {
        tracing::debug!(peer, reason, "refused a node's connection");
    }
}

fn is_new(peer: String, reason: &str) -> bool {
    let (key, now) = ((peer, reason.to_owned()), Instant::now());
    let mut warned = WARNED.lock();
    warned.retain(|_, at| now.duration_since(*at) < REFUSALS_QUIET);
    let is_new = warned.len() < REFUSALS_LOGGED && !warned.contains_key(&key);
    if is_new {
        warned.insert(key, now);
    }
    is_new
}
