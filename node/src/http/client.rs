//! The HTTP client.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use reqwest::redirect::Policy;
use reqwest::{Client, Response};

use crate::failure::Failure;
use crate::tls::{self, Trust};

/// How a client sends requests. By default it connects directly, once for each request, follows no redirect, and leaves
/// timeouts to the caller.
#[derive(Debug, Default)]
pub struct ClientSettings {
    /// The authorities for `https`; `None` for those that browsers trust.
    pub trust: Option<Arc<Trust>>,
    /// Time limit of a request, up to the end of the response's body.
    pub timeout: Option<Duration>,
    /// Time limit for connecting.
    pub connect_timeout: Option<Duration>,
    /// Which redirects are followed; `None` returns them to the caller.
    pub redirects: Option<Policy>,
    /// Whether `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` apply.
    pub uses_proxy: bool,
    /// Whether connections are kept for later requests. A connection belongs to the runtime that opened it.
    pub keeps_connections: bool,
}

/// Builds a client. Its errors contain the URL, which may hold a secret: log them
/// [without it](reqwest::Error::without_url).
///
/// # Errors
/// None that depend on the settings.
pub fn client(settings: ClientSettings) -> Result<Client, Failure> {
    let trust = settings.trust.map_or_else(Trust::public, Ok)?;
    // reqwest recognizes the configuration by its type at run time, and does not know it inside an `Arc`.
    let tls: rustls::ClientConfig = Arc::unwrap_or_clone(tls::client_config(&trust, None, &[])?);
    let mut builder = Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(settings.redirects.unwrap_or_else(Policy::none))
        .referer(false);
    if let Some(timeout) = settings.timeout {
        builder = builder.timeout(timeout);
    }
    if let Some(timeout) = settings.connect_timeout {
        builder = builder.connect_timeout(timeout);
    }
    if !settings.uses_proxy {
        builder = builder.no_proxy();
    }
    if !settings.keeps_connections {
        let close = http::HeaderValue::from_static("close");
        let headers = [(http::header::CONNECTION, close)].into_iter().collect();
        builder = builder.pool_max_idle_per_host(0).default_headers(headers);
    }
    Ok(builder.build()?)
}

/// Reads the body of a response.
///
/// # Errors
/// The transfer fails, or the body has more than `max` bytes. The error does not contain the URL.
pub async fn read_body(mut response: Response, max: usize) -> Result<Bytes, Failure> {
    let mut body = Vec::new();
    let failed = reqwest::Error::without_url;
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if chunk.len() > max - body.len() {
            return Err(format!("the response is larger than {max} bytes").into());
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body.into())
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::response::Redirect;
    use axum::routing::get;

    use super::*;
    use crate::http::Server;

    #[tokio::test]
    async fn redirects_are_returned_and_bodies_are_bounded() {
        let router = Router::new()
            .route("/", get(async || "12345"))
            .route("/old", get(async || Redirect::to("/")));
        let server = Server::bind(([127, 0, 0, 1], 0).into(), router);
        let server = server.await.unwrap();
        let url = format!("http://{}", server.addr());
        crate::task::spawn(server.run(std::future::pending()));
        let client = client(ClientSettings::default()).unwrap();
        let get = async |path| client.get(format!("{url}{path}")).send().await.unwrap();
        assert_eq!(get("/old").await.status(), 303);
        assert_eq!(read_body(get("/").await, 5).await.unwrap(), "12345");
        assert!(read_body(get("/").await, 4).await.is_err());
    }
}
