//! The versions of applications that operators have deployed. Edges follow this table, so that a script decides about clients as
//! soon as its deployment is confirmed.

use ledger::tables::{Draft, Tables};
use model::AppName;
use serde::{Deserialize, Serialize};

use crate::Refusal;
use crate::row::json_table;
use crate::upload::Upload;

/// Bytes of the files of all deployed applications, of which two versions each are kept: half of what the tables hold, which the
/// catalog of recordings needs, too. A deployment that does not fit is refused.
pub const TOTAL_BYTES_MAX: usize = 128 << 20;

/// The versions of an application, under its name. `None` stands for the application in the origins' folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deployment {
    /// The version that new instances run.
    pub current: Option<Version>,
    /// The version that a rollback returns to.
    pub previous: Option<Version>,
}

json_table!(Deployment, "deployments");

/// One version of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Counts from 1.
    pub number: u32,
    /// A JSON object with a text for each path, in which each character stands for one byte.
    pub files: Upload,
}

impl Deployment {
    pub(crate) fn uploads(self) -> impl Iterator<Item = Upload> {
        let versions = [self.current, self.previous].into_iter().flatten();
        versions.map(|it| it.files)
    }
}

/// Checks that a new version of this length fits. The oldest version of the application makes room.
///
/// # Errors
/// All versions together would be too large.
pub fn check_room(tables: &Tables, app: &AppName, bytes: usize) -> Result<(), Refusal> {
    let kept = tables.rows::<Deployment>().flat_map(|(name, mut it)| {
        it.previous.take_if(|_| name == app.as_str());
        it.uploads()
    });
    match kept.map(|it| it.bytes).sum::<usize>() + bytes <= TOTAL_BYTES_MAX {
        true => Ok(()),
        false => Err(Refusal::Refused(format!(
            "all deployed applications together have at most {} MiB, with their previous versions",
            TOTAL_BYTES_MAX >> 20
        ))),
    }
}

/// Makes uploaded files the current version. Returns its number.
///
/// # Errors
/// The upload is incomplete.
pub fn deploy(draft: &mut Draft<'_>, app: &AppName, files: &Upload) -> Result<u32, Refusal> {
    // Such folders in the data folder are the server's own.
    if app.as_str().starts_with('.') {
        return Err(Refusal::Invalid(
            "the name of an application cannot begin with a dot".to_owned(),
        ));
    }
    files.require(draft)?;
    let last = draft.get::<Deployment>(app.as_str()).unwrap_or_default();
    let numbers = [&last.current, &last.previous].into_iter().flatten();
    let number = numbers.map(|it| it.number).max().unwrap_or_default() + 1;
    if let Some(oldest) = last.previous {
        oldest.files.remove(draft);
    }
    let files = files.clone();
    let row = Deployment {
        current: Some(Version { number, files }),
        previous: last.current,
    };
    draft.put(app.as_str(), Some(&row));
    crate::guard::note_script(draft, app.as_str());
    Ok(number)
}

/// Exchanges the current and the previous version. Returns the number of the version that is current then.
///
/// # Errors
/// The application was never deployed.
pub fn roll_back(draft: &mut Draft<'_>, app: &AppName) -> Result<Option<u32>, Refusal> {
    let row = draft.get::<Deployment>(app.as_str());
    let mut row = row.ok_or_else(|| Refusal::NotFound(format!("{app} was never deployed")))?;
    std::mem::swap(&mut row.current, &mut row.previous);
    draft.put(app.as_str(), Some(&row));
    crate::guard::note_script(draft, app.as_str());
    Ok(row.current.map(|it| it.number))
}
