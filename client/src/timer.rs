//! Timers. The library does not depend on `node`, which has the same function.

/// Sleeps until a deadline, or for ever if there is none.
pub(crate) async fn sleep_until(deadline: Option<impl Into<tokio::time::Instant>>) {
    match deadline {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}
