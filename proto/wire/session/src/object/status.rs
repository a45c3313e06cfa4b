//! Status codes of shared objects.

use model::object::ObjectStatus;

/// The level of all codes.
pub const LEVEL: &str = "error";

/// Confirms that a message was delivered. Sent as a status with the request's sequence number
/// in place of the level. An extension, only for clients that number their requests.
pub const SENT: &str = "SharedObject.Sent";

/// The status with which a client asks for every message. A client that may read the object can ask for the messages of the last two
/// minutes, also from before it subscribed. Missed messages arrive after the current slots.
pub const FOLLOW: &str = "SharedObject.Follow";

/// The status that reports a follower's position.
pub const PASSED: &str = "SharedObject.Passed";

/// The status that reports a gap to a follower.
pub const MISSED: &str = "SharedObject.Missed";

/// The status that tells a follower that its edge gets no changes from the cluster.
pub const STALLED: &str = "SharedObject.Stalled";

/// The status that tells a follower that its edge gets changes from the cluster again.
pub const CONTINUED: &str = "SharedObject.Continued";

/// All status codes that a server sends.
pub const ALL: [ObjectStatus; 6] = [
    ObjectStatus::BadPersistence,
    ObjectStatus::NoReadAccess,
    ObjectStatus::NoWriteAccess,
    ObjectStatus::CreationFailed,
    ObjectStatus::Unavailable,
    ObjectStatus::Undecided,
];

/// The code on the wire: `SharedObject.BadPersistence`. The last two are extensions.
#[must_use]
pub const fn code(status: ObjectStatus) -> &'static str {
    match status {
        ObjectStatus::BadPersistence => "SharedObject.BadPersistence",
        ObjectStatus::NoReadAccess => "SharedObject.NoReadAccess",
        ObjectStatus::NoWriteAccess => "SharedObject.NoWriteAccess",
        ObjectStatus::CreationFailed => "SharedObject.ObjectCreationFailed",
        ObjectStatus::Unavailable => "SharedObject.Unavailable",
        ObjectStatus::Undecided => "SharedObject.Undecided",
    }
}

/// Parses a code. Returns `None` if it is none of ours.
#[must_use]
pub fn from_code(text: &str) -> Option<ObjectStatus> {
    ALL.into_iter().find(|status| code(*status) == text)
}
