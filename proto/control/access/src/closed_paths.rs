//! The paths that issued keys have closed.
//!
//! Everybody may play, read and peer unless an access rule lists the action. A key for such an action would be pointless then, so
//! the key closes its path to clients without a key. The path stays closed when the key ends.

use std::collections::BTreeMap;

use model::InstanceName;

use crate::{Pattern, Verb};

/// The actions that everybody may do by default.
pub const OPEN_BY_DEFAULT: [Verb; 3] = [Verb::Play, Verb::Read, Verb::Peer];

/// The endings with which a VOD file is also found by its bare name.
const FILE_ENDINGS: [&str; 5] = ["flv", "mp4", "f4v", "m4v", "mov"];

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct ClosedPaths {
    play: Patterns,
    read: Patterns,
    peer: Patterns,
}

/// Patterns under their [`prefix`], and then under the text of their row. A site may have a key for each of its streams.
#[derive(Debug, Default)]
struct Patterns(BTreeMap<String, BTreeMap<String, Pattern>>);

impl ClosedPaths {
    /// Closes a path for exactly these actions. An empty path stands for all paths.
    pub(crate) fn set(&mut self, on: &str, actions: &[Verb]) {
        let has = |verb| actions.contains(&verb);
        self.play.set(on, &bare(on), has(Verb::Play));
        self.read.set(on, on, has(Verb::Read));
        self.peer.set(on, on, has(Verb::Peer));
    }

    /// Whether any path is closed for this action.
    pub(crate) fn has_any(&self, verb: Verb) -> bool {
        self.of(verb).is_some_and(|patterns| !patterns.0.is_empty())
    }

    /// Whether playing a stream needs a key, in any spelling that leads to the same VOD file.
    pub(crate) fn has_stream(&self, path: &str) -> bool {
        self.has_any(Verb::Play) && {
            let path = bare(path);
            self.play.near(&path).any(|pattern| pattern.has(&path))
        }
    }

    /// Whether `shown_on` is closed, and each path that closes it also covers `source`. The viewers of `shown_on` could then play
    /// `source` themselves.
    pub(crate) fn has_both(&self, shown_on: &str, source: &str) -> bool {
        let (shown_on, source) = (bare(shown_on), bare(source));
        let closing = self
            .play
            .near(&shown_on)
            .filter(|pattern| pattern.has(&shown_on));
        closing.map(|pattern| pattern.has(&source)).min() == Some(true)
    }

    /// Whether an action needs a key in an instance. A client's rights are a list of folders, so one closed object closes all.
    pub(crate) fn has_instance(&self, verb: Verb, app: &str, instance: &str) -> bool {
        self.of(verb).is_some_and(|patterns| {
            let path = format!("{app}/{instance}");
            let mut near = patterns.near(&path);
            near.any(|pattern| pattern.folder_in(app, instance).is_some())
        })
    }

    const fn of(&self, verb: Verb) -> Option<&Patterns> {
        match verb {
            Verb::Play => Some(&self.play),
            Verb::Read => Some(&self.read),
            Verb::Peer => Some(&self.peer),
            Verb::Publish | Verb::Write | Verb::Increment | Verb::Append | Verb::Presence => None,
        }
    }
}

/// Whether closing the path `on` for playing also closes `stream`.
#[must_use]
pub fn has_stream(on: &str, stream: &str) -> bool {
    let mut closed = ClosedPaths::default();
    closed.set(on, &[Verb::Play]);
    closed.has_stream(stream)
}

impl Patterns {
    fn set(&mut self, row: &str, pattern: &str, is_closed: bool) {
        let prefix = prefix(pattern, 2);
        let alike = self.0.entry(prefix.clone()).or_default();
        if is_closed {
            let pattern = pattern.parse().unwrap_or(Pattern::everything());
            alike.insert(row.to_owned(), pattern);
        } else {
            alike.remove(row);
        }
        if alike.is_empty() {
            self.0.remove(&prefix);
        }
    }

    /// The patterns that may match a path.
    fn near(&self, path: &str) -> impl Iterator<Item = &Pattern> {
        let found = [0, 1, 2].map(|segments| self.0.get(&prefix(path, segments)));
        found.into_iter().flatten().flat_map(BTreeMap::values)
    }
}

/// The first segments that a pattern matches only letter by letter.
fn prefix(path: &str, segments: usize) -> String {
    let all = path.split('/').filter(|segment| !segment.is_empty());
    let literal = all.take_while(|segment| segment.is_ascii() && !segment.contains('*'));
    Vec::from_iter(literal.take(segments)).join("/")
}

/// A path without the default instance and the endings of files.
fn bare(path: &str) -> String {
    let default_instance = InstanceName::default_instance();
    let mut segments = path.split('/').filter(|segment| !segment.is_empty());
    let app = segments.next();
    let rest = segments.filter(|segment| *segment != default_instance.as_str());
    Vec::from_iter(app.into_iter().chain(rest.map(stem))).join("/")
}

fn stem(mut name: &str) -> &str {
    while let Some((stem, ending)) = name.rsplit_once('.')
        && !stem.is_empty()
        && (FILE_ENDINGS.iter()).any(|known| known.eq_ignore_ascii_case(ending))
    {
        name = stem;
    }
    name
}
