//! Finds the settings of a configuration, and those that hold secrets, from their types.
//!
//! serde has no reflection, but its errors have the answer: a probe, a table with an unknown key, is refused by every
//! setting with a description of what the setting expects.

use figment::error::Kind;
use figment::value::{Dict, Value};
use model::Secret;
use serde::de::DeserializeOwned;

use super::path::SECRET_FILE;

/// What a setting holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// No secret.
    Public,
    /// A [`Secret`].
    Secret,
    /// The path of a file with secrets. An operator may write the secret in its place.
    SecretFile,
}

/// The type of the value at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Table(&'static [&'static str]),
    List,
    Leaf(Holds),
}

/// [`shape`] for one configuration.
pub(super) type Schema = fn(&str) -> Shape;

/// All settings of a configuration, including those in lists, whose entries have the index 0: `push.0.key`.
pub fn settings<T: DeserializeOwned>() -> Vec<(String, Holds)> {
    let (mut all, mut paths) = (Vec::new(), vec![String::new()]);
    while let Some(path) = paths.pop() {
        match shape::<T>(&path) {
            Shape::Table(keys) => paths.extend(keys.iter().map(|key| super::join(&path, key))),
            Shape::List => paths.push(format!("{path}.0")),
            Shape::Leaf(holds) => all.push((path, holds)),
        }
    }
    all
}

/// The shape of the value at a path with dots, in which a number is an index.
pub(super) fn shape<T: DeserializeOwned>(path: &str) -> Shape {
    let table = |key: &str, value| Value::from(Dict::from([(key.to_owned(), value)]));
    let steps = path.rsplit('.').filter(|step| !step.is_empty());
    let probe = steps.fold(table("?", true.into()), |inner, step| {
        match step.parse::<usize>() {
            Ok(_) => Value::from(vec![inner]),
            Err(_) => table(step, inner),
        }
    });
    match probe.deserialize::<T>().map_err(|error| error.kind.clone()) {
        Err(Kind::UnknownField(key, keys)) if key == "?" => Shape::Table(keys),
        Err(Kind::InvalidType(_, expected)) => match expected.as_str() {
            "a sequence" => Shape::List,
            Secret::EXPECTED => Shape::Leaf(Holds::Secret),
            SECRET_FILE => Shape::Leaf(Holds::SecretFile),
            _ => Shape::Leaf(Holds::Public),
        },
        Ok(_) | Err(_) => Shape::Leaf(Holds::Public),
    }
}
