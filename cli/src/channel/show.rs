//! Channels as text for people.

use std::time::Duration;

use api::response::{
    Channel, ChannelRule, ChannelSummary, Ladder, Link, OnAir, Poster, Preset, ShowState, SrtKey,
};

use crate::columns::{table, text};
use crate::inspect::cells;
use crate::operate::Answer;
use crate::site::Site;

pub(super) fn list(channels: &[Answer<ChannelSummary>]) -> String {
    let mut rows = vec![cells([
        "NAME", "STATE", "ACCESS", "VIEWERS", "PROBLEMS", "TITLE",
    ])];
    rows.extend(channels.iter().map(|it| {
        vec![
            text(&it.name),
            state(it).to_owned(),
            access(it).to_owned(),
            it.viewers.to_string(),
            it.problems.0.len().to_string(),
            text(&it.settings.title),
        ]
    }));
    table(&rows)
}

/// `key` is the stream key of a new channel.
pub(super) fn channel(channel: &Channel, key: Option<&str>, site: &Site) -> String {
    let (it, settings) = (&channel.summary, &channel.summary.settings);
    let (name, page) = (text(&it.name), site.page(&it.page));
    let mut rows = Vec::new();
    let mut add = |label: &str, value: String| rows.push(vec![label.to_owned(), value]);
    add("Channel", format!("{name} ({}, {})", access(it), state(it)));
    if it.live {
        add("Viewers", it.viewers.to_string());
    }
    for (label, lines) in [
        ("Title", &settings.title),
        ("Description", &settings.description),
        ("Off air", &settings.off_air_text),
    ] {
        let labels = std::iter::once(label).chain(std::iter::repeat(""));
        for (line, label) in lines.lines().zip(labels) {
            add(label, text(line));
        }
    }
    if let Some(image) = &it.poster {
        add("Poster", poster(image));
    }
    if let Some(image) = &channel.picture {
        add("Picture", poster(image));
    }
    if it.state.known().is_some_and(ShowState::holds_encoders) {
        let waiting = it.waiting_encoders;
        add(
            "Start",
            format!("by `selvage channel go-live {name}`; waiting encoders: {waiting}"),
        );
    } else if settings.rehearsal || settings.manual_start {
        add(
            "Start",
            format!("by `selvage channel go-live {name}`, after a rehearsal"),
        );
    }
    add(
        "Watch",
        if settings.private {
            format!("{page}, with a link from `selvage channel link new {name}`")
        } else if channel.summary.needs_key {
            format!("{page}, with a key: `selvage key list` shows the closed paths")
        } else {
            page
        },
    );
    if settings.private && settings.admit_tokens {
        add("Tokens", "those of your site open it, too".to_owned());
    }
    if settings.allow_cdn {
        let meaning = "may serve viewers with a share link, if the edges have http.cdn";
        add("CDN", meaning.to_owned());
    }
    if settings.chat {
        let writers = match settings.chat_invited_only {
            true => "viewers with a share link or a token may write",
            false => "every viewer may write",
        };
        add("Chat", writers.to_owned());
    }
    if settings.low_latency {
        add("Latency", "low: the page plays by WebRTC".to_owned());
    }
    add("OBS server", format!("{}/live", site.rtmp));
    add(
        "Stream key",
        match (key, &channel.key_name) {
            (Some(key), _) => key.to_owned(),
            (None, Some(key)) => {
                format!("that of the key {key}; `selvage channel key {name}` replaces it")
            }
            (None, None) => format!("none; `selvage channel key {name}` issues one"),
        },
    );
    if let Some(srt) = &site.srt {
        let placeholders = || SrtKey {
            key: "SRT_KEY".to_owned(),
            passphrase: "PASSPHRASE".to_owned(),
        };
        let own = key.and_then(SrtKey::of).unwrap_or_else(placeholders);
        add("SRT", own.url(srt, "live/"));
    }
    if let Some(whip) = &site.whip {
        let url = format!("{whip}/live/whip, with the stream key as the bearer token");
        add("WHIP", url);
    }
    add("Recording", recording(channel));
    for link in &channel.links {
        add("Link", self::link(link).join("  "));
    }
    for destination in &channel.destinations {
        add("Destination", rule(destination));
    }
    for (label, set) in [
        ("Camera", &channel.camera),
        ("Qualities", &channel.qualities),
        ("Fallback", &channel.fallback),
    ] {
        if let Some(set) = set {
            add(label, rule(set));
        }
    }
    for problem in &it.problems.0 {
        add(
            "Problem",
            format!("{} {}", text(&problem.cause), text(&problem.remedy)),
        );
    }
    let once = key.map(|_| "The stream key is not shown again.");
    let mut shown = table(&rows);
    for note in [site.viewers_note(), site.encoders_note(), once]
        .into_iter()
        .flatten()
    {
        shown.extend(["\n", note, "\n"]);
    }
    shown
}

pub(super) fn links(links: &[Answer<Link>]) -> String {
    let mut rows = vec![cells(["ID", "VALID", "LABEL"])];
    rows.extend(links.iter().map(|it| link(it)));
    table(&rows)
}

pub(super) fn presets(presets: &[Preset]) -> String {
    let mut rows = vec![cells(["NAME", "URL", "KEY"])];
    let row = |it: &Preset| vec![text(&it.name), text(&it.url), text(&it.help)];
    rows.extend(presets.iter().map(row));
    table(&rows)
}

pub(super) fn poster(it: &Poster) -> String {
    format!("{}, {} x {}", text(it.kind.as_str()), it.width, it.height)
}

fn link(it: &Link) -> Vec<String> {
    let valid = match it.until.map(Duration::from_secs) {
        _ if it.expired => "expired".to_owned(),
        Some(until) => format!(
            "until {} UTC",
            model::date::rfc3339(until)[..16].replace('T', " ")
        ),
        None => "until revoked".to_owned(),
    };
    let role = if it.moderator { ", moderator" } else { "" };
    vec![text(&it.id), valid + role, text(&it.label)]
}

fn rule(
    ChannelRule {
        rule,
        own,
        transcode,
        ..
    }: &ChannelRule,
) -> String {
    let job = rule.jobs.first();
    let state = match (rule.off, rule.paused) {
        (true, _) => "off",
        (false, true) => "paused",
        (false, false) => job.map_or("idle", |it| it.state.as_str()),
    };
    let mut parts = vec![text(&rule.name)];
    parts.extend(rule.target.as_deref().map(text));
    if let Some(Ladder::Rungs(rungs)) = transcode {
        parts.extend(rungs.iter().map(|it| text(&it.name)));
    }
    parts.push(state.to_owned());
    parts.extend((!own).then(|| format!("(a rule for {})", text(&rule.streams))));
    let error = job.and_then(|it| it.error.as_ref());
    parts.extend(error.map(|it| format!("last error: {}", text(&it.message))));
    parts.join("  ")
}

fn recording(it: &Channel) -> String {
    let settings = &it.summary.settings;
    let kept = match settings.keep_seconds.unwrap_or(it.configured_keep_seconds) {
        0 => "for ever".to_owned(),
        seconds if seconds % 86_400 == 0 => format!("for {}d", seconds / 86_400),
        seconds => format!(
            "for {}",
            node::config::format_retention(Duration::from_secs(seconds))
        ),
    };
    let state = if it.summary.record { "on" } else { "off" };
    format!("{state}; recordings are kept {kept}")
}

fn state(it: &ChannelSummary) -> &'static str {
    match (it.live, it.source.as_ref().and_then(api::Word::known)) {
        (false, _) if it.state == ShowState::Ended => "ended",
        (false, _) => "off air",
        (true, _) if it.settings.rehearsal => "rehearsal",
        (true, Some(OnAir::Fallback)) if it.settings.starting_soon => "starting soon",
        (true, Some(OnAir::Main)) => "live",
        (true, Some(OnAir::Backup)) => "backup",
        (true, Some(OnAir::Fallback)) => "fallback",
        (true, None) => "unknown",
    }
}

const fn access(it: &ChannelSummary) -> &'static str {
    if it.settings.private {
        "private"
    } else if it.needs_key {
        "key"
    } else {
        "public"
    }
}
