//! Nodes of the previous release in the lists of nodes and streams.
//!
//! Last needed for release 0.3.0.

use ::problems::Code;
use ::problems::encoder::Format;
use fabric::v1::Encoder;
use serde_json::Value;

use crate::Error;

/// An encoder with older statistics is silent: its edge updates them each second while frames arrive.
const SILENT_MS: u64 = 4_000;

/// The codes and messages of the warnings about an encoder whose edge reports no problems.
pub(crate) fn warnings(encoder: &Encoder) -> Vec<(String, String)> {
    let format = Format {
        video: &encoder.video,
        audio: &encoder.audio,
        key_frame_interval_ms: encoder.key_frame_interval_ms,
        uncarried: &encoder.uncarried,
    };
    let silent = (encoder.age_ms >= SILENT_MS).then(|| {
        let seconds = encoder.age_ms / 1_000;
        (
            Code::NoMedia,
            None,
            format!("The encoder has sent nothing for {seconds} s; check its network."),
        )
    });
    let all = silent.into_iter().chain(format.faults());
    all.map(|(code, _, message)| (code.name().to_owned(), message))
        .collect()
}

/// The release of a node that has reported this version. An origin of 0.3.0 reports none, and an edge reports 0.1.0.
pub(crate) fn version(reported: &str) -> &str {
    match reported {
        "" | "0.1.0" => "0.3.0",
        version => version,
    }
}

/// Checks that no node in the response to `GET /nodes` would ignore a hidden, deleted or stopped session, or a channel.
///
/// # Errors
/// A node runs release 0.3.0.
pub fn check_releases(nodes: &Value) -> Result<(), Error> {
    let lists = ["origins", "edges"].map(|kind| nodes[kind].as_array());
    let mut all = lists.into_iter().flatten().flatten();
    match all.find(|it| it["version"] == "0.3.0") {
        Some(node) => Err(Error::Refused(format!(
            "{} runs release 0.3.0, which would ignore this change: update all nodes first",
            node["name"].as_str().unwrap_or_default()
        ))),
        None => Ok(()),
    }
}
