//! The client of the admin API.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use model::url;
use node::admin::{ApiReply, Content};
use node::config::Secret;
use node::http::ClientSettings;
use serde_json::{Value, json};

use super::{Setting, optional, optional_address, path_of};
use crate::json::items;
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
    /// File with the admin token [default: for a node on this machine, selvage-data/admin.token or else
    /// /var/lib/selvage/admin.token].
    #[arg(
        long,
        value_name = "FILE",
        env = "SELVAGE_ADMIN__TOKEN_FILE",
        hide_env_values = true,
        value_parser = optional::<String>
    )]
    token_file: Option<Setting<String>>,
    /// Print JSON.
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

    fn with_body(self, body: impl Into<Bytes>) -> Self {
        let body = body.into();
        Self { body, ..self }
    }
}

impl Admin {
    /// Calls the API. `target` has the path and the query, without `/api/v1`.
    pub(crate) async fn api(
        &self,
        method: Method,
        target: &str,
        body: Option<Value>,
    ) -> Result<Value, Failure> {
        self.api_within(CLUSTER_TIMEOUT, method, target, body).await
    }

    /// Like [`Self::api`], with another timeout.
    pub(crate) async fn api_within(
        &self,
        timeout: Duration,
        method: Method,
        target: &str,
        body: Option<Value>,
    ) -> Result<Value, Failure> {
        let body = body.map(|it| it.to_string()).unwrap_or_default();
        let reply = self.call(timeout, method, target, body.into()).await?;
        reply.value().map_err(Failure::Unhealthy)
    }

    /// Like [`Self::api_within`], for bodies that are no JSON. An error response is no failure here.
    pub(crate) async fn call(
        &self,
        timeout: Duration,
        method: Method,
        target: &str,
        body: Bytes,
    ) -> Result<ApiReply, Failure> {
        let request = HttpRequest::new(method, format!("/api/v1{target}")).with_body(body);
        let (status, body) = self.ask(timeout, &request).await?;
        Ok(reply(status, body))
    }

    /// A whole list, and the nodes that have not answered. `query` has the page's `limit`, and may have a filter.
    pub(crate) async fn all_pages(&self, list: &str, query: &str) -> Result<Value, Failure> {
        let (mut all, mut silent, mut after) = (Vec::new(), Vec::new(), String::new());
        loop {
            let target = format!("/{list}?{query}&after={}", url::encode(&after));
            let page = self.api(Method::GET, &target, None).await?;
            all.extend(items(&page[list]).cloned());
            for edge in items(&page["silent"]) {
                if !silent.contains(edge) {
                    silent.push(edge.clone());
                }
            }
            match page["next"].as_str() {
                Some(next) => next.clone_into(&mut after),
                None => return Ok(json!({list: all, "silent": silent})),
            }
        }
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
    async fn ask(
        &self,
        timeout: Duration,
        request: &HttpRequest,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let answer = self.authorized(timeout, request).await?;
        if !lacks_route(&answer) {
            return Ok(answer);
        }
        let admin = self.address()?;
        let has = async |path, token| {
            let answer = within(
                NODE_TIMEOUT,
                admin,
                &HttpRequest::new(Method::GET, path),
                token,
            )
            .await;
            answer.is_ok_and(|(status, _)| status == StatusCode::OK)
        };
        Err(Failure::Unhealthy(
            if has("/drain", self.accepted.get()).await {
                format!("{admin} runs a release without the admin API")
            } else if has("/livez", None).await {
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
            if answer.0 != StatusCode::UNAUTHORIZED {
                if let Some(token) = token {
                    self.accepted.get_or_init(|| token);
                }
                return Ok(answer);
            }
            if tokens.len() == 0 {
                let hint = "give --token-file the file of admin.token_file";
                return Err(Failure::Unhealthy(format!(
                    "the request has no valid token; {hint}"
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

/// An error in plain text, such as that of a proxy, becomes an error of the API.
fn reply(status: StatusCode, body: Bytes) -> ApiReply {
    let is_json = || {
        serde_json::from_slice::<Value>(&body).is_ok_and(|it| it["error"]["message"].is_string())
    };
    match status.is_success() || is_json() {
        true => ApiReply {
            status: status.as_u16(),
            body,
            content: Content::Json,
        },
        false => ApiReply::error(
            status.as_u16(),
            "",
            String::from_utf8_lossy(&body).trim_end(),
        ),
    }
}

/// The tokens of `selvage serve` in this folder, and of its service. They are not sent to other machines.
fn local_tokens(admin: SocketAddr) -> Vec<Secret> {
    let is_local = admin.ip().is_loopback() || admin.ip().is_unspecified();
    let folders = [crate::serve::DATA, "/var/lib/selvage"]
        .into_iter()
        .filter(|_| is_local);
    let read = |data| node::admin::token(&PathBuf::from(data).join(crate::serve::TOKEN)).ok();
    folders.filter_map(read).collect()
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
