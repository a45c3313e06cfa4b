//! Who sends an HTTP request: its address, its web origin and its credentials.

use std::net::SocketAddr;
use std::sync::Arc;

use access::ask::Question;
use access::{Forwarding, Network, Page, Peer, Verb};
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::{Epoch, StreamKey};
use node::budget::{Account, Budget, Payer};
use node::health::ClientAddr;
use recording::sessions::Which;
use tracing::info;

use super::refusal::{deny, refuse};
use edge_access::{Caller, Details, Gate, Grant, Play, Refusal, Rooms};
use edge_config::Limits;
use edge_config::limits::{HTTP_QUERY_MAX, HTTP_REQUESTS_PER_CONNECTION};
use edge_observe::trace::{Fault, RequestTrace};
use edge_runtime::rates::AddressRate;
use edge_transport::permits::{Permit, Permits};

/// Identifies and counts the senders of requests. Clones are the same.
#[derive(Clone)]
pub struct Senders(Arc<Inner>);

struct Inner {
    trusted_proxies: Vec<Network>,
    /// The web origins of `http.pages`; `None` for all.
    pages: Option<Vec<Page>>,
    /// Requests that are being answered. One connection of HTTP/2, or of a proxy, carries many.
    requests: Permits,
    /// Endless responses to clients behind a trusted proxy, which count as their connections.
    forwarded: Permits,
    budget: Budget,
}

/// The sender of a request. It counts against the limits of its address until it is dropped.
pub(super) struct Sender {
    pub(super) peer: Peer,
    pub(super) headers: HeaderMap,
    /// Whether the method is `HEAD`.
    pub(super) is_head: bool,
    /// Whether it is the console's player, at the admin port.
    pub(super) is_console: bool,
    /// The [pass](super::passes) in the path. With one, the other credentials do not count.
    pub(super) pass: Option<String>,
    uri: Uri,
    /// Whether a trusted proxy has named the address.
    pub(super) is_forwarded: bool,
    /// Whether a browser asks for a web origin that is neither ours nor in `http.pages`.
    pub(super) is_cross_origin: bool,
    senders: Senders,
    request: Arc<Permit>,
}

/// What the gate reads of a request, for another edge. It has secrets.
#[derive(serde::Serialize, serde::Deserialize)]
pub(super) struct Saved {
    address: SocketAddr,
    is_relayed: bool,
    is_cross_origin: bool,
    uri: String,
    headers: Vec<(String, String)>,
}

/// The headers of a [`Saved`] request.
const SAVED: [HeaderName; 5] = [
    header::AUTHORIZATION,
    header::HOST,
    header::ORIGIN,
    header::REFERER,
    header::USER_AGENT,
];

/// The credentials of `Authorization`.
enum Authorization<'a> {
    Bearer(&'a str),
    Basic(String, String),
}

/// The first number of a client for the webhook. Clients of other protocols have lower ones.
pub(super) const FIRST_NUMBER: u64 = 1 << 63;

impl Senders {
    pub fn new(
        trusted_proxies: Vec<Network>,
        pages: Option<Vec<Page>>,
        limits: &Limits,
        budget: Budget,
    ) -> Self {
        let permits = |factor: usize, per_second| {
            let per_address = limits.connections_per_address.saturating_mul(factor);
            let total = limits.connections.saturating_mul(factor);
            Permits::new(
                total,
                (per_address, AddressRate::new(per_second)),
                usize::MAX,
            )
        };
        Self(Arc::new(Inner {
            trusted_proxies,
            pages,
            requests: permits(HTTP_REQUESTS_PER_CONNECTION, 0).with_reserve(limits.encoder_reserve),
            forwarded: permits(1, limits.connections_per_second),
            budget,
        }))
    }

    /// The sender of a request that came through this socket.
    ///
    /// # Errors
    /// The response for a request that is invalid, or beyond the limits.
    pub(super) fn identify(
        &self,
        socket: SocketAddr,
        (uri, headers): (Uri, HeaderMap),
        is_head: bool,
    ) -> Result<Sender, Box<Response>> {
        if uri
            .query()
            .is_some_and(|query| is_too_long(uri.path(), query))
        {
            let why = format!(
                "the query is longer than {HTTP_QUERY_MAX} bytes when percent-encoded: send long tokens in Authorization"
            );
            let located = self.locate(socket, &uri, &headers);
            let peer = located.map_or(Peer::direct(socket), |(peer, _)| peer);
            return Err(Box::new(turn_away(
                peer,
                StatusCode::URI_TOO_LONG,
                Fault::new("bad_request", why),
            )));
        }
        let (peer, is_forwarded) = self.locate(socket, &uri, &headers).map_err(|why| {
            info!(proxy = %socket, why, "request refused: let the proxy set or remove these headers");
            let fault = Fault::new("bad_request", why);
            turn_away(Peer::direct(socket), StatusCode::BAD_REQUEST, fault)
        })?;
        let request = self
            .0
            .requests
            .take(peer.ip())
            .or_else(|limit| match super::reserve::may_publish(&uri, &headers) {
                true => self.0.requests.take_for_encoder(peer.ip()),
                false => Err(limit),
            })
            .map_err(|_| too_many(peer))?;
        Ok(Sender {
            is_cross_origin: self.is_cross_origin(peer, &uri, &headers),
            peer,
            headers,
            is_head,
            is_console: false,
            pass: None,
            uri,
            is_forwarded,
            senders: self.clone(),
            request: Arc::new(request),
        })
    }

    /// The sender of a request that another edge has received. `None` beyond the limits.
    pub(super) fn restore(&self, saved: &Saved) -> Option<Sender> {
        let headers = saved.headers.iter();
        let headers = headers.map(|(name, value)| {
            Some((
                name.parse::<HeaderName>().ok()?,
                value.parse::<HeaderValue>().ok()?,
            ))
        });
        Some(Sender {
            peer: Peer {
                address: saved.address,
                is_relayed: saved.is_relayed,
            },
            headers: headers.collect::<Option<_>>()?,
            is_head: false,
            is_console: false,
            pass: None,
            uri: saved.uri.parse().ok()?,
            is_forwarded: false,
            is_cross_origin: saved.is_cross_origin,
            senders: self.clone(),
            request: Arc::new(self.0.requests.take(saved.address.ip()).ok()?),
        })
    }

    /// The account of the client that has sent a request through this socket.
    pub(super) fn account(&self, socket: SocketAddr, uri: &Uri, headers: &HeaderMap) -> Account {
        let is_proxy = self.0.trusted_proxies.iter().any(|it| it.has(socket.ip()));
        let located = is_proxy
            .then(|| self.locate(socket, uri, headers).ok())
            .flatten();
        let address = located.map_or(socket.ip(), |(peer, _)| peer.ip());
        self.0.budget.account(Payer::viewer(address))
    }

    /// The client at the other end of a socket, and whether a trusted proxy has named it.
    pub(super) fn locate(
        &self,
        socket: SocketAddr,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<(Peer, bool), &'static str> {
        let trusted = &self.0.trusted_proxies;
        if !trusted.iter().any(|network| network.has(socket.ip())) {
            let is_relayed =
                node::http::is_forwarded(headers) || !node::http::has_local_host(uri, headers);
            let peer = Peer {
                address: socket,
                is_relayed,
            };
            return Ok((peer, false));
        }
        let [forwarded_for, forwarded, real_ip] = ["x-forwarded-for", "forwarded", "x-real-ip"]
            .map(|name| {
                let values = headers.get_all(name).iter().map(HeaderValue::as_bytes);
                let values: Vec<_> = values.map(String::from_utf8_lossy).collect();
                (!values.is_empty()).then(|| values.join(","))
            });
        let forwarding = Forwarding {
            forwarded_for: forwarded_for.as_deref(),
            forwarded: forwarded.as_deref(),
            real_ip: real_ip.as_deref(),
        };
        let client = forwarding.client(trusted)?;
        Ok((Peer::relayed(client.unwrap_or(socket)), client.is_some()))
    }

    fn is_cross_origin(&self, peer: Peer, uri: &Uri, headers: &HeaderMap) -> bool {
        let Some(origin) = headers.get(header::ORIGIN) else {
            return false;
        };
        let origin = origin.to_str().unwrap_or_default();
        let Some(pages) = &self.0.pages else {
            return false;
        };
        let is_local = peer.ip().is_loopback() && !peer.is_relayed;
        let is_near = || {
            let origin = origin
                .parse::<Uri>()
                .ok()
                .filter(|it| it.scheme().is_some());
            origin.is_some_and(|origin| node::http::has_local_host(&origin, &HeaderMap::new()))
        };
        !(is_own_origin(origin, uri, headers)
            || pages.iter().any(|page| page.has(origin))
            || is_local && is_near())
    }
}

impl FromRequestParts<Senders> for Sender {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, senders: &Senders) -> Result<Self, Response> {
        let Some(&ConnectInfo(ClientAddr(socket))) = parts.extensions.get() else {
            return Err(refuse(
                StatusCode::FORBIDDEN,
                "the client's address is unknown",
            ));
        };
        let head = (parts.uri.clone(), parts.headers.clone());
        let sender = senders.identify(socket, head, parts.method == axum::http::Method::HEAD);
        let mut sender = sender.map_err(|refusal| *refusal)?;
        sender.is_console = parts.extensions.get::<node_admin::Preview>().is_some();
        Ok(sender)
    }
}

impl Sender {
    pub(super) fn save(&self) -> Saved {
        let header = |name: HeaderName| Some((name.to_string(), self.header(name)?.to_owned()));
        Saved {
            address: self.peer.address,
            is_relayed: self.peer.is_relayed,
            is_cross_origin: self.is_cross_origin,
            uri: self.uri.to_string(),
            headers: SAVED.into_iter().filter_map(header).collect(),
        }
    }

    /// The credentials of `Authorization: Bearer`.
    pub(super) fn bearer(&self) -> Option<&str> {
        match self.authorization()? {
            Authorization::Bearer(credentials) => Some(credentials),
            Authorization::Basic(..) => None,
        }
    }

    pub(super) fn path(&self) -> &str {
        self.uri.path()
    }

    /// The host that the request names, with its port.
    pub(super) fn host(&self) -> &str {
        host(&self.uri, &self.headers).unwrap_or_default()
    }

    pub(super) fn query(&self) -> &str {
        self.uri.query().unwrap_or_default()
    }

    /// The broadcast that `?publish=` asks for.
    pub(super) fn session(&self) -> Option<Which> {
        let mut values = model::url::values(self.query(), "publish");
        let value = values.find(|value| !value.is_empty())?;
        // No broadcast has the greatest ID, so any other text is not found.
        Some((value != "latest").then(|| Epoch(value.parse().unwrap_or(u64::MAX))))
    }

    /// Keeps the request counted while the body of its response is sent.
    pub(super) fn request(&self) -> Arc<Permit> {
        self.request.clone()
    }

    /// The page that a browser names.
    pub(super) fn page(&self) -> &str {
        let origin = self.header(header::ORIGIN);
        origin
            .or_else(|| self.header(header::REFERER))
            .unwrap_or_default()
    }

    /// The client for the gate. `query` is its query without what changes from request to request.
    pub(super) fn caller(&self, query: &str) -> Caller {
        let mut caller = Caller::over_http(self.peer, self.page(), self.is_cross_origin);
        if let Some(pass) = &self.pass {
            caller.present_pass(pass);
            return caller;
        }
        caller.present_query(query);
        match self.authorization() {
            Some(Authorization::Bearer(credentials)) => caller.present_bearer(credentials),
            Some(Authorization::Basic(user, password)) => caller.present_login(&user, &password),
            None => {}
        }
        caller
    }

    /// What the webhook and the script are told about a viewer of the application `app`. `file` is the file of HLS
    /// that it asks for, or empty.
    pub(super) fn details(&self, number: u64, app: &str, query: &str, file: &str) -> Details {
        let text = |name| self.header(name).unwrap_or_default().to_owned();
        let host = host(&self.uri, &self.headers).unwrap_or_default();
        let mut question = Question {
            client: number,
            port: self.peer.address.port(),
            query: query.to_owned(),
            protocol: "http",
            tc_url: format!("http://{host}/{app}"),
            page_url: self.page().to_owned(),
            flash_ver: text(header::USER_AGENT),
            file: file.to_owned(),
            is_hls: !file.is_empty(),
            ..Question::new(Verb::Play, self.peer.ip())
        };
        match self.authorization() {
            Some(Authorization::Bearer(credentials)) => {
                credentials.clone_into(&mut question.bearer);
            }
            Some(Authorization::Basic(user, password)) => question.login = Some((user, password)),
            None => {}
        }
        let (scheme, path) = (self.uri.scheme_str().unwrap_or("http"), self.uri.path());
        let mark = if query.is_empty() { "" } else { "?" };
        Details {
            question,
            uri: format!("{scheme}://{host}{path}{mark}{query}"),
            slot: None,
            permission: None,
            rooms: Rooms::default(),
        }
    }

    /// The grant for a stream if the rules alone allow it. This asks neither the webhook nor a script, and takes no quota slot.
    pub(super) fn allowed(&self, gate: &Gate, stream: &StreamKey) -> Option<Grant<Play>> {
        gate.playable(self.caller(self.query()), [stream]).pop()
    }

    /// Counts an endless response as a connection of its client, if the socket is that of a proxy.
    ///
    /// # Errors
    /// The address has too many.
    pub(super) fn connect(&self) -> Result<Option<Permit>, Box<Response>> {
        let permit = self
            .is_forwarded
            .then(|| self.senders.0.forwarded.take(self.peer.ip()));
        permit
            .transpose()
            .map_err(|_| Box::new(too_many(self.peer)))
    }

    /// Refuses to open a tunnel for a foreign web origin, which could use the rights of its visitor's address.
    pub(super) fn refuse_cross_origin(&self) -> Option<Response> {
        let refusal = self.explain_cross_origin()?;
        let fault = "A page of another host may not connect here: see http.pages.";
        RequestTrace::turn_away(self.peer, "http", Fault::new("not_allowed", fault));
        let page = self.web_origin();
        info!(peer = %self.peer, page, "a page may not connect: its web origin is not in http.pages");
        Some(refusal)
    }

    /// The response of [`Self::refuse_cross_origin`] alone.
    pub(super) fn explain_cross_origin(&self) -> Option<Response> {
        self.is_cross_origin.then(|| {
            let origin = self.web_origin();
            let why = format!("pages of {origin} may not connect here: add it to http.pages");
            refuse(StatusCode::FORBIDDEN, &why)
        })
    }

    fn web_origin(&self) -> String {
        let origin = self.header(header::ORIGIN).unwrap_or_default();
        origin.chars().take(200).collect()
    }

    /// The response for a refusal of the gate.
    pub(super) fn deny(&self, verb: &str, refusal: &Refusal) -> Response {
        info!(peer = %self.peer, verb = %verb, why = refusal.text, "access refused");
        deny(refusal)
    }

    fn authorization(&self) -> Option<Authorization<'_>> {
        let (scheme, credentials) = self.header(header::AUTHORIZATION)?.trim().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Authorization::Bearer(credentials.trim()));
        }
        let login = STANDARD.decode(credentials.trim()).ok();
        let login = login.filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let login = String::from_utf8_lossy(&login);
        let (user, password) = login.split_once(':')?;
        Some(Authorization::Basic(user.to_owned(), password.to_owned()))
    }

    fn header(&self, name: HeaderName) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

/// HTTP/2 has the host in the URL.
fn host<'a>(uri: &'a Uri, headers: &'a HeaderMap) -> Option<&'a str> {
    let authority = uri.authority().map(axum::http::uri::Authority::as_str);
    authority.or_else(|| headers.get(header::HOST)?.to_str().ok())
}

fn is_own_origin(origin: &str, uri: &Uri, headers: &HeaderMap) -> bool {
    let origin = origin
        .parse::<Uri>()
        .ok()
        .filter(|it| it.scheme().is_some());
    let authority = origin.as_ref().and_then(Uri::authority);
    authority
        .zip(host(uri, headers))
        .is_some_and(|(authority, host)| authority == host)
}

fn too_many(peer: Peer) -> Response {
    let why = "too many requests or connections: see limits.connections_per_address";
    turn_away(
        peer,
        StatusCode::TOO_MANY_REQUESTS,
        Fault::new("limit", why),
    )
}

/// Whether a query exceeds the limit. For a playlist the percent-encoded length counts, because it repeats the query in that form.
fn is_too_long(path: &str, query: &str) -> bool {
    /// Bytes for the `_HLS_` parameters of a blocking reload.
    const DIRECTIVES: usize = 128;
    if !path.ends_with(".m3u8") {
        return query.len() > HTTP_QUERY_MAX;
    }
    // Percent-encoding at most triples the length.
    query.len() > HTTP_QUERY_MAX + DIRECTIVES
        || query.len() > HTTP_QUERY_MAX / 3
            && segment::suffix(query).len() > "?".len() + HTTP_QUERY_MAX
}

/// Refuses a request before the gate learns what it is for.
fn turn_away(peer: Peer, code: StatusCode, fault: Fault) -> Response {
    let response = refuse(code, &fault.text);
    RequestTrace::turn_away(peer, "http", fault);
    response
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const HERE: &str = "127.0.0.1:5000";
    const FAR: &str = "192.0.2.7:5000";
    const PROXY: &str = "10.0.0.2:5000";

    #[test]
    fn a_query_that_no_playlist_repeats_is_measured_as_it_is() {
        assert!(!is_too_long("/live/a.flv", &"|".repeat(4096)));
        assert!(is_too_long("/live/a.flv", &"|".repeat(4097)));
    }

    #[test]
    fn the_longest_accepted_query_can_be_repeated_in_a_blocking_reload() {
        let is_too_long = |query: &str| is_too_long("/live/a/low.m3u8", query);
        for (letter, most) in [("a", 4096), ("|", 1365), ("é", 682)] {
            let longest = letter.repeat(most);
            let repeated = segment::suffix(&longest).split_off(1);
            let reload = format!(
                "{repeated}&_HLS_msn={}&_HLS_part=10&_HLS_skip=YES",
                u64::MAX
            );
            assert!(!is_too_long(&longest) && !is_too_long(&reload), "{letter}");
            assert!(is_too_long(&letter.repeat(most + 1)), "{letter}");
        }
        assert!(is_too_long(&format!("_HLS_msn={}", "0".repeat(5_000))));
    }

    fn sender(
        pages: Option<&[&str]>,
        socket: &str,
        headers: &[(&str, &str)],
    ) -> Result<Sender, StatusCode> {
        let pages = pages.map(|pages| pages.iter().map(|page| page.parse().unwrap()).collect());
        let senders = Senders::new(
            vec!["10.0.0.0/8".parse().unwrap()],
            pages,
            &Limits::default(),
            Budget::unlimited(),
        );
        let mut request = axum::http::Request::get("/live/a.flv");
        for (name, value) in headers.iter().filter(|(_, value)| !value.is_empty()) {
            request = request.header(*name, *value);
        }
        let request = request.extension(ConnectInfo(ClientAddr(socket.parse().unwrap())));
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        let sender = Sender::from_request_parts(&mut parts, &senders).now_or_never();
        sender.unwrap().map_err(|response| response.status())
    }

    #[test]
    fn pages_of_others_may_connect_only_if_they_are_named() {
        let check = |pages: Option<&[&str]>, socket, origin: &str| {
            let host = if socket == HERE {
                "localhost:1935"
            } else {
                "tv.example.com:1935"
            };
            let sender = sender(pages, socket, &[("host", host), ("origin", origin)]);
            sender.unwrap().refuse_cross_origin().is_none()
        };
        let named: &[&str] = &["https://www.example.com"];
        assert!(check(Some(&[]), FAR, ""), "no browser");
        assert!(check(Some(&[]), FAR, "http://tv.example.com:1935"));
        assert!(!check(Some(&[]), HERE, "https://evil.example"));
        assert!(!check(Some(&[]), HERE, "null"));
        assert!(check(Some(&[]), HERE, "http://localhost:8000"));
        assert!(!check(Some(&[]), FAR, "http://localhost:8000"));
        assert!(check(Some(named), FAR, "https://www.example.com"));
        assert!(!check(
            Some(named),
            FAR,
            "https://www.example.com.evil.example"
        ));
        assert!(check(None, FAR, "https://evil.example"));
    }

    #[test]
    fn only_a_trusted_proxy_names_the_client() {
        let peer = |socket, headers: &[(&str, &str)]| {
            let peer = sender(None, socket, headers)?.peer;
            Ok((peer.to_string(), peer.is_relayed))
        };
        let named = [
            ("x-forwarded-for", "198.51.100.1"),
            ("x-forwarded-for", "203.0.113.9"),
        ];
        assert_eq!(peer(PROXY, &named), Ok(("203.0.113.9".to_owned(), true)));
        assert_eq!(peer(HERE, &named), Ok((HERE.to_owned(), true)));
        assert_eq!(peer(HERE, &[]), Ok((HERE.to_owned(), false)));
        assert_eq!(peer(PROXY, &[]), Ok((PROXY.to_owned(), true)));
        let both = [named[0], ("x-real-ip", "203.0.113.9")];
        assert_eq!(peer(PROXY, &both), Err(StatusCode::BAD_REQUEST));
    }
}
