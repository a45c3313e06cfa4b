//! The requests about channels, and their responses. The crate `settings` has the rows.

mod metadata;
pub mod poster;
mod presets;
mod rules;
mod view;

use jobs::{Definition, Kind};
pub use settings::channel::{Changes, ChannelName};
use settings::poster::Slot;

pub(crate) use self::presets::Preset;
pub use self::presets::presets;
pub use self::rules::{Rules, platform_of};
pub use self::view::{View, card, list, show_link};

/// A request about one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelRequest {
    /// Everything about it.
    Get,
    /// What its viewers are shown.
    Card,
    /// Its poster or its picture.
    Image(Slot),
    /// Creates it.
    Create(Changes),
    /// Changes some settings.
    Change(Changes),
    /// Deletes it.
    Delete {
        /// Whether its recording goes, too.
        with_recording: bool,
    },
    /// Replaces its stream key.
    NewKey {
        /// Seconds for which the old key stays valid.
        grace: u64,
    },
    /// Stores the request's body as its poster or its picture.
    SetImage(Slot),
    /// Removes its poster or its picture.
    RemoveImage(Slot),
    /// Issues a share link.
    NewLink {
        /// Whom the link is for, or empty.
        label: String,
        /// How long it is valid.
        seconds: Option<u64>,
        /// The link's holder moderates the chat.
        is_moderator: bool,
    },
    /// Revokes the link with this ID.
    RevokeLink(String),
    /// Issues a key with which an operator watches.
    Preview,
    /// Adds a destination, or sets the camera, the qualities or the fallback.
    SetRule(Box<Definition>),
    /// Removes the destination with this name.
    RemoveDestination(String),
    /// Turns a destination on or off.
    SwitchDestination {
        /// The name of its rule.
        name: String,
        /// The destination gets the channel's broadcasts.
        is_on: bool,
    },
    /// Removes the camera, the qualities or the fallback.
    RemoveRules(Kind),
}

impl ChannelRequest {
    /// Whether it changes nothing.
    #[must_use]
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Get | Self::Card | Self::Image(_))
    }
}

/// The path of a channel's page, with the secret of a link or a preview.
#[must_use]
pub fn page_with(name: &ChannelName, secret: &str) -> String {
    format!("/{}?key={secret}", name.path())
}
