//! Orders and renewal information at a certificate authority, and what an operator should check if an order fails.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use edge::config::Acme;
use http_body_util::BodyExt as _;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier,
    ChallengeStatus, ChallengeType, Error, HttpClient, Identifier, Key, NewOrder, Order,
    OrderStatus, Problem, RetryPolicy,
};
use node::http::ClientSettings;
use node::process::{Failure, chain};
use node::tls::Trust;
use problems::renewal::{Answer, Failed};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use serde_json::Value;

use super::plain::{Challenge, Plain};
use super::store::{Store, Unfinished};

/// RFC 8555, 6.1 requires one.
const USER_AGENT: &str = concat!("selvage/", env!("CARGO_PKG_VERSION"));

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

    /// Finishes the stored order, or a new one. Returns the private key and its certificate chain, in PEM. `replaces` is the
    /// certificate in use. After a failure, the order stays in the store unless it is invalid.
    pub(super) async fn order(
        &self,
        store: &mut Store,
        domain: &str,
        replaces: Option<CertificateIdentifier<'static>>,
        plain: &Plain,
    ) -> Result<String, Failed> {
        self.transport.retry_after.store(0, Ordering::Relaxed);
        let mut is_invalid = false;
        let ordered = async {
            let account_key = store.account_key().await.map_err(local)?;
            let key = Key::from_pkcs8_der(account_key.clone_key())?;
            // The authority returns the account of a key that it knows, and creates one otherwise.
            let (account, _) = Account::builder_with_http(Box::new(self.transport.clone()))
                .create_from_key((key, account_key.into()), self.directory.clone())
                .await?;
            let stored = store.orders().unfinished.clone();
            let (mut order, key) = match resume(&account, stored).await? {
                Some(resumed) => resumed,
                None => {
                    let key =
                        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(local)?;
                    let order = begin(&account, domain, replaces).await?;
                    let unfinished = Unfinished {
                        url: order.url().to_owned(),
                        key: key.serialize_pem(),
                    };
                    store
                        .change_orders(|it| it.unfinished = Some(unfinished))
                        .await;
                    (order, key)
                }
            };
            let finished = finish(&mut order, &key, domain, plain).await;
            is_invalid = order.state().status == OrderStatus::Invalid;
            Ok::<_, Error>(key.serialize_pem() + &finished?)
        };
        let error = match node::task::boxed(ordered).await {
            Ok(pem) => return Ok(pem),
            Err(error) => error,
        };
        let is_refused = is_invalid || is_refusal(&error);
        if is_refused {
            store.change_orders(|it| it.unfinished = None).await;
        }
        let retry_after = self.transport.retry_after.load(Ordering::Relaxed);
        Err(Failed {
            is_counted: is_refused || is_rate_limit(&error),
            cause: self.explain(&error, domain),
            retry_after: Duration::from_secs(retry_after),
        })
    }

    /// Asks when a certificate should be renewed (RFC 9773, 4). Also returns the URL of the authority's explanation, if it has one.
    pub(super) async fn window(
        &self,
        id: &CertificateIdentifier<'_>,
    ) -> Result<(Answer, Option<String>), Failure> {
        let (directory, _) = self.get(&self.directory).await?;
        let Some(url) = directory["renewalInfo"].as_str() else {
            return Ok((Answer::Unsupported, None));
        };
        let (info, retry_after) = self
            .get(&format!("{}/{id}", url.trim_end_matches('/')))
            .await?;
        let time = |name: &str| info["suggestedWindow"][name].as_str().and_then(seconds);
        let (start, end) = time("start")
            .zip(time("end"))
            .ok_or("the answer has no window")?;
        let window = Answer::Window {
            seconds: start..end,
            retry_after: retry_after.map(|it| Duration::from_secs(it.into())),
        };
        let explanation = info["explanationURL"].as_str();
        Ok((
            window,
            explanation.map(|it| it.chars().take(DETAIL_MAX).collect()),
        ))
    }

    /// The JSON at a URL, and the seconds in its `Retry-After`.
    async fn get(&self, url: &str) -> Result<(Value, Option<u32>), Failure> {
        let request = self
            .transport
            .client
            .get(url)
            .header(http::header::USER_AGENT, USER_AGENT);
        let response = request.send().await?.error_for_status()?;
        let retry_after = response.headers().get(http::header::RETRY_AFTER);
        let retry_after = retry_after.and_then(|it| it.to_str().ok()?.parse().ok());
        let body = node::http::read_body(response, RESPONSE_MAX).await?;
        Ok((serde_json::from_slice(&body)?, retry_after))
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

/// Whether the same request would fail again. After other errors, such as an outage, the order can continue.
fn is_refusal(error: &Error) -> bool {
    if let Error::Api(problem) = error {
        let is_outage = problem.status.is_some_and(|it| it >= 500);
        return !is_outage
            && !matches!(kind(problem), "badNonce" | "rateLimited" | "serverInternal");
    }
    matches!(error, Error::Unsupported(_))
}

fn is_rate_limit(error: &Error) -> bool {
    matches!(error, Error::Api(problem) if kind(problem) == "rateLimited")
}

fn local(error: rcgen::Error) -> Error {
    Error::Other(error.into())
}

/// A time of RFC 3339 as seconds since 1970.
fn seconds(text: &str) -> Option<u64> {
    let (local, offset) = match text.split_at_checked(text.len().checked_sub(6)?)? {
        (local, zone) if zone.starts_with(['+', '-']) => {
            (local, zone.replace(':', "").parse::<i64>().ok()?)
        }
        _ => (text, 0),
    };
    let local = humantime::parse_rfc3339_weak(local)
        .ok()?
        .duration_since(UNIX_EPOCH)
        .ok()?;
    local
        .as_secs()
        .checked_add_signed(-(offset / 100 * 3_600 + offset % 100 * 60))
}

/// The short name of an error of RFC 8555, 6.7.
fn kind(problem: &Problem) -> &str {
    let name = problem.r#type.as_deref().unwrap_or_default();
    name.trim_start_matches("urn:ietf:params:acme:error:")
}

/// The stored order and its key. `None` if the authority has forgotten the order, or if it has expired.
async fn resume(
    account: &Account,
    stored: Option<Unfinished>,
) -> Result<Option<(Order, KeyPair)>, Error> {
    let Some((key, url)) = stored.and_then(|it| Some((KeyPair::from_pem(&it.key).ok()?, it.url)))
    else {
        return Ok(None);
    };
    let resumed = async {
        let mut order = account.order(url).await?;
        // A validation that has failed in the meantime must be counted.
        let has_expired = order.state().status == OrderStatus::Invalid
            && why_invalid(&mut order).await?.is_none();
        Ok((!has_expired).then_some((order, key)))
    };
    match resumed.await {
        Err(error) if is_refusal(&error) => Ok(None),
        other => other,
    }
}

async fn begin(
    account: &Account,
    domain: &str,
    replaces: Option<CertificateIdentifier<'static>>,
) -> Result<Order, Error> {
    let names = [Identifier::Dns(domain.to_owned())];
    if let Some(id) = replaces {
        // Let's Encrypt exempts such an order from its limits. The field is refused if an earlier order or another account has
        // the certificate, or without renewal information.
        match account.new_order(&NewOrder::new(&names).replaces(id)).await {
            Err(error) if !is_rate_limit(&error) => {}
            other => return other,
        }
    }
    account.new_order(&NewOrder::new(&names)).await
}

/// Takes an order from any state to its certificate chain.
async fn finish(
    order: &mut Order,
    key: &KeyPair,
    domain: &str,
    plain: &Plain,
) -> Result<String, Error> {
    if order.state().status == OrderStatus::Pending {
        validate(order, plain).await?;
    }
    match order.state().status {
        OrderStatus::Invalid => {
            let problem = why_invalid(order).await?;
            return Err(problem.map_or(Error::Str("a reason for the invalid order"), Error::Api));
        }
        OrderStatus::Ready => {
            let mut request = CertificateParams::new([domain.to_owned()]).map_err(local)?;
            request.distinguished_name = DistinguishedName::new();
            let request = request.serialize_request(key).map_err(local)?;
            order.finalize_csr(request.der()).await?;
        }
        OrderStatus::Pending | OrderStatus::Processing | OrderStatus::Valid => {}
    }
    order.poll_certificate(&POLLING).await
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
        if challenge.status == ChallengeStatus::Pending {
            challenge.set_ready().await?;
        }
    }
    order.poll_ready(&POLLING).await.map(drop)
}

/// The reason for an invalid order is in the order or in its challenge.
async fn why_invalid(order: &mut Order) -> Result<Option<Problem>, Error> {
    let mut problem = order.state().error.clone();
    let mut authorizations = order.authorizations();
    while problem.is_none()
        && let Some(authorization) = authorizations.next().await
    {
        let mut authorization = authorization?;
        let challenges = &authorization.refresh().await?.challenges;
        problem = challenges.iter().find_map(|it| it.error.clone());
    }
    Ok(problem)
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

#[cfg(test)]
mod tests {
    #[test]
    fn a_time_may_have_a_fraction_and_an_offset() {
        for text in [
            "1970-01-02T00:00:00Z",
            "1970-01-02T00:00:00.25Z",
            "1970-01-02T05:30:00+05:30",
            "1970-01-01T20:30:00.5-03:30",
        ] {
            assert_eq!(super::seconds(text), Some(86_400), "{text}");
        }
        assert_eq!(super::seconds("tomorrow"), None);
    }
}
