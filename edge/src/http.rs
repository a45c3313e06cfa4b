//! What HTTP clients get from an edge: live streams as HTTP-FLV and HLS, recordings, and pages.

mod admission;
mod client;
pub(crate) mod connection;
mod console;
mod flv;
mod hls;
mod page;
mod player_libraries;
mod recordings;
mod refusal;
mod routes;

use model::StreamKey;

pub(crate) use self::console::Console;
pub use self::console::Trials;
pub(crate) use self::hls::Hls;
pub(crate) use self::player_libraries::PlayerLibraries;
pub use self::player_libraries::UnreadableLibrary;
use self::routes::Format;
pub(crate) use self::routes::routes;
use crate::access::Rules;
use crate::cluster::library::Library;
use crate::egress::Readers;
use crate::transport::tunnel::Tunnels;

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
