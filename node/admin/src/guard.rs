//! Decides which requests reach the admin interface.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use api::response::Role;
use api::{ApiReply, ErrorCode};
use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::{HeaderValue, header};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use node::admin::{Error, Settings, Tokens, is_long};
use node::config::Secret;
use node::http::{ClientAddr, Priority, has_local_host, is_forwarded, subscriber};
use node::limits::{ADMIN_GUESS_BURST, ADMIN_GUESS_INTERVAL, ADMIN_GUESSERS};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::http::respond;

/// The extension of an admitted request: the [fingerprint](Tokens::fingerprint) of this node's admin token.
#[derive(Clone, Default)]
pub(super) struct Fingerprint(pub(super) axum::body::Bytes);

pub(super) struct Guard {
    tokens: Tokens,
    /// Whether local programs are administrators while there is no admin token. Otherwise nobody is.
    is_open: bool,
    /// For each client that sent wrong tokens: when it has its whole burst again.
    guessers: Mutex<HashMap<IpAddr, Instant>>,
}

/// Why a request is refused.
enum Refusal {
    NoToken,
    Forbidden(String),
    Guessing,
}

impl Guard {
    pub(super) fn new(tokens: Tokens) -> Self {
        Self {
            tokens,
            is_open: false,
            guessers: Mutex::default(),
        }
    }

    /// The guard of the admin port.
    pub(super) fn of_port(settings: &Settings) -> Result<Self, Error> {
        let is_local = settings.listen.is_some_and(|addr| addr.ip().is_loopback());
        Ok(Self {
            is_open: settings.is_open && is_local,
            ..Self::new(settings.tokens()?)
        })
    }

    /// Lets only admitted requests reach these routes, with their [`Role`] as an extension.
    pub(super) fn protect(self, routes: Router) -> Router {
        let fingerprint = Fingerprint(self.tokens.fingerprint().into());
        let guard = Arc::new(self);
        routes.layer(from_fn(move |mut request: Request, next: Next| {
            let admitted = guard.admit(&request);
            request.extensions_mut().insert(fingerprint.clone());
            async move {
                match admitted {
                    Ok(role) => {
                        Priority::set(request.extensions(), role == Role::Admin);
                        request.extensions_mut().insert(role);
                        next.run(request).await
                    }
                    Err(refusal) => refusal.respond(),
                }
            }
        }))
    }

    fn admit(&self, request: &Request) -> Result<Role, Refusal> {
        let Some(token) = &self.tokens.admin else {
            if !self.is_open {
                return Err(Refusal::NoToken);
            }
            let why =
                remote(request).map(|who| format!("{who} need a token; set admin.token_file"));
            return why.map_or(Ok(Role::Admin), |why| Err(Refusal::Forbidden(why)));
        };
        let given = bearer(request).ok_or(Refusal::NoToken)?;
        let (client, now) = (client(request), Instant::now());
        let mut guessers = self.guessers.lock();
        let until = guessers.get(&client).map_or(now, |until| now.max(*until));
        let is_limited = until > now + ADMIN_GUESS_INTERVAL * (ADMIN_GUESS_BURST - 1);
        // A short token is not compared then, or the status would still tell right from wrong. A long one is, so that a
        // guesser cannot lock out an administrator who has the same address.
        let is_given = |token: &Secret| (!is_limited || is_long(token)) && token.is(given);
        if is_given(token) {
            return Ok(Role::Admin);
        }
        if self.tokens.reader.as_ref().is_some_and(is_given) {
            if request.method().is_safe() {
                return Ok(Role::Reader);
            }
            return Err(Refusal::Forbidden("this token may only read".into()));
        }
        if is_limited {
            return Err(Refusal::Guessing);
        }
        if guessers.len() >= ADMIN_GUESSERS
            && let Some((&oldest, _)) = guessers.iter().min_by_key(|(_, until)| **until)
        {
            guessers.remove(&oldest);
        }
        guessers.insert(client, until + ADMIN_GUESS_INTERVAL);
        Err(Refusal::NoToken)
    }
}

impl Refusal {
    fn respond(self) -> Response {
        let (code, text, header) = match &self {
            Self::NoToken => {
                let how = (header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
                (
                    ErrorCode::Unauthorized,
                    "the request has no valid admin token",
                    Some(how),
                )
            }
            Self::Forbidden(why) => (ErrorCode::Forbidden, why.as_str(), None),
            Self::Guessing => {
                let retry = (header::RETRY_AFTER, ADMIN_GUESS_INTERVAL.as_secs().into());
                let text = "too many wrong tokens from this address; try again in a second";
                (ErrorCode::TooManyRequests, text, Some(retry))
            }
        };
        let mut response = respond(ApiReply::error(code, text));
        response.headers_mut().extend(header);
        response
    }
}

/// The name of the scheme has any letter case (RFC 9110, 11.1).
fn bearer(request: &Request) -> Option<&[u8]> {
    let value = request.headers().get(header::AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked("Bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(token)
}

/// Why a request from the loopback does not count as local.
fn remote(request: &Request) -> Option<&'static str> {
    let headers = request.headers();
    // Only the console has the web origin of this port.
    let is_own = |origin: &HeaderValue| {
        let host = origin.as_bytes().strip_prefix(b"http://");
        host.is_some() && host == headers.get(header::HOST).map(HeaderValue::as_bytes)
    };
    if !headers.get_all(header::ORIGIN).iter().all(is_own) {
        Some("requests from web pages")
    } else if is_forwarded(headers) {
        Some("requests through a proxy")
    } else if !has_local_host(request.uri(), headers) {
        Some("requests for a host other than localhost or a loopback address")
    } else {
        None
    }
}

/// The client's IPv4 address, or its IPv6 /64 network.
fn client(request: &Request) -> IpAddr {
    let peer = request.extensions().get::<ConnectInfo<ClientAddr>>();
    match peer {
        Some(ConnectInfo(ClientAddr(peer))) => subscriber(peer.ip()),
        None => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn status(guard: &Guard, from: &str, (name, value): (&str, &str)) -> u16 {
        let peer = ConnectInfo(ClientAddr((from.parse::<IpAddr>().unwrap(), 1).into()));
        let request = Request::get("/api/v1/keys")
            .header(name, value)
            .extension(peer);
        let refusal = guard.admit(&request.body(Body::empty()).unwrap()).err();
        refusal.map_or(200, |refusal| refusal.respond().status().as_u16())
    }

    #[test]
    fn without_a_token_only_an_open_port_on_the_loopback_admits_local_requests() {
        let port = |listen: &str, is_open| {
            let settings = Settings {
                listen: listen.parse().ok(),
                is_open,
                ..Settings::default()
            };
            Guard::of_port(&settings).unwrap()
        };
        for closed in [port("127.0.0.1:9352", false), port("0.0.0.0:9352", true)] {
            assert_eq!(status(&closed, "::1", ("host", "localhost:9352")), 401);
        }
        let guard = port("127.0.0.1:9352", true);
        assert_eq!(status(&guard, "::1", ("host", "localhost:9352")), 200);
        for header in [
            ("host", "rebound.example:9352"),
            ("forwarded", "for=192.0.2.1"),
            ("x-forwarded-for", "127.0.0.1"),
            ("x-real-ip", ""),
            ("origin", "http://localhost:8000"),
        ] {
            assert_eq!(status(&guard, "::1", header), 403, "{header:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_tokens_are_rate_limited_by_network() {
        let guard = Guard::new(Tokens {
            admin: Some(Secret::new("open")),
            reader: None,
        });
        let ask = |from, token| status(&guard, from, ("authorization", token));
        for _ in 0..ADMIN_GUESS_BURST {
            assert_eq!(ask("2001:db8::1", "Bearer wrong"), 401);
        }
        assert_eq!(ask("2001:db8::2", "Bearer open"), 429);
        assert_eq!(ask("192.0.2.1", "Bearer open"), 200);
        tokio::time::advance(ADMIN_GUESS_INTERVAL).await;
        assert_eq!(ask("2001:db8::1", "Bearer open"), 200);
        assert_eq!(ask("2001:db8::1", "Bearer wrong"), 401);
        assert_eq!(ask("2001:db8::1", "Bearer wrong"), 429);
    }
}
