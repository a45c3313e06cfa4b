//! Writing AMF3.

mod object;

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::marker;
use super::tables::WriteTables;
use crate::error::{Error, Unwritable};
use crate::graph::{Identity, Sharing, Visits};
use crate::limits::{Limits, MAX_U28};
use crate::meter::Meter;
use crate::value::{Dictionary, EcmaArray, Value, Vector};

/// Appends one value with its own reference tables. Repeated containers are written in full:
/// equal values have equal bytes.
///
/// # Errors
/// As [`Encoder::write`]. The buffer does not change.
pub fn write(value: &Value, out: &mut BytesMut) -> Result<(), Error> {
    Encoder::with(Limits::DEFAULT, Sharing::Repeat).write(value, out)
}

/// Encodes values with common reference tables, in which repeated containers are references.
///
/// # Errors
/// As [`Encoder::write`].
pub fn write_all(values: &[Value]) -> Result<Bytes, Error> {
    let mut encoder = Encoder::new();
    let mut out = BytesMut::new();
    for value in values {
        encoder.write(value, &mut out)?;
    }
    Ok(out.freeze())
}

/// Writes values that share reference tables and limits.
///
/// Equal strings, equal traits and containers with the same handle are written once, then as
/// references.
#[derive(Debug)]
pub struct Encoder {
    meter: Meter,
    visits: Visits,
    tables: WriteTables,
    sharing: Sharing,
}

impl Default for Encoder {
    fn default() -> Self {
        Self::new()
    }
}

impl Encoder {
    /// The [`Visits`] scope of values outside AMF0.
    const SCOPE: u32 = 0;

    /// Creates an encoder with [`Limits::DEFAULT`].
    #[must_use]
    pub fn new() -> Self {
        Self::with_limits(Limits::DEFAULT)
    }

    /// Creates an encoder with these limits.
    #[must_use]
    pub fn with_limits(limits: Limits) -> Self {
        Self::with(limits, Sharing::Refer)
    }

    fn with(limits: Limits, sharing: Sharing) -> Self {
        Self {
            meter: Meter::new(limits),
            visits: Visits::default(),
            tables: WriteTables::default(),
            sharing,
        }
    }

    /// Appends a value.
    ///
    /// # Errors
    /// The values exceed the limits, a length or a count has more than 28 bits, a key of an
    /// object or array is empty, the traits of a typed object contradict its members, an
    /// externalizable class is not supported, or a [`Value::Reference`] does not refer to an
    /// open container. Nothing is appended; discard the message.
    pub fn write(&mut self, value: &Value, out: &mut BytesMut) -> Result<(), Error> {
        let len = out.len();
        self.visits.renumber();
        let mut writer = Writer {
            meter: &mut self.meter,
            visits: &mut self.visits,
            tables: &mut self.tables,
            scope: Self::SCOPE,
            sharing: self.sharing,
            out,
        };
        let written = writer.pay(1).and_then(|()| writer.value(value));
        written.inspect_err(|_| out.truncate(len))
    }
}

/// Writes the value after the AMF0 marker 0x11, with its own tables. Its cost is already
/// counted.
pub(crate) fn write_switched(
    value: &Value,
    meter: &mut Meter,
    visits: &mut Visits,
    sharing: Sharing,
    out: &mut BytesMut,
) -> Result<(), Error> {
    let scope = visits.new_scope();
    let tables = &mut WriteTables::default();
    Writer {
        meter,
        visits,
        tables,
        scope,
        sharing,
        out,
    }
    .value(value)
}

struct Writer<'m> {
    meter: &'m mut Meter,
    visits: &'m mut Visits,
    tables: &'m mut WriteTables,
    scope: u32,
    sharing: Sharing,
    out: &'m mut BytesMut,
}

impl Writer<'_> {
    fn value(&mut self, value: &Value) -> Result<(), Error> {
        match value {
            // AMF3 has no marker for what could not be serialized (§2.1).
            Value::Undefined | Value::Unsupported => self.out.put_u8(marker::UNDEFINED),
            Value::Null => self.out.put_u8(marker::NULL),
            Value::Boolean(false) => self.out.put_u8(marker::FALSE),
            Value::Boolean(true) => self.out.put_u8(marker::TRUE),
            Value::Number(number) => self.number(*number),
            Value::Integer(number) => self.integer(*number),
            Value::String(text) => {
                self.out.put_u8(marker::STRING);
                self.string(text)?;
            }
            Value::XmlDocument(text) => self.leaf(marker::XML_DOCUMENT, text.as_bytes())?,
            Value::Xml(text) => self.leaf(marker::XML, text.as_bytes())?,
            Value::ByteArray(bytes) => self.leaf(marker::BYTE_ARRAY, bytes)?,
            Value::Date { millis, zone: _ } => {
                self.tables.objects.push(Identity::LEAF);
                self.out.put_slice(&[marker::DATE, 1]);
                self.out.put_u64(millis.to_bits());
            }
            Value::Object(pairs) => {
                self.container(marker::OBJECT, Identity::of(pairs), |writer| {
                    writer.object(pairs)
                })?;
            }
            Value::EcmaArray(array) => {
                let EcmaArray { pairs, dense } = &**array;
                self.container(marker::ARRAY, Identity::of(array), |writer| {
                    writer.array(pairs, dense)
                })?;
            }
            Value::StrictArray(dense) => {
                self.container(marker::ARRAY, Identity::of(dense), |writer| {
                    writer.array(&[], dense)
                })?;
            }
            Value::TypedObject(object) => {
                self.container(marker::OBJECT, Identity::of(object), |writer| {
                    writer.typed_object(object)
                })?;
            }
            Value::Vector(vector) => {
                self.container(vector_marker(vector), Identity::of(vector), |writer| {
                    writer.vector(vector)
                })?;
            }
            Value::Dictionary(dictionary) => {
                self.container(marker::DICTIONARY, Identity::of(dictionary), |writer| {
                    writer.dictionary(dictionary)
                })?;
            }
            Value::Reference(ordinal) => self.reference(*ordinal)?,
        }
        Ok(())
    }

    fn number(&mut self, number: f64) {
        self.out.put_u8(marker::DOUBLE);
        self.out.put_u64(number.to_bits());
    }

    /// §3.6: an integer that does not fit in 29 bits becomes a double.
    fn integer(&mut self, number: i32) {
        const LIMIT: i32 = 1 << 28;
        if (-LIMIT..LIMIT).contains(&number) {
            self.out.put_u8(marker::INTEGER);
            self.u29(number.cast_unsigned() & 0x1FFF_FFFF);
        } else {
            self.number(f64::from(number));
        }
    }

    fn container(
        &mut self,
        marker: u8,
        identity: Identity,
        body: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.out.put_u8(marker);
        if self.sharing == Sharing::Refer
            && let Some(index) = self.tables.objects.find(identity)
        {
            return self.flagged(index, 0);
        }
        let entered = self.meter.enter().map_err(Unwritable::Exceeds)?;
        let index = self.tables.objects.push(identity);
        let open = self.visits.enter(identity, self.scope, index);
        body(self)?;
        self.visits.leave(&open);
        self.meter.leave(&entered);
        Ok(())
    }

    fn array(&mut self, pairs: &[(Arc<str>, Value)], dense: &[Value]) -> Result<(), Error> {
        self.flagged(dense.len(), 1)?;
        self.pay(dense.len())?;
        self.dynamic_pairs(pairs)?;
        dense.iter().try_for_each(|value| self.value(value))
    }

    fn dynamic_pairs(&mut self, pairs: &[(Arc<str>, Value)]) -> Result<(), Error> {
        self.pay(pairs.len())?;
        for (key, value) in pairs {
            if key.is_empty() {
                return Err(Unwritable::EmptyKey.into());
            }
            self.string(key)?;
            self.value(value)?;
        }
        self.string(&Arc::default())
    }

    fn vector(&mut self, vector: &Vector) -> Result<(), Error> {
        match vector {
            Vector::Int(items, fixed) => {
                self.numbers(items.len(), size_of::<i32>(), *fixed)?;
                items.iter().for_each(|item| self.out.put_i32(*item));
            }
            Vector::Uint(items, fixed) => {
                self.numbers(items.len(), size_of::<u32>(), *fixed)?;
                items.iter().for_each(|item| self.out.put_u32(*item));
            }
            Vector::Double(items, fixed) => {
                self.numbers(items.len(), size_of::<f64>(), *fixed)?;
                items
                    .iter()
                    .for_each(|item| self.out.put_u64(item.to_bits()));
            }
            Vector::Object(class, items, fixed) => {
                self.flagged(items.len(), 1)?;
                self.pay(items.len())?;
                self.out.put_u8(u8::from(*fixed));
                self.string(class)?;
                items.iter().try_for_each(|item| self.value(item))?;
            }
        }
        Ok(())
    }

    fn numbers(&mut self, count: usize, size: usize, fixed: bool) -> Result<(), Error> {
        self.flagged(count, 1)?;
        self.pay_bytes(count.saturating_mul(size))?;
        self.out.put_u8(u8::from(fixed));
        Ok(())
    }

    fn dictionary(&mut self, dictionary: &Dictionary) -> Result<(), Error> {
        let Dictionary { weak, entries } = dictionary;
        self.flagged(entries.len(), 1)?;
        self.pay(entries.len().saturating_mul(2))?;
        self.out.put_u8(u8::from(*weak));
        for (key, value) in entries {
            self.value(key)?;
            self.value(value)?;
        }
        Ok(())
    }

    /// XML or bytes: a complex value without elements.
    fn leaf(&mut self, marker: u8, bytes: &[u8]) -> Result<(), Error> {
        self.pay_bytes(bytes.len())?;
        self.tables.objects.push(Identity::LEAF);
        self.out.put_u8(marker);
        self.flagged(bytes.len(), 1)?;
        self.out.put_slice(bytes);
        Ok(())
    }

    fn reference(&mut self, ordinal: u32) -> Result<(), Error> {
        let open = self
            .visits
            .find(ordinal)
            .ok_or(Unwritable::DanglingReference(ordinal))?;
        if open.scope != self.scope {
            return Err(Unwritable::UnreachableReference(ordinal).into());
        }
        let index = open.index;
        // A reference may have any of several markers. Every decoder accepts this one.
        self.out.put_u8(marker::OBJECT);
        self.flagged(index, 0)
    }

    /// A string, or a reference to an equal one (§1.3.2, UTF-8-vr).
    fn string(&mut self, text: &Arc<str>) -> Result<(), Error> {
        self.pay_bytes(text.len())?;
        if text.is_empty() {
            return self.flagged(0, 1);
        }
        if let Some(index) = self.tables.string(text) {
            return self.flagged(index, 0);
        }
        self.flagged(text.len(), 1)?;
        self.out.put_slice(text.as_bytes());
        Ok(())
    }

    /// A number of 28 bits and a flag below it.
    fn flagged(&mut self, number: usize, flag: u32) -> Result<(), Error> {
        let fitting = u32::try_from(number).ok().filter(|_| number <= MAX_U28);
        let number = fitting.ok_or(Unwritable::LengthTooLong(number))?;
        self.u29(number << 1 | flag);
        Ok(())
    }

    /// Writes a number of 29 bits in its shortest form (§1.3.1).
    fn u29(&mut self, number: u32) {
        let [a, b, c, d] = if number < 1 << 21 {
            [0, number >> 14, number >> 7 & 0x7F, number & 0x7F]
        } else {
            [
                number >> 22 & 0x7F,
                number >> 15 & 0x7F,
                number >> 8 & 0x7F,
                number & 0xFF,
            ]
        }
        .map(|part| part.to_le_bytes()[0]);
        if number >= 1 << 21 {
            self.out.put_slice(&[a | 0x80, b | 0x80, c | 0x80, d]);
        } else if number >= 1 << 14 {
            self.out.put_slice(&[b | 0x80, c | 0x80, d]);
        } else if number >= 1 << 7 {
            self.out.put_slice(&[c | 0x80, d]);
        } else {
            self.out.put_u8(d);
        }
    }

    fn pay(&mut self, values: usize) -> Result<(), Error> {
        Ok(self.meter.pay_values(values).map_err(Unwritable::Exceeds)?)
    }

    fn pay_bytes(&mut self, bytes: usize) -> Result<(), Error> {
        Ok(self.meter.pay_bytes(bytes).map_err(Unwritable::Exceeds)?)
    }
}

const fn vector_marker(vector: &Vector) -> u8 {
    match vector {
        Vector::Int(..) => marker::VECTOR_INT,
        Vector::Uint(..) => marker::VECTOR_UINT,
        Vector::Double(..) => marker::VECTOR_DOUBLE,
        Vector::Object(..) => marker::VECTOR_OBJECT,
    }
}
