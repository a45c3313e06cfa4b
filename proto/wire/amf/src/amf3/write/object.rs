//! Writes objects and their traits (AMF3 §3.12).

use std::sync::Arc;

use super::Writer;
use crate::amf3::SINGLE_VALUE_CLASSES;
use crate::amf3::tables::Traits;
use crate::error::{Error, Unwritable};
use crate::limits::MAX_SEALED;
use crate::value::{TypedObject, Value};

impl Writer<'_> {
    pub(super) fn object(&mut self, pairs: &[(Arc<str>, Value)]) -> Result<(), Error> {
        self.traits(&Traits {
            class: Arc::default(),
            sealed: Vec::new(),
            dynamic: true,
            externalizable: false,
        })?;
        self.dynamic_pairs(pairs)
    }

    pub(super) fn typed_object(&mut self, object: &TypedObject) -> Result<(), Error> {
        let TypedObject {
            class,
            pairs,
            sealed,
            dynamic,
            external,
        } = object;
        if let Some(external) = external {
            return self.externalizable(class, pairs, external);
        }
        let Some((sealed, others)) = pairs.split_at_checked(*sealed) else {
            return Err(Unwritable::BadTraits(class.clone()).into());
        };
        // An object from AMF0 has no sealed members.
        let dynamic = *dynamic || !others.is_empty();
        self.traits(&Traits {
            class: class.clone(),
            sealed: sealed.iter().map(|(name, _)| name.clone()).collect(),
            dynamic,
            externalizable: false,
        })?;
        self.pay(sealed.len())?;
        for (_, value) in sealed {
            self.value(value)?;
        }
        if dynamic {
            self.dynamic_pairs(others)
        } else {
            Ok(())
        }
    }

    fn externalizable(
        &mut self,
        class: &Arc<str>,
        pairs: &[(Arc<str>, Value)],
        external: &Value,
    ) -> Result<(), Error> {
        if !SINGLE_VALUE_CLASSES.contains(&&**class) {
            return Err(Unwritable::UnknownExternalizable(class.clone()).into());
        }
        if !pairs.is_empty() {
            return Err(Unwritable::BadTraits(class.clone()).into());
        }
        self.traits(&Traits {
            class: class.clone(),
            sealed: Vec::new(),
            dynamic: false,
            externalizable: true,
        })?;
        self.pay(1)?;
        self.value(external)
    }

    /// The header of an object: its traits, or a reference to them (§3.12).
    fn traits(&mut self, traits: &Traits) -> Result<(), Error> {
        let count = traits.sealed.len();
        if count > MAX_SEALED {
            return Err(Unwritable::LengthTooLong(count).into());
        }
        if let Some(index) = self.tables.traits(traits) {
            self.pay_bytes(traits.text_len())?;
            return self.flagged(index.saturating_mul(2), 1);
        }
        let flags = if traits.externalizable {
            0b11
        } else {
            count << 3 | usize::from(traits.dynamic) << 2 | 0b01
        };
        self.flagged(flags, 1)?;
        self.string(&traits.class)?;
        traits.sealed.iter().try_for_each(|name| self.string(name))
    }
}
