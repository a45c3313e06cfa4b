//! Reads a query or a JSON body into the types of [`input`](super), and writes those types back.
//!
//! The deserializers of `serde_json` and `serde_urlencoded` quote a value of the wrong type, which may be a secret, and take `null`
//! for an absent field. This one names the field and what it expects.

use std::fmt;

use model::secret::is_plain_name;
use model::url;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, Expected, IntoDeserializer, SeqAccess,
    Unexpected, Visitor,
};
use serde::forward_to_deserialize_any;
use serde_json::{Map, Value};

use crate::Error;

type Fields = Map<String, Value>;

/// Reads a body. An empty body is an empty object.
pub(crate) fn read_body<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    read(fields_of_body(bytes)?, false)
}

/// Reads a query.
pub(crate) fn read_query<T: DeserializeOwned>(query: &str) -> Result<T, Error> {
    read(fields_of_query(query), true)
}

/// The body for the JSON of an input.
pub(crate) fn write_body(input: Value) -> String {
    Value::Object(merged(input)).to_string()
}

/// The query for the JSON of an input, with its `?`. Empty if the input has no parameter.
pub(crate) fn write_query(input: Value) -> String {
    let mut query = String::new();
    for (name, value) in merged(input) {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        let separator = if query.is_empty() { '?' } else { '&' };
        query += &format!("{separator}{name}={}", url::encode(&text));
    }
    query
}

fn merged(input: Value) -> Fields {
    match input {
        Value::Object(fields) => fields,
        Value::Array(members) => members.into_iter().flat_map(merged).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Fields::new(),
    }
}

fn fields_of_body(bytes: &[u8]) -> Result<Fields, Error> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    if bytes.trim_ascii().is_empty() {
        return Ok(Fields::new());
    }
    serde_json::from_slice(bytes.trim_ascii()).map_err(|why| {
        // The message for a value of another type quotes it, and it may be an object that was encoded twice.
        Error::Invalid(match why.is_data() {
            true => "the body: expected a JSON object, not another JSON value".to_owned(),
            false => format!("the body: expected a JSON object: {why}"),
        })
    })
}

/// Each value is a text. A parameter that is repeated becomes an empty list.
fn fields_of_query(query: &str) -> Fields {
    let mut fields = Fields::new();
    for (name, value) in url::pairs(query).filter(|(name, _)| !name.is_empty()) {
        let entry = fields
            .entry(name)
            .and_modify(|it| *it = Value::Array(Vec::new()));
        entry.or_insert_with(|| url::decode_form(value).into());
    }
    fields
}

fn read<T: DeserializeOwned>(fields: Fields, is_query: bool) -> Result<T, Error> {
    let mut read = None;
    check(fields, is_query, &mut |object| {
        read = Some(T::deserialize(object)?);
        Ok(())
    })?;
    read.ok_or_else(|| Error::Invalid("the request cannot be read".to_owned()))
}

/// The part of [`read`] that is compiled only once.
fn check(
    mut fields: Fields,
    is_query: bool,
    take: &mut dyn FnMut(&mut Object<'_>) -> Result<(), Fault>,
) -> Result<(), Error> {
    let mut object = Object::new(&fields, is_query);
    let why = match take(&mut object).and_then(|()| object.finish()) {
        Ok(()) => return Ok(()),
        Err(Fault::Other(why)) => why,
        Err(Fault::Missing(name)) => {
            // The refusal of `null` says what the field expects.
            fields.insert(name.to_owned(), Value::Null);
            let refusal = take(&mut Object::new(&fields, is_query)).err();
            let refusal = refusal.map(|it| it.to_string()).unwrap_or_default();
            format!(
                "{name} is missing{}",
                refusal.strip_prefix(name).unwrap_or_default()
            )
        }
    };
    Err(Error::Invalid(why))
}

/// Why an input is refused. No variant has a value of the request.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{0}")]
    Other(String),
}

impl de::Error for Fault {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self::Other(why.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, what: &dyn Expected) -> Self {
        expected(&what)
    }

    fn invalid_value(_: Unexpected<'_>, what: &dyn Expected) -> Self {
        expected(&what)
    }

    fn unknown_variant(_: &str, words: &'static [&'static str]) -> Self {
        expected(&format_args!("one of {}", words.join(", ")))
    }

    fn missing_field(name: &'static str) -> Self {
        Self::Missing(name)
    }
}

fn expected(what: &dyn fmt::Display) -> Fault {
    Fault::Other(format!("expected {what}"))
}

/// A query or a JSON object, from which one or several structs take their fields.
struct Object<'a> {
    fields: &'a Fields,
    is_query: bool,
    known: Vec<&'static str>,
}

impl<'a> Object<'a> {
    const fn new(fields: &'a Fields, is_query: bool) -> Self {
        let known = Vec::new();
        Self {
            fields,
            is_query,
            known,
        }
    }

    fn take(&mut self, names: &'static [&'static str]) -> Taken<'a> {
        self.known.extend(names);
        Taken {
            fields: self.fields,
            is_query: self.is_query,
            names,
        }
    }

    /// Refuses the fields that no struct has.
    fn finish(&self) -> Result<(), Fault> {
        match self
            .fields
            .keys()
            .find(|it| !self.known.contains(&it.as_str()))
        {
            None => Ok(()),
            Some(name) if is_plain_name(name) => {
                Err(Fault::Other(format!("{name:?} is unknown here")))
            }
            Some(_) => {
                let why = "a name is unknown here, and is not shown because it may be a secret";
                Err(Fault::Other(why.to_owned()))
            }
        }
    }
}

impl<'de> Deserializer<'de> for &mut Object<'_> {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_unit()
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        visitor.visit_map(self.take(names))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_seq(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct seq tuple_struct map enum
        identifier ignored_any
    }
}

/// Each member of a tuple reads the same object.
impl<'de> SeqAccess<'de> for Object<'_> {
    type Error = Fault;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        member: T,
    ) -> Result<Option<T::Value>, Fault> {
        member.deserialize(self).map(Some)
    }
}

/// The fields of an object that one struct has.
struct Taken<'a> {
    fields: &'a Fields,
    is_query: bool,
    /// The names that are still to be read.
    names: &'static [&'static str],
}

impl<'a> Taken<'a> {
    fn next_name(&mut self) -> Option<&'static str> {
        let at = self
            .names
            .iter()
            .position(|it| self.fields.contains_key(*it))?;
        self.names = &self.names[at..];
        self.names.first().copied()
    }

    fn next_field(&mut self) -> Result<(&'static str, Field<'a>), Fault> {
        let name = self.names.split_off_first().copied().unwrap_or_default();
        let value = self.fields.get(name).ok_or(Fault::Missing(name))?;
        let is_query = self.is_query;
        match is_query && value.is_array() {
            true => Err(within(name, &expected(&"only one value"))),
            false => Ok((name, Field { value, is_query })),
        }
    }
}

fn within(name: &str, fault: &Fault) -> Fault {
    Fault::Other(format!("{name}: {fault}"))
}

impl<'de> de::MapAccess<'de> for Taken<'_> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        key: K,
    ) -> Result<Option<K::Value>, Fault> {
        match self.next_name() {
            Some(name) => key.deserialize(name.into_deserializer()).map(Some),
            None => Ok(None),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, value: V) -> Result<V::Value, Fault> {
        let (name, field) = self.next_field()?;
        value.deserialize(field).map_err(|why| within(name, &why))
    }
}

/// The value of one field or parameter.
#[derive(Clone, Copy)]
struct Field<'a> {
    value: &'a Value,
    /// Numbers and flags are texts then.
    is_query: bool,
}

impl<'a> Field<'a> {
    const fn json(value: &'a Value) -> Self {
        let is_query = false;
        Self { value, is_query }
    }

    fn flag(self) -> Result<bool, Fault> {
        let flag = match self.is_query {
            true => self.value.as_str().and_then(|it| it.parse().ok()),
            false => self.value.as_bool(),
        };
        flag.ok_or_else(|| expected(&"true or false"))
    }

    fn number(self) -> Option<u64> {
        match self.is_query {
            true => self.value.as_str()?.parse().ok(),
            false => self.value.as_u64(),
        }
    }
}

impl IntoDeserializer<'_, Fault> for Field<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Field<'_> {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::Number(number) => match number.as_u64() {
                Some(whole) => visitor.visit_u64(whole),
                None => visitor.visit_f64(number.as_f64().unwrap_or_default()),
            },
            Value::String(text) => visitor.visit_str(text),
            Value::Array(items) => {
                visitor.visit_seq(SeqDeserializer::new(items.iter().map(Field::json)))
            }
            Value::Object(fields) => {
                let fields = fields
                    .iter()
                    .map(|(name, it)| (name.as_str(), Field::json(it)));
                visitor.visit_map(MapDeserializer::new(fields))
            }
        }
    }

    /// A field that is present has a value, so `null` reaches the type of the value, which refuses it.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_bool(self.flag()?)
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let number = self.number().filter(|it| *it <= u32::MAX.into());
        let range = || expected(&format_args!("a whole number from 0 to {}", u32::MAX));
        visitor.visit_u64(number.ok_or_else(range)?)
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.number() {
            Some(number) => visitor.visit_u64(number),
            None => Err(de::Error::invalid_type(Unexpected::Unit, &visitor)),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        visitor.visit_str(self.value.as_str().ok_or_else(|| expected(&"a text"))?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let items = self.value.as_array().ok_or_else(|| expected(&"a list"))?;
        visitor.visit_seq(SeqDeserializer::new(items.iter().map(Field::json)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let fields = self
            .value
            .as_object()
            .ok_or_else(|| expected(&"an object"))?;
        let mut object = Object::new(fields, false);
        let read = visitor.visit_map(object.take(names))?;
        object.finish().map(|()| read)
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 f32 f64 char str bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct map enum identifier
        ignored_any
    }
}
