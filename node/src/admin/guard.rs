//! Decides which requests reach the admin interface.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};

use axum::extract::{ConnectInfo, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use tokio::time::Instant;

use crate::config::Secret;
use crate::http::{ClientAddr, has_local_host, is_forwarded};
use crate::limits::{ADMIN_GUESS_BURST, ADMIN_GUESS_INTERVAL, ADMIN_GUESSERS};

pub(super) struct Guard {
    token: Option<Secret>,
    /// For each client that sent wrong tokens: when it has its whole burst again.
    guessers: Mutex<HashMap<IpAddr, Instant>>,
}

impl Guard {
    pub(super) fn new(token: Option<Secret>) -> Self {
        let guessers = Mutex::default();
        Self { token, guessers }
    }

    /// The response to a request that is refused.
    pub(super) fn refusal(&self, request: &Request) -> Option<Response> {
        let Some(token) = &self.token else {
            let text = format!("{} need a token; set admin.token_file\n", remote(request)?);
            return Some((StatusCode::FORBIDDEN, text).into_response());
        };
        let given = request.headers().get(header::AUTHORIZATION);
        if let Some(given) = given.and_then(|value| value.as_bytes().strip_prefix(b"Bearer ")) {
            let (client, now) = (client(request), Instant::now());
            let mut guessers = self.guessers.lock().unwrap_or_else(PoisonError::into_inner);
            let until = guessers.get(&client).map_or(now, |until| now.max(*until));
            // Before the comparison: otherwise the status would still tell right from wrong.
            if until > now + ADMIN_GUESS_INTERVAL * (ADMIN_GUESS_BURST - 1) {
                let retry = [(header::RETRY_AFTER, ADMIN_GUESS_INTERVAL.as_secs())];
                let text = "too many wrong tokens from this address; try again in a second\n";
                return Some((StatusCode::TOO_MANY_REQUESTS, retry, text).into_response());
            }
            if token.is(given) {
                return None;
            }
            if guessers.len() >= ADMIN_GUESSERS
                && let Some((&oldest, _)) = guessers.iter().min_by_key(|(_, until)| **until)
            {
                guessers.remove(&oldest);
            }
            guessers.insert(client, until + ADMIN_GUESS_INTERVAL);
        }
        let how = [(header::WWW_AUTHENTICATE, "Bearer")];
        let text = "the request has no valid token\n";
        Some((StatusCode::UNAUTHORIZED, how, text).into_response())
    }
}

/// Why a request from the loopback does not count as local.
fn remote(request: &Request) -> Option<&'static str> {
    let headers = request.headers();
    if headers.contains_key(header::ORIGIN) {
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
    match peer.map(|ConnectInfo(ClientAddr(peer))| peer.ip().to_canonical()) {
        Some(IpAddr::V6(ip)) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
        Some(ip) => ip,
        None => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn status(guard: &Guard, from: &str, (name, value): (&str, &str)) -> u16 {
        let peer = ConnectInfo(ClientAddr((from.parse::<IpAddr>().unwrap(), 1).into()));
        let request = Request::get("/keys").header(name, value).extension(peer);
        let refusal = guard.refusal(&request.body(Body::empty()).unwrap());
        refusal.map_or(200, |refusal| refusal.status().as_u16())
    }

    #[test]
    fn without_a_token_only_local_requests_pass() {
        let guard = Guard::new(None);
        assert_eq!(status(&guard, "::1", ("host", "localhost:9352")), 200);
        for header in [
            ("host", "rebound.example:9352"),
            ("forwarded", "for=192.0.2.1"),
            ("x-forwarded-for", "127.0.0.1"),
            ("x-real-ip", ""),
        ] {
            assert_eq!(status(&guard, "::1", header), 403, "{header:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn wrong_tokens_are_rate_limited_by_network() {
        let guard = Guard::new(Some(Secret::new("open")));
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
