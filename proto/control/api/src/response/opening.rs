//! Why a server is closed, and what opening it sets off.

use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Opening {
    /// Names the reasons why the server is closed. Null if the server is open.
    pub review: Option<String>,
    /// The data is from a backup, a copy or a lost data folder. Only operators are admitted, no job runs, and nothing is deleted.
    pub restored: bool,
    /// Those of `play` and `read` for which an edge has no access rules, so that everybody may do them once the server is open.
    pub unruled: Vec<String>,
    /// Those of `unruled` that access rules have guarded before. Edges without the rules refuse them.
    pub missing_rules: Vec<String>,
    /// After a restore: the recordings that are older than their time limit.
    pub expiring: Vec<Expiring>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Expiring {
    pub stream: String,
    /// Retention deletes what was recorded before this time: seconds since 1970.
    pub before: u64,
}
