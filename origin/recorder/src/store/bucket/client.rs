//! The client of an object store, and how it repeats requests.
//!
//! `object_store` repeats a request after status 408, 429 or 5xx, after an error in the body of a 200, and after a timeout or a
//! broken connection. Its time limit counts from the first attempt, so the limit must be longer than a slow request.

use std::env;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use node::failure::Failure;
use node::http::ClientSettings;
use node::tls::Trust;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
};
use object_store::{BackoffConfig, ClientOptions, Error, RetryConfig};
use origin_config::parse_store;
use reqwest::StatusCode;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a client tries.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    /// Of one attempt.
    transfer_timeout: Duration,
    /// No attempt begins after this time.
    total_timeout: Duration,
    first_pause: Duration,
    count: usize,
}

impl Retries {
    /// Quick refusals are given up after some seconds: viewers wait, and the recorder repeats its uploads for ever.
    pub(super) const RECORDER: Self = Self {
        transfer_timeout: Duration::from_secs(30),
        total_timeout: Duration::from_secs(45),
        first_pause: Duration::from_millis(100),
        count: 6,
    };

    /// One request that fails ends the work of hours. The signature of a request is valid for 15 minutes.
    pub const BACKUP: Self = Self {
        transfer_timeout: Duration::from_secs(180),
        total_timeout: Duration::from_secs(600),
        first_pause: Duration::from_millis(500),
        count: 15,
    };

    /// A client for the bucket of this address, with the credentials and settings of the environment (`AWS_…`).
    pub fn connect(self, address: &str) -> Result<AmazonS3, Error> {
        // The address was validated.
        let (bucket, _) = parse_store(address).unwrap_or_default();
        let trust = match env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) {
            Some(path) => Trust::from_file(Path::new(&path)),
            None => Trust::public(),
        };
        AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_http_connector(Connector(trust.map_err(invalid)?, self.transfer_timeout))
            .with_retry(RetryConfig {
                backoff: BackoffConfig {
                    init_backoff: self.first_pause,
                    ..BackoffConfig::default()
                },
                max_retries: self.count,
                retry_timeout: self.total_timeout,
            })
            .build()
    }
}

/// Connects with the roots and the cryptography of all other connections.
#[derive(Debug)]
struct Connector(Arc<Trust>, Duration);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> Result<HttpClient, Error> {
        let client = node::http::client(ClientSettings {
            trust: Some(self.0.clone()),
            timeout: Some(self.1),
            connect_timeout: Some(CONNECT_TIMEOUT),
            redirects: Some(reqwest::redirect::Policy::default()),
            uses_proxy: true,
            keeps_connections: true,
        });
        Ok(HttpClient::new(Service(client.map_err(invalid)?)))
    }
}

/// S3 answers a stalled upload with status 400 and the code `RequestTimeout`. As a 408, the library repeats the upload.
#[derive(Debug)]
struct Service(reqwest::Client);

#[tonic::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.0.call(request).await?;
        if response.status() != StatusCode::BAD_REQUEST {
            return Ok(response);
        }
        let (mut head, body) = response.into_parts();
        let body = body.bytes().await?;
        if String::from_utf8_lossy(&body).contains("<Code>RequestTimeout</Code>") {
            head.status = StatusCode::REQUEST_TIMEOUT;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

fn invalid(source: impl Into<Failure>) -> Error {
    Error::Generic {
        store: "S3",
        source: source.into(),
    }
}
