//! Access: who may connect, publish, play, read and write, and delete recordings.
//!
//! Every request, by any protocol, passes the [`gate`], which returns the grant that opens a stream, a recording or
//! shared objects. The rules are one of its steps.
//!
//! A [`Policy`] is asked once for each request of a client. What no rule is about is allowed, or only to clients on this
//! machine ([`Policy::local_only`]). Otherwise one rule, token or [issued key](issued) must allow it, with all of its
//! conditions. Nothing is denied but by [`Policy::refuse`], and on the paths that keys have [closed](closed_paths).
//!
//! ```
//! use selvage_access::{Client, Key, Policy, Rule, Verb};
//!
//! let policy = Policy {
//!     rules: vec![Rule {
//!         may: vec![Verb::Publish],
//!         keys: vec![Key::new("k-7Qm")],
//!         name: Some("live/amy".to_owned()),
//!         ..Rule::default()
//!     }],
//!     ..Policy::default()
//! };
//! let client = Client::at([192, 0, 2, 1].into());
//! // The stream key of an encoder becomes the public name.
//! assert_eq!(policy.decide(Verb::Publish, "live/k-7Qm", &client), Ok(Some("live/amy")));
//! assert!(policy.decide(Verb::Publish, "live/amy", &client).is_err());
//! assert_eq!(policy.decide(Verb::Play, "live/amy", &client), Ok(None));
//! ```

pub mod ask;
pub mod channel;
pub mod closed_paths;
pub mod closure;
pub mod coding;
mod deletion;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod gate;
pub mod issued;
mod key;
pub mod login;
mod network;
pub mod operations;
mod page;
pub mod pass;
mod pattern;
mod peer;
mod policy;
mod rates;
pub mod spelling;
pub mod srt;
mod token;

pub use deletion::Deletion;
pub use key::{Key, keys_in};
pub use network::Network;
pub use page::Page;
pub use pattern::Pattern;
pub use peer::{Forwarding, Peer};
pub use policy::{AT_ONCE_MAX, AtOnce, Client, OperationLimits, Policy, Refused, Rule, Verb};
pub use rates::Rates;
pub use token::{MEMBER_PREFIX, Token, TokenFault};
