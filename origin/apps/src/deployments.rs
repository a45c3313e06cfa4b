//! Versions of applications that operators have deployed.
//!
//! They are in shared objects that no client can reach. So the log takes them to every origin, also to those that join later.
//!
//! One object has a slot for each application, which names the version in force and the one before. The files of a version are
//! one text, in parts, in objects of their own.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use amf::Value;
use ledger::Snapshot;
use model::{
    AppInstance, AppName, InstanceName, NameError, ObjectKey, ObjectName, SlotName, SlotOp,
    SlotValue, VhostName,
};
use tonic::Status;

use super::objects::Objects;
use super::writer::Writer;
use origin_config::limits::APPS_VHOST as VHOST;

/// Bytes of the text of a version. The largest public scripts have some hundred kilobytes.
pub(crate) const TEXT_MAX: usize = 8 << 20;

/// Bytes of one slot, and slots of one object: half of what an object may have.
const PART: usize = 32 << 10;
const PARTS: usize = 16;

/// A version in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    number: u32,
    /// Objects with its files.
    objects: u32,
}

/// The versions of an application.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Versions {
    /// `None`: that of the folder.
    now: Option<Version>,
    before: Option<Version>,
}

/// The files of an application, by their paths.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// A version that is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Deployed {
    pub(super) version: String,
    /// Empty if they cannot be read: the application then refuses clients.
    pub(super) files: Files,
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write = |version: Option<Version>| match version {
            Some(Version { number, objects }) => format!("{number}/{objects}"),
            None => "-".to_owned(),
        };
        write!(f, "{} {}", write(self.now), write(self.before))
    }
}

impl FromStr for Versions {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let read = |text: &str| match text.split_once('/') {
            Some((number, objects)) => Ok(Some(Version {
                number: number.parse().map_err(|_| ())?,
                objects: objects.parse().map_err(|_| ())?,
            })),
            None if text == "-" => Ok(None),
            None => Err(()),
        };
        let (now, before) = text.split_once(' ').ok_or(())?;
        Ok(Self {
            now: read(now)?,
            before: read(before)?,
        })
    }
}

/// The object that names the versions.
fn index() -> Result<ObjectKey, NameError> {
    key(&AppName::new("selvage")?, "deployed")
}

fn key(app: &AppName, name: &str) -> Result<ObjectKey, NameError> {
    Ok(ObjectKey {
        name: ObjectName::new(name)?,
        at: AppInstance {
            instance: InstanceName::default_instance(),
            app: app.clone(),
            vhost: VhostName::new(VHOST)?,
        },
    })
}

/// The objects with the files of a version.
fn parts(app: &AppName, version: Version) -> Result<Vec<ObjectKey>, NameError> {
    let objects = 0..version.objects;
    objects
        .map(|object| key(app, &format!("files/{}/{object:04}", version.number)))
        .collect()
}

fn slot(value: &str) -> SlotValue {
    // The text is short enough for every form.
    SlotValue(amf::amf0::write_all(&[value.into()]).unwrap_or_default())
}

fn text(value: &SlotValue) -> Option<String> {
    let values = amf::amf0::read_all(&value.0).ok()?;
    values.first().and_then(Value::as_str).map(str::to_owned)
}

/// The versions in the log, by application.
fn versions(state: &Snapshot) -> BTreeMap<AppName, Versions> {
    let Ok(index) = index() else {
        return BTreeMap::new();
    };
    let entry = |(name, value): (&SlotName, &SlotValue)| {
        let versions = text(value)?.parse().ok()?;
        Some((AppName::new(name.as_str()).ok()?, versions))
    };
    state.slots(&index).filter_map(entry).collect()
}

/// The applications that are deployed. Those that have not changed are taken from `known`.
pub(super) fn read(
    state: &Snapshot,
    known: &BTreeMap<String, Deployed>,
) -> BTreeMap<String, Deployed> {
    let mut all = BTreeMap::new();
    for (app, Versions { now, .. }) in versions(state) {
        let Some(now) = now else {
            continue;
        };
        let version = now.number.to_string();
        let is_same = |known: &&Deployed| known.version == version && !known.files.is_empty();
        let deployed = match known.get(app.as_str()).filter(is_same) {
            Some(same) => same.clone(),
            None => Deployed {
                version,
                files: files(state, &app, now).unwrap_or_default(),
            },
        };
        all.insert(app.to_string(), deployed);
    }
    all
}

fn files(state: &Snapshot, app: &AppName, version: Version) -> Option<Files> {
    let mut all = String::new();
    for key in parts(app, version).ok()? {
        for (_, value) in state.slots(&key) {
            all.push_str(&text(value)?);
        }
    }
    unpack(&all).ok()
}

/// Reads files from JSON: an object with a text for each path, in which each character stands for one byte.
pub(super) fn unpack(text: &str) -> Result<Files, String> {
    let files: BTreeMap<String, String> =
        serde_json::from_str(text).map_err(|error| error.to_string())?;
    let bytes = |(path, content): (String, String)| {
        let bytes: Result<Vec<u8>, _> = content.chars().map(u8::try_from).collect();
        let bytes = bytes.map_err(|_| format!("{path} has characters that stand for no byte"))?;
        Ok((path, bytes))
    };
    files.into_iter().map(bytes).collect()
}

/// Changes deployments through the log.
pub(super) struct Deployer(Writer);

impl Deployer {
    pub(super) fn new(objects: &Objects) -> Self {
        Self(Writer::new(objects))
    }

    /// Keeps a new version, which is in force then. Returns its number.
    pub(super) async fn deploy(
        mut self,
        state: &Snapshot,
        app: &AppName,
        text: &str,
    ) -> Result<String, Status> {
        let last = versions(state).remove(app).unwrap_or_default();
        let newest = [last.now, last.before].into_iter().flatten();
        let number = newest.map(|it| it.number).max().unwrap_or_default() + 1;
        let parts = split(text);
        let objects = u32::try_from(parts.len().div_ceil(PARTS)).unwrap_or(u32::MAX);
        let new = Version { number, objects };
        for (key, parts) in self::parts(app, new)
            .map_err(invalid)?
            .iter()
            .zip(parts.chunks(PARTS))
        {
            // What an interrupted deployment has left.
            self.write(key, vec![SlotOp::Clear]).await?;
            for (part, number) in parts.iter().zip(0..) {
                let slot = SlotName::new(&format!("{number:04}")).map_err(invalid)?;
                let value = self::slot(part);
                self.write(key, vec![SlotOp::Set { slot, value }]).await?;
            }
        }
        let versions = Versions {
            now: Some(new),
            before: last.now,
        };
        self.name(app, versions).await?;
        if let Some(old) = last.before {
            for key in self::parts(app, old).map_err(invalid)? {
                self.write(&key, vec![SlotOp::Clear]).await?;
            }
        }
        Ok(number.to_string())
    }

    /// Puts the version before in force again. Returns its number; it is empty if that is the one in the folder.
    pub(super) async fn go_back(
        mut self,
        state: &Snapshot,
        app: &AppName,
    ) -> Result<String, Status> {
        let last = versions(state).remove(app);
        let last = last.ok_or_else(|| Status::not_found(format!("{app} was never deployed")))?;
        let versions = Versions {
            now: last.before,
            before: last.now,
        };
        self.name(app, versions).await?;
        Ok(versions
            .now
            .map_or_else(String::new, |it| it.number.to_string()))
    }

    async fn name(&mut self, app: &AppName, versions: Versions) -> Result<(), Status> {
        let slot = SlotName::new(app.as_str()).map_err(invalid)?;
        let value = self::slot(&versions.to_string());
        let index = index().map_err(invalid)?;
        self.write(&index, vec![SlotOp::Set { slot, value }]).await
    }

    async fn write(&mut self, key: &ObjectKey, ops: Vec<SlotOp>) -> Result<(), Status> {
        self.0.write(key, ops).await
    }
}

fn invalid(error: NameError) -> Status {
    Status::invalid_argument(error.to_string())
}

/// Cuts a text into parts that fit into slots.
fn split(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (part, behind) = rest.split_at(rest.floor_char_boundary(PART));
        parts.push(part);
        rest = behind;
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_as_they_are_written() {
        for text in ["7/3 6/1", "7/3 -", "- 7/3", "- -"] {
            assert_eq!(text.parse::<Versions>().unwrap().to_string(), text);
        }
        for wrong in ["", "7", "7/3", "a/b -", "7/3 6"] {
            assert_eq!(wrong.parse::<Versions>(), Err(()), "{wrong}");
        }
    }

    #[test]
    fn files_keep_their_bytes() {
        let files = unpack("{\"lib/a.asc\":\"\\u00ef\\u00bb\\u00bf\\r\\n\\u0000\"}").unwrap();
        assert_eq!(files["lib/a.asc"], [0xef, 0xbb, 0xbf, b'\r', b'\n', 0]);
        assert!(unpack("{\"a\":\"\u{100}\"}").unwrap_err().contains("a has"));
        let text = "\u{e9}".repeat(PART);
        let parts = split(&text);
        assert_eq!(parts.concat(), text);
        assert!(parts.iter().all(|part| part.len() <= PART));
    }
}
