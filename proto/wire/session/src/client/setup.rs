//! The arguments of `connect`.

use std::time::Duration;

use amf::Value;
use model::SessionId;

use crate::event::ObjectEncoding;

/// Settings of a client session.
///
/// The defaults are those of an enhanced-RTMP player that decodes every codec: Adobe's servers
/// withhold codecs that a client did not announce.
#[derive(Clone, Debug, PartialEq)]
pub struct Setup {
    /// The application, its instance and its query: `live/room1?token=x`.
    pub app: String,
    /// The address up to the instance: `rtmp://host:1935/live/room1?token=x`.
    pub tc_url: String,
    /// `flashVer`. Servers distinguish publishers and players by it.
    pub flash_ver: String,
    /// `swfUrl`; omitted if empty.
    pub swf_url: String,
    /// `pageUrl`; omitted if empty.
    pub page_url: String,
    /// `type`; encoders send `nonprivate`. Omitted if empty.
    pub kind: String,
    /// The AMF version that the client understands.
    pub encoding: ObjectEncoding,
    /// `fourCcList` of enhanced RTMP. If empty, no enhanced-RTMP capabilities are sent.
    pub four_cc: Vec<String>,
    /// What the client does with those codecs: bit 0 decode, 1 encode, 2 forward.
    pub four_cc_use: u8,
    /// `capsEx` of enhanced RTMP: bit 0 reconnect, 1 multitrack, 2 ModEx, 3 nanosecond offset.
    pub caps_ex: u8,
    /// Further properties of the command object. They replace ours of the same name.
    pub extra: Vec<(String, Value)>,
    /// The arguments after the command object, `onConnect(client, a, b, ...)`.
    pub args: Vec<Value>,
    /// How long the server may take to respond to `connect`.
    pub patience: Duration,
    /// Whether to call `_checkbw` after the server's `onBWDone`, as librtmp does.
    pub check_bandwidth: bool,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            app: String::new(),
            tc_url: String::new(),
            flash_ver: "LNX 32,0,0,465".to_owned(),
            swf_url: String::new(),
            page_url: String::new(),
            kind: String::new(),
            encoding: ObjectEncoding::Amf0,
            four_cc: FOUR_CC.iter().map(|&name| name.to_owned()).collect(),
            four_cc_use: DECODE | FORWARD,
            caps_ex: MULTITRACK | MOD_EX,
            extra: Vec::new(),
            args: Vec::new(),
            patience: Duration::from_secs(10),
            check_bandwidth: false,
        }
    }
}

/// The codecs of enhanced RTMP v2; `*` stands for future ones.
const FOUR_CC: [&str; 12] = [
    "*", "av01", "vp09", "vp08", "hvc1", "avc1", "ac-3", "ec-3", "Opus", ".mp3", "fLaC", "mp4a",
];
const DECODE: u8 = 1;
const FORWARD: u8 = 4;
/// `capsEx`: supports ReconnectRequest.
pub const RECONNECT: u8 = 1;
/// `capsEx`: supports multitrack messages.
pub const MULTITRACK: u8 = 2;
/// `capsEx`: supports ModEx.
pub const MOD_EX: u8 = 4;

impl Setup {
    /// Settings for this application at this address, with defaults for everything else.
    #[must_use]
    pub fn new(app: impl Into<String>, tc_url: impl Into<String>) -> Self {
        Self {
            app: app.into(),
            tc_url: tc_url.into(),
            ..Self::default()
        }
    }

    /// Settings of an encoder. It encodes instead of decoding, and identifies as FMLE, because
    /// servers offer `releaseStream` and `FCPublish` only to that name.
    #[must_use]
    pub fn publisher(app: impl Into<String>, tc_url: impl Into<String>) -> Self {
        Self {
            flash_ver: "FMLE/3.0 (compatible; FMSc/1.0)".to_owned(),
            kind: "nonprivate".to_owned(),
            four_cc_use: 2,
            ..Self::new(app, tc_url)
        }
    }

    /// Announces the session that this connection shares with others, in the first argument
    /// after the command object. Only our servers use it.
    #[must_use]
    pub fn identify(mut self, session: SessionId) -> Self {
        let identity = Value::object([("selvageSession", Value::from(session.to_string()))]);
        self.args.insert(0, identity);
        self
    }

    /// The command object, in the order of Flash Player.
    pub(super) fn command_object(&self) -> Value {
        let mut pairs: Vec<(String, Value)> = vec![("app".to_owned(), self.app.as_str().into())];
        let mut put = |key: &str, value: Value| pairs.push((key.to_owned(), value));
        if !self.kind.is_empty() {
            put("type", self.kind.as_str().into());
        }
        put("flashVer", self.flash_ver.as_str().into());
        if !self.swf_url.is_empty() {
            put("swfUrl", self.swf_url.as_str().into());
        }
        put("tcUrl", self.tc_url.as_str().into());
        put("fpad", false.into());
        // 239 and the two codec sets are the values of Flash Player 32: every codec it ever
        // had.
        put("capabilities", 239.0.into());
        put("audioCodecs", 3575.0.into());
        put("videoCodecs", 252.0.into());
        put("videoFunction", 1.0.into());
        if !self.page_url.is_empty() {
            put("pageUrl", self.page_url.as_str().into());
        }
        put("objectEncoding", self.encoding.number().into());
        if !self.four_cc.is_empty() {
            put(
                "fourCcList",
                Value::array(self.four_cc.iter().map(|name| name.as_str().into())),
            );
            let masks = || Value::object([("*", Value::from(f64::from(self.four_cc_use)))]);
            put("videoFourCcInfoMap", masks());
            put("audioFourCcInfoMap", masks());
            put("capsEx", f64::from(self.caps_ex).into());
        }
        for (key, value) in &self.extra {
            match pairs.iter_mut().find(|(known, _)| known == key) {
                Some((_, known)) => *known = value.clone(),
                None => pairs.push((key.clone(), value.clone())),
            }
        }
        Value::object(pairs)
    }
}
