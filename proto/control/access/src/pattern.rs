//! Which streams or objects a rule is about.

use std::str::FromStr;

use unicode_normalization::UnicodeNormalization as _;

/// Segments of a path: `live`, `live/cam*`, `chat/*/messages`. It matches a path that begins with them, so
/// `live` is everything in the application `live`. A `*` stands for any text within a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Vec<String>);

/// Segments of a pattern, and the stars of one segment. Names have far fewer.
const SEGMENTS_MAX: usize = 64;

/// The application of VOD files. A file is found by its name in either Unicode normal form, so its rules apply to both.
const VOD: &str = "vod";

impl Pattern {
    /// A pattern that matches every path.
    #[must_use]
    pub const fn everything() -> Self {
        Self(Vec::new())
    }

    /// Whether it matches a path, such as `live/a`. Slashes at the ends do not count.
    #[must_use]
    pub fn has(&self, path: &str) -> bool {
        let is_file = segments(path).next() == Some(VOD);
        let fits =
            |own: &str, segment: &str| match is_file && !(own.is_ascii() && segment.is_ascii()) {
                true => fits(
                    &own.nfc().collect::<String>(),
                    &segment.nfc().collect::<String>(),
                ),
                false => fits(own, segment),
            };
        let mut segments = segments(path);
        let mut own = self.0.iter();
        own.all(|own| segments.next().is_some_and(|segment| fits(own, segment)))
    }

    /// Whether it is about streams or objects of this application.
    #[must_use]
    pub fn is_in(&self, app: &str) -> bool {
        self.0.first().is_none_or(|own| fits(own, app))
    }

    /// The folder of objects that it grants in an instance of an application: `/` is all of them. `None` if
    /// it is about other instances.
    #[must_use]
    pub fn folder_in(&self, app: &str, instance: &str) -> Option<String> {
        let mut own = self.0.iter();
        let is_here = own.next().is_none_or(|own| fits(own, app))
            && own.next().is_none_or(|own| fits(own, instance));
        let folder: Vec<&str> = own.map(String::as_str).collect();
        is_here.then(|| match folder.as_slice() {
            [] => "/".to_owned(),
            folder => folder.join("/"),
        })
    }

    /// Whether a `*` stands for a part of an object's name, behind application and instance.
    #[must_use]
    pub fn has_star_in_object(&self) -> bool {
        self.0.iter().skip(2).any(|segment| segment.contains('*'))
    }
}

impl FromStr for Pattern {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let segments: Vec<String> = segments(text.trim()).map(str::to_owned).collect();
        let stars = |segment: &String| segment.matches('*').count();
        let is_long = segments.len() > SEGMENTS_MAX
            || segments.iter().any(|segment| stars(segment) > SEGMENTS_MAX);
        (!segments.is_empty() && !is_long)
            .then_some(Self(segments))
            .ok_or(())
    }
}

/// Whether a name is one of these folders, or below one. An empty text is no folder.
pub fn is_in_folders<'a>(name: &str, mut folders: impl Iterator<Item = &'a str>) -> bool {
    folders.any(|folder| !folder.is_empty() && is_within(name, folder))
}

pub(crate) fn is_within(inner: &str, outer: &str) -> bool {
    let (inner, outer) = (inner.trim_matches('/'), outer.trim_matches('/'));
    let rest = inner.strip_prefix(outer);
    outer.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}

/// Whether a text fits a pattern with stars. Each part is taken where it occurs first, which needs no second
/// try.
fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(mut rest) = text.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pattern(text: &str) -> Pattern {
        text.parse().unwrap()
    }

    #[test]
    fn a_pattern_is_about_everything_below_it() {
        for (text, path, is_about) in [
            ("live", "live/a", true),
            ("/live/", "live/room/a", true),
            ("live", "liver/a", false),
            ("live/*", "live", false),
            ("live/*", "live/a", true),
            ("live/cam*", "live/cam7", true),
            ("live/cam*", "live/scam", false),
            ("live/*-hd", "live/a-hd-hd", true),
            ("*/a", "live/a", true),
            ("vod/priv\u{e9}", "vod/prive\u{301}/a", true),
            ("vod/prive\u{301}*", "vod/priv\u{e9}.mp4", true),
            ("vod/prive*", "vod/prive\u{301}", false),
            ("live/priv\u{e9}", "live/prive\u{301}", false),
            ("chat/*/messages", "chat/_definst_/messages", true),
        ] {
            assert_eq!(pattern(text).has(path), is_about, "{text} {path}");
        }
        assert!("".parse::<Pattern>().is_err());
        assert!(" // ".parse::<Pattern>().is_err());
    }

    #[test]
    fn a_pattern_grants_a_folder_of_objects() {
        let folder = |text: &str| pattern(text).folder_in("chat", "_definst_");
        assert_eq!(folder("chat").as_deref(), Some("/"));
        assert_eq!(folder("chat/*/messages").as_deref(), Some("messages"));
        assert_eq!(folder("chat/_definst_/a/b").as_deref(), Some("a/b"));
        assert_eq!(folder("chat/room"), None);
        assert_eq!(folder("live"), None);
    }

    /// All ways to fit, tried one after the other.
    fn fits_slowly(pattern: &[char], text: &[char]) -> bool {
        match pattern {
            [] => text.is_empty(),
            ['*', rest @ ..] => (0..=text.len()).any(|at| fits_slowly(rest, &text[at..])),
            [first, rest @ ..] => text.first() == Some(first) && fits_slowly(rest, &text[1..]),
        }
    }

    proptest! {
        #[test]
        fn stars_stand_for_any_text(pattern in "[ab*]{0,7}", text in "[ab]{0,8}") {
            let chars = |text: &str| text.chars().collect::<Vec<_>>();
            prop_assert_eq!(fits(&pattern, &text), fits_slowly(&chars(&pattern), &chars(&text)));
        }
    }
}
