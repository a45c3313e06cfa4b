//! What the log has: bans and shared objects.

use ledger::Snapshot;
use ledger::object::Summary;
use model::{ObjectKind, SlotValue, VhostName};

use crate::response::{Ban, Bans, SharedObject, SharedObjects, Slot, Slots};
use crate::{Error, Page};

/// Bytes of a slot's value in a list of slots. A longer value is left out, so that a page stays small.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// The bans that are in force at `now`.
#[must_use]
pub fn bans(tables: &settings::Tables, now: u64) -> Bans {
    let bans = tables
        .rows::<settings::ban::Ban>()
        .filter(|(_, ban)| ban.until > now);
    let bans = bans.map(|(whom, ban)| Ban {
        name: whom.to_owned(),
        until: ban.until,
    });
    Bans {
        bans: bans.collect(),
    }
}

/// A page of the shared objects of clients and scripts.
#[must_use]
pub fn objects(state: &Snapshot, page: &Page) -> SharedObjects {
    let (objects, paging) = page.of(all(state), show);
    SharedObjects { objects, paging }
}

/// A shared object with a page of its slots.
///
/// # Errors
/// There is none of this name.
pub fn object(state: &Snapshot, name: &str, page: &Page) -> Result<Slots, Error> {
    let found = all(state).find(|(known, _)| known == name);
    let (_, object) =
        found.ok_or_else(|| Error::NotFound(format!("there is no shared object {name}")))?;
    let slots = state
        .slots(object.key)
        .map(|(name, value)| (name.as_str(), value));
    // Clients keep slots of their own under such names.
    let slots = slots.filter(|(name, _)| !name.starts_with('\0'));
    let (slots, paging) = page.of(slots.map(|(name, it)| (name.to_owned(), it)), slot);
    Ok(Slots {
        object: show(name, &object),
        slots,
        paging,
    })
}

fn all(state: &Snapshot) -> impl Iterator<Item = (String, Summary<'_>)> {
    // The cluster keeps deployments in objects of another virtual host.
    let public = VhostName::default_vhost();
    let objects = state.objects().filter(move |it| it.key.at.vhost == public);
    objects.map(|it| (it.key.to_string(), it))
}

fn show(name: &str, object: &Summary<'_>) -> SharedObject {
    SharedObject {
        name: name.to_owned(),
        persistent: object.kind == ObjectKind::Persistent,
        version: object.version.0,
        slots: object.slots,
    }
}

fn slot(name: &str, SlotValue(bytes): &&SlotValue) -> Slot {
    let read = (bytes.len() <= VALUE_BYTES_MAX).then(|| amf::amf0::read_prefix(bytes).ok());
    Slot {
        name: name.to_owned(),
        bytes: bytes.len(),
        value: read.flatten().map(|(value, _)| amf::json::show(&value)),
    }
}
