//! The URL of a webhook or of a key set, with the client that sends requests to it.

use std::path::Path;

use access::ask::{Body, form_as_query};
use bytes::Bytes;
use node::config::Invalid;
pub(super) use node::failure::Failure;
use node::http::{ClientSettings, read_body};
use node::tls::Trust;
use reqwest::header::{CONTENT_TYPE, HeaderValue, LOCATION};
use reqwest::{Client, RequestBuilder, Url};

use super::AccessError;
use edge_config::http_url;

/// A URL. It may contain secrets, so only its host is printed.
#[derive(derive_more::Debug)]
#[debug("{}", self.host)]
pub(super) struct Address {
    url: Url,
    host: String,
    client: Client,
}

/// Status code, `Location`, and body.
pub(super) type Response = (u16, Option<HeaderValue>, Bytes);

/// Bytes of a response.
const ANSWER_MAX: usize = 64 * 1024;

impl Address {
    /// `url` is the value of the setting `key`. For `https`, the server's certificate must be signed by an authority in
    /// the file `ca`, or by one that browsers trust.
    ///
    /// # Errors
    /// The URL is invalid, or the file is unusable.
    pub(super) fn new(key: &str, url: &str, ca: Option<&Path>) -> Result<Self, AccessError> {
        let expected = "a URL such as http://127.0.0.1:8000/path";
        let invalid = || AccessError::Invalid(Invalid::new(key, "***", expected));
        let url = http_url(url).ok_or_else(invalid)?;
        let ca = ca.filter(|_| url.scheme() == "https");
        // Shards send requests from runtimes of their own, so connections are not kept.
        let client = node::http::client(ClientSettings {
            trust: ca.map(Trust::from_file).transpose()?,
            ..ClientSettings::default()
        });
        let host = url.host_str().unwrap_or_default();
        Ok(Self {
            host: format!("{host}:{}", url.port_or_known_default().unwrap_or_default()),
            client: client.map_err(|_| invalid())?,
            url,
        })
    }

    /// Host and port.
    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub(super) async fn get(&self) -> Result<Response, Failure> {
        send(self.client.get(self.url.clone())).await
    }

    /// Sends a form in the query.
    pub(super) async fn get_form(&self, form: &Body) -> Result<Response, Failure> {
        let mut url = self.url.clone();
        let query = form_as_query(url.query().unwrap_or_default(), form);
        url.set_query(Some(&query));
        send(self.client.get(url)).await
    }

    /// Sends a body, with another header if there is one.
    pub(super) async fn post(
        &self,
        body: Body,
        other: Option<(&'static str, String)>,
    ) -> Result<Response, Failure> {
        let request = self.client.post(self.url.clone());
        let mut request = request.header(CONTENT_TYPE, body.content_type);
        if let Some((name, value)) = other {
            request = request.header(name, value);
        }
        send(request.body(body.text)).await
    }
}

async fn send(request: RequestBuilder) -> Result<Response, Failure> {
    let failed = |error: reqwest::Error| node::failure::chain(&error.without_url());
    let response = request.send().await.map_err(failed)?;
    let location = response.headers().get(LOCATION).cloned();
    let code = response.status().as_u16();
    Ok((code, location, read_body(response, ANSWER_MAX).await?))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderMap;
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD as BASE64;

    use super::*;

    #[tokio::test]
    async fn user_and_password_are_sent_and_never_printed() {
        let echo = async |headers: HeaderMap| headers["authorization"].as_bytes().to_vec();
        let router = axum::Router::new().fallback(echo);
        let server = node::http::Server::bind(([127, 0, 0, 1], 0).into(), router);
        let server = server.await.unwrap();
        let url = format!("http://amy:s%40%c3%a9%2@{}/?amy", server.addr());
        let serving = node::task::spawn(server.run(std::future::pending()));
        let address = Address::new("ask.url", &url, None).unwrap();
        let (_, _, sent) = address.get().await.unwrap();
        assert_eq!(sent, format!("Basic {}", BASE64.encode("amy:s@é%2")));
        serving.abort();
        let _ = serving.await;
        let failure = address.get().await.unwrap_err();
        assert!(!format!("{address:?} {failure}").contains("amy"));
    }
}
