//! The names of items.

use model::{StreamKey, VhostName};
use recording::Segment;
use serde::{Deserialize, Serialize};

/// What an item contains. No name leads out of the folder that it is restored to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(try_from = "String", into = "String")]
pub enum Name {
    /// `admin.token`: the token with which the backup was made. Only format 1 has it.
    #[display("admin.token")]
    Token,
    /// `state/0`: a part of the state of the Raft log, in the format of its snapshots.
    #[display("state/{_0}")]
    State(u64),
    /// `files/0/chat/log.txt`: a part of a file that an application has written.
    #[display("files/{part}/{path}")]
    File {
        /// Counts from 0.
        part: u64,
        /// Begins with the name of the application.
        path: String,
    },
    /// `recordings/live/_definst_/a/….flv`: a recording segment, at its path in the folder of recordings.
    #[display("recordings/{_0}/{_1}")]
    Segment(StreamKey, Segment),
}

impl Name {
    /// Whether the item may have keys, passwords or data of users, and so is [sealed](crate::Seal).
    #[must_use]
    pub const fn is_secret(&self) -> bool {
        !matches!(self, Self::Segment(..))
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        name.to_string()
    }
}

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_plain = |part: &str| !["", ".", ".."].contains(&part) && !part.contains('\0');
        let name = parse(&text).filter(|name| name.to_string() == text);
        name.filter(|_| text.split('/').all(is_plain))
            .ok_or("it is no name of an item")
    }
}

fn parse(text: &str) -> Option<Name> {
    Some(match text.split_once('/') {
        None => Name::Token,
        Some(("state", part)) => Name::State(part.parse().ok()?),
        Some(("files", rest)) => {
            let (part, path) = rest.split_once('/')?;
            Name::File {
                part: part.parse().ok()?,
                path: path.to_owned(),
            }
        }
        Some(("recordings", rest)) => {
            let (stream, segment) = rest.rsplit_once('/')?;
            let key = StreamKey::at_path(VhostName::default_vhost(), stream);
            Name::Segment(key.ok()?, segment.parse().ok()?)
        }
        Some(_) => return None,
    })
}
