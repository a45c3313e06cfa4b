//! The names of a chat's shared objects. They have a virtual host of their own, which no client or script can name.

use access::channel::ChannelName;
use model::{AppInstance, InstanceName, ObjectKey, ObjectName, VhostName};

const VHOST: &str = "selvage.chat";

/// Names the chat of one broadcast.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChatId {
    /// The channel.
    pub channel: ChannelName,
    /// The broadcast's ID.
    pub broadcast: u64,
    /// The broadcast's tag.
    pub tag: u64,
}

/// One of a chat's shared objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// One slot for each line. The names sort by time.
    Lines,
    /// The questions, the counts, and the voters of the open poll.
    Polls,
    /// The slow mode, mutes and bans. All broadcasts of a channel share this object.
    Rules,
}

/// What a shared object belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The object has a channel's rules.
    Channel(ChannelName),
    /// The object has lines or polls.
    Chat(ChatId),
}

impl Part {
    /// All parts.
    pub const ALL: [Self; 3] = [Self::Lines, Self::Polls, Self::Rules];

    const fn name(self) -> &'static str {
        match self {
            Self::Lines => "lines",
            Self::Polls => "polls",
            Self::Rules => "rules",
        }
    }

    /// The part that an object of a chat is.
    #[must_use]
    pub fn of(name: &ObjectName) -> Option<Self> {
        (Self::ALL.into_iter()).find(|it| name.as_str().ends_with(it.name()))
    }
}

impl ChatId {
    /// `CHANNEL/BROADCAST-TAG`: the folder of the chat's pages, and the key of the row that lists them.
    #[must_use]
    pub fn path(&self) -> String {
        format!("{}/{}-{}", self.channel, self.broadcast, self.tag)
    }

    /// The inverse of [`path`](Self::path).
    #[must_use]
    pub fn at_path(path: &str) -> Option<Self> {
        let (channel, numbers) = path.split_once('/')?;
        let (broadcast, tag) = numbers.split_once('-')?;
        Some(Self {
            channel: channel.parse().ok()?,
            broadcast: broadcast.parse().ok()?,
            tag: tag.parse().ok()?,
        })
    }

    /// The shared object of a part.
    #[must_use]
    pub fn key(&self, part: Part) -> ObjectKey {
        let name = match part {
            Part::Rules => part.name().to_owned(),
            Part::Lines | Part::Polls => format!("{}/{}/{}", self.broadcast, self.tag, part.name()),
        };
        let names = (
            VhostName::new(VHOST),
            InstanceName::new(self.channel.as_str()),
            ObjectName::new(&name),
        );
        let (Ok(vhost), Ok(instance), Ok(name)) = names else {
            unreachable!("a channel's name and numbers are valid names")
        };
        let at = AppInstance {
            vhost,
            instance,
            ..self.channel.stream().at
        };
        ObjectKey { name, at }
    }
}

impl Owner {
    /// `None` for an object that is not a chat's.
    #[must_use]
    pub fn of(key: &ObjectKey) -> Option<Self> {
        let at = Some(&key.at).filter(|it| it.vhost.as_str() == VHOST)?;
        let channel = at.instance.as_str().parse().ok()?;
        if Part::of(&key.name)? == Part::Rules {
            return Some(Self::Channel(channel));
        }
        let mut numbers = key.name.as_str().split('/').map(str::parse);
        Some(Self::Chat(ChatId {
            channel,
            broadcast: numbers.next()?.ok()?,
            tag: numbers.next()?.ok()?,
        }))
    }
}
