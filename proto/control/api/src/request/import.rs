//! The import of a persistent shared object.

use std::collections::BTreeMap;

use ledger::limits::{OBJECT_BYTES_MAX, SLOTS_MAX, VALUE_BYTES_MAX};
use model::{
    AppInstance, AppName, InstanceName, ObjectKey, ObjectName, SlotName, SlotValue, VhostName,
};

use super::invalid;
use crate::Error;
use crate::input::StoredObject;

/// Stores a persistent shared object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// The object.
    pub key: ObjectKey,
    /// All its slots, within the limits of an object.
    pub slots: BTreeMap<SlotName, SlotValue>,
    /// Whether it may replace an object that has other slots.
    pub replace: bool,
}

impl Import {
    pub(crate) fn read(app: &str, body: StoredObject) -> Result<Self, Error> {
        let wrong = |field: &str, why| Error::Invalid(format!("{field}: {why}"));
        let instance = body.instance.map_or_else(
            || Ok(InstanceName::default_instance()),
            |it| InstanceName::new(&it.0),
        );
        let key = ObjectKey {
            name: ObjectName::new(&body.object.0).map_err(|why| wrong("object", why))?,
            at: AppInstance {
                instance: instance.map_err(|why| wrong("instance", why))?,
                app: AppName::new(app).map_err(|why| wrong("application", why))?,
                vhost: VhostName::default_vhost(),
            },
        };
        let mut slots = BTreeMap::new();
        for (name, text) in body.slots.0 {
            let slot = SlotName::new(&name).map_err(|why| wrong("slots", why))?;
            let why = || {
                format!("slots: {name:?} is not one AMF0 value of at most {VALUE_BYTES_MAX} bytes")
            };
            slots.insert(slot, value(&text).ok_or_else(|| Error::Invalid(why()))?);
        }
        let bytes: usize = slots
            .iter()
            .map(|(name, value)| name.as_str().len() + value.0.len())
            .sum();
        if slots.len() > SLOTS_MAX || bytes > OBJECT_BYTES_MAX {
            return Err(invalid(
                "slots: an object has at most 4,096 slots and 1 MiB",
            ));
        }
        let replace = body.replace;
        Ok(Self {
            key,
            slots,
            replace,
        })
    }
}

/// Each character of the text stands for one byte.
fn value(text: &str) -> Option<SlotValue> {
    let bytes: Vec<u8> = text
        .chars()
        .map(|it| u8::try_from(it).ok())
        .collect::<Option<_>>()?;
    let (_, length) = amf::amf0::read_prefix(&bytes).ok()?;
    (length == bytes.len() && length <= VALUE_BYTES_MAX).then(|| SlotValue(bytes.into()))
}
