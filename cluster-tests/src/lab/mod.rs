//! Real processes on the loopback interface, and third-party programs that use them.
//!
//! | to start | use |
//! |---|---|
//! | one `selvage serve` | [`Server::with_config`], or [`Server::plan`] for flags, files or another release |
//! | origins and edges | [`Cluster::start`], [`Cluster::with_config`] with a configuration, or [`Cluster::plan`] with the admin [`Api`] |
//! | a browser | [`browser`] |
//!
//! Edges, origins and commands get their secrets, and settings for tests, from [`supplied`].

pub mod access;
pub mod api;
pub mod arena;
pub mod bridge;
pub mod browser;
pub mod cache;
pub mod cadence;
pub mod caller;
pub mod camera;
pub mod cluster;
pub mod collector;
pub mod crowd;
pub mod datagrams;
pub mod disk;
pub mod facade;
pub mod failover;
pub mod feed;
pub mod field;
pub mod fixture;
pub mod front;
pub mod gaps;
pub mod http;
pub mod instances;
pub mod jaeger;
pub mod jobs;
pub mod live;
pub mod mediamtx;
pub mod memory_cap;
pub mod minio;
pub mod netstream;
pub mod numbered;
pub mod objects;
pub mod obs;
pub mod origins;
pub mod pages;
pub mod pebble;
pub mod peer;
pub mod playback;
pub mod players;
pub mod playlists;
pub mod ports;
pub mod process;
pub mod raw;
pub mod release;
pub mod repeating;
pub mod rtsp;
pub mod server;
pub mod settings;
pub mod strangers;
pub mod supplied;
pub mod tier;
pub mod until;
pub mod valve;
pub mod weather;
pub mod webcast;
pub mod weight;

pub use api::Api;
pub use arena::Arena;
pub use cadence::Cadence;
pub use cluster::{Cluster, Dev, Plan};
pub use collector::{Collector, Span};
pub use front::Front;
pub use live::{Live, Pace, Viewer};
pub use process::{Finished, Process};
pub use server::{Server, ServerPlan};
pub use settings::Settings;
pub use until::{
    PLAYER, SOON, stays, stays_async, until, until_async, until_costly, until_ok, until_seen,
    until_some,
};
