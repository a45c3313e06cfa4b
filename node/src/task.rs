//! Starts tasks without compiling tokio's task machinery again for each of them.
//!
//! tokio is generic over the future that it spawns, which costs about 30 kB of code per call site. These
//! functions erase the type first, for one allocation per task.

use std::pin::Pin;

use tokio::task::JoinHandle;
pub use tokio_util::task::AbortOnDropHandle as Owned;

/// A future whose code is compiled once, in the crate that creates it. The body of an `async fn` is compiled
/// again in each crate that awaits it, so large public functions return this type.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Erases the type of a future, for example before it goes into a `JoinSet`.
pub fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Boxed<'a, T> {
    Box::pin(future)
}

/// Like [`tokio::spawn`].
#[track_caller]
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(future))
}

/// Like [`tokio::task::spawn_local`].
#[track_caller]
pub fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let future: Pin<Box<dyn Future<Output = T>>> = Box::pin(future);
    tokio::task::spawn_local(future)
}

/// Like [`tokio::task::spawn_blocking`].
#[track_caller]
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}
