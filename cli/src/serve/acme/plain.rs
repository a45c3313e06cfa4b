//! Port 80: answers the authority's `http-01` challenge, and redirects every other request to HTTPS.

use std::sync::Arc;

use axum::Router;
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{StatusCode, Uri};
use parking_lot::{Mutex, MutexGuard};

const CHALLENGES: &str = "/.well-known/acme-challenge/";

const NOT_READY: &str =
    "This site has no certificate yet. On its server, `selvage doctor` says why.\n";

/// The responses of the plain HTTP port. Clones share their state.
#[derive(Clone)]
pub(super) struct Plain(Arc<Mutex<State>>);

struct State {
    /// The target of redirects, without a final slash. It never comes from a request's `Host`.
    public_url: String,
    has_certificate: bool,
    challenge: Option<Challenge>,
}

/// The proof that this server has ordered the certificate.
pub(super) struct Challenge {
    pub(super) token: String,
    pub(super) key_authorization: String,
}

impl Plain {
    pub(super) fn new(public_url: &str, has_certificate: bool) -> Self {
        Self(Arc::new(Mutex::new(State {
            public_url: public_url.trim_end_matches('/').to_owned(),
            has_certificate,
            challenge: None,
        })))
    }

    pub(super) fn router(&self) -> Router {
        let this = self.clone();
        Router::new().fallback(move |uri: Uri| std::future::ready(this.answer(&uri)))
    }

    pub(super) fn set_challenge(&self, challenge: Option<Challenge>) {
        self.state().challenge = challenge;
    }

    /// Starts to redirect to HTTPS. Call this once the server has a certificate.
    pub(super) fn begin_redirects(&self) {
        self.state().has_certificate = true;
    }

    fn answer(&self, uri: &Uri) -> Response {
        let state = self.state();
        if let Some(token) = uri.path().strip_prefix(CHALLENGES) {
            return match state.challenge.as_ref().filter(|it| it.token == token) {
                Some(challenge) => challenge.key_authorization.clone().into_response(),
                None => StatusCode::NOT_FOUND.into_response(),
            };
        }
        if !state.has_certificate {
            return (StatusCode::SERVICE_UNAVAILABLE, NOT_READY).into_response();
        }
        // `OPTIONS *` and `CONNECT` have no path.
        let target = uri.path_and_query().map(|it| it.as_str());
        let target = target.filter(|it| it.starts_with('/')).unwrap_or("/");
        Redirect::permanent(&format!("{}{target}", state.public_url)).into_response()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}
