//! The table `events` of the configuration.

use std::path::PathBuf;

use node::config::{Invalid, Secret, Validate};
use serde::{Deserialize, Serialize};

use super::record::is_address;

/// The webhook that gets all events of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Events {
    /// The URL of the webhook. One origin posts the events, and repeats a failed request after pauses of up to 10 s. At a shutdown,
    /// the webhook has 5 s for the remaining events. Events that it has not taken wait in `webhook-events.json` in the origin's data folder.
    pub url: Option<Secret>,
    /// A file with the secret that signs the requests. A changed secret applies to the next request. The header `webhook-id` is the
    /// event's `id`.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub secret_file: Option<PathBuf>,
}

impl Validate for Events {
    fn validate(&self) -> Result<(), Invalid> {
        match (&self.url, &self.secret_file) {
            // The URL may contain a password.
            (Some(url), _) if !is_address(url.expose()) => Err(Invalid::new(
                "url",
                "***",
                "a URL such as https://office.example.com/events",
            )),
            (None, Some(_)) => Err(Invalid::new(
                "url",
                "absent",
                "a URL, because events.secret_file is set",
            )),
            (Some(_), _) | (None, None) => Ok(()),
        }
    }
}
