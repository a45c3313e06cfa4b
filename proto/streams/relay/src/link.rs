//! Links to origins: their numbers, and why a publish or a subscription ends there.

/// One connection to an origin. A link that reconnects gets a new number, so that nothing meant for
/// the old connection reaches the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// A publication or subscription at an origin: the number that this edge gave it on the link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OnLink {
    /// The link.
    pub link: LinkId,
    /// The number on it, unique for the life of the link.
    pub id: u32,
}

/// How a publish leaves an origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parting {
    /// Its publisher ended it.
    Ended,
    /// Its publisher was lost and may return.
    Lost,
    /// It continues at another origin, or under another epoch.
    Moved,
}

/// Why a subscription delivers no frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vacancy {
    /// The stream is not published at this origin yet.
    Waiting,
    /// The publisher ended the stream.
    Unpublished,
    /// The publisher or its edge was lost, and may return.
    Lost,
    /// The publish continues at another origin.
    Moved,
    /// The origin refuses the subscription.
    Refused,
}

/// Whether an origin records a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recording {
    /// It does.
    On,
    /// Recording is turned off.
    Off,
    /// There is no space.
    Full,
    /// The disk fails, or is too slow.
    Failed,
}

/// Why an origin refuses or ends a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Another publisher holds the name.
    InUse,
    /// A later publish of the name has taken over.
    Superseded,
    /// The origin holds as many streams as it may.
    Limit,
    /// The origin shuts down.
    Draining,
    /// The origin cannot read the request.
    Invalid,
    /// The origin gave no reason that is known here.
    Unspecified,
}
