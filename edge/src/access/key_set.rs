//! A JSON Web Key Set (RFC 7517) that another server publishes.

use std::time::Duration;

use tokio::sync::watch;
use tracing::{info, warn};

use super::address::{Address, Failure};

/// How often it is read again. Signers publish a new key before they use it.
const READ_EVERY: Duration = Duration::from_secs(60);

/// The pause after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// How long a response may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the set until the receiver is dropped. It is empty at first. While the server does not answer, the last
/// one stays. Must be called within a tokio runtime.
pub(super) fn follow(address: Address) -> watch::Receiver<String> {
    let (sender, receiver) = watch::channel(String::new());
    node::task::spawn(async move {
        let mut is_reported = false;
        while !sender.is_closed() {
            let host = address.host();
            let pause = match tokio::time::timeout(TIMEOUT, read(&address)).await {
                Ok(Ok(text)) => {
                    let is_new = sender.send_if_modified(|now| {
                        let is_new = *now != text;
                        *now = text;
                        is_new
                    });
                    if is_new || is_reported {
                        info!(host, "keys for tokens were read");
                    }
                    is_reported = false;
                    READ_EVERY
                }
                failed => {
                    let failure: Failure = match failed {
                        Ok(Err(failure)) => failure,
                        _ => "no answer in time".into(),
                    };
                    if !std::mem::replace(&mut is_reported, true) {
                        warn!(host, %failure, "cannot read the keys for tokens; those before stay in force");
                    }
                    RETRY_AFTER
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = sender.closed() => {}
            }
        }
    });
    receiver
}

async fn read(address: &Address) -> Result<String, Failure> {
    match address.get().await? {
        (200, _, body) => {
            let text = String::from_utf8(body.into())?;
            match super::tokens::is_key_set(&text) {
                true => Ok(text),
                false => Err("the response is no JSON Web Key Set".into()),
            }
        }
        (code, _, _) => Err(format!("status {code}").into()),
    }
}
