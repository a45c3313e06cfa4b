//! Outputs besides RTMP and RTMFP viewers. Each is one module here.
//!
//! An output reads a stream with a [`Reader`](reader::Reader), in a task of its own. It does not depend on the
//! publisher or on the origin that carries the stream. One that needs every event implements [`relay::Output`] and subscribes
//! with [`streams::Handle::subscribe`](crate::streams::Handle::subscribe), as [`crate::viewers`] does.

mod admission;
mod client;
mod console;
mod flv;
mod hls;
mod http;
mod page;
mod player_libraries;
mod reader;
mod recordings;
mod refusal;
mod run;

use model::StreamKey;

pub(crate) use self::console::Console;
pub use self::console::Trials;
pub(crate) use self::hls::Hls;
use self::http::Format;
pub(crate) use self::http::routes;
pub(crate) use self::player_libraries::PlayerLibraries;
pub use self::player_libraries::UnreadableLibrary;
pub(crate) use self::reader::{Next, Reader, Readers};
use crate::access::Rules;
use crate::library::Library;
use crate::tunnel::Tunnels;

/// What HTTP clients find, whichever port they use. Clones are the same.
#[derive(Clone)]
pub(crate) struct Web {
    pub(crate) access: Rules,
    pub(crate) readers: Readers,
    pub(crate) hls: Hls,
    pub(crate) library: Library,
    pub(crate) tunnels: Tunnels,
    /// If the page at `/` is the console.
    pub(crate) console: Option<Console>,
    pub(crate) player_libraries: PlayerLibraries,
}

impl Web {
    /// How many HTTP clients each stream has.
    pub(crate) fn audience(&self) -> Vec<(StreamKey, usize)> {
        let mut audience = self.readers.audience();
        audience.extend(self.hls.audience());
        audience
    }
}

/// The formats of live streams at the HTTP port.
const FORMATS: &[Format] = &[flv::FORMAT];
