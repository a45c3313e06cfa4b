//! The common base of all processes: configuration, telemetry, TLS, health, shutdown, links.
//!
//! This crate knows no media protocol. Edges and origins start, listen, report and stop in the same
//! way, with the modules below.
//!
//! # The life of a process
//!
//! ```text
//!   config::Sources ──load──> Loaded<Config>          file < environment < flags
//!        │                                             (wrong: one line that names the key; exit 64)
//!   telemetry::init ──────────> Guard                  logs to stderr, traces by OTLP
//!        │
//!   Drain ── shutdown::on_signals                      1st SIGTERM drains, 2nd ends at once
//!        │
//!   Health ── announce::listening                      /livez /readyz /startupz /metrics
//!        │
//!   link::Listener ── incoming ── link::server         gRPC for the other role
//!   resolve::follow ── origins::Client                 …and to it
//!        │
//!   drain.draining() ── the role ends its work ── guard.shutdown()
//! ```
//!
//! # The modules
//!
//! | module | content |
//! |---|---|
//! | [`config`] | values in layers, each with its source |
//! | [`reload`] | following the configuration file while the node runs |
//! | [`telemetry`] | logs, traces, and the context passed between processes |
//! | [`tls`] | certificates that are replaced at run time |
//! | [`certificate`] | a self-signed certificate for development, kept on disk |
//! | [`admin`] | the settings and tokens of the interface for operators |
//! | [`secrets`] | the link secret and the admin token, where the configuration names none |
//! | [`health`] | health for orchestrators |
//! | [`http`] | the HTTP server and the HTTP client |
//! | [`problems`](mod@problems) | the problems and events of this node |
//! | [`check`] | trying folders and ports for `--check` |
//! | [`metrics`] | metrics for Prometheus |
//! | [`moderation`] | fewer wake-ups of threads that pass on many frames |
//! | [`process`] | runtime, telemetry and exit code around a role |
//! | [`task`] | starting tasks, with little generic code |
//! | [`budget`](mod@budget) | the memory that clients may cause |
//! | [`descriptors`] | the limit of open files, and its division |
//! | [`shutdown`] | draining, and the count of the remaining work |
//! | [`link`] | gRPC connections over TCP, TLS, Unix sockets and memory, and how they are re-established |
//! | [`origins`] | the client for calls to origins, which knows the silent ones |
//! | [`failure`] | errors that are only printed |
//! | [`resolve`] | the addresses of the origins |
//! | [`address`] | the address of a listener for other machines |
//! | [`announce`] | the lines on standard output |
//! | [`random`] | numbers that differ from process to process |
//! | [`rate`] | counters that log once a second |
//! | [`limits`] | limits, each with its reason |
//!
//! # A server in full
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use node::health::Health;
//! use node::link::{self, Listener};
//! use node::shutdown::Drain;
//! use node::{announce, telemetry};
//!
//! let drain = Drain::new();
//! let health = Health::new(drain.clone());
//! let probes = node::http::Server::bind(([127, 0, 0, 1], 0).into(), health.router()).await?;
//! announce::listening("origin-0", "http", probes.addr());
//! let probing = tokio::spawn(probes.run(std::future::pending()));
//!
//! let settings = link::Settings::default();
//! let listener = Listener::tcp(([127, 0, 0, 1], 0).into()).await?;
//! announce::listening("origin-0", "fabric", &listener);
//! let serving = link::server(&settings)
//!     .layer(telemetry::Extract)
//!     .add_routes(tonic::service::Routes::default()) // .add_service(MediaServer::new(..))
//!     .serve_with_incoming_shutdown(listener.incoming(), drain.draining());
//! health.started();
//!
//! # drain.start(); // The first SIGTERM does this, by way of `shutdown::on_signals`.
//! serving.await?;
//! probing.abort();
//! # Ok(()) }
//! ```

pub mod address;
pub mod admin;
pub mod announce;
pub mod arguments;
pub mod budget;
pub mod certificate;
pub mod check;
pub mod clock;
pub mod config;
pub mod descriptors;
pub mod failure;
pub mod health;
pub mod http;
pub mod limits;
pub mod link;
mod log_limit;
pub mod metrics;
pub mod moderation;
pub mod origins;
mod pem;
pub mod private;
pub mod problems;
pub mod process;
pub mod random;
pub mod rate;
pub mod reload;
pub mod resolve;
pub mod secrets;
pub mod shutdown;
pub mod task;
pub mod telemetry;
pub mod text;
pub mod tls;
