//! What stays closed after its guard is gone: applications that have had a script, and paths that have had a key for viewers.
//! Only an operator removes such a row.

use access::Verb;
use access::closed_paths::OPEN_BY_DEFAULT;
use ledger::limits::KEYS_MAX;
use ledger::tables::{Draft, Tables};
use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::issued::{self, Key};
use crate::row::json_table;

/// An application that has had a script, under its name. Edges refuse its clients while no origin has the script.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scripted {}

json_table!(Scripted, "scripted-apps");

/// A [closed](access::closed_paths) path, under its pattern. The empty pattern stands for all paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClosedPath {
    /// The actions that need a key, as the bits of [`Key::may`].
    pub may: u32,
}

json_table!(ClosedPath, "closed-paths");

impl ClosedPath {
    pub(crate) fn actions(&self) -> Vec<Verb> {
        issued::verbs(self.may)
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

/// Closes the path of a new key for those of the key's actions that are open by default.
pub(crate) fn close(draft: &mut Draft<'_>, key: &Key) -> Result<(), Refusal> {
    let (on, may) = (row_key(&key.on), key.may & issued::bits(&OPEN_BY_DEFAULT));
    if may == 0 {
        return Ok(());
    }
    let before = draft.get::<ClosedPath>(&on);
    if before.is_none() && draft.peek().keys::<ClosedPath>("").count() >= KEYS_MAX {
        return Err(Refusal::Refused(format!(
            "keys have closed {KEYS_MAX} paths already: open some with selvage key open"
        )));
    }
    let may = may | before.map_or(0, |row| row.may);
    draft.put(&on, Some(&ClosedPath { may }));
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
    row.ok_or_else(|| Refusal::NotFound(why.to_owned()))?;
    draft.remove::<ClosedPath>(&on);
    Ok(())
}

fn row_key(on: &str) -> String {
    let segments = on.trim().split('/').filter(|segment| !segment.is_empty());
    Vec::from_iter(segments).join("/")
}
