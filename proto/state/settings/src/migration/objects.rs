//! Deployments in releases up to 0.4.0: shared objects in a virtual host that no client can name.
//!
//! One object has a slot for each application, such as `7/3 6/1`: the current version and the previous one, each with its number
//! of objects, or `-`. The slots of those objects have the text of the version's files.

use bytes::Bytes;
use ledger::Snapshot;
use model::{AppInstance, AppName, InstanceName, ObjectKey, ObjectName, SlotValue, VhostName};

use super::Steps;
use crate::deployment::{Deployment, Version};
use crate::upload::Upload;

/// The virtual host of the objects.
pub const VHOST: &str = "selvage.apps";

/// The objects that still have slots. After the migration, an origin empties them in this order: the index is the last one.
#[must_use]
pub fn leftovers(state: &Snapshot) -> Vec<ObjectKey> {
    let versions = index(state).flat_map(|(app, versions)| {
        let objects = |(number, objects)| file_objects(app.clone(), number, objects);
        Vec::from_iter(versions.into_iter().flatten().flat_map(objects))
    });
    let all = versions.chain(index_key());
    all.filter(|it| state.slots(it).next().is_some()).collect()
}

pub(super) fn add_deployments(steps: &mut Steps<'_>, state: &Snapshot) {
    for (place, (app, versions)) in (0_u64..).zip(index(state)) {
        let [current, previous] = versions.map(|version| {
            let (number, objects) = version?;
            let keys = Vec::from_iter(file_objects(app.clone(), number, objects));
            let slots = keys.iter().flat_map(|key| state.slots(key));
            let file = Bytes::from(String::from_iter(slots.filter_map(|(_, it)| text(it))));
            // The same ID in each attempt, so that a repeated migration finds its chunks.
            let files = Upload::new(file.len(), 0, place << 32 | u64::from(number));
            for (key, chunk) in files.chunks(&file) {
                steps.item().put(&key, Some(&chunk));
            }
            Some(Version { number, files })
        });
        let row = Deployment { current, previous };
        steps.item().put(app.as_str(), Some(&row));
    }
}

/// Each application with its two versions: their numbers, and how many objects they have.
fn index(state: &Snapshot) -> impl Iterator<Item = (AppName, [Option<(u32, u32)>; 2])> {
    let version = |text: &str| {
        let (number, objects) = text.split_once('/')?;
        Some((number.parse().ok()?, objects.parse().ok()?))
    };
    let key = index_key();
    let slots = key.iter().flat_map(|key| state.slots(key));
    let entries = slots.filter_map(|(name, value)| {
        let text = text(value)?;
        let (current, previous) = text.split_once(' ')?;
        let app = AppName::new(name.as_str()).ok()?;
        Some((app, [version(current), version(previous)]))
    });
    Vec::from_iter(entries).into_iter()
}

fn index_key() -> Option<ObjectKey> {
    key(AppName::new("selvage").ok()?, "deployed")
}

fn file_objects(app: AppName, number: u32, objects: u32) -> impl Iterator<Item = ObjectKey> {
    (0..objects).filter_map(move |it| key(app.clone(), &format!("files/{number}/{it:04}")))
}

fn key(app: AppName, name: &str) -> Option<ObjectKey> {
    Some(ObjectKey {
        name: ObjectName::new(name).ok()?,
        at: AppInstance {
            instance: InstanceName::default_instance(),
            app,
            vhost: VhostName::new(VHOST).ok()?,
        },
    })
}

fn text(value: &SlotValue) -> Option<String> {
    let values = amf::amf0::read_all(&value.0).ok()?;
    values.first()?.as_str().map(str::to_owned)
}
