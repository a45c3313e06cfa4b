//! The back end that decides about access.

use std::path::PathBuf;
use std::time::Duration;

use access::ask;
use node::config::{Invalid, Secret};
use reqwest::Url;
use serde::{Deserialize, Serialize, Serializer};

use super::May;

/// A back end that is asked about what no rule and no token allows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Ask {
    /// The URL of the webhook, such as `http://127.0.0.1:8000/on_publish`. The URL may contain a key or `USER:PASSWORD@`, which are
    /// not logged. The edge ignores `HTTP_PROXY`, follows no redirect, and reads at most 64 KiB of a response.
    #[serde(serialize_with = "without_secrets")]
    pub url: Option<Secret>,
    /// The format of requests and answers.
    pub style: Style,
    /// The HTTP method of requests in the style `nginx-rtmp`.
    pub method: Method,
    /// The actions that the webhook decides: `publish`, `play`, or both.
    pub about: Vec<May>,
    /// The time limit for the webhook's answer. After it, the client is refused.
    #[serde(with = "node::config::duration")]
    pub timeout: Duration,
    /// A file with the authorities that sign the webhook's certificate, instead of those that browsers trust.
    #[serde(deserialize_with = "node::config::path")]
    pub ca: Option<PathBuf>,
    /// The URL for requests about viewers, if it differs from `url`.
    #[serde(serialize_with = "without_secrets")]
    pub play_url: Option<Secret>,
    /// The interval at which the webhook is asked again about the running sessions that it has authorized. The style `nginx-rtmp`
    /// sends `call=update_publish` or `call=update_play`. A later answer can change a session's time limit.
    #[serde(with = "node::config::duration_option")]
    pub again: Option<Duration>,
    /// The URL for these repeated requests, if it differs from that of the first request.
    #[serde(serialize_with = "without_secrets")]
    pub again_url: Option<Secret>,
    /// How long one viewer's authorization also applies to other viewers [with the same URL and
    /// referrer](docs/webhooks.md#many-viewers). Refusals are not remembered. The repeated requests of `again` are shared in the same
    /// way.
    #[serde(with = "node::config::duration_option")]
    pub remember: Option<Duration>,
    /// Selvage calls this URL when a session ends, if the webhook authorized that session. A failed call is repeated for half a
    /// minute. The style `mediamtx` has no such call.
    #[serde(serialize_with = "without_secrets")]
    pub done_url: Option<Secret>,
    /// Selvage calls this URL instead of `done_url` when a viewer's session ends.
    #[serde(serialize_with = "without_secrets")]
    pub play_done_url: Option<Secret>,
    /// Selvage calls this URL when a recording is complete, if the webhook authorized the publish.
    #[serde(serialize_with = "without_secrets")]
    pub record_done_url: Option<Secret>,
    /// The secret that signs the requests, in the styles `selvage` and `ovenmediaengine`.
    pub secret: Option<Secret>,
}

/// The language of a back end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Style {
    /// Selvage's own JSON. Requests also have `token`, or `user` and `password`, if an HTTP viewer sends `Authorization`, and `as`
    /// after a renaming. An HLS viewer whose time (`for`) is over is refused for 10 s, and then counts as a new viewer.
    #[default]
    Selvage,
    /// The format of nginx-rtmp. Status 2xx allows the client, 3xx with `Location: NAME` renames the stream, and 4xx refuses the
    /// client.
    NginxRtmp,
    /// The format of SRS. Status 200 or 201 with `0` or `{"code": 0}` allows the client, and another code refuses it. `file` of
    /// `on_dvr` is the path of a URL.
    Srs,
    /// The format of MediaMTX. Status 2xx allows the client, and 4xx refuses it. `protocol` is `srt`, `webrtc`, `hls`, `http`, or
    /// `rtmp` for every transport of RTMP. Use `ca` in place of `authHTTPFingerprint`, and `access.tokens` in place of
    /// `authMethod: jwt`.
    #[serde(rename = "mediamtx")]
    MediaMtx,
    /// The format of OvenMediaEngine. `allowed` decides, and `lifetime` limits the session. Only the application and the stream name
    /// of `new_url` are used. `protocol` is `srt`, `webrtc`, `llhls`, `http`, or `rtmp` for every transport of RTMP.
    #[serde(rename = "ovenmediaengine")]
    OvenMediaEngine,
}

/// How a form is sent, as `notify_method` of nginx-rtmp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Method {
    /// The form is sent in the body.
    #[default]
    Post,
    /// The form is sent in the query.
    Get,
}

impl Default for Ask {
    fn default() -> Self {
        Self {
            url: None,
            style: Style::default(),
            method: Method::default(),
            about: Vec::new(),
            timeout: Duration::from_secs(3),
            ca: None,
            play_url: None,
            again: None,
            again_url: None,
            remember: None,
            done_url: None,
            play_done_url: None,
            record_done_url: None,
            secret: None,
        }
    }
}

impl From<Style> for ask::Style {
    fn from(style: Style) -> Self {
        match style {
            Style::Selvage => Self::Selvage,
            Style::NginxRtmp => Self::NginxRtmp,
            Style::Srs => Self::Srs,
            Style::MediaMtx => Self::MediaMtx,
            Style::OvenMediaEngine => Self::OvenMediaEngine,
        }
    }
}

impl Ask {
    pub(super) fn validate(&self) -> Result<(), Invalid> {
        let is_known = |may: &May| matches!(may, May::Publish | May::Play);
        if self.about.is_empty() != self.url.is_none() || !self.about.iter().all(is_known) {
            let expected = "publish, play or both, together with ask.url";
            let about = format!("{:?}", self.about);
            return Err(Invalid::new("ask.about", about, expected));
        }
        let others = [
            ("ask.play_url", &self.play_url),
            ("ask.again_url", &self.again_url),
            ("ask.done_url", &self.done_url),
            ("ask.play_done_url", &self.play_done_url),
            ("ask.record_done_url", &self.record_done_url),
        ];
        for (key, url) in std::iter::once(("ask.url", &self.url)).chain(others) {
            if url
                .as_ref()
                .is_some_and(|url| http_url(url.expose()).is_none())
            {
                let expected = "an address such as http://127.0.0.1:8000/on_publish";
                return Err(Invalid::new(key, "***", expected));
            }
        }
        if let Some((key, _)) = others.iter().find(|(_, url)| url.is_some())
            && self.url.is_none()
        {
            return Err(Invalid::new(*key, "***", "ask.url beside it"));
        }
        if let Some(again) = self.again.filter(|again| *again < AGAIN_MIN) {
            let again = node::config::format_duration(again);
            return Err(Invalid::new("ask.again", again, "at least 1s, or off"));
        }
        if let Some(remember) = self.remember
            && !self.about.contains(&May::Play)
        {
            let remember = node::config::format_duration(remember);
            let expected = "play in ask.about, because only answers about viewers are remembered";
            return Err(Invalid::new("ask.remember", remember, expected));
        }
        if self.method == Method::Get && self.style != Style::NginxRtmp {
            let expected = "post, because only the style nginx-rtmp can be sent by GET";
            return Err(Invalid::new("ask.method", "get", expected));
        }
        let style = ask::Style::from(self.style);
        if self.secret.is_some() && !style.has_signature() {
            let expected =
                "nothing, because only the styles selvage and ovenmediaengine are signed";
            return Err(Invalid::new("ask.secret", "***", expected));
        }
        let (has_ends, has_recordings) = (style.has_ends(), style.has_recordings());
        let done = [
            ("ask.done_url", &self.done_url, has_ends),
            ("ask.play_done_url", &self.play_done_url, has_ends),
            ("ask.record_done_url", &self.record_done_url, has_recordings),
        ];
        for (key, url, is_known) in done {
            if url.is_some() && !is_known {
                let expected = if self.style == Style::MediaMtx {
                    "nothing, because webhooks for MediaMTX know no such notice"
                } else {
                    "nothing, because webhooks for OvenMediaEngine know no such notice"
                };
                return Err(Invalid::new(key, "***", expected));
            }
        }
        Ok(())
    }
}

/// Writes only scheme, host and port of a URL: webhooks are protected by logins, queries and secret paths.
#[allow(clippy::ref_option, reason = "serde passes the field")]
pub(super) fn without_secrets<S: Serializer>(
    url: &Option<Secret>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let public = |url: &Secret| model::url::public(url.expose());
    url.as_ref().map(public).serialize(to)
}

/// Parses a URL with `http` or `https`, as the HTTP client does.
pub fn http_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    matches!(url.scheme(), "http" | "https").then_some(url)
}

/// The least time between questions about the same client.
const AGAIN_MIN: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_setting_is_named_with_what_is_expected() {
        let of = |toml: &str| {
            let ask: Ask = toml::from_str(toml).unwrap();
            let invalid = ask.validate().err();
            invalid
                .map(|invalid| format!("{invalid:?}"))
                .unwrap_or_default()
        };
        let asks = "url = 'http://127.0.0.1/'\nabout = ['publish']\n";
        for right in ["", "again = '30s'", "secret = 's'", "again = 'off'"] {
            assert_eq!(of(&format!("{asks}{right}")), "", "{right}");
        }
        for (wrong, expected) in [
            ("style = 'srs'\nsecret = 's3cret'", "ovenmediaengine"),
            ("method = 'get'", "nginx-rtmp"),
            ("again = '0s'", "at least 1s"),
            ("remember = '10s'", "play in ask.about"),
            ("again_url = 'host:8000'", "http://127.0.0.1:8000"),
            ("style = 'mediamtx'\ndone_url = 'http://x'", "MediaMTX"),
            (
                "style = 'ovenmediaengine'\nrecord_done_url = 'http://x'",
                "OvenMediaEngine know",
            ),
        ] {
            let said = of(&format!("{asks}{wrong}"));
            assert!(said.contains(expected), "{wrong}: {said}");
            assert!(!said.contains("s3cret"), "{said}");
        }
        let alone = of("play_done_url = 'http://x'");
        assert!(alone.contains("ask.url beside it"), "{alone}");
    }

    #[test]
    fn secrets_in_addresses_are_not_logged() {
        for (url, shown) in [
            ("http://host:8000/s3cret", "http://host:8000/***"),
            ("http://host/ask?key=s3cret", "http://host/***"),
            ("https://amy:s3cret@host/a@b", "https://***"),
            ("http://amy:s3@cret@host", "http://***@host"),
            ("s3cret@host", "***"),
            ("http://amy:s3/cret@host", "http://***"),
        ] {
            let ask = Ask {
                url: Some(url.into()),
                ..Ask::default()
            };
            let logged = serde_json::to_value(&ask).unwrap();
            assert_eq!(logged["url"], shown, "{url}");
        }
    }
}
