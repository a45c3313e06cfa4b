//! The ingest URLs of large platforms. The default of `jobs.hosts` has their hosts.

use crate::response::{self, Presets};

/// A destination that needs only a stream key.
pub(crate) struct Preset {
    pub(crate) name: &'static str,
    title: &'static str,
    pub(crate) url: &'static str,
    /// Where the platform shows the key.
    help: &'static str,
}

const PRESETS: [Preset; 4] = [
    Preset {
        name: "youtube",
        title: "YouTube",
        url: "rtmps://a.rtmps.youtube.com/live2",
        help: "Copy the stream key from YouTube Studio: Create, Go live, Stream.",
    },
    Preset {
        name: "twitch",
        title: "Twitch",
        url: "rtmps://ingest.global-contribute.live-video.net/app",
        help: "Copy the primary stream key from the Creator Dashboard: Settings, Stream.",
    },
    Preset {
        name: "facebook",
        title: "Facebook",
        url: "rtmps://rtmp-api.facebook.com/rtmp",
        help: "Copy the stream key from Live Producer: Streaming software. A persistent key works for every broadcast.",
    },
    Preset {
        name: "kick",
        title: "Kick",
        url: "rtmps://fa723fc1b171.global-contribute.live-video.net/app",
        help: "Copy the stream key from the Creator Dashboard. If Kick shows you another stream URL, add that URL instead.",
    },
];

/// The response with all presets.
#[must_use]
pub fn presets() -> Presets {
    let presets = PRESETS.map(|it| response::Preset {
        name: it.name.to_owned(),
        title: it.title.to_owned(),
        url: it.url.to_owned(),
        help: it.help.to_owned(),
    });
    Presets {
        presets: presets.into(),
    }
}

impl Preset {
    /// The error says which presets there are.
    pub(crate) fn named(name: &str) -> Result<&'static Self, String> {
        let found = PRESETS.iter().find(|it| it.name == name);
        found.ok_or_else(|| format!("preset: expected {}", PRESETS.map(|it| it.name).join(", ")))
    }

    /// The preset with a host.
    pub(super) fn at(host: &str) -> Option<&'static Self> {
        PRESETS
            .iter()
            .find(|it| it.url.split('/').nth(2) == Some(host))
    }
}
