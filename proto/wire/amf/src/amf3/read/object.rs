//! Reads objects and their traits (AMF3 §3.12).

use std::sync::Arc;

use super::{Header, Reader, no_such};
use crate::amf3::SINGLE_VALUE_CLASSES;
use crate::amf3::tables::Traits;
use crate::error::{Error, Table};
use crate::value::{TypedObject, Value};

impl Reader<'_, '_> {
    pub(super) fn object(&mut self, at: usize) -> Result<Value, Error> {
        let flags = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(flags) => flags,
        };
        let open = self.open()?;
        let traits = self.traits(at, flags)?;
        let value = if traits.externalizable {
            self.externalizable(at, &traits)?
        } else {
            self.members(&traits)?
        };
        Ok(self.close(&open, value))
    }

    fn members(&mut self, traits: &Traits) -> Result<Value, Error> {
        let sealed = traits.sealed.len();
        let mut pairs = Vec::with_capacity(sealed.min(self.input.remaining()));
        for name in &traits.sealed {
            pairs.push((name.clone(), self.value()?));
        }
        let pairs = if traits.dynamic {
            self.dynamic_pairs(pairs)?
        } else {
            pairs
        };
        if traits.class.is_empty() && sealed == 0 && traits.dynamic {
            return Ok(Value::Object(Arc::new(pairs)));
        }
        Ok(Value::TypedObject(Arc::new(TypedObject {
            class: traits.class.clone(),
            pairs,
            sealed,
            dynamic: traits.dynamic,
            external: None,
        })))
    }

    fn externalizable(&mut self, at: usize, traits: &Traits) -> Result<Value, Error> {
        let class = traits.class.clone();
        if !SINGLE_VALUE_CLASSES.contains(&&*class) {
            return Err(Error::UnknownExternalizable { at, class });
        }
        self.pay(1)?;
        let external = Some(self.value()?);
        Ok(Value::TypedObject(Arc::new(TypedObject {
            class,
            external,
            ..TypedObject::default()
        })))
    }

    /// Reads the traits of an object. `flags` is its header without the lowest bit. The sealed
    /// members are counted before their names are stored, because each has a value.
    fn traits(&mut self, at: usize, flags: usize) -> Result<Arc<Traits>, Error> {
        if flags & 1 == 0 {
            let index = flags >> 1;
            let Some(traits) = self.tables.traits.get(index).cloned() else {
                return Err(no_such(at, Table::Traits, index));
            };
            self.pay(traits.sealed.len())?;
            self.pay_bytes(traits.text_len())?;
            return Ok(traits);
        }
        let externalizable = flags & 2 != 0;
        let dynamic = !externalizable && flags & 4 != 0;
        // The count of an externalizable class is meaningless.
        let count = if externalizable { 0 } else { flags >> 3 };
        let class = self.string()?;
        self.pay(count)?;
        let mut sealed = Vec::with_capacity(count.min(self.input.remaining()));
        for _ in 0..count {
            sealed.push(self.string()?);
        }
        let traits = Arc::new(Traits {
            class,
            sealed,
            dynamic,
            externalizable,
        });
        self.tables.traits.push(traits.clone());
        Ok(traits)
    }
}
