//! `selvage fill-secret`: puts a random key into a Secret of Kubernetes, unless it has one. The Helm chart runs it in a Job.
//!
//! A chart that is rendered without a cluster cannot keep a key: each rendering would draw another one.

use std::process::ExitCode;

use serde_json::{Value, json};

use super::api::Api;
use cli_exit::{self as exit, Failure};

/// Put a random key into an empty Secret of Kubernetes, from inside a pod.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Flags {
    /// The name of the Secret.
    #[arg(value_parser = name)]
    secret: String,
    /// The entry of the Secret that gets the key.
    #[arg(long, value_name = "NAME", default_value = "key")]
    entry: String,
}

fn name(text: &str) -> Result<String, &'static str> {
    let name = super::is_name(text).then(|| text.to_owned());
    name.ok_or("expected the name of a Secret")
}

/// Runs the command.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(async {
        let (api, key) = (
            Api::of_pod()?,
            node::admin::new_key().map_err(Failure::Unhealthy)?,
        );
        let fill = |secret: &Value| {
            let is_empty = secret["data"][&flags.entry].is_null();
            is_empty.then(|| json!({"stringData": {&flags.entry: key}}))
        };
        let path = api.path("api/v1", &format!("secrets/{}", flags.secret));
        api.update(&path, fill).await?;
        exit::print(&format!("secret={} has a key\n", flags.secret))
    })
}
