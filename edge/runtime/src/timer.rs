//! Optional deadlines for `tokio::select!`.

use tokio::time::Instant;

/// Resolves at the deadline; never, if there is none.
pub async fn sleep_until(deadline: Option<Instant>) {
    match deadline {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
