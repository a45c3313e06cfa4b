//! Why a listener refuses a call.

/// A rejection reason as libsrt numbers it: SRT's own below 1000, those of access control from 1000.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{} (SRT reason {})", self.text(), _0)]
pub struct Reason(pub u32);

macro_rules! reasons {
    ($($name:ident = $code:literal $text:literal,)*) => {
        impl Reason {
            $(#[doc = concat!("\"", $text, "\"")] pub const $name: Self = Self($code);)*

            const fn text(self) -> &'static str {
                match self.0 {
                    $($code => $text,)*
                    _ => "an unknown reason",
                }
            }
        }
    };
}

reasons! {
    SYSTEM = 1 "a system error",
    PEER = 2 "rejected by the application",
    RESOURCE = 3 "no resources",
    ROGUE = 4 "an invalid handshake",
    BACKLOG = 5 "the listener takes no further caller",
    INTERNAL = 6 "an internal error of SRT",
    CLOSING = 7 "the listener is closing",
    VERSION = 8 "the version of SRT is too old",
    WRONG_PASSPHRASE = 10 "wrong passphrase",
    UNSECURE = 11 "only one end has a passphrase",
    MESSAGE_API = 12 "only one end uses stream mode",
    CONGESTION = 13 "only one end uses live mode",
    FILTER = 14 "the packet filter is not supported",
    GROUP = 15 "bonding is not supported",
    CIPHER = 17 "the cipher is not supported",
    BAD_REQUEST = 1400 "bad request",
    UNAUTHORIZED = 1401 "unauthorized",
    OVERLOAD = 1402 "overloaded",
    FORBIDDEN = 1403 "forbidden",
    NOT_FOUND = 1404 "no such stream",
    BAD_MODE = 1405 "the mode is not supported",
    UNACCEPTABLE = 1406 "unacceptable parameters",
    CONFLICT = 1409 "the stream name is in use",
    MEDIA = 1415 "the media type is not supported",
    LOCKED = 1423 "the stream is locked",
    SERVER_ERROR = 1500 "an internal error of the server",
    UNIMPLEMENTED = 1501 "not implemented",
    GATEWAY = 1502 "refused by a server behind the listener",
    UNAVAILABLE = 1503 "the service is unavailable",
}

/// A handshake type from this value is a refusal.
const REFUSALS: u32 = 1000;

impl Reason {
    /// Whether the passphrases of the two ends differ, or only one end has a passphrase.
    #[must_use]
    pub fn is_about_passphrase(self) -> bool {
        self == Self::WRONG_PASSPHRASE || self == Self::UNSECURE
    }

    pub(crate) const fn handshake_type(self) -> u32 {
        self.0.saturating_add(REFUSALS)
    }

    pub(crate) fn of_handshake_type(kind: u32) -> Option<Self> {
        match kind {
            // gosrt sends the reasons of access control without adding the offset.
            1400..1600 => Some(Self(kind)),
            REFUSALS..0x8000_0000 => Some(Self(kind - REFUSALS)),
            _ => None,
        }
    }
}
