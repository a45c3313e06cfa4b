//! Reading AMF3.

mod object;

use std::sync::Arc;

use bytes::Bytes;

use super::marker;
use super::tables::ReadTables;
use crate::error::{Error, Format, Table};
use crate::input::{Input, size, text};
use crate::limits::{Limit, Limits};
use crate::meter::{Entered, Meter, Weight};
use crate::value::{Dictionary, EcmaArray, Value, Vector};

/// Reads all values of a body, which share their reference tables.
///
/// # Errors
/// The body is malformed or truncated, contains an unsupported externalizable object, or
/// exceeds [`Limits::DEFAULT`].
pub fn read_all(body: &[u8]) -> Result<Vec<Value>, Error> {
    let mut decoder = Decoder::new(body);
    let mut values = Vec::new();
    while let Some(value) = decoder.next_value()? {
        values.push(value);
    }
    Ok(values)
}

/// Reads the first value of a buffer. Returns it with its encoded length in bytes.
///
/// # Errors
/// As [`read_all`]; an empty buffer is truncated.
pub fn read_prefix(bytes: &[u8]) -> Result<(Value, usize), Error> {
    let mut decoder = Decoder::new(bytes);
    match decoder.next_value()? {
        Some(value) => Ok((value, decoder.position())),
        None => Err(Error::Truncated { at: 0, wanted: 1 }),
    }
}

/// Reads values that share reference tables and limits.
#[derive(Debug)]
pub struct Decoder<'a> {
    input: Input<'a>,
    meter: Meter,
    tables: ReadTables,
    failed: Option<Error>,
}

impl<'a> Decoder<'a> {
    /// Creates a decoder with [`Limits::DEFAULT`].
    #[must_use]
    pub fn new(body: &'a [u8]) -> Self {
        Self::with_limits(body, Limits::DEFAULT)
    }

    /// Creates a decoder with these limits.
    #[must_use]
    pub fn with_limits(body: &'a [u8], limits: Limits) -> Self {
        Self {
            input: Input::new(body),
            meter: Meter::new(limits),
            tables: ReadTables::default(),
            failed: None,
        }
    }

    /// Returns the next value, or `None` at the end of the body.
    ///
    /// # Errors
    /// As [`read_all`], with this decoder's limits. Errors are final, because the start of the
    /// next value is then unknown.
    pub fn next_value(&mut self) -> Result<Option<Value>, Error> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        if self.input.is_empty() {
            return Ok(None);
        }
        self.meter.renumber();
        let mut reader = Reader {
            input: &mut self.input,
            meter: &mut self.meter,
            tables: &mut self.tables,
        };
        let read = reader.pay(1).and_then(|()| reader.value());
        read.map(Some)
            .inspect_err(|error| self.failed = Some(error.clone()))
    }

    /// The number of bytes read.
    #[must_use]
    pub const fn position(&self) -> usize {
        self.input.at()
    }
}

/// Reads the value after the AMF0 marker 0x11, with its own tables. Its cost is already
/// counted.
pub(crate) fn read_switched(input: &mut Input<'_>, meter: &mut Meter) -> Result<Value, Error> {
    Reader {
        input,
        meter,
        tables: &mut ReadTables::default(),
    }
    .value()
}

struct Reader<'m, 'a> {
    input: &'m mut Input<'a>,
    meter: &'m mut Meter,
    tables: &'m mut ReadTables,
}

/// The first number of a complex value, whose lowest bit is 0 for a reference.
enum Header {
    /// A reference to this entry of the object table.
    Known(Value),
    /// A value with this length or count, from the other 28 bits.
    Follows(usize),
}

impl Reader<'_, '_> {
    fn value(&mut self) -> Result<Value, Error> {
        let at = self.input.at();
        match self.input.u8()? {
            marker::UNDEFINED => Ok(Value::Undefined),
            marker::NULL => Ok(Value::Null),
            marker::FALSE => Ok(Value::Boolean(false)),
            marker::TRUE => Ok(Value::Boolean(true)),
            marker::INTEGER => Ok(Value::Integer(sign_extended(self.u29()?))),
            marker::DOUBLE => Ok(Value::Number(self.input.f64()?)),
            marker::STRING => Ok(Value::String(self.string()?)),
            marker::XML_DOCUMENT => self.xml(Value::XmlDocument),
            marker::DATE => self.date(),
            marker::ARRAY => self.array(),
            marker::OBJECT => self.object(at),
            marker::XML => self.xml(Value::Xml),
            marker::BYTE_ARRAY => self.byte_array(),
            marker::VECTOR_INT => {
                self.number_vector(|item, fixed| Vector::Int(map(item, i32::from_be_bytes), fixed))
            }
            marker::VECTOR_UINT => {
                self.number_vector(|item, fixed| Vector::Uint(map(item, u32::from_be_bytes), fixed))
            }
            marker::VECTOR_DOUBLE => self
                .number_vector(|item, fixed| Vector::Double(map(item, f64::from_be_bytes), fixed)),
            marker::VECTOR_OBJECT => self.object_vector(),
            marker::DICTIONARY => self.dictionary(),
            marker => Err(Error::UnknownMarker {
                at,
                format: Format::Amf3,
                marker,
            }),
        }
    }

    fn xml(&mut self, kind: fn(Arc<str>) -> Value) -> Result<Value, Error> {
        let len = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(len) => len,
        };
        let text = text(self.input.take(len)?);
        self.pay_bytes(text.len())?;
        let weight = Weight::leaf(text.len());
        Ok(self.leaf(kind(text), weight))
    }

    fn date(&mut self) -> Result<Value, Error> {
        if let Header::Known(value) = self.header()? {
            return Ok(value);
        }
        let value = Value::Date {
            millis: self.input.f64()?,
            zone: 0,
        };
        Ok(self.leaf(value, Weight::leaf(0)))
    }

    fn byte_array(&mut self) -> Result<Value, Error> {
        let len = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(len) => len,
        };
        let bytes = self.input.take(len)?;
        self.pay_bytes(len)?;
        Ok(self.leaf(
            Value::ByteArray(Bytes::copy_from_slice(bytes)),
            Weight::leaf(len),
        ))
    }

    fn array(&mut self) -> Result<Value, Error> {
        let count = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(count) => count,
        };
        let open = self.open()?;
        self.pay(count)?;
        let pairs = self.dynamic_pairs(Vec::new())?;
        let dense = self.values(count)?;
        let value = if pairs.is_empty() {
            Value::StrictArray(Arc::new(dense))
        } else {
            Value::EcmaArray(Arc::new(EcmaArray { pairs, dense }))
        };
        Ok(self.close(&open, value))
    }

    /// Adds pairs up to the empty name.
    fn dynamic_pairs(
        &mut self,
        mut pairs: Vec<(Arc<str>, Value)>,
    ) -> Result<Vec<(Arc<str>, Value)>, Error> {
        loop {
            let key = self.string()?;
            if key.is_empty() {
                return Ok(pairs);
            }
            self.pay(1)?;
            pairs.push((key, self.value()?));
        }
    }

    fn number_vector<const N: usize>(
        &mut self,
        vector: fn(&[[u8; N]], bool) -> Vector,
    ) -> Result<Value, Error> {
        let count = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(count) => count,
        };
        let open = self.open()?;
        let fixed = self.input.u8()? != 0;
        let len = count.saturating_mul(N);
        let items = self.input.take(len)?;
        self.pay_bytes(len)?;
        let value = Value::Vector(Arc::new(vector(items.as_chunks().0, fixed)));
        Ok(self.close(&open, value))
    }

    fn object_vector(&mut self) -> Result<Value, Error> {
        let count = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(count) => count,
        };
        let open = self.open()?;
        self.pay(count)?;
        let fixed = self.input.u8()? != 0;
        let class = self.string()?;
        let values = self.values(count)?;
        Ok(self.close(
            &open,
            Value::Vector(Arc::new(Vector::Object(class, values, fixed))),
        ))
    }

    fn dictionary(&mut self) -> Result<Value, Error> {
        let count = match self.header()? {
            Header::Known(value) => return Ok(value),
            Header::Follows(count) => count,
        };
        let open = self.open()?;
        self.pay(count.saturating_mul(2))?;
        let weak = self.input.u8()? != 0;
        let mut entries = Vec::with_capacity(count.min(self.input.remaining()));
        for _ in 0..count {
            entries.push((self.value()?, self.value()?));
        }
        Ok(self.close(
            &open,
            Value::Dictionary(Arc::new(Dictionary { weak, entries })),
        ))
    }

    /// Reads values whose cost is already counted.
    fn values(&mut self, count: usize) -> Result<Vec<Value>, Error> {
        let mut values = Vec::with_capacity(count.min(self.input.remaining()));
        for _ in 0..count {
            values.push(self.value()?);
        }
        Ok(values)
    }

    /// Reads the first number of a complex value. A reference is resolved regardless of its
    /// marker, because the referenced value has its own.
    fn header(&mut self) -> Result<Header, Error> {
        let at = self.input.at();
        let number = size(self.u29()?);
        if number & 1 == 1 {
            return Ok(Header::Follows(number >> 1));
        }
        let index = number >> 1;
        let Some((value, weight)) = self.tables.objects.resolve(index) else {
            return Err(no_such(at, Table::Objects, index));
        };
        self.meter
            .pay_again(weight)
            .map_err(|limit| self.exceeds(limit))?;
        Ok(Header::Known(value))
    }

    /// Reads a string or a reference to one (§1.3.2, UTF-8-vr). The empty string is not in the
    /// table.
    fn string(&mut self) -> Result<Arc<str>, Error> {
        let at = self.input.at();
        let number = size(self.u29()?);
        if number & 1 == 0 {
            let index = number >> 1;
            let Some(text) = self.tables.strings.get(index).cloned() else {
                return Err(no_such(at, Table::Strings, index));
            };
            self.pay_bytes(text.len())?;
            return Ok(text);
        }
        let text = text(self.input.take(number >> 1)?);
        self.pay_bytes(text.len())?;
        if !text.is_empty() {
            self.tables.strings.push(text.clone());
        }
        Ok(text)
    }

    /// Reads a number of up to 29 bits (§1.3.1): seven bits per byte, whose highest bit is set
    /// if another one follows, and all eight bits of the fourth byte.
    fn u29(&mut self) -> Result<u32, Error> {
        let mut number = 0;
        for _ in 0..3 {
            let byte = self.input.u8()?;
            number = number << 7 | u32::from(byte & 0x7F);
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Ok(number << 8 | u32::from(self.input.u8()?))
    }

    fn open(&mut self) -> Result<(usize, Entered), Error> {
        let entered = self.meter.enter().map_err(|limit| self.exceeds(limit))?;
        Ok((self.tables.objects.open(entered.ordinal), entered))
    }

    fn close(&mut self, (index, entered): &(usize, Entered), value: Value) -> Value {
        let weight = self.meter.leave(entered);
        self.tables.objects.close(*index, &value, weight);
        value
    }

    fn leaf(&mut self, value: Value, weight: Weight) -> Value {
        self.tables.objects.leaf(&value, weight);
        value
    }

    fn pay(&mut self, values: usize) -> Result<(), Error> {
        self.meter
            .pay_values(values)
            .map_err(|limit| self.exceeds(limit))
    }

    fn pay_bytes(&mut self, bytes: usize) -> Result<(), Error> {
        self.meter
            .pay_bytes(bytes)
            .map_err(|limit| self.exceeds(limit))
    }

    const fn exceeds(&self, limit: Limit) -> Error {
        Error::Exceeds {
            at: self.input.at(),
            limit,
        }
    }
}

/// An integer is the 29-bit number with its highest bit as the sign (§3.6).
const fn sign_extended(number: u32) -> i32 {
    (number << 3).cast_signed() >> 3
}

fn map<T, const N: usize>(items: &[[u8; N]], read: fn([u8; N]) -> T) -> Vec<T> {
    items.iter().copied().map(read).collect()
}

fn no_such(at: usize, table: Table, index: usize) -> Error {
    Error::NoSuchReference {
        at,
        table,
        index: u32::try_from(index).unwrap_or(u32::MAX),
    }
}
