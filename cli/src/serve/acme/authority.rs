//! One order at a certificate authority, and what an operator should check if it fails.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use edge::config::Acme;
use http_body_util::BodyExt as _;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, Error, HttpClient,
    Identifier, Key, NewOrder, Order, OrderStatus, Problem, RetryPolicy,
};
use node::http::ClientSettings;
use node::process::{Failure, chain};
use node::tls::Trust;
use problems::renewal::Failed;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;

use super::plain::{Challenge, Plain};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// How often, and for how long, the authority is asked whether it has finished a step.
const POLLING: RetryPolicy = RetryPolicy::new()
    .backoff(1.3)
    .timeout(Duration::from_secs(120));

/// Bytes of a response.
const RESPONSE_MAX: usize = 256 << 10;

/// Characters of the authority's own explanation that are repeated.
const DETAIL_MAX: usize = 400;

pub(super) struct Authority {
    directory: String,
    transport: Transport,
    /// The port at which this server answers challenges.
    port: u16,
}

/// Sends the HTTP requests of `instant-acme`. Clones share their state.
#[derive(Clone)]
struct Transport {
    client: reqwest::Client,
    /// The seconds in the `Retry-After` of the last refusal, which the library does not pass on.
    retry_after: Arc<AtomicU64>,
}

/// The roots that sign the certificate of the directory.
pub(in crate::serve) fn trust(settings: &Acme) -> Result<Arc<Trust>, Failure> {
    let trust = match &settings.ca {
        Some(file) => Trust::from_file(file),
        None => Trust::public_and_system(),
    };
    Ok(trust.map_err(|why| format!("acme.ca: {}", chain(&why)))?)
}

impl Authority {
    pub(super) fn new(settings: &Acme) -> Result<Self, Failure> {
        let client = node::http::client(ClientSettings {
            trust: Some(trust(settings)?),
            timeout: Some(REQUEST_TIMEOUT),
            ..ClientSettings::default()
        })?;
        Ok(Self {
            directory: settings.directory.clone(),
            transport: Transport {
                client,
                retry_after: Arc::default(),
            },
            port: settings.listen.port(),
        })
    }

    pub(super) fn directory(&self) -> &str {
        &self.directory
    }

    /// Returns a new private key and its certificate chain, in PEM.
    pub(super) async fn order(
        &self,
        account_key: &PrivatePkcs8KeyDer<'static>,
        domain: &str,
        plain: &Plain,
    ) -> Result<String, Failed> {
        let mut has_account = false;
        let ordered = async {
            let key = Key::from_pkcs8_der(account_key.clone_key())?;
            // The authority returns the account of a key that it knows, and creates one otherwise.
            let (account, _) = Account::builder_with_http(Box::new(self.transport.clone()))
                .create_from_key(
                    (key, account_key.clone_key().into()),
                    self.directory.clone(),
                )
                .await?;
            has_account = true;
            let names = [Identifier::Dns(domain.to_owned())];
            let mut order = account.new_order(&NewOrder::new(&names)).await?;
            validate(&mut order, plain).await?;
            let key = order.finalize().await?;
            Ok::<_, Error>(key + &order.poll_certificate(&POLLING).await?)
        };
        let ordered = node::task::boxed(ordered).await;
        let retry_after = self.transport.retry_after.swap(0, Ordering::Relaxed);
        ordered.map_err(|error| Failed {
            is_counted: is_counted(&error, has_account),
            cause: self.explain(&error, domain),
            retry_after: Duration::from_secs(retry_after),
        })
    }

    fn explain(&self, error: &Error, domain: &str) -> String {
        let directory = &self.directory;
        if let Error::Api(problem) = error {
            let detail = problem.detail.as_deref().or(problem.r#type.as_deref());
            let detail = detail.unwrap_or("nothing").trim_end_matches('.');
            let detail: String = detail.chars().take(DETAIL_MAX).collect();
            let advice = self.advice(problem, domain);
            format!("{advice} The certificate authority says: {detail}.")
        } else if let Error::Other(why) = error {
            let why = chain(&**why);
            let check = match why.contains("invalid peer certificate") {
                true => "the clock of this machine, and acme.ca if the authority is your own",
                false => {
                    "acme.directory, and that this machine can resolve names and open HTTPS connections"
                }
            };
            format!("Check {check}. A request to {directory} has failed: {why}.")
        } else if let Error::Json(_) = error {
            format!(
                "Check acme.directory and the status of the certificate authority: {directory} does not answer in ACME."
            )
        } else {
            format!("Check the status of the certificate authority at {directory}: {error}.")
        }
    }

    /// What to check after a refusal.
    fn advice(&self, problem: &Problem, domain: &str) -> String {
        let port = match self.port {
            80 => "TCP port 80 is open in every firewall".to_owned(),
            port => format!("TCP port 80 is forwarded to port {port}"),
        };
        match kind(problem) {
            "dns" => format!("Check that {domain} has an A or AAAA record in the public DNS."),
            "connection" | "tls" => {
                format!(
                    "Check that the DNS records of {domain} lead to this machine, and that {port}."
                )
            }
            "unauthorized" | "incorrectResponse" => format!(
                "Check that every A and AAAA record of {domain} leads to this machine, and that no other web server answers at port 80."
            ),
            "caa" => {
                format!("Check that the CAA records of {domain} allow this certificate authority.")
            }
            "rateLimited" => {
                "Wait, and keep the data folder between starts: a rate limit is reached.".to_owned()
            }
            "rejectedIdentifier" | "unsupportedIdentifier" | "malformed" => {
                format!(
                    "Check that {domain} is spelled correctly, and is a public name that you own."
                )
            }
            "externalAccountRequired" => {
                "Choose another acme.directory: external account binding is not supported."
                    .to_owned()
            }
            _ => "Check the status of the certificate authority.".to_owned(),
        }
    }
}

/// Whether the authority may count a failed attempt against its rate limits.
fn is_counted(error: &Error, has_account: bool) -> bool {
    if let Error::Api(problem) = error {
        return kind(problem) != "badNonce";
    }
    has_account
}

/// The short name of an error of RFC 8555, 6.7.
fn kind(problem: &Problem) -> &str {
    let name = problem.r#type.as_deref().unwrap_or_default();
    name.trim_start_matches("urn:ietf:params:acme:error:")
}

/// Proves that the domain leads to this server, unless the authority remembers an earlier proof.
async fn validate(order: &mut Order, plain: &Plain) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let challenge = authorization.challenge(ChallengeType::Http01);
        let mut challenge = challenge.ok_or(Error::Unsupported("the challenge http-01"))?;
        plain.set_challenge(Some(Challenge {
            token: challenge.token.clone(),
            key_authorization: challenge.key_authorization().as_str().to_owned(),
        }));
        challenge.set_ready().await?;
    }
    if order.poll_ready(&POLLING).await? == OrderStatus::Ready {
        return Ok(());
    }
    // The reason for an invalid order is in its challenge.
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        let challenges = &authorization.refresh().await?.challenges;
        if let Some(problem) = challenges.iter().find_map(|it| it.error.clone()) {
            return Err(problem.into());
        }
    }
    Err(Error::Str("a reason for the invalid order"))
}

impl Transport {
    async fn send(
        self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Result<BytesResponse, Failure> {
        let (head, body) = request.into_parts();
        let request = self.client.request(head.method, head.uri.to_string());
        let request = request
            .headers(head.headers)
            .body(body.collect().await?.to_bytes());
        let response = request.send().await.map_err(reqwest::Error::without_url)?;
        let (mut parts, ()) = http::Response::new(()).into_parts();
        (parts.status, parts.headers) = (response.status(), response.headers().clone());
        // The library adds any number of seconds to the time, which can overflow.
        let seconds = parts.headers.remove(http::header::RETRY_AFTER);
        let seconds = seconds.and_then(|it| it.to_str().ok()?.parse::<u32>().ok());
        if let Some(seconds) = seconds {
            match parts.status.is_success() {
                true => drop(
                    parts
                        .headers
                        .insert(http::header::RETRY_AFTER, seconds.into()),
                ),
                false => self.retry_after.store(seconds.into(), Ordering::Relaxed),
            }
        }
        let body = Box::new(node::http::read_body(response, RESPONSE_MAX).await?);
        Ok(BytesResponse { parts, body })
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: http::Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let sent = self.clone().send(request);
        Box::pin(async move { sent.await.map_err(Error::Other) })
    }
}
