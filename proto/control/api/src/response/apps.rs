//! Applications, their deployments, and what their scripts have traced.

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Applications {
    pub applications: Vec<Application>,
    /// Origins that have not answered, if there are any. Their instances are missing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Application {
    pub name: String,
    /// Of the deployment, if there is one.
    pub version: Option<String>,
    pub instances: Vec<Instance>,
    pub failure: Option<ApplicationFailure>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Instance {
    pub name: String,
    pub origin: String,
    pub clients: u32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ApplicationFailure {
    pub origin: String,
    pub error: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Log {
    pub lines: Vec<LogLine>,
    /// `after` for the lines that follow.
    pub next: String,
    /// Origins that have not answered, if there are any. Their lines follow when they do.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LogLine {
    pub at_ms: u64,
    pub origin: String,
    pub instance: String,
    pub text: String,
    pub failure: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Deployment {
    /// Empty for the version in `apps.folder`.
    pub version: String,
    /// Origins that have it.
    pub origins: Vec<String>,
    /// Origins that answer, and lack it after 5 s.
    pub without: Vec<String>,
    /// Origins that do not answer after 5 s, if there are any. They get the version when they return.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Reloaded {
    pub instances: u32,
    /// The instances that have ended, because the application has no script any more.
    #[serde(skip_serializing_if = "is_zero")]
    pub ended: u32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Imported {
    /// False if the object had exactly these slots.
    pub changed: bool,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_zero(count: &u32) -> bool {
    *count == 0
}
