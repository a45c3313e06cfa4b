//! Chooses among the variants of a multivariant playlist.

use url::Url;

use super::Fault;
use super::limits::VARIANTS_TRIED;
use super::playlist::{Multivariant, Variant};
use super::session::resolve;

/// The beginnings of the names in `CODECS` that can be published.
const VIDEO: [&str; 6] = ["avc1", "avc3", "hvc1", "hev1", "av01", "vp09"];
const AUDIO: [&str; 6] = ["mp4a", "ac-3", "ec-3", "opus", "flac", "mp3"];
const SUBTITLES: [&str; 2] = ["wvtt", "stpp"];

/// The playlists of a variant.
pub(super) struct Choice {
    pub(super) url: Url,
    /// The audio rendition, if it has a playlist of its own.
    pub(super) audio: Option<Url>,
}

/// Whether a rule may name a variant so.
#[must_use]
pub fn is_name(name: &str) -> bool {
    name.len() <= 64 && !name.contains(char::is_control)
}

impl Variant {
    fn codecs(&self) -> impl Iterator<Item = String> {
        let all = self.codecs.iter().flat_map(|it| it.split(','));
        all.map(|it| it.trim().to_ascii_lowercase())
    }

    fn has(&self, names: &[&str]) -> bool {
        self.codecs().any(|it| is_one_of(&it, names))
    }

    fn may_have_video(&self) -> bool {
        self.codecs.is_none() || self.size.is_some() || self.has(&VIDEO)
    }

    fn is_supported(&self) -> bool {
        let lists = [&VIDEO[..], &AUDIO, &SUBTITLES];
        (self.codecs()).all(|it| lists.iter().any(|names| is_one_of(&it, names)))
    }

    /// Whether this is its height such as `720p`, its size, its bandwidth, its `NAME`, or a part of its path.
    fn is_named(&self, name: &str) -> bool {
        let sizes = self
            .size
            .map(|(w, h)| [format!("{h}p"), format!("{w}x{h}")]);
        let mut parts = model::url::without_query(&self.uri).split('/');
        (sizes.iter().flatten().chain(&self.name)).any(|it| it.eq_ignore_ascii_case(name))
            || self.bandwidth.to_string() == name
            || parts.any(|it| it == name || it.strip_suffix(".m3u8") == Some(name))
    }

    /// A name that is no secret.
    fn label(&self) -> String {
        match self.size {
            Some((_, height)) => format!("{height}p ({})", self.bandwidth),
            None => self.bandwidth.to_string(),
        }
    }
}

fn is_one_of(codec: &str, names: &[&str]) -> bool {
    names.iter().any(|name| codec.starts_with(name))
}

/// The variants that may be read, with the one to prefer last. `name` is the setting of the rule.
pub(super) fn choose(all: &Multivariant, base: &Url, name: &str) -> Result<Vec<Choice>, Fault> {
    let is_any = matches!(name, "" | "best" | "worst");
    // Of equal variants, the first is the main one and the others are its backups.
    let variants = all.variants.iter().rev();
    let mut variants: Vec<&Variant> = variants.filter(|it| is_any || it.is_named(name)).collect();
    let mut videos = variants
        .iter()
        .filter(|it| it.has(&VIDEO) || it.codecs.is_none());
    let has_sizes = videos.all(|it| it.size.is_some());
    variants.sort_by_key(|it| {
        let size = it.size.filter(|_| has_sizes);
        let pixels = size.map_or(0, |(width, height)| u64::from(width) * u64::from(height));
        let order = |value: u64| if name == "worst" { !value } else { value };
        // AAC needs no conversion.
        let is_dolby = it.has(&["ac-3", "ec-3"]);
        let is_usable = (it.may_have_video(), it.is_supported());
        (is_usable, order(pixels), !is_dolby, order(it.bandwidth))
    });
    let Some(best) = variants.last() else {
        let labels: Vec<String> = all.variants.iter().take(16).map(Variant::label).collect();
        let why = format!(
            "the playlist has no variant {name:?}, but {}",
            labels.join(", ")
        );
        return Err(Fault::fatal("absent", why));
    };
    let spares = variants.iter().rev().take(VARIANTS_TRIED).rev();
    let spares = spares.filter(|it| it.may_have_video() == best.may_have_video());
    let choices = spares.map(|variant| {
        let group = all
            .audio
            .iter()
            .filter(|it| it.group == variant.audio_group);
        let mut group = group.filter(|it| it.group.is_some() && variant.may_have_video());
        let rendition = group
            .clone()
            .find(|it| it.is_default)
            .or_else(|| group.next());
        let uri = rendition.and_then(|it| it.uri.as_ref());
        let audio = uri.filter(|it| **it != variant.uri);
        Ok(Choice {
            url: resolve(base, &variant.uri)?,
            audio: audio.map(|it| resolve(base, it)).transpose()?,
        })
    });
    choices.collect()
}
