//! The kinds of requests that a visit has.

use edge_observe::trace::Source;

/// What a request is for.
#[derive(Clone, Copy)]
pub(crate) enum Wanted<'a> {
    /// A playlist of HLS, with its name.
    Playlist(&'a str),
    /// An HLS segment with this file name. Some browsers send no referrer for segments.
    Segment(&'a str),
    /// A recording as one file, of which a player asks for several ranges.
    File,
    /// An endless response. It is a viewer of its own.
    Stream,
}

impl<'a> Wanted<'a> {
    /// The playlist or segment, or an empty text.
    pub(crate) const fn file(self) -> &'a str {
        match self {
            Self::Playlist(file) | Self::Segment(file) => file,
            Self::File | Self::Stream => "",
        }
    }

    pub(super) const fn source(self) -> Source {
        Source {
            protocol: "http",
            client: None,
            format: Some(match self {
                Self::Playlist(_) | Self::Segment(_) => "hls",
                Self::File => "file",
                Self::Stream => "flv",
            }),
            context: None,
        }
    }
}
