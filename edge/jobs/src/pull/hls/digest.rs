//! Digest authentication (RFC 7616), which many cameras demand.

use http_auth::{PasswordClient, PasswordParams};
use model::url::decode;
use parking_lot::{Mutex, MutexGuard};
use reqwest::header::{AUTHORIZATION, HeaderMap, WWW_AUTHENTICATE};
use reqwest::{Client, RequestBuilder};
use url::{Position, Url};

/// The last challenge of the server that may know the rule's password.
#[derive(Default)]
pub(super) struct Digest(Mutex<Option<PasswordClient>>);

impl Digest {
    /// Begins a request. The login of the URL answers the challenge if there is one, and is otherwise sent as basic authentication.
    pub(super) fn get(&self, client: &Client, mut url: Url) -> RequestBuilder {
        let login = PasswordParams {
            username: &decode(url.username()),
            password: &decode(url.password().unwrap_or_default()),
            uri: &url[Position::BeforePath..Position::AfterQuery],
            method: "GET",
            body: Some(&[]),
        };
        let mut challenge = self.challenge();
        let challenge = challenge.as_mut().filter(|_| !login.username.is_empty());
        let Some(answer) = challenge.and_then(|it| it.respond(&login).ok()) else {
            return client.get(url);
        };
        let _ = (url.set_username(""), url.set_password(None));
        client.get(url).header(AUTHORIZATION, answer)
    }

    /// Takes the headers of a response with the status 401. Returns whether they have a digest challenge.
    pub(super) fn take_challenge(&self, headers: &HeaderMap) -> bool {
        let texts = headers
            .get_all(WWW_AUTHENTICATE)
            .iter()
            .flat_map(|it| it.to_str());
        let best = texts
            .fold(PasswordClient::builder(), |all, text| all.challenges(text))
            .build();
        let digest = best
            .ok()
            .filter(|it| matches!(it, PasswordClient::Digest(_)));
        digest
            .map(|digest| *self.challenge() = Some(digest))
            .is_some()
    }

    fn challenge(&self) -> MutexGuard<'_, Option<PasswordClient>> {
        self.0.lock()
    }
}
