//! The client of the admin API.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use api::{ApiCall, ApiReply, Content, Route};
use bytes::Bytes;
use http::{Method, StatusCode};
use node::config::Secret;
use node::http::ClientSettings;
use node::task::Boxed;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::answer::{Answer, Listed};
use super::{Setting, optional, optional_address, path_of};
use cli_exit::{self as exit, Failure};

/// The flags of every command that uses the admin API.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Admin {
    /// Address of a node's admin port (`admin.listen`).
    #[arg(
        long,
        value_name = "ADDR",
        env = "SELVAGE_ADMIN__LISTEN",
        hide_env_values = true,
        value_parser = optional_address,
        default_value = ADMIN
    )]
    admin: Setting<SocketAddr>,
    /// File with the admin token [default: for a node on this machine, admin.token in selvage-data, /etc/selvage or
    /// /var/lib/selvage].
    #[arg(
        long,
        value_name = "FILE",
        env = "SELVAGE_ADMIN__TOKEN_FILE",
        hide_env_values = true,
        value_parser = optional::<String>
    )]
    token_file: Option<Setting<String>>,
    /// Print the result as one line of JSON. Errors stay text on standard error.
    #[arg(long)]
    pub(crate) json: bool,
    /// The token that the node has accepted. Each wrong one counts towards its rate limit.
    #[arg(skip)]
    accepted: OnceLock<Secret>,
}

/// The admin port of a node on this machine.
const ADMIN: &str = "127.0.0.1:9352";

/// How long a node may take for what it knows itself.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request may take that needs other nodes, or a majority of the origins.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest response that is accepted.
const ANSWER_MAX: usize = api::MESSAGE_MAX;

/// A request to a port of a node.
#[derive(Clone)]
pub(super) struct HttpRequest {
    method: Method,
    /// With the query.
    path: String,
    body: Bytes,
}

impl HttpRequest {
    pub(super) fn new(method: Method, path: impl Into<String>) -> Self {
        let (path, body) = (path.into(), Bytes::new());
        Self { method, path, body }
    }
}

impl Admin {
    /// Calls a route of the API.
    pub(crate) async fn ask<R>(&self, route: R) -> Result<Answer<R::Response>, Failure>
    where
        R: Route<Response: DeserializeOwned>,
    {
        Answer::read(self.json_of(CLUSTER_TIMEOUT, route.call()).await?)
    }

    /// Like [`Self::ask`], with another timeout.
    pub(crate) async fn ask_within<R>(
        &self,
        timeout: Duration,
        route: R,
    ) -> Result<Answer<R::Response>, Failure>
    where
        R: Route<Response: DeserializeOwned>,
    {
        Answer::read(self.json_of(timeout, route.call()).await?)
    }

    /// A whole list. `route` asks for the page after a position, `field` is the name of the list in the JSON, and `listed` takes a
    /// page apart.
    pub(crate) async fn all_pages<R, T>(
        &self,
        route: impl Fn(Option<String>) -> R,
        field: &str,
        listed: fn(R::Response) -> Listed<T>,
    ) -> Result<Listed<Answer<T>>, Failure>
    where
        R: Route<Response: DeserializeOwned>,
    {
        let mut all = Listed::default();
        loop {
            let page = self.ask(route(all.next.take())).await?;
            all.append(page.into_list(field, listed));
            if all.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// The JSON of a successful response.
    pub(crate) async fn json_of(&self, timeout: Duration, call: ApiCall) -> Result<Value, Failure> {
        let reply = self.call(timeout, call).await?;
        reply.value().map_err(Failure::Unhealthy)
    }

    /// Any response, also one that is no JSON. An error response is no failure here.
    pub(crate) fn call(
        &self,
        timeout: Duration,
        call: ApiCall,
    ) -> Boxed<'_, Result<ApiReply, Failure>> {
        Box::pin(async move {
            let request = HttpRequest {
                method: call.method.parse().unwrap_or_default(),
                path: format!("/api/v1{}", call.target),
                body: call.body,
            };
            let (status, body) = self.exchange(timeout, &request).await?;
            Ok(ApiReply {
                status: status.as_u16(),
                body,
                content: Content::Json,
            })
        })
    }

    /// Prints `value` with `--json`, and otherwise `text`.
    pub(crate) fn print(&self, value: &Value, text: &str) -> Result<(), Failure> {
        exit::print_as(self.json, value, text)
    }

    /// The token that the node has accepted, if one was sent.
    pub(crate) fn accepted_token(&self) -> Option<&Secret> {
        self.accepted.get()
    }

    fn address(&self) -> Result<SocketAddr, Failure> {
        let default = || {
            ADMIN
                .parse()
                .map_err(|_| Failure::Usage("--admin is empty".to_owned()))
        };
        self.admin.0.map_or_else(default, Ok)
    }

    /// Like [`Self::authorized`], and says why a port lacks the route.
    async fn exchange(
        &self,
        timeout: Duration,
        request: &HttpRequest,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let answer = self.authorized(timeout, request).await?;
        if !lacks_route(&answer) {
            return Ok(answer);
        }
        let admin = self.address()?;
        let probe = HttpRequest::new(Method::GET, "/livez");
        let probed = within(NODE_TIMEOUT, admin, &probe, None).await;
        Err(Failure::Unhealthy(
            if probed.is_ok_and(|(status, _)| status == StatusCode::OK) {
                format!("{admin} is a node's health port, not its admin port; {ADMIN_HINT}")
            } else {
                format!("{admin} is not a node's admin port; {ADMIN_HINT}")
            },
        ))
    }

    /// Sends a request with each token that may be meant, until one is accepted.
    async fn authorized(
        &self,
        timeout: Duration,
        request: &HttpRequest,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let admin = self.address()?;
        let mut tokens = self.tokens(admin)?.into_iter();
        loop {
            let token = tokens.next();
            let answer = within(timeout, admin, request, token.as_ref())
                .await
                .map_err(hinted)?;
            // After many wrong tokens from this address, a wrong one gets 429, and the right one still works.
            if answer.0 == StatusCode::TOO_MANY_REQUESTS && tokens.len() > 0 {
                continue;
            }
            if answer.0 != StatusCode::UNAUTHORIZED {
                if let Some(token) = token {
                    self.accepted.get_or_init(|| token);
                }
                return Ok(answer);
            }
            if tokens.len() == 0 {
                let hint = "give --token-file the file of admin.token_file";
                return Err(Failure::Unhealthy(format!(
                    "the request has no valid admin token; {hint}"
                )));
            }
        }
    }

    fn tokens(&self, admin: SocketAddr) -> Result<Vec<Secret>, Failure> {
        if let Some(token) = self.accepted.get() {
            return Ok(vec![token.clone()]);
        }
        match path_of("--token-file", self.token_file.as_ref()).map_err(Failure::Usage)? {
            Some(path) => match node::admin::token(&path) {
                Ok(token) => Ok(vec![token]),
                Err(error) => Err(Failure::Usage(node::process::chain(&error))),
            },
            None => Ok(local_tokens(admin)),
        }
    }
}

/// The admin port gives a reason with these statuses.
fn lacks_route((status, body): &(StatusCode, Bytes)) -> bool {
    [StatusCode::NOT_FOUND, StatusCode::METHOD_NOT_ALLOWED].contains(status) && body.is_empty()
}

/// The default tokens are not sent to other machines.
fn local_tokens(admin: SocketAddr) -> Vec<Secret> {
    let is_local = admin.ip().is_loopback() || admin.ip().is_unspecified();
    default_tokens().filter(|_| is_local).collect()
}

/// The tokens of the nodes on this machine that have no setting for their token.
pub(crate) fn default_tokens() -> impl Iterator<Item = Secret> {
    let of_service = PathBuf::from("/var/lib/selvage").join(crate::serve::TOKEN);
    let files = node::secrets::ADMIN_TOKEN.files().chain([of_service]);
    files.filter_map(|file| node::admin::token(&file).ok())
}

/// The remedy for a wrong admin address.
const ADMIN_HINT: &str = "give --admin the address of admin.listen, which the node prints as \
what=admin. A node without admin.listen has no admin port";

fn hinted(failure: Failure) -> Failure {
    if let Failure::NoConnection(why) = failure {
        Failure::NoConnection(format!("{why}; {ADMIN_HINT}"))
    } else {
        failure
    }
}

/// Like [`send`], with a timeout.
pub(super) async fn within(
    timeout: Duration,
    addr: SocketAddr,
    request: &HttpRequest,
    token: Option<&Secret>,
) -> Result<(StatusCode, Bytes), Failure> {
    let answer = tokio::time::timeout(timeout, send(addr, request, token)).await;
    answer.map_err(|_| Failure::NoConnection(format!("{addr} does not answer")))?
}

/// Sends one request on a connection of its own.
fn send(
    addr: SocketAddr,
    request: &HttpRequest,
    token: Option<&Secret>,
) -> impl Future<Output = Result<(StatusCode, Bytes), Failure>> + use<> {
    let token = token.cloned();
    let HttpRequest { method, path, body } = request.clone();
    async move {
        let lost = |error: &dyn std::error::Error| {
            Failure::NoConnection(format!("{addr}: {}", exit::cause(error)))
        };
        // A node that listens on all addresses is reached on the loopback.
        let near = match addr {
            SocketAddr::V4(v4) if v4.ip().is_unspecified() => ([127, 0, 0, 1], v4.port()).into(),
            SocketAddr::V6(v6) if v6.ip().is_unspecified() => {
                (std::net::Ipv6Addr::LOCALHOST, v6.port()).into()
            }
            SocketAddr::V4(_) | SocketAddr::V6(_) => addr,
        };
        let url = reqwest::Url::parse(&format!("http://{near}{path}")).map_err(|e| lost(&e))?;
        // The parser resolves dot segments, which would turn a name into another route.
        if model::url::without_query(&path) != url.path() {
            let why = "a name must not have . or .. as a segment";
            return Err(Failure::Usage(why.to_owned()));
        }
        let client = node::http::client(ClientSettings::default()).map_err(|e| lost(&*e))?;
        let mut request = client.request(method, url).body(body);
        if let Some(token) = token {
            request = request.bearer_auth(token.expose());
        }
        let response = request.send().await.map_err(|e| lost(&e))?;
        let status = response.status();
        let body = node::http::read_body(response, ANSWER_MAX).await;
        Ok((status, body.map_err(|e| lost(&*e))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_cannot_lead_to_another_route() {
        let request = HttpRequest::new(Method::POST, "/api/v1/keys/../node/drain");
        let refused = send(([127, 0, 0, 1], 0).into(), &request, None).await;
        assert!(matches!(refused, Err(Failure::Usage(_))));
    }
}
