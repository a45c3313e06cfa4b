//! Sends the events of the cluster to `events.url`, signed as <https://www.standardwebhooks.com> describes.

pub(crate) mod spool;

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use node::config::Secret;
use node::failure::{Failure, chain};
use node::http::ClientSettings;
use node::problems::{LastError, Problems};
use node::shutdown::Drain;
use problems::{Answer, Attempt, Code, Fate};
use reqwest::header::CONTENT_TYPE;
use sha2::Sha256;
use tracing::warn;

use origin_config::Events;
use origin_operators::Operators;

/// How long the server may take for one event.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How often an idle origin checks whether it has become the one that sends.
const IDLE_CHECK: Duration = Duration::from_secs(1);

/// Bytes of the file with the secret.
const SECRET_FILE_MAX: u64 = 4 << 10;

pub(crate) struct Webhook {
    url: Secret,
    secret_file: Option<PathBuf>,
    client: reqwest::Client,
}

impl Webhook {
    /// `None` if no URL is configured.
    ///
    /// # Errors
    /// The file of the secret cannot be used.
    pub(crate) fn new(settings: &Events) -> Result<Option<Self>, Failure> {
        let Some(url) = settings.url.clone() else {
            return Ok(None);
        };
        read_signer(settings.secret_file.as_deref())?;
        let client = node::http::client(ClientSettings {
            trust: Some(node::tls::Trust::public_and_system()?),
            timeout: Some(TIMEOUT),
            uses_proxy: true,
            keeps_connections: true,
            ..ClientSettings::default()
        })?;
        Ok(Some(Self {
            url,
            secret_file: settings.secret_file.clone(),
            client,
        }))
    }

    /// Sends events until `stop` has started and none is left, or the next one fails.
    pub(crate) async fn run(self, problems: Problems, operators: Operators, stop: Drain) {
        let (error, mut learned) = (LastError::default(), problems.learned());
        problems.watch_error(Code::WebhookFailed, "events.url".to_owned(), error.clone());
        loop {
            learned.mark_unchanged();
            let wait = match problems.with(problems::Node::next_attempt) {
                Some(attempt) if attempt.after.is_zero() || stop.is_draining() => {
                    let body = operators.show_event(&attempt.event).await.to_string();
                    let answer = self.attempt(&attempt, body, &problems, &error).await;
                    if answer != Answer::Accepted && stop.is_draining() {
                        return;
                    }
                    continue;
                }
                Some(attempt) => attempt.after.min(IDLE_CHECK),
                None if stop.is_draining() => return,
                None => {
                    error.set(None);
                    IDLE_CHECK
                }
            };
            tokio::select! {
                _ = learned.changed() => {}
                () = tokio::time::sleep(wait) => {}
                () = stop.draining() => {}
            }
        }
    }

    /// Sends an event, and gives the result to `problems`. `error` says why the oldest event still waits.
    async fn attempt(
        &self,
        attempt: &Attempt,
        body: String,
        problems: &Problems,
        error: &LastError,
    ) -> Answer {
        let event = &attempt.event;
        let (answer, why) = self
            .send(&event.id(), body)
            .await
            .unwrap_or_else(|why| (Answer::Unavailable, why));
        let (id, kind) = (event.id(), event.kind());
        match problems.with(|node, now| node.handle_answer(event, answer, now)) {
            Fate::Delivered => error.set(None),
            Fate::GivenUp => {
                warn!(
                    id,
                    kind,
                    why,
                    "an event is given up: the webhook rejects it, and accepts later events"
                );
                error.set(None);
            }
            Fate::Pending if attempt.is_overtaking => {}
            Fate::Pending => error.set(Some(match answer {
                Answer::Rejected => {
                    format!("The event webhook has not taken the event {id} ({kind}): {why}.")
                }
                Answer::Accepted | Answer::Unavailable => {
                    format!("The event webhook takes no events: {why}.")
                }
            })),
        }
        answer
    }

    /// Returns the answer, and its description for an operator.
    ///
    /// # Errors
    /// No request has reached the webhook.
    async fn send(&self, id: &str, body: String) -> Result<(Answer, String), String> {
        // The secret may have been replaced.
        let file = self.secret_file.clone();
        let signer = node::task::spawn_blocking(move || {
            read_signer(file.as_deref()).map_err(|it| chain(&*it))
        });
        let signer = signer.await.map_err(|it| it.to_string())?;
        let signer = signer.map_err(|why| format!("events.secret_file cannot be used: {why}"))?;
        let time = node::clock::since_1970().as_secs();
        let request = self
            .client
            .post(self.url.expose())
            .header(CONTENT_TYPE, "application/json");
        let mut request = request
            .header("webhook-id", id)
            .header("webhook-timestamp", time);
        if let Some(signer) = &signer {
            request = request.header("webhook-signature", signature(signer, id, time, &body));
        }
        // The URL may have a password.
        let sent = request.body(body).send().await;
        match sent
            .map(|it| it.status())
            .map_err(reqwest::Error::without_url)
        {
            Ok(status) => Ok((
                Answer::of_status(status.as_u16()),
                format!("it answers with status {status}"),
            )),
            Err(error) if error.is_connect() => Err(chain(&error)),
            Err(error) => Ok((Answer::Rejected, chain(&error))),
        }
    }
}

/// Reads `events.secret_file`. Errors omit the path, because an operator may have configured the secret in place of a path.
fn read_signer(file: Option<&Path>) -> Result<Option<Hmac<Sha256>>, Failure> {
    let text = file
        .map(|it| node::text::read(it, SECRET_FILE_MAX))
        .transpose()?;
    text.map(|text| signer(text.trim())).transpose()
}

/// A secret is `whsec_` and Base64, or any other text, whose bytes are the key.
fn signer(secret: &str) -> Result<Hmac<Sha256>, Failure> {
    let key = match secret.strip_prefix("whsec_") {
        Some(encoded) => STANDARD
            .decode(encoded)
            .map_err(|_| "expected Base64 after whsec_")?,
        None => secret.as_bytes().to_vec(),
    };
    if key.is_empty() {
        return Err("it is empty".into());
    }
    Ok(Hmac::new_from_slice(&key)?)
}

fn signature(signer: &Hmac<Sha256>, id: &str, time: u64, body: &str) -> String {
    let signed = signer.clone().chain_update(format!("{id}.{time}.{body}"));
    format!("v1,{}", STANDARD.encode(signed.finalize().into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_that_of_the_standard_webhooks_libraries() {
        let signer = signer("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let signed = signature(
            &signer,
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            1_614_265_330,
            r#"{"test": 2432232314}"#,
        );
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }
}
