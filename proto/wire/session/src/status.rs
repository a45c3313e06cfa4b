//! All status codes that a server sends, with their levels and texts.
//!
//! The texts are those of Flash Media Server, because some clients parse them. `{}` stands for
//! the stream's name.

use amf::Value;

use crate::limits::ECHO_MAX;

/// The severity of a status: `info.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Normal operation.
    Status,
    /// A problem that does not end the operation.
    Warning,
    /// A refusal or a failure.
    Error,
}

impl Level {
    /// The value on the wire.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

/// Declares the codes and their table.
macro_rules! table {
    ($($(#[$doc:meta])* $name:ident $level:ident $code:literal $text:literal;)*) => {
        /// A status code: `info.code`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $($(#[$doc])* $name,)*
        }

        impl Code {
            /// All codes.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// The value on the wire: `NetStream.Play.Start`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $code,)* }
            }

            /// The level.
            #[must_use]
            pub const fn level(self) -> Level {
                match self { $(Self::$name => Level::$level,)* }
            }

            /// The text; `{}` stands for a name.
            const fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }
        }
    };
}

table! {
    /// `connect` is accepted.
    ConnectSuccess Status "NetConnection.Connect.Success" "Connection succeeded.";
    /// `connect` is refused, or redirected.
    ConnectRejected Error "NetConnection.Connect.Rejected" "[ Server.Reject ] : ({}).";
    /// `connect` names an unknown application.
    ConnectInvalidApp Error "NetConnection.Connect.InvalidApp"
        "[ Server.Reject ] : (_defaultRoot_, _defaultVHost_) : Application ({}) is not defined.";
    /// `connect` failed.
    ConnectFailed Error "NetConnection.Connect.Failed" "Connection failed.";
    /// The server closes the connection.
    ConnectClosed Status "NetConnection.Connect.Closed" "Connection closed.";
    /// The application is being unloaded.
    ConnectAppShutdown Error "NetConnection.Connect.AppShutdown"
        "The application has been shut down.";
    /// Enhanced RTMP v2: asks the client to reconnect.
    ConnectReconnectRequest Status "NetConnection.Connect.ReconnectRequest"
        "The server asks the client to reconnect.";
    /// A remote call failed.
    CallFailed Error "NetConnection.Call.Failed" "Method not found ({}).";
    /// A publish is accepted.
    PublishStart Status "NetStream.Publish.Start" "{} is now published.";
    /// A publish is refused.
    PublishBadName Error "NetStream.Publish.BadName" "{} is not available for publishing.";
    /// A publish ended.
    UnpublishSuccess Status "NetStream.Unpublish.Success" "{} is now unpublished.";
    /// The publish is accepted, but not recorded. A warning, because encoders stop publishing
    /// on an error.
    RecordNoAccess Warning "NetStream.Record.NoAccess"
        "{} is live, and is not recorded: this server does not record.";
    /// The publish is being recorded.
    RecordStart Status "NetStream.Record.Start" "Recording {}.";
    /// The recording is complete, or interrupted.
    RecordStop Status "NetStream.Record.Stop" "Stopped recording {}.";
    /// The recording is interrupted: there is no space. A warning, too.
    RecordQuotaExceeded Warning "NetStream.Record.DiskQuotaExceeded"
        "{} is live, and is not recorded: the server has no space left.";
    /// The recording is interrupted: the disk fails. A warning, too.
    RecordFailed Warning "NetStream.Record.Failed"
        "{} is live, and is not recorded: the server cannot write.";
    /// The playlist was emptied.
    PlayReset Status "NetStream.Play.Reset" "Playing and resetting {}.";
    /// A play is accepted.
    PlayStart Status "NetStream.Play.Start" "Started playing {}.";
    /// A play ended.
    PlayStop Status "NetStream.Play.Stop" "Stopped playing {}.";
    /// The stream does not exist.
    PlayStreamNotFound Error "NetStream.Play.StreamNotFound"
        "Failed to play {}; stream not found.";
    /// A play is refused.
    PlayFailed Error "NetStream.Play.Failed" "Failed to play {}.";
    /// The player is too slow, and frames were skipped.
    PlayInsufficientBandwidth Warning "NetStream.Play.InsufficientBW"
        "Insufficient bandwidth for {}.";
    /// A publisher has started.
    PlayPublishNotify Status "NetStream.Play.PublishNotify" "{} is now published.";
    /// The publisher has stopped.
    PlayUnpublishNotify Status "NetStream.Play.UnpublishNotify" "{} is now unpublished.";
    /// `play2` is accepted.
    PlayTransition Status "NetStream.Play.Transition" "Transition to {}.";
    /// The transition of `play2` is complete (`onPlayStatus`).
    PlayTransitionComplete Status "NetStream.Play.TransitionComplete" "Transition to {} done.";
    /// The requested part has been played (`onPlayStatus`).
    PlayComplete Status "NetStream.Play.Complete" "Playing of {} is complete.";
    /// The next recording of a playlist begins (`onPlayStatus`).
    PlaySwitch Status "NetStream.Play.Switch" "Switching to {}.";
    /// A player paused.
    PauseNotify Status "NetStream.Pause.Notify" "Pausing {}.";
    /// A player resumed.
    UnpauseNotify Status "NetStream.Unpause.Notify" "Unpausing {}.";
    /// A player continues at another position.
    SeekNotify Status "NetStream.Seek.Notify" "Seeking {}.";
    /// Seeking is not supported.
    SeekFailed Error "NetStream.Seek.Failed" "Failed to seek {}; the stream is live.";
    /// The requested time is invalid.
    SeekInvalidTime Error "NetStream.Seek.InvalidTime" "Invalid time to seek to in {}.";
    /// An argument is invalid.
    InvalidArgument Error "NetStream.InvalidArg" "Invalid argument to {}.";
    /// The stream failed, or the message stream does not exist.
    Failed Error "NetStream.Failed" "{} failed.";
}

impl Code {
    /// The text for a stream's name.
    #[must_use]
    pub fn description(self, name: &str) -> String {
        self.text().replace("{}", cut(name))
    }
}

/// A status to be sent.
#[derive(Clone, Debug, PartialEq)]
pub struct Status {
    code: Code,
    level: Level,
    description: String,
    details: Option<String>,
    more: Vec<(&'static str, Value)>,
}

impl Status {
    /// A status of the connection.
    #[must_use]
    pub fn connection(code: Code) -> Self {
        Self {
            code,
            level: code.level(),
            description: code.description(""),
            details: None,
            more: Vec::new(),
        }
    }

    /// A status of the stream with this name.
    #[must_use]
    pub fn stream(code: Code, name: &str) -> Self {
        Self {
            code,
            level: code.level(),
            description: code.description(name),
            details: Some(cut(name).to_owned()),
            more: Vec::new(),
        }
    }

    /// Replaces the text.
    #[must_use]
    pub fn describe(mut self, description: impl Into<String>) -> Self {
        self.description = description.into();
        self
    }

    /// Sets the level to `error`: encoders show only errors to their users.
    #[must_use]
    pub const fn as_error(mut self) -> Self {
        self.level = Level::Error;
        self
    }

    /// Adds a property.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl Into<Value>) -> Self {
        self.more.push((key, value.into()));
        self
    }

    /// A copy without the added properties.
    pub(crate) fn plain(&self) -> Self {
        Self {
            more: Vec::new(),
            ..self.clone()
        }
    }

    /// Builds the info object. The status of a stream also has its name (`details`) and the
    /// client's id (`clientid`), as in Flash Media Server.
    #[must_use]
    pub fn info(self, client_id: &str) -> Value {
        let mut pairs = vec![
            ("level", Value::from(self.level.as_str())),
            ("code", Value::from(self.code.as_str())),
            ("description", Value::from(self.description)),
        ];
        if let Some(details) = self.details {
            pairs.push(("details", Value::from(details)));
            pairs.push(("clientid", Value::from(client_id)));
        }
        pairs.extend(self.more);
        Value::object(pairs)
    }
}

/// Truncates a peer's text to [`ECHO_MAX`] bytes, between characters.
pub(crate) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(ECHO_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_is_unique() {
        let texts: std::collections::BTreeSet<_> =
            Code::ALL.iter().map(|code| code.as_str()).collect();
        assert_eq!(texts.len(), Code::ALL.len());
    }

    #[test]
    fn a_stream_status_names_the_stream_and_the_client() {
        let info = Status::stream(Code::PublishStart, "a").info("oAAGAAAA");
        let keys: Vec<&str> = info.pairs().unwrap().iter().map(|(k, _)| &**k).collect();
        assert_eq!(
            keys,
            ["level", "code", "description", "details", "clientid"]
        );
        assert_eq!(info.get("description"), Some(&"a is now published.".into()));
    }

    #[test]
    fn a_long_name_is_truncated_between_characters() {
        let name = "ж".repeat(1000);
        let text = Code::PlayStart.description(&name);
        assert!(text.len() < ECHO_MAX + 30, "{} bytes", text.len());
        // A name with braces is a name.
        assert_eq!(Code::PlayStart.description("{}"), "Started playing {}.");
    }
}
