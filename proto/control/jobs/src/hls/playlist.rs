//! Reads playlists (RFC 8216) as players do: unknown tags are ignored, and spaces, missing tags and fractions are tolerated.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quick_m3u8::custom_parsing::tag;
use quick_m3u8::tag::TagValue;

use super::Fault;
use super::limits::{LINE_BYTES_MAX, SEGMENTS_MAX, TARGET_MAX, VARIANTS_MAX};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Playlist {
    Multivariant(Multivariant),
    Media(Media),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Multivariant {
    pub(super) variants: Vec<Variant>,
    pub(super) audio: Vec<Rendition>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Variant {
    pub(super) uri: String,
    pub(super) bandwidth: u64,
    pub(super) size: Option<(u32, u32)>,
    pub(super) codecs: Option<String>,
    pub(super) name: Option<String>,
    pub(super) audio_group: Option<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rendition {
    pub(super) group: Option<String>,
    /// `None` if the audio is in the segments of the variant.
    pub(super) uri: Option<String>,
    pub(super) is_default: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Media {
    /// At least as long as the longest segment.
    pub(super) target: Duration,
    /// The media sequence number of the first segment.
    pub(super) first: u64,
    pub(super) segments: Vec<Segment>,
    pub(super) has_ended: bool,
    pub(super) is_vod: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) duration: Duration,
    pub(super) file: File,
    pub(super) init: Option<Arc<File>>,
    pub(super) is_discontinuous: bool,
    pub(super) is_gap: bool,
}

/// A segment or an init segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct File {
    pub(super) uri: String,
    pub(super) range: Option<Range<u64>>,
    pub(super) key: Option<Arc<Key>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Key {
    Aes128 {
        uri: String,
        iv: Option<u128>,
    },
    /// With the name of the method.
    Unsupported(&'static str),
}

/// Media sequence numbers are reduced to this range, so that sums do not overflow.
const NUMBERS: u64 = 1 << 62;

/// The text after a byte order mark and white space.
pub(super) fn trimmed(body: &[u8]) -> &[u8] {
    let body = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    body.trim_ascii_start()
}

pub(super) fn read(body: &[u8]) -> Result<Playlist, Fault> {
    let invalid = |why: &str| Err(Fault::new("broken", format!("the playlist {why}")));
    if !trimmed(body).starts_with(b"#EXT") {
        return invalid("does not begin with #EXTM3U");
    }
    let mut reader = Reader::default();
    for line in trimmed(body).split(|byte| matches!(byte, b'\n' | b'\r')) {
        let line = String::from_utf8_lossy(line.trim_ascii());
        if line.starts_with('#') {
            // Other tags may be long, such as those with the data of DRM systems.
            if let Some(tag) = tag::parse(&line)
                .ok()
                .filter(|_| line.len() <= LINE_BYTES_MAX)
            {
                let value = tag.parsed.value().map_or(&[][..], |it| it.0);
                reader.tag(tag.parsed.name().trim(), &String::from_utf8_lossy(value));
            }
        } else if line.len() > LINE_BYTES_MAX || reader.media.segments.len() == SEGMENTS_MAX {
            return invalid("has too long a line, or too many segments");
        } else if !line.is_empty() {
            reader.uri(&line);
        }
    }
    let Reader { all, mut media, .. } = reader;
    if !all.variants.is_empty() {
        return Ok(Playlist::Multivariant(all));
    }
    for (segment, number) in media.segments.iter_mut().zip(media.first..) {
        segment.number = number;
        media.target = media.target.max(segment.duration);
    }
    Ok(Playlist::Media(media))
}

#[derive(Default)]
struct Reader {
    all: Multivariant,
    media: Media,
    /// The tags of the next URI.
    variant: Option<Variant>,
    segment: Segment,
    has_duration: bool,
    /// The length of its byte range, and the offset.
    range: Option<(u64, Option<u64>)>,
    key: Option<Arc<Key>>,
    /// `key` is new since the last segment. Tags in a row name the same key for different systems.
    is_new_key: bool,
    init: Option<Arc<File>>,
}

impl Reader {
    fn tag(&mut self, name: &str, value: &str) {
        let value = value.trim();
        let get = |name| attribute(value, name);
        match name {
            "INF" => {
                self.has_duration = true;
                self.segment.duration = seconds(value).unwrap_or(self.media.target);
            }
            "-X-TARGETDURATION" => self.media.target = seconds(value).unwrap_or_default(),
            "-X-MEDIA-SEQUENCE" => self.media.first = integer(value).unwrap_or(0) % NUMBERS,
            "-X-PLAYLIST-TYPE" => self.media.is_vod = value.eq_ignore_ascii_case("VOD"),
            "-X-ENDLIST" => self.media.has_ended = true,
            "-X-DISCONTINUITY" => self.segment.is_discontinuous = true,
            "-X-GAP" => self.segment.is_gap = true,
            "-X-BYTERANGE" => self.range = range(value),
            "-X-KEY" => self.key(value),
            "-X-MAP" => {
                let range = get("BYTERANGE").and_then(|it| range(&it));
                let range = range.map(|(len, offset)| from(offset.unwrap_or(0), len));
                let key = self.key.clone();
                self.init = get("URI").map(|uri| Arc::new(File { uri, range, key }));
            }
            "-X-STREAM-INF" => {
                let size = get("RESOLUTION").and_then(|it| {
                    let (width, height) = it.split_once(['x', 'X'])?;
                    width.parse().ok().zip(height.parse().ok())
                });
                self.variant = Some(Variant {
                    uri: String::new(),
                    bandwidth: get("BANDWIDTH").and_then(|it| integer(&it)).unwrap_or(0),
                    size,
                    codecs: get("CODECS"),
                    name: get("NAME"),
                    audio_group: get("AUDIO"),
                });
            }
            "-X-MEDIA" if self.all.audio.len() < VARIANTS_MAX => {
                let is = |name, value| get(name).is_some_and(|it| it.eq_ignore_ascii_case(value));
                self.all
                    .audio
                    .extend(is("TYPE", "AUDIO").then(|| Rendition {
                        group: get("GROUP-ID"),
                        uri: get("URI"),
                        is_default: is("DEFAULT", "YES"),
                    }));
            }
            _ => {}
        }
    }

    fn key(&mut self, attributes: &str) {
        let get = |name| attribute(attributes, name);
        let is_plain = get("KEYFORMAT").is_none_or(|it| it == "identity");
        let iv = get("IV").and_then(|it| u128::from_str_radix(it.get(2..)?, 16).ok());
        let method = get("METHOD").unwrap_or_default().to_ascii_uppercase();
        let key = match (method.as_str(), get("URI")) {
            ("NONE", _) => None,
            ("AES-128", Some(uri)) if is_plain => Some(Key::Aes128 { uri, iv }),
            ("SAMPLE-AES" | "SAMPLE-AES-CTR", _) => Some(Key::Unsupported("SAMPLE-AES")),
            _ => Some(Key::Unsupported("DRM or an unknown method")),
        };
        let has_usable = self.is_new_key && matches!(self.key.as_deref(), Some(Key::Aes128 { .. }));
        if is_plain || !has_usable {
            (self.key, self.is_new_key) = (key.map(Arc::new), true);
        }
    }

    fn uri(&mut self, uri: &str) {
        if let Some(variant) = self.variant.take() {
            let uri = uri.to_owned();
            let has_room = self.all.variants.len() < VARIANTS_MAX;
            (self.all.variants).extend(has_room.then_some(Variant { uri, ..variant }));
        } else if std::mem::take(&mut self.has_duration) {
            let before = self.media.segments.last().map(|it| &it.file);
            let end = before.and_then(|it| it.range.as_ref().filter(|_| it.uri == uri));
            let end = end.map_or(0, |range| range.end);
            let range = self.range.take();
            let segment = Segment {
                file: File {
                    uri: uri.to_owned(),
                    range: range.map(|(len, offset)| from(offset.unwrap_or(end), len)),
                    key: self.key.clone(),
                },
                init: self.init.clone(),
                ..std::mem::take(&mut self.segment)
            };
            self.is_new_key = false;
            self.media.segments.push(segment);
        }
    }
}

/// The value of an attribute, with or without quotes. The library reads one attribute at a time, because it refuses a whole
/// list for a space or an empty value.
fn attribute(list: &str, name: &str) -> Option<String> {
    let mut is_quoted = false;
    let mut attributes = list.split(|it| {
        is_quoted ^= it == '"';
        it == ',' && !is_quoted
    });
    let attribute = attributes.find_map(|it| {
        let (key, value) = it.split_once('=')?;
        let is_wanted = key.trim().eq_ignore_ascii_case(name);
        is_wanted.then(|| format!("{name}={}", value.trim()))
    })?;
    let read = TagValue(attribute.as_bytes());
    let (_, value) = read.try_as_ordered_attribute_list().ok()?.pop()?;
    let text = (value.quoted()).or_else(|| value.unquoted()?.try_as_utf_8().ok());
    text.filter(|it| !it.is_empty()).map(str::to_owned)
}

fn integer(text: &str) -> Option<u64> {
    text.split('.').next()?.trim().parse().ok()
}

fn seconds(text: &str) -> Option<Duration> {
    let number = text.split([',', ' ']).next()?;
    let seconds = TagValue(number.as_bytes()).try_as_decimal_floating_point();
    Some(
        Duration::try_from_secs_f64(seconds.ok()?)
            .ok()?
            .min(TARGET_MAX),
    )
}

fn range(text: &str) -> Option<(u64, Option<u64>)> {
    match text.split_once('@') {
        Some((len, offset)) => Some((integer(len)?, Some(integer(offset)?))),
        None => Some((integer(text)?, None)),
    }
}

const fn from(offset: u64, len: u64) -> Range<u64> {
    offset..offset.saturating_add(len)
}
