//! Channels as text for people.

use std::time::Duration;

use http::Method;
use model::url::Url;
use serde_json::Value;

use crate::columns::{table, text};
use crate::inspect::cells;
use crate::json::items;
use crate::operate::Admin;

/// How viewers and encoders reach an edge.
pub(super) struct Site {
    web: String,
    rtmp: String,
    srt: Option<String>,
}

impl Site {
    /// The host is the placeholder `HOST` if no edge answers. The command must not fail for that reason, because its response may have the
    /// only copy of a secret.
    pub(super) async fn of(admin: &Admin) -> Self {
        let nodes = admin
            .api(Method::GET, "/nodes", None)
            .await
            .unwrap_or_default();
        let edge = items(&nodes["edges"]).find(|it| it["up"] == true);
        Self::of_edge(edge.unwrap_or(&Value::Null))
    }

    fn of_edge(edge: &Value) -> Self {
        let public = edge["public_url"]
            .as_str()
            .map(|it| it.trim_end_matches('/'));
        let named = public
            .and_then(Url::parse)
            .map(|it| match it.server.rsplit_once(':') {
                Some((host, port)) if !port.contains(']') => host,
                Some(_) | None => it.server,
            });
        let host = match (named, edge["address"].as_str()) {
            (Some(name), _) => name.to_owned(),
            (None, Some(address)) if address.contains(':') => format!("[{address}]"),
            (None, address) => address.unwrap_or("HOST").to_owned(),
        };
        let port = edge["rtmp_port"].as_u64().unwrap_or(1935);
        // Only a name can match the certificate.
        let rtmp = match named.and(edge["rtmps_port"].as_u64()) {
            Some(port) => format!("rtmps://{host}:{port}"),
            None => format!("rtmp://{host}:{port}"),
        };
        Self {
            web: public.map_or_else(|| format!("http://{host}:{port}"), str::to_owned),
            rtmp,
            srt: edge["srt_port"]
                .as_u64()
                .map(|port| format!("srt://{host}:{port}")),
        }
    }

    /// The URL of the `page` of a channel, a link or a preview.
    pub(super) fn page(&self, of: &Value) -> String {
        format!("{}{}", self.web, text(&of["page"]))
    }
}

pub(super) fn list(channels: &Value) -> String {
    let mut rows = vec![cells([
        "NAME", "STATE", "ACCESS", "VIEWERS", "PROBLEMS", "TITLE",
    ])];
    rows.extend(items(channels).map(|it| {
        vec![
            text(&it["name"]),
            state(it).to_owned(),
            access(it).to_owned(),
            text(&it["viewers"]),
            items(&it["problems"]).count().to_string(),
            text(&it["title"]),
        ]
    }));
    table(&rows)
}

pub(super) fn channel(it: &Value, site: &Site) -> String {
    let mut rows = Vec::new();
    let mut add = |label: &str, value: String| rows.push(vec![label.to_owned(), value]);
    add(
        "Channel",
        format!("{} ({}, {})", text(&it["name"]), access(it), state(it)),
    );
    if it["live"] == true {
        add("Viewers", text(&it["viewers"]));
    }
    let texts = [
        ("Title", "title"),
        ("Description", "description"),
        ("Off air", "off_air_text"),
    ];
    for (label, field) in texts {
        let lines = it[field].as_str().unwrap_or_default().lines();
        for (line, label) in lines.zip(std::iter::once(label).chain(std::iter::repeat(""))) {
            add(label, text(&line.into()));
        }
    }
    if it["poster"].is_object() {
        add("Poster", poster(&it["poster"]));
    }
    let (name, page) = (text(&it["name"]), site.page(it));
    add(
        "Watch",
        match it["private"] == true {
            true => format!("{page}, with a link from `selvage channel link new {name}`"),
            false => page,
        },
    );
    if it["low_latency"] == true {
        add("Latency", "low: the page plays by WebRTC".to_owned());
    }
    add("OBS server", format!("{}/live", site.rtmp));
    add(
        "Stream key",
        match (it["key"].as_str(), it["key_name"].as_str()) {
            (Some(key), _) => key.to_owned(),
            (None, Some(key)) => {
                format!("that of the key {key}; `selvage channel key {name}` replaces it")
            }
            (None, None) => format!("none; `selvage channel key {name}` issues one"),
        },
    );
    if let Some(srt) = &site.srt {
        let key = it["key"].as_str().unwrap_or("KEY");
        add("SRT", format!("{srt}?streamid=publish:live/{key}"));
    }
    add("Recording", recording(it));
    for link in items(&it["links"]) {
        add("Link", self::link(link).join("  "));
    }
    for destination in items(&it["destinations"]) {
        add("Destination", rule(destination));
    }
    for (label, field) in [
        ("Camera", "camera"),
        ("Qualities", "qualities"),
        ("Fallback", "fallback"),
    ] {
        if it[field].is_object() {
            add(label, rule(&it[field]));
        }
    }
    for problem in items(&it["problems"]) {
        add(
            "Problem",
            format!("{} {}", text(&problem["cause"]), text(&problem["remedy"])),
        );
    }
    match it["key"].is_string() {
        true => table(&rows) + "\nThe stream key is not shown again.\n",
        false => table(&rows),
    }
}

pub(super) fn links(links: &Value) -> String {
    let mut rows = vec![cells(["ID", "VALID", "LABEL"])];
    rows.extend(items(links).map(link));
    table(&rows)
}

pub(super) fn presets(presets: &Value) -> String {
    let mut rows = vec![cells(["NAME", "URL", "KEY"])];
    rows.extend(
        items(presets).map(|it| ["name", "url", "help"].map(|field| text(&it[field])).into()),
    );
    table(&rows)
}

pub(super) fn poster(it: &Value) -> String {
    format!("{}, {} x {}", text(&it["type"]), it["width"], it["height"])
}

fn link(it: &Value) -> Vec<String> {
    let valid = match it["until"].as_u64().map(Duration::from_secs) {
        _ if it["expired"] == true => "expired".to_owned(),
        Some(until) => format!(
            "until {} UTC",
            model::date::rfc3339(until)[..16].replace('T', " ")
        ),
        None => "until revoked".to_owned(),
    };
    vec![text(&it["id"]), valid, text(&it["label"])]
}

fn rule(it: &Value) -> String {
    let job = &it["jobs"][0];
    let state = match it["paused"] == true {
        true => "paused",
        false => job["state"].as_str().unwrap_or("idle"),
    };
    let mut parts = vec![text(&it["name"])];
    parts.extend(it["target"].is_string().then(|| text(&it["target"])));
    parts.extend(items(&it["transcode"]).map(|rung| text(&rung["name"])));
    parts.push(state.to_owned());
    parts.extend((it["own"] == false).then(|| format!("(a rule for {})", text(&it["streams"]))));
    let error = &job["error"]["message"];
    parts.extend(
        error
            .is_string()
            .then(|| format!("last error: {}", text(error))),
    );
    parts.join("  ")
}

fn recording(it: &Value) -> String {
    let kept = it["keep_seconds"]
        .as_u64()
        .or(it["configured_keep_seconds"].as_u64());
    let kept = match kept.unwrap_or(0) {
        0 => "for ever".to_owned(),
        seconds if seconds % 86_400 == 0 => format!("for {}d", seconds / 86_400),
        seconds => format!(
            "for {}",
            node::config::format_duration(Duration::from_secs(seconds))
        ),
    };
    let state = if it["record"] == true { "on" } else { "off" };
    format!("{state}; recordings are kept {kept}")
}

fn state(it: &Value) -> &'static str {
    match (it["live"] == true, it["source"].as_str()) {
        (false, _) => "off air",
        (true, Some("main")) => "live",
        (true, Some("backup")) => "backup",
        (true, Some("fallback")) => "fallback",
        (true, _) => "unknown",
    }
}

fn access(it: &Value) -> &'static str {
    if it["private"] == true {
        "private"
    } else {
        "public"
    }
}
