//! Questions and notices to a back end, in the languages of servers that people have written theirs for.

mod mediamtx;
mod nginx_rtmp;
mod ovenmediaengine;
mod selvage;
mod srs;
#[cfg(test)]
mod tests;
mod text;

use std::net::IpAddr;
use std::time::Duration;

use hmac::{KeyInit, Mac};
use model::url::encode_path;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use url::{Host, Url};

pub use self::nginx_rtmp::form_as_query;
use crate::Verb;

/// The language of a back end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Style {
    /// One JSON object.
    #[default]
    Selvage,
    /// `on_publish`, `on_play`, `on_update` and their `_done` of nginx-rtmp.
    NginxRtmp,
    /// `on_publish`, `on_unpublish`, `on_play` and `on_stop` of SRS.
    Srs,
    /// `authHTTPAddress` of MediaMTX.
    MediaMtx,
    /// `AdmissionWebhooks` of OvenMediaEngine.
    OvenMediaEngine,
}

/// Who wants to do what.
#[derive(Clone, Debug)]
pub struct Question {
    /// Publish or play.
    pub verb: Verb,
    /// The client's number at its server.
    pub client: u64,
    /// A number that is greater in each later question.
    pub epoch: u64,
    /// The client's address.
    pub address: IpAddr,
    /// Its port.
    pub port: u16,
    /// The path of the stream, such as `live/a`.
    pub path: String,
    /// The path that the back end has given the stream instead, once it has.
    pub renamed: Option<String>,
    /// The query behind the stream's name.
    pub query: String,
    /// `rtmp`, `rtmfp`, `srt`, `http` and the like.
    pub protocol: &'static str,
    /// `tcUrl`.
    pub tc_url: String,
    /// `pageUrl`.
    pub page_url: String,
    /// `swfUrl`.
    pub swf_url: String,
    /// `flashVer`.
    pub flash_ver: String,
    /// The file that an HTTP viewer requested below the stream, such as `index.m3u8`. Empty for RTMP and HTTP-FLV.
    pub file: String,
    /// Whether the viewer plays HLS.
    pub is_hls: bool,
    /// The type of a publish: `live`, `record` or `append`.
    pub publish_type: &'static str,
    /// The token of an `Authorization: Bearer` header, or empty.
    pub bearer: String,
    /// User and password of an `Authorization: Basic` header.
    pub login: Option<(String, String)>,
}

/// What a request to the back end is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum About {
    /// The client wants to do it.
    Begin,
    /// The client does it. May it go on?
    Again {
        /// How long it has.
        after: Duration,
        /// The time of its media, in milliseconds.
        media_time: u32,
    },
    /// The client has ended it.
    End,
    /// What was recorded of a publish is complete.
    Recorded,
}

/// The body of a request by POST.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Body {
    /// `Content-Type`.
    pub content_type: &'static str,
    /// The text.
    pub text: String,
}

/// What the back end says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Yes.
    Allowed {
        /// The path of the stream, if the back end gives it another.
        path: Option<String>,
        /// How long the client may do it, from its beginning.
        lasts: Option<Duration>,
    },
    /// No, perhaps with a reason for people.
    Refused {
        /// The reason.
        why: Option<String>,
    },
    /// Neither.
    Unclear {
        /// What an answer looks like.
        expected: &'static str,
    },
}

/// Bytes of a path in an answer.
pub(crate) const PATH_MAX: usize = 1024;

/// Characters of a reason: what FFmpeg shows.
const WHY_MAX: usize = 250;

impl Style {
    /// All of them.
    pub const ALL: [Self; 5] = [
        Self::Selvage,
        Self::NginxRtmp,
        Self::Srs,
        Self::MediaMtx,
        Self::OvenMediaEngine,
    ];

    /// Whether back ends in this language are told when a publish or play ends.
    #[must_use]
    pub const fn has_ends(self) -> bool {
        !matches!(self, Self::MediaMtx)
    }

    /// Whether back ends in this language are told when a recording is complete.
    #[must_use]
    pub const fn has_recordings(self) -> bool {
        matches!(self, Self::Selvage | Self::NginxRtmp | Self::Srs)
    }

    /// Whether back ends in this language check a signature.
    #[must_use]
    pub const fn has_signature(self) -> bool {
        matches!(self, Self::Selvage | Self::OvenMediaEngine)
    }

    /// A question or notice as the back end expects it. `now` is the time since 1970.
    #[must_use]
    pub fn request(self, asked: &Question, about: About, now: Duration) -> Body {
        match self {
            Self::Selvage => selvage::request(asked, about),
            Self::NginxRtmp => nginx_rtmp::request(asked, about),
            Self::Srs => srs::request(asked, about),
            Self::MediaMtx => mediamtx::request(asked),
            Self::OvenMediaEngine => ovenmediaengine::request(asked, about, now),
        }
    }

    /// The header that proves who has sent a body, if back ends in this language know one.
    #[must_use]
    pub fn signature(self, secret: &[u8], body: &Body) -> Option<(&'static str, String)> {
        match self {
            Self::Selvage => Some(selvage::signature(secret, &body.text)),
            Self::OvenMediaEngine => Some(ovenmediaengine::signature(secret, &body.text)),
            Self::NginxRtmp | Self::Srs | Self::MediaMtx => None,
        }
    }

    /// Reads the answer: the status code, the `Location` header, and the body.
    #[must_use]
    pub fn answer(
        self,
        asked: &Question,
        code: u16,
        location: Option<&str>,
        body: &[u8],
    ) -> Answer {
        if code >= 500 {
            let expected = "a status below 500";
            return Answer::Unclear { expected };
        }
        let answer = match self {
            Self::Selvage => selvage::answer(code, body),
            Self::NginxRtmp => nginx_rtmp::answer(asked, code, location),
            Self::Srs => srs::answer(code, body),
            Self::MediaMtx => mediamtx::answer(code),
            Self::OvenMediaEngine => ovenmediaengine::answer(asked, code, body),
        };
        match answer {
            Answer::Allowed {
                path: Some(ref path),
                ..
            } if path.len() > PATH_MAX => Answer::Unclear {
                expected: "a shorter name",
            },
            Answer::Refused { why: Some(why) } => {
                let why: String = why.trim().chars().take(WHY_MAX).collect();
                let why = Some(why).filter(|why| !why.is_empty());
                Answer::Refused { why }
            }
            Answer::Allowed { .. } | Answer::Refused { why: None } | Answer::Unclear { .. } => {
                answer
            }
        }
    }
}

impl Question {
    /// A question of which only this is known.
    #[must_use]
    pub const fn new(verb: Verb, address: IpAddr) -> Self {
        Self {
            verb,
            client: 0,
            epoch: 0,
            address,
            port: 0,
            path: String::new(),
            renamed: None,
            query: String::new(),
            protocol: "",
            tc_url: String::new(),
            page_url: String::new(),
            swf_url: String::new(),
            flash_ver: String::new(),
            file: String::new(),
            is_hls: false,
            publish_type: "live",
            bearer: String::new(),
            login: None,
        }
    }

    /// Equal for clients with the same link on the same page, and for no others: a digest of everything that the
    /// back end is told but the client's number, address and program. It has no secret in it.
    #[must_use]
    pub fn link(&self) -> [u8; 32] {
        let verb = self.verb.to_string();
        let mut digest = Sha256::new();
        digest.update([u8::from(self.is_hls), u8::from(self.login.is_some())]);
        let (user, password) = self.login.clone().unwrap_or_default();
        for part in [
            verb.as_str(),
            &self.path,
            &self.query,
            self.protocol,
            &self.tc_url,
            &self.page_url,
            &self.swf_url,
            &self.file,
            self.publish_type,
            &self.bearer,
            &user,
            &password,
        ] {
            digest.update(part.len().to_be_bytes());
            digest.update(part);
        }
        digest.finalize().into()
    }

    /// Application and name, as players split the path.
    fn split(&self) -> (&str, &str) {
        self.path.rsplit_once('/').unwrap_or((&self.path, ""))
    }

    /// The path of its recording at the HTTP port of every edge.
    fn recording(&self) -> String {
        let path = self.renamed.as_deref().unwrap_or(&self.path);
        format!("/recordings/{}.flv", encode_path(path))
    }

    fn ip(&self) -> String {
        self.address.to_canonical().to_string()
    }

    /// The protocol for styles that say `rtmp` for every transport of RTMP. `hls` is their name for HLS.
    fn protocol_family(&self, hls: &'static str) -> &'static str {
        match self.protocol {
            _ if self.is_hls => hls,
            "http" | "https" => "http",
            "srt" => "srt",
            "webrtc" => "webrtc",
            _ => "rtmp",
        }
    }

    /// Scheme, host and port of `tcUrl`, such as `rtmp://host:1935`. The client chooses `tcUrl`, so nothing in the
    /// result can be read as a path or a query.
    fn server_url(&self) -> String {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let url = Url::parse(&self.tc_url).ok().filter(|url| {
            let has_plain_host = url.host().is_some_and(|host| match host {
                Host::Domain(name) => name.bytes().all(is_plain),
                Host::Ipv4(_) | Host::Ipv6(_) => true,
            });
            has_plain_host && SCHEMES.contains(&url.scheme())
        });
        match url {
            Some(url) => {
                let server = &url[url::Position::BeforeHost..url::Position::AfterPort];
                format!("{}://{server}", url.scheme())
            }
            None => "rtmp://localhost".to_owned(),
        }
    }
}

/// The schemes with which clients reach an edge.
const SCHEMES: [&str; 12] = [
    "rtmp", "rtmps", "rtmpe", "rtmpt", "rtmpts", "rtmpte", "rtmfp", "srt", "http", "https", "ws",
    "wss",
];

impl Answer {
    /// Yes, without more.
    const YES: Self = Self::Allowed {
        path: None,
        lasts: None,
    };

    /// No, without a reason.
    const NO: Self = Self::Refused { why: None };
}

fn json_body(value: &Value) -> Body {
    Body {
        content_type: "application/json",
        text: value.to_string(),
    }
}

/// The MAC of a text.
fn mac<M: KeyInit + Mac>(secret: &[u8], text: &str) -> Vec<u8> {
    let Ok(mut mac) = <M as KeyInit>::new_from_slice(secret) else {
        unreachable!("an HMAC takes keys of every length");
    };
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().to_vec()
}
