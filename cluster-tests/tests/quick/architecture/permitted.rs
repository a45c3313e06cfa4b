//! Which crate may depend on which.

/// The permitted dependencies between our crates, tests left out. Every crate is listed below those
/// that it depends on.
#[rustfmt::skip]
pub(super) const PERMITTED: &[(&str, &[&str])] = &[
    // Types and codecs.
    ("model", &[]),
    ("amf", &[]),
    ("rtmp", &["model"]),
    ("rtmfp", &["rtmp"]),
    ("rtmpe", &["rtmfp", "rtmp"]),
    ("srt", &["model"]),
    ("group", &["rtmfp"]),
    ("flv", &["amf", "model"]),
    ("proxy", &[]),
    ("budget", &[]),
    ("access", &["model"]),
    // Pure machines.
    ("session", &["amf", "flv", "model", "rtmp"]),
    ("media", &["flv", "model"]),
    ("segment", &["amf", "flv", "media", "model"]),
    ("remux", &["amf", "flv", "model", "segment"]),
    ("ledger", &["amf", "model"]),
    ("recording", &["amf", "flv", "ledger", "media", "model", "remux", "segment"]),
    ("archive", &["model", "recording"]),
    ("consensus", &["model"]),
    ("member", &["consensus", "ledger", "model"]),
    ("relay", &["ledger", "media", "model", "segment"]),
    ("problems", &["model"]),
    ("jobs", &[
        "access", "amf", "flv", "ledger", "media", "model", "problems", "remux", "segment", "srt",
    ]),
    ("settings", &["access", "amf", "jobs", "ledger", "model", "recording"]),
    ("audience", &["ledger", "model"]),
    ("chat", &["access", "amf", "ledger", "model"]),
    // The protocol between edges and origins, and the machines that speak it.
    ("messages", &["media", "model"]),
    ("hub", &["flv", "ledger", "media", "messages", "model", "segment"]),
    ("fabric", &["messages", "model"]),
    ("reports", &["jobs", "messages", "model", "problems"]),
    ("api", &[
        "access", "amf", "audience", "chat", "jobs", "ledger", "messages", "model", "problems", "recording", "reports",
        "settings",
    ]),
    // Processes. `node` has what they share, and no protocol.
    ("node", &["budget", "model", "problems"]),
    ("node-admin", &["api", "model", "node"]),
    ("node-lease", &["ledger", "model", "node"]),
    ("node-recordings", &["fabric", "ledger", "model", "node", "recording"]),
    ("node-reporter", &["fabric", "node", "problems", "reports"]),
    ("node-allocator", &["node"]),
    ("script", &["amf"]),
    ("webrtc", &["model"]),
    ("client", &["amf", "flv", "group", "model", "node", "rtmfp", "rtmp", "session"]),
    // The edge.
    ("edge-config", &[
        "access", "fabric", "group", "jobs", "media", "model", "node", "relay", "rtmfp", "rtmp", "session",
        "srt",
    ]),
    ("edge-runtime", &["access", "node", "rtmfp"]),
    ("edge-observe", &[
        "access", "api", "audience", "edge-config", "fabric", "jobs", "media", "model", "node", "problems", "relay",
        "remux", "rtmp", "segment", "srt",
    ]),
    ("edge-cluster", &[
        "access", "amf", "api", "chat", "client", "edge-config", "edge-observe", "edge-runtime", "fabric", "group",
        "jobs", "ledger", "model", "node", "node-lease", "node-recordings", "problems", "recording", "relay",
        "rtmfp", "session", "settings",
    ]),
    ("edge-access", &[
        "access", "amf", "api", "client", "edge-cluster", "edge-config", "edge-observe", "edge-runtime",
        "fabric", "ledger", "model", "node", "problems", "relay", "session", "settings", "webrtc",
    ]),
    ("edge-transport", &[
        "access", "client", "edge-cluster", "edge-config", "edge-observe", "edge-runtime", "fabric",
        "group", "model", "node", "proxy", "rtmfp", "rtmp", "rtmpe", "session", "srt", "webrtc",
    ]),
    ("edge-ingest", &[
        "api", "edge-access", "edge-cluster", "edge-config", "edge-observe", "edge-runtime",
        "edge-transport", "fabric", "flv", "jobs", "model", "node", "problems", "relay", "segment",
    ]),
    ("edge-egress", &[
        "access", "api", "edge-access", "edge-cluster", "edge-config", "edge-observe", "edge-runtime",
        "edge-transport", "flv", "media", "model", "node", "recording", "relay", "rtmp", "segment",
        "session",
    ]),
    ("edge-http", &[
        "access", "amf", "api", "audience", "chat", "client", "edge-access", "edge-cluster", "edge-config", "edge-egress",
        "edge-observe", "edge-runtime", "edge-transport", "fabric", "flv", "jobs", "media", "model", "node",
        "node-admin", "recording", "segment", "settings", "webrtc",
    ]),
    ("edge-session", &[
        "access", "amf", "client", "edge-access", "edge-cluster", "edge-config", "edge-egress", "edge-http",
        "edge-ingest", "edge-observe", "edge-runtime", "edge-transport", "fabric", "flv", "jobs", "ledger",
        "model", "node", "problems", "recording", "relay", "remux", "rtmfp", "rtmp", "segment", "session",
        "srt", "webrtc",
    ]),
    ("edge-jobs", &[
        "api", "client", "edge-access", "edge-cluster", "edge-config", "edge-egress", "edge-ingest",
        "edge-observe", "edge-runtime", "edge-transport", "fabric", "flv", "group", "jobs", "ledger",
        "media", "model", "node", "node-lease", "problems", "relay", "remux", "rtmp", "segment", "session",
        "settings", "srt",
    ]),
    ("edge", &[
        "access", "api", "edge-access", "edge-cluster", "edge-config", "edge-egress", "edge-http",
        "edge-ingest", "edge-jobs", "edge-observe", "edge-runtime", "edge-session", "edge-transport",
        "fabric", "jobs", "ledger", "model", "node", "node-admin", "node-reporter",
        "problems", "relay", "reports", "rtmfp", "session", "settings", "srt",
    ]),
    // The origin.
    ("origin-config", &["access", "fabric", "hub", "ledger", "media", "model", "node", "script"]),
    ("origin-raft", &[
        "access", "consensus", "fabric", "hub", "ledger", "member", "model", "node", "origin-config",
        "problems", "settings",
    ]),
    ("origin-recorder", &[
        "access", "api", "fabric", "flv", "hub", "ledger", "media", "model", "node", "node-recordings",
        "origin-config", "origin-raft", "problems", "recording", "script", "settings",
    ]),
    ("origin-apps", &[
        "amf", "api", "client", "fabric", "flv", "group", "ledger", "media", "model", "node", "node-lease",
        "node-recordings", "origin-config", "origin-raft", "origin-recorder", "recording", "script", "session",
        "settings",
    ]),
    ("origin-service", &[
        "access", "amf", "api", "chat", "fabric", "group", "hub", "jobs", "ledger", "media", "member", "model",
        "node", "node-reporter", "origin-apps", "origin-config", "origin-raft", "origin-recorder", "problems",
        "recording", "reports", "rtmp", "script", "session", "settings",
    ]),
    ("origin-operators", &[
        "access", "api", "audience", "chat", "fabric", "hub", "jobs", "ledger", "model", "node", "node-admin",
        "node-recordings", "origin-apps", "origin-raft", "origin-recorder", "origin-service", "problems", "recording",
        "reports", "settings",
    ]),
    ("origin", &[
        "api", "fabric", "flv", "hub", "member", "model", "node", "node-admin",
        "origin-apps", "origin-config", "origin-operators", "origin-raft", "origin-recorder",
        "origin-service", "problems", "reports", "script",
    ]),
    // The program.
    ("cli-exit", &["client", "model", "node"]),
    ("cli-bench", &[
        "amf", "cli-exit", "client", "edge-config", "flv", "model", "node", "rtmfp", "rtmp",
        "session",
    ]),
    ("cli", &[
        "amf", "api", "archive", "cli-bench", "cli-exit", "client", "edge", "fabric", "flv", "model",
        "node", "node-admin", "node-allocator", "origin", "problems", "recording", "rtmp", "segment",
        "session", "settings",
    ]),
    // Tests.
    ("netlab", &[]),
    ("weight", &[]),
    ("sim", &[
        "access", "amf", "consensus", "flv", "hub", "jobs", "ledger", "media", "member", "messages", "model",
        "recording", "relay", "segment", "settings",
    ]),
    ("cluster-tests", &[
        "amf", "client", "consensus", "flv", "ledger", "member", "model", "netlab", "rtmfp", "rtmp",
        "session",
    ]),
];
