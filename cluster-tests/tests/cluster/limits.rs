//! A limit refuses new work. It never discards what was accepted.

mod recordings;
mod state;

use selvage_cluster_tests::lab::Api;
use serde_json::Value;

/// Waits for a problem with this code, and this text in its cause.
#[track_caller]
fn until_problem(api: &Api, code: &str, cause: &str) {
    let is_meant =
        |problem: &Value| problem["code"] == code && problem["cause"].to_string().contains(cause);
    api.until("/problems", |all| {
        all["problems"].as_array().unwrap().iter().any(is_meant)
    });
}
