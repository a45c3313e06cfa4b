//! What an edge decides about streams: which origin carries which stream, what happens when an origin
//! or a publisher is lost, and what viewers are told.
//!
//! ```text
//!  client ──frames──▶ Publisher ──Uplink──▶ link ══▶ origin ══▶ link ──push──▶ Stream ──▶ Output …
//!                       ▲  │                 ▲                   ▲               ▲
//!                       │  ▼                 │ commands          │               │ state
//!  replicated log ◀──▶ Placement ────────────┴───────────────────┴───────────────┘
//! ```
//!
//! * [`Placement`], one per edge, places each publish and each subscription at an origin.
//! * [`Publisher`], one per publish of a client, numbers frames and keeps a replay, so that another
//!   origin can continue the publish.
//! * [`Stream`], one per subscribed stream, keeps a backlog and passes on what arrives to its
//!   [`Output`]s. A shard with RTMP viewers is one output, an HTTP response another.
//! * [`tap`] keeps a stream for a job.
//! * [`route`] computes which origin owns a stream.
//! * [`members`] decides which addresses the edge links to.
//!
//! # Driving the machines
//!
//! `Placement` and `Publisher` are driven in the same way, by one owner each:
//!
//! 1. Call one method that takes an event. `now` never goes backwards.
//! 2. Call `poll_output` until it returns `None`, and carry out each action in order.
//! 3. Sleep until `deadline`, then call `handle_timeout` and go on with 2.
//!
//! A [`Stream`] is shared: links push into it and `Placement` changes its state, each from its own
//! thread. It calls its outputs directly.
//!
//! ```
//! # use std::time::{Duration, Instant};
//! use model::{OriginId, StreamKey, VhostName};
//! use selvage_relay::placement::{Action, Placement, Request, Settings, ToLog};
//! use selvage_relay::{LinkId, PublicationId};
//!
//! # let (now, seconds) = (Instant::now(), Duration::from_secs);
//! let mut placement = Placement::<()>::new(Settings {
//!     linger: seconds(5),
//!     interrupted: seconds(30),
//!     republish: seconds(2),
//!     join: seconds(10),
//! });
//! placement.handle_addresses(1, now);
//! placement.handle_link_up(LinkId(1), OriginId::new("origin-0")?, now);
//! let request = Request {
//!     key: StreamKey::at_path(VhostName::default_vhost(), "live/a")?,
//!     token: bytes::Bytes::new(),
//!     client: [192, 0, 2, 1].into(),
//!     span: None,
//!     record: None,
//!     priority: None,
//!     must_wait: false,
//! };
//! placement.publish(PublicationId(1), request);
//! let mut claims = 0;
//! while let Some(action) = placement.poll_output() {
//!     match action {
//!         // The replicated log decides who may publish the name.
//!         Action::ToLog(ToLog::Claim { .. }) => claims += 1,
//!         Action::ToLog(_) | Action::Reachable(_) | Action::Notice(_) => {}
//!         Action::ToLink { .. } | Action::ToPublisher { .. } | Action::Recording(..) => unreachable!(),
//!     }
//! }
//! assert_eq!(claims, 1);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The crate knows no sockets, no wire format and no telemetry: [`Traces`] names what the shell
//! attaches to streams and frames.

mod deadline;
pub mod limits;
pub mod link;
pub mod logs;
pub mod members;
pub mod overflow;
pub mod placement;
pub mod publication;
pub mod publisher;
pub mod route;
pub mod stream;
pub mod tap;
pub mod telemetry;

pub use deadline::earliest;
pub use link::{LinkId, OnLink, Parting, Reason, Recording, Vacancy};
pub use placement::Placement;
pub use publication::{Health, Priority, PublicationId, Tail, ToPlacement, ToPublisher};
pub use publisher::Publisher;
pub use stream::{Event, Output, OutputId, Reach, Stream, SubscriptionId};
pub use telemetry::Traces;
