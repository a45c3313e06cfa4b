//! Configuration in layers: a TOML file, then the environment, then flags.
//!
//! A later layer wins key by key. A configuration is any struct with
//! `#[serde(default, deny_unknown_fields)]` on it and on every struct inside: the first makes
//! every key optional, and the second refuses misspelt ones. [`lenient_tables`] finds tables that
//! lack the second.
//!
//! ```
//! use node::config::{Invalid, Sources, Validate};
//! use serde::{Deserialize, Serialize};
//! use std::time::Duration;
//!
//! #[derive(Debug, Serialize, Deserialize)]
//! #[serde(default, deny_unknown_fields)]
//! struct Config {
//!     listen: std::net::SocketAddr,
//!     #[serde(with = "node::config::duration")]
//!     grace: Duration,
//! }
//!
//! impl Default for Config {
//!     fn default() -> Self {
//!         Self { listen: ([0, 0, 0, 0], 1935).into(), grace: Duration::from_secs(30) }
//!     }
//! }
//!
//! impl Validate for Config {}
//!
//! let loaded = Sources::new()
//!     .text("selvage.toml", "listen = '127.0.0.1:0'\ngrace = '10s'")
//!     .variables([("SELVAGE_GRACE", "250ms")])
//!     .load::<Config>()?;
//! assert_eq!(loaded.value.grace, Duration::from_millis(250));
//!
//! let refused = Sources::new().text("selvage.toml", "\ngrcae = '10s'").load::<Config>();
//! assert_eq!(
//!     refused.map(|_| ()).map_err(|e| e.to_string()),
//!     Err("selvage.toml:2: unknown key `grcae`; did you mean `grace`? known here: listen, grace".into()),
//! );
//! # Ok::<(), node::config::Error>(())
//! ```
//!
//! An environment variable is `SELVAGE_` and the key in capitals, with two underscores where the
//! key has a dot: `SELVAGE_LOG__FILTER` is `log.filter`. A list may be written `a,b,c`. An empty
//! variable counts as unset, except for lists, and texts that may be empty.
//!
//! A setting with a secret has the type [`Secret`], and the path of a file with secrets is read by [`secret_file`]. Messages
//! never quote either, and [`settings`] lists them for tests.

mod digest;
mod messages;
mod path;
mod schema;
mod source;
mod units;

use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};

use figment::error::Kind;
use figment::value::Value;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use digest::Digest;
pub(crate) use messages::without_user;
use messages::{TABLE, place, plainly, render, suggestion};
pub use model::Secret;
pub(crate) use model::secret::REDACTED;
pub use path::{is_nameable, nameable, parse_path, path, secret_file};
pub use schema::{Holds, settings};
use schema::{Schema, Shape};
pub use source::{Origin, Sources};
pub use units::{EXPECTED_RETENTION, format_retention, parse_retention, retention};
pub use units::{bytes, duration, duration_option, format_bytes, format_duration};
pub use units::{parse_bytes, parse_duration, parsed};

/// Checks of a configuration beyond the type of each key.
pub trait Validate {
    /// Refuses a value, or a combination of values, that has the right type but cannot work.
    ///
    /// # Errors
    /// The invalid key, its value, and what is expected.
    fn validate(&self) -> Result<(), Invalid> {
        Ok(())
    }
}

/// A value that its type allows and the program does not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invalid {
    /// The full path of the key, such as `rtmp.listen`.
    pub key: String,
    /// The value as the operator would write it.
    pub value: String,
    /// What is expected, as a phrase that follows "expected".
    pub expected: String,
}

impl Invalid {
    /// A refusal of `key` that has `value` where `expected` would be right.
    pub fn new(
        key: impl Into<String>,
        value: impl fmt::Display,
        expected: impl Into<String>,
    ) -> Self {
        Self {
            key: key.into(),
            value: value.to_string(),
            expected: expected.into(),
        }
    }

    /// The same refusal seen from the table `table` that contains the key.
    #[must_use]
    pub fn within(mut self, table: &str) -> Self {
        self.key = format!("{table}.{}", self.key);
        self
    }
}

/// Checks an address that links are made of.
///
/// # Errors
/// It is no address of a web page, or has a query or a password.
pub fn check_web_address(key: &str, text: &str) -> Result<(), Invalid> {
    let uri = text.parse::<http::Uri>().ok();
    let uri = uri.filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    let expected = "an address such as https://tv.example.com, without a query";
    match uri.is_some() && !text.contains(['?', '#', '@']) {
        true => Ok(()),
        false => Err(Invalid::new(key, format!("{text:?}"), expected)),
    }
}

/// Why a configuration is refused: one line with the source, the key, the value and what is
/// expected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file cannot be read.
    #[error("cannot read the configuration file {}", path.display())]
    Unreadable {
        /// The file as it was named.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// The file is not TOML.
    #[error("{name}: not valid TOML: {message}")]
    Syntax {
        /// The file as it was named.
        name: String,
        /// The message of the parser, with the line.
        message: String,
    },
    /// An unknown key, usually a misspelling.
    #[error("{origin}: unknown key `{key}`{}", suggestion(key, known))]
    UnknownKey {
        /// Where it was written.
        origin: Origin,
        /// The full path of the key.
        key: String,
        /// The keys that the same table has.
        known: Vec<String>,
    },
    /// A value that cannot be used.
    #[error("{}`{key}` is {value}, expected {expected}", place(origin))]
    BadValue {
        /// Where it was written.
        origin: Origin,
        /// The full path of the key.
        key: String,
        /// The value as it was written, its type, or `***` if it may be a secret.
        value: String,
        /// What is expected.
        expected: String,
    },
    /// A key that only the other kind of node has.
    #[error("{origin}: `{key}` is a key of {role}: move it to that configuration")]
    OtherRole {
        /// Where it was written.
        origin: Origin,
        /// The full path of the key.
        key: String,
        /// That kind, such as `an origin`.
        role: &'static str,
    },
    /// A key without which the program cannot run and that has no default.
    #[error("{origin}: the key `{key}` is missing")]
    Missing {
        /// Where its table was written.
        origin: Origin,
        /// The full path of the key.
        key: String,
    },
}

impl Error {
    /// Says so if the refused key is among the [`keys`] of another role.
    #[must_use]
    pub fn beside(self, role: &'static str, keys: &[String]) -> Self {
        let (origin, key) = match &self {
            Self::UnknownKey { origin, key, .. } => (origin, key),
            // `listen` and `http` are tables in one role, and addresses in the other.
            Self::BadValue {
                origin,
                key,
                value,
                expected,
            } if !key.contains('.') && (value == TABLE || expected.starts_with("a table")) => {
                (origin, key)
            }
            Self::Unreadable { .. }
            | Self::Syntax { .. }
            | Self::BadValue { .. }
            | Self::OtherRole { .. }
            | Self::Missing { .. } => return self,
        };
        let is_table = |other: &String| {
            other
                .strip_prefix(key)
                .is_some_and(|rest| rest.starts_with('.'))
        };
        let fits = match &self {
            Self::BadValue { value, .. } if value == TABLE => keys.iter().any(is_table),
            Self::BadValue { .. } => keys.contains(key),
            Self::UnknownKey { .. }
            | Self::Unreadable { .. }
            | Self::Syntax { .. }
            | Self::OtherRole { .. }
            | Self::Missing { .. } => keys.contains(key) || keys.iter().any(is_table),
        };
        match fits {
            true => Self::OtherRole {
                origin: origin.clone(),
                key: key.clone(),
                role,
            },
            false => self,
        }
    }
}

/// A configuration, and the source of each value.
///
/// `Display` prints one line per key for the log: `key = value  # source`. It includes defaults and
/// hides [`Secret`]s.
#[derive(Debug, Clone)]
pub struct Loaded<T> {
    /// The configuration itself.
    pub value: T,
    origins: BTreeMap<String, Origin>,
    /// A hash of each value as it is written, because [`Secret`]s all look the same afterwards.
    written: BTreeMap<String, u64>,
    schema: Schema,
    /// A warning if the file has a secret, and everybody can read it.
    exposure: Option<String>,
}

impl<T> Loaded<T> {
    /// A warning if the file has a secret, and every user of the machine can read it.
    pub fn exposure(&self) -> Option<String> {
        self.exposure.clone()
    }

    /// Whether a source sets `key`, or a key in that table.
    pub fn is_set(&self, key: &str) -> bool {
        self.origins.iter().any(|(path, origin)| {
            let rest = path.strip_prefix(key);
            !matches!(origin, Origin::Default)
                && rest.is_some_and(|it| it.is_empty() || it.starts_with('.'))
        })
    }

    /// The source of the value of `key`.
    pub fn origin(&self, key: &str) -> Origin {
        let mut key = key;
        loop {
            if let Some(origin) = self.origins.get(key) {
                return origin.clone();
            }
            let Some((parent, _)) = key.rsplit_once('.') else {
                return Origin::Default;
            };
            key = parent;
        }
    }
}

impl<T: Serialize> Loaded<T> {
    /// The effective values, to compare them with those of a later load.
    pub fn digest(&self) -> Digest {
        let mut lines = Vec::new();
        if let Ok(tree) = Value::serialize(&self.value) {
            each_leaf("", &tree, &mut |key, it| {
                lines.push((key.to_owned(), render(it)));
            });
        }
        let hashes = lines.into_iter().map(|(key, shown)| {
            let secret = self.written.get(&key).filter(|_| shown.contains(REDACTED));
            let hash = secret.copied().unwrap_or_else(|| hash(&shown));
            (key, hash)
        });
        Digest(hashes.collect())
    }

    /// The keys that a source sets, in one line for the log.
    pub fn changes(&self) -> String {
        let lines = self.lines();
        let set = lines
            .iter()
            .filter(|(key, _)| self.origin(key) != Origin::Default);
        let set: Vec<_> = set.map(|(key, value)| format!("{key} = {value}")).collect();
        match set.is_empty() {
            true => "defaults".to_owned(),
            false => set.join(", "),
        }
    }

    /// Each key with its value, without secrets.
    fn lines(&self) -> Vec<(String, String)> {
        let mut lines = Vec::new();
        if let Ok(tree) = Value::serialize(&self.value) {
            each_leaf("", &tree, &mut |key, value| {
                let shown = match self.origin(key) == Origin::Default {
                    true => render(value),
                    false => render(&messages::accepted(key, value, self.schema)),
                };
                lines.push((key.to_owned(), shown));
            });
        }
        lines
    }
}

impl<T: Serialize> fmt::Display for Loaded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = self.lines();
        for (i, (key, value)) in lines.iter().enumerate() {
            let end = if i + 1 == lines.len() { "" } else { "\n" };
            write!(f, "{key} = {value}  # {}{end}", self.origin(key))?;
        }
        Ok(())
    }
}

/// The tables of a configuration that accept unknown keys, because their struct lacks
/// `#[serde(deny_unknown_fields)]`. A test asserts that there are none.
pub fn lenient_tables<T: DeserializeOwned + Serialize + Default + Validate>() -> Vec<String> {
    const PROBE: &str = "no_such_key";
    let Ok(tree) = Value::serialize(T::default()) else {
        return vec!["(not a table)".into()];
    };
    let mut tables = vec![String::new()];
    collect_tables("", &tree, &mut tables);
    tables.retain(|table| {
        let key = join(table, PROBE);
        let loaded = Sources::new().flag(&key, "--probe", true).load::<T>();
        !matches!(loaded, Err(Error::UnknownKey { .. }))
    });
    tables
}

/// All keys of a configuration by path, including those without a default.
pub fn keys<T: Serialize + Default>() -> Vec<String> {
    fn collect(path: &str, value: &Value, keys: &mut Vec<String>) {
        let table = value.as_dict().filter(|table| !table.is_empty());
        for (key, value) in table.into_iter().flatten() {
            collect(&join(path, key), value, keys);
        }
        if table.is_none() {
            keys.push(path.to_owned());
        }
    }
    let mut keys = Vec::new();
    if let Ok(tree) = Value::serialize(T::default()) {
        collect("", &tree, &mut keys);
    }
    keys
}

impl Sources {
    /// Merges the layers and reads a configuration from them.
    ///
    /// # Errors
    /// The first error; see [`Error`].
    pub fn load<T>(mut self) -> Result<Loaded<T>, Error>
    where
        T: DeserializeOwned + Serialize + Default + Validate,
    {
        let (path, schema) = (self.read_file()?, schema::shape::<T> as Schema);
        loop {
            let figment = self.figment()?;
            let merged = figment
                .find_value("")
                .map_err(|error| self.explain(&figment, &error, schema))?;
            match merged.deserialize::<T>() {
                Ok(value) => {
                    let mut origins = BTreeMap::new();
                    self.collect_origins(&figment, "", &merged, &mut origins);
                    let mut written = BTreeMap::new();
                    each_leaf("", &merged, &mut |key, value| {
                        written.insert(key.to_owned(), hash(&render(value)));
                    });
                    let mut loaded = Loaded {
                        value,
                        origins,
                        written,
                        schema,
                        exposure: None,
                    };
                    let Err(invalid) = loaded.value.validate() else {
                        loaded.exposure = path.and_then(|it| exposure(&it, &merged, &loaded));
                        return Ok(loaded);
                    };
                    let Invalid {
                        key,
                        value,
                        expected,
                    } = invalid;
                    let origin = self.refine(loaded.origin(&key), &key);
                    if self.forget_empty_variable(&origin) {
                        continue;
                    }
                    return Err(Error::BadValue {
                        origin,
                        value: messages::quoted(value, schema(&key)),
                        key,
                        expected,
                    });
                }
                // A variable has no type of its own, so the first guess may be wrong: `1` can be
                // a name. Each variable is read differently at most once.
                Err(error) if self.reread_variable(layer_of(&figment, &error), &error.kind) => {}
                Err(error) => return Err(self.explain(&figment, &error, schema)),
            }
        }
    }

    fn collect_origins(
        &self,
        figment: &figment::Figment,
        path: &str,
        value: &Value,
        origins: &mut BTreeMap<String, Origin>,
    ) {
        if let Value::Dict(_, dict) = value {
            for (key, value) in dict {
                self.collect_origins(figment, &join(path, key), value, origins);
            }
        } else if let Some(metadata) = figment.get_metadata(value.tag()) {
            origins.insert(path.to_owned(), self.origin_of(&metadata.name, path));
        }
    }

    fn explain(&self, figment: &figment::Figment, error: &figment::Error, schema: Schema) -> Error {
        let key = error.path.join(".");
        let origin =
            layer_of(figment, error).map_or(Origin::Default, |layer| self.origin_of(layer, &key));
        let tree = figment.find_value("").ok();
        let written = tree.as_ref().and_then(|tree| walk(tree, &error.path));
        let expected = match error.kind.clone() {
            Kind::UnknownField(_, known) => {
                let key = messages::unknown_key(&error.path, known);
                let known = known.iter().map(|&k| k.to_owned()).collect();
                return Error::UnknownKey { origin, key, known };
            }
            Kind::MissingField(field) => {
                return Error::Missing {
                    origin,
                    key: join(&key, &field),
                };
            }
            Kind::InvalidType(_, expected)
            | Kind::InvalidValue(_, expected)
            | Kind::InvalidLength(_, expected) => plainly(&expected, &error.path, written),
            Kind::UnknownVariant(_, known) => format!("one of {}", known.join(", ")),
            // The standard library's message for an invalid address.
            Kind::Message(text) if text.contains("socket address") => {
                "an IP address and a port, such as 127.0.0.1:1935 or [::]:0".into()
            }
            Kind::Message(text) => text,
            other @ (Kind::FileNotFound(_)
            | Kind::DuplicateField(_)
            | Kind::ISizeOutOfRange(_)
            | Kind::USizeOutOfRange(_)
            | Kind::Unsupported(_)
            | Kind::UnsupportedKey(..)
            | _) => format!("something else ({other})"),
        };
        let value = written.map(|it| messages::refused(it, schema(&key)));
        Error::BadValue {
            origin,
            value: value.unwrap_or_else(|| "unreadable".into()),
            key,
            expected,
        }
    }
}

fn join(table: &str, key: &str) -> String {
    if table.is_empty() {
        key.to_owned()
    } else {
        format!("{table}.{key}")
    }
}

/// The name of the layer that has set the innermost value on an error's path.
fn layer_of<'a>(figment: &'a figment::Figment, error: &figment::Error) -> Option<&'a str> {
    let tree = figment.find_value("").ok()?;
    let mut innermost_first = (0..=error.path.len()).rev();
    let layer = innermost_first
        .find_map(|depth| figment.get_metadata(walk(&tree, &error.path[..depth])?.tag()));
    Some(&layer?.name)
}

fn walk<'a>(tree: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(tree, |value, step| match value {
        Value::Dict(_, dict) => dict.get(step),
        Value::Array(_, items) => items.get(step.parse::<usize>().ok()?),
        Value::String(..)
        | Value::Char(..)
        | Value::Bool(..)
        | Value::Num(..)
        | Value::Empty(..) => None,
    })
}

fn collect_tables(path: &str, value: &Value, tables: &mut Vec<String>) {
    if let Value::Dict(_, dict) = value {
        for (key, value) in dict {
            if let Value::Dict(_, inner) = value
                && !inner.is_empty()
            {
                let table = join(path, key);
                tables.push(table.clone());
                collect_tables(&table, value, tables);
            }
        }
    }
}

/// See [`Loaded::exposure`].
fn exposure<T>(file: &Path, tree: &Value, loaded: &Loaded<T>) -> Option<String> {
    fn find<T>(file: &Path, key: &str, value: &Value, loaded: &Loaded<T>) -> Option<String> {
        let below = |step: &str, value| find(file, &join(key, step), value, loaded);
        if let Some(table) = value.as_dict() {
            return table.iter().find_map(|(name, it)| below(name, it));
        }
        if let Some(list) = value.as_array() {
            let mut entries = list.iter().enumerate();
            return entries.find_map(|(index, it)| below(&index.to_string(), it));
        }
        let is_in_file = matches!(loaded.origin(key), Origin::File { .. });
        let holder = match (loaded.schema)(key) {
            Shape::Leaf(Holds::Secret) if is_in_file => file,
            Shape::Leaf(Holds::SecretFile) => Path::new(value.as_str()?),
            Shape::Leaf(_) | Shape::Table(_) | Shape::List => return None,
        };
        let shown = holder.display();
        let warning = || {
            format!(
                "every user of this machine can read {shown}, where `{key}` may hold a secret: use chmod o-r"
            )
        };
        crate::private::is_readable_by_all(holder).then(warning)
    }
    find(file, "", tree, loaded)
}

/// Calls `visit` with the key and the value of everything that is no table.
fn each_leaf(path: &str, value: &Value, visit: &mut dyn FnMut(&str, &Value)) {
    match value {
        Value::Dict(_, dict) => {
            for (key, value) in dict {
                each_leaf(&join(path, key), value, visit);
            }
        }
        Value::Empty(..) => {}
        Value::String(..)
        | Value::Char(..)
        | Value::Bool(..)
        | Value::Num(..)
        | Value::Array(..) => visit(path, value),
    }
}

fn hash(text: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(text)
}

#[cfg(test)]
mod tests;
