//! Fresh access tokens for the connections of a facade.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::Target;

/// All characters but the unreserved ones of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// How long before its token expires a connection is replaced.
const MARGIN: Duration = Duration::from_secs(2);

type Fetching = Pin<Box<dyn Future<Output = Result<String, String>> + Send>>;

/// The program's callback.
#[derive(Clone)]
pub(super) struct TokenSource(Arc<dyn Fn() -> Fetching + Send + Sync>);

impl TokenSource {
    pub(super) fn new<F>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<String, String>> + Send + 'static,
    {
        Self(Arc::new(move || Box::pin(fetch())))
    }

    /// Puts a fresh token into the target's query. Returns how long the connection may be used, if the token says so.
    ///
    /// An edge closes the connection at the token's expiry only if the client reads with the token. Any other connection would stay open,
    /// and all its writes would be refused.
    pub(super) async fn refresh(
        &self,
        target: &mut Target,
        limit: Duration,
    ) -> Result<Option<Duration>, String> {
        let fetch = Arc::clone(&self.0);
        // In a task of its own, a panic of the callback fails only this attempt.
        let mut task = tokio::task::JoinSet::new();
        task.spawn(async move { fetch().await });
        let token = match tokio::time::timeout(limit, task.join_next()).await {
            Ok(Some(Ok(token))) => token,
            Ok(Some(Err(_)) | None) => Err("the callback has panicked".to_owned()),
            Err(_) => Err("the callback has not returned in time".to_owned()),
        };
        let token = token.map_err(|why| format!("no fresh token: {why}"))?;
        target.app = with_token(&target.app, &token);
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let left = expiry(&token).and_then(|it| it.checked_sub(now));
        Ok(left.map(|left| {
            if left > MARGIN * 2 {
                left - MARGIN
            } else {
                left
            }
        }))
    }
}

/// The claim `exp` of a JSON Web Token. A wrong result costs only a reconnect, so this does not parse the JSON.
fn expiry(token: &str) -> Option<Duration> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let (_, rest) = std::str::from_utf8(&claims).ok()?.split_once("\"exp\"")?;
    let rest = rest.trim_start().strip_prefix(':')?.trim_start();
    let seconds = rest.split(|it: char| !it.is_ascii_digit()).next()?;
    seconds.parse().ok().map(Duration::from_secs)
}

fn with_token(app: &str, token: &str) -> String {
    let (path, query) = app.split_once('?').unwrap_or((app, ""));
    let mut app = format!("{path}?");
    for pair in query.split('&') {
        if !pair.is_empty() && !pair.starts_with("token=") {
            app.extend([pair, "&"]);
        }
    }
    app.push_str("token=");
    app.extend(utf8_percent_encode(token, ESCAPED));
    app
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_expiry_is_read_from_the_claims() {
        // {"sub":"amy","exp": 1700000000.5}
        let token = "e30.eyJzdWIiOiJhbXkiLCJleHAiOiAxNzAwMDAwMDAwLjV9.c2ln";
        assert_eq!(expiry(token), Some(Duration::from_secs(1_700_000_000)));
        assert_eq!([expiry("e30.e30.c2ln"), expiry("key")], [None, None]);
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..Default::default()
        })]

        #[test]
        fn any_token_adds_one_parameter(token in "[a-zA-Z0-9.&?= é_-]{0,60}") {
            let _ = expiry(&token);
            proptest::prop_assert_eq!(with_token("a?k=v", &token).matches(['&', '?']).count(), 2);
        }
    }

    #[test]
    fn the_fresh_token_replaces_the_old_one_and_stays_one_parameter() {
        assert_eq!(with_token("chat/a", "x.y-z"), "chat/a?token=x.y-z");
        assert_eq!(with_token("a?token=old&k=v", "b&c"), "a?k=v&token=b%26c");
    }
}
