//! What stays closed after its guard is gone: applications that have had a script, and paths that have had a key for viewers.
//! Only an operator removes such a row.

use std::collections::BTreeMap;

use access::Verb;
use access::channel::{APP, ChannelName};
use access::closed_paths::{self, OPEN_BY_DEFAULT};
use ledger::limits::KEYS_MAX;
use ledger::tables::{Draft, Tables};
use serde::{Deserialize, Serialize};

use crate::channel::Channel;
use crate::issued::{self, Key};
use crate::row::json_table;
use crate::{Refusal, rule};

/// The most paths that one transaction closes.
const CLOSED_MAX: usize = 200;

/// An application that has had a script, under its name. Edges refuse its clients while no origin has the script.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scripted {}

json_table!(Scripted, "scripted-apps");

/// A [closed](access::closed_paths) path, under its pattern. The empty pattern stands for all paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClosedPath {
    /// The actions that need a key, as the bits of [`Key::may`]. 0 says that an operator has opened the path of an existing key.
    pub may: u32,
}

json_table!(ClosedPath, "closed-paths");

impl ClosedPath {
    pub(crate) fn actions(&self) -> Vec<Verb> {
        issued::verbs(self.may)
    }

    /// Whether this row, whose key is `on`, keeps viewers without a key from the stream at `path`.
    fn closes(&self, on: &str, path: &str) -> bool {
        self.may & issued::PLAY != 0 && closed_paths::has_stream(on, path)
    }
}

/// Whether an application is known to have had a script.
#[must_use]
pub fn is_scripted(tables: &Tables, app: &str) -> bool {
    tables.get::<Scripted>(app).row.is_some()
}

/// Records that an application has a script.
pub fn note_script(draft: &mut Draft<'_>, app: &str) {
    draft.put(app, Some(&Scripted {}));
}

/// Lets an application run without a script.
///
/// # Errors
/// The application has had no script.
pub fn forget_script(draft: &mut Draft<'_>, app: &str) -> Result<(), Refusal> {
    let unknown = || Refusal::NotFound(format!("no application {app} waits for a script"));
    draft.get::<Scripted>(app).ok_or_else(unknown)?;
    draft.remove::<Scripted>(app);
    Ok(())
}

/// Closes the path of a new key for those of the key's actions that are open by default. Turns off the destinations of the streams
/// that were open until now.
pub(crate) fn close(draft: &mut Draft<'_>, key: &Key) -> Result<(), Refusal> {
    let (on, may) = (row_key(&key.on), key.may & issued::bits(&OPEN_BY_DEFAULT));
    if may == 0 {
        return Ok(());
    }
    // Other commands take the name of a channel, but here that name would close an application and leave the channel open.
    if may & issued::PLAY != 0 && key.on != APP && draft.get::<Channel>(&key.on).is_some() {
        return Err(Refusal::Refused(format!(
            "{on} is a channel: write {APP}/{on} for its stream, or {on}/ for the application of that name"
        )));
    }
    let before = draft.get::<ClosedPath>(&on);
    if before.is_none() && draft.peek().keys::<ClosedPath>("").count() >= KEYS_MAX {
        return Err(Refusal::Refused(format!(
            "keys have closed {KEYS_MAX} paths already: open some with selvage key open"
        )));
    }
    let before = before.map_or(0, |row| row.may);
    if may & !before & issued::PLAY != 0 {
        let tables = draft.peek().clone();
        let is_closed = |path: &str| {
            let mut rows = tables.rows::<ClosedPath>();
            closed_paths::has_stream(&on, path) && !rows.any(|(on, row)| row.closes(on, path))
        };
        rule::stop_pushes(draft, is_closed)?;
    }
    draft.put(&on, Some(&ClosedPath { may: may | before }));
    Ok(())
}

/// Lets clients without a key use a path again.
///
/// # Errors
/// No key has closed exactly this path.
pub fn open(draft: &mut Draft<'_>, on: &str) -> Result<(), Refusal> {
    let why = "no key has closed exactly this path: selvage key list shows the closed paths";
    let on = row_key(on);
    let row = draft.get::<ClosedPath>(&on);
    (row.filter(|row| row.may != 0)).ok_or_else(|| Refusal::NotFound(why.to_owned()))?;
    let has_key = issued::separate(draft.peek()).any(|named| row_key(&named.key.on) == on);
    draft.put(&on, has_key.then(ClosedPath::default).as_ref());
    Ok(())
}

/// Closes the paths of valid keys from releases up to 0.5.0, a limited number per call. Returns whether paths remain.
///
/// Only a key that names a path and allows nothing but open actions was meant to keep others out. Another key had a use on an open
/// server, so closing its path would take public channels off the air.
pub fn close_for_earlier_keys(draft: &mut Draft<'_>, now: u64) -> bool {
    let mut paths = BTreeMap::<String, u32>::new();
    for key in issued::separate(draft.peek()).map(|named| named.key) {
        let (on, may) = (row_key(&key.on), key.may);
        let was_meant = !on.is_empty() && may & !issued::bits(&OPEN_BY_DEFAULT) == 0;
        if was_meant && key.is_valid(now) && draft.peek().get::<ClosedPath>(&on).row.is_none() {
            *paths.entry(on).or_default() |= may;
        }
    }
    for (on, may) in paths.iter().take(CLOSED_MAX) {
        draft.put(on, Some(&ClosedPath { may: *may }));
    }
    paths.len() > CLOSED_MAX
}

/// Whether a key has closed a channel's stream to viewers without a key.
#[must_use]
pub fn needs_key(tables: &Tables, channel: &ChannelName) -> bool {
    // A site may have thousands of closed paths, and most of them name another stream.
    let may_fit =
        |on: &&str| !on.contains('/') || on.contains('*') || on.contains(channel.as_str());
    let closes = |on: &str| {
        let row = tables.get::<ClosedPath>(on).row.unwrap_or_default();
        row.closes(on, &channel.path())
    };
    tables.keys::<ClosedPath>("").filter(may_fit).any(closes)
}

fn row_key(on: &str) -> String {
    let segments = on.trim().split('/').filter(|segment| !segment.is_empty());
    Vec::from_iter(segments).join("/")
}
