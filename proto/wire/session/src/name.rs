//! Stream names as clients write them: `mp4:dir/clip.f4v?token=1`.

use model::{AppInstance, InstanceName, NameError, StreamKey};

/// The file type that a name's prefix stands for. Live streams have none. The prefix is never
/// part of the stream's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FileType {
    /// No prefix, or `flv:`.
    #[default]
    Flv,
    /// `mp4:`; the name keeps its extension.
    Mp4,
    /// `mp3:`.
    Mp3,
    /// `id3:`, the tags of an MP3 file.
    Id3,
    /// `raw:`, segments in a folder.
    Raw,
}

/// The stream that a client publishes or plays.
///
/// Clients split `rtmp://host/live/room1/a?key=k` into application and name at different
/// places, and may send the whole path as the application. All of them mean the same stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The file type of the prefix.
    pub file: FileType,
    /// The stream's key.
    pub key: StreamKey,
    /// The query strings of the name and of the connection, in this order, joined by `&`.
    pub query: String,
}

impl Address {
    /// Resolves the name `text` of a client that is connected to `at`. `query` is the query
    /// string of the connection.
    ///
    /// # Errors
    /// The path is invalid.
    pub fn resolve(at: &AppInstance, query: &str, text: &str) -> Result<Self, NameError> {
        let (name, own) = split(text);
        let whole = if at.instance == InstanceName::default_instance() {
            name.to_owned()
        } else {
            format!("{}/{name}", at.instance)
        };
        let mut file = None;
        let segments: Vec<&str> = whole
            .split('/')
            .map(|segment| match prefix(segment) {
                Some((kind, name)) if file.is_none() => {
                    file = Some(kind);
                    name
                }
                Some(_) | None => segment,
            })
            .collect();
        let path = segments.join("/");
        // FFmpeg and librtmp strip this extension, other encoders send it.
        let path = path.trim_end_matches('/');
        let stem = path.trim_end_matches(".flv");
        let path = if stem.is_empty() || stem.ends_with('/') {
            path
        } else {
            stem
        };
        let key = StreamKey::at_path(at.vhost.clone(), &format!("{}/{path}", at.app))?;
        let joint = if own.is_empty() || query.is_empty() {
            ""
        } else {
            "&"
        };
        Ok(Self {
            file: file.unwrap_or_default(),
            key,
            query: format!("{own}{joint}{query}"),
        })
    }
}

/// The name without its query string, which often contains a secret. Safe for logs and
/// statuses.
pub(crate) fn shown(text: &str) -> &str {
    split(text).0
}

/// Splits path and query string. Surrounding white space is removed, because keys are pasted by
/// hand.
fn split(text: &str) -> (&str, &str) {
    let (path, query) = model::url::split_query(text);
    (path.trim(), query.trim())
}

/// Splits a file type's prefix from a path segment.
fn prefix(segment: &str) -> Option<(FileType, &str)> {
    const PREFIXES: [(&str, FileType); 5] = [
        ("flv:", FileType::Flv),
        ("mp4:", FileType::Mp4),
        ("mp3:", FileType::Mp3),
        ("id3:", FileType::Id3),
        ("raw:", FileType::Raw),
    ];
    PREFIXES
        .iter()
        .find_map(|(prefix, file)| Some((*file, segment.strip_prefix(prefix)?)))
}

#[cfg(test)]
mod tests {
    use model::{StreamName, VhostName};

    use super::*;

    fn at(path: &str) -> AppInstance {
        AppInstance::at_path(VhostName::default_vhost(), path).unwrap()
    }

    fn key(app: &str, text: &str) -> Result<String, NameError> {
        Address::resolve(&at(app), "", text).map(|address| address.key.to_string())
    }

    #[test]
    fn an_address_is_one_stream_for_every_split() {
        for (app, text) in [
            ("live", "room1/a"),
            ("live/room1", "a"),
            ("live/room1/a", ""),
            ("live/room1/a", "?key=k"),
            ("live/_definst_", "room1/a"),
            ("live", "_definst_/room1/a"),
            ("live", "/room1//a/"),
            ("live/", " room1/a\n"),
            ("live", "flv:room1/a"),
            ("live/room1", "mp4:a"),
            ("live/mp4:room1", "a"),
            ("live/room1", "a.flv"),
            ("live/room1/a.flv", ""),
        ] {
            assert_eq!(key(app, text).unwrap(), "live/room1/a", "{app} {text}");
        }
        for (app, text) in [("live", "a"), ("live/a", ""), ("live/_definst_", "a?b/c")] {
            assert_eq!(key(app, text).unwrap(), "live/_definst_/a", "{app} {text}");
        }
    }

    #[test]
    fn a_prefix_is_never_part_of_the_name() {
        let of = |text: &str| {
            let address = Address::resolve(&at("live"), "", text).unwrap();
            (address.file, address.key.name.to_string())
        };
        assert_eq!(of("a"), (FileType::Flv, "a".into()));
        assert_eq!(of("flv:a"), (FileType::Flv, "a".into()));
        assert_eq!(of("mp4:clip.f4v"), (FileType::Mp4, "clip.f4v".into()));
        assert_eq!(of("mp3:song"), (FileType::Mp3, "song".into()));
        assert_eq!(of("id3:song"), (FileType::Id3, "song".into()));
        assert_eq!(of("raw:a"), (FileType::Raw, "a".into()));
        // Only one prefix, and only these.
        assert_eq!(of("mp4:mp3:a").1, "mp3:a");
        assert_eq!(of("ogg:a").1, "ogg:a");
        // An ending is no name.
        assert_eq!(of(".flv").1, ".flv");
    }

    #[test]
    fn the_query_may_stand_at_either_part() {
        let query = |connection: &str, text: &str| {
            let address = Address::resolve(&at("live"), connection, text).unwrap();
            address.query
        };
        assert_eq!(query("", "a"), "");
        assert_eq!(query("", "a?k=v?w"), "k=v?w");
        assert_eq!(query("k=v", "a"), "k=v");
        // What is said closer to the name comes first, and the first counts.
        assert_eq!(query("k=v", "a?k=w"), "k=w&k=v");
        assert_eq!(shown("mp4:a?secret"), "mp4:a");
    }

    #[test]
    fn a_bad_name_is_refused() {
        for none in ["", "?a=b", "mp4:", "/"] {
            assert_eq!(key("live", none), Err(NameError::Empty), "{none}");
        }
        assert_eq!(
            key("live", "mp4:../../etc/passwd"),
            Err(NameError::BadSegment)
        );
        assert_eq!(key("live", "a\0"), Err(NameError::BadCharacter('\0')));
        let long = "x".repeat(StreamName::MAX_LEN + 1);
        assert!(matches!(key("live", &long), Err(NameError::TooLong { .. })));
    }
}
