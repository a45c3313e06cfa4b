//! The layers of a configuration, and the names of their sources in messages.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use figment::error::Kind;
use figment::providers::{Format, Toml};
use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider};
use model::secret::is_plain_name;
use serde::Serialize;

use super::Error;
use crate::limits;

/// Prefix of all environment variables.
const PREFIX: &str = "SELVAGE_";

/// Where a value was written.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// Nowhere: it is the default of the program.
    Default,
    /// In the file, at a line counted from 1, or 0 where the line is not known.
    File {
        /// The file as it was named.
        name: String,
        /// The line of the key.
        line: usize,
    },
    /// In an environment variable.
    Variable(String),
    /// On the command line.
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { name, line: 0 } => f.write_str(name),
            Self::File { name, line } => write!(f, "{name}:{line}"),
            Self::Variable(name) => write!(f, "environment variable {name}"),
            Self::Flag(name) => write!(f, "flag {name}"),
        }
    }
}

/// The layers, in the order of increasing precedence: file, environment, flags.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    path: Option<PathBuf>,
    file: Option<File>,
    variables: Vec<Variable>,
    ignored: Vec<String>,
    flags: Vec<Flag>,
    /// Below all other layers.
    defaults: Vec<(String, Value)>,
    /// Whether only the keys of `part` are read, or only the others.
    is_part_read: bool,
    part: &'static [&'static str],
}

#[derive(Debug, Clone)]
struct File {
    name: String,
    text: String,
    lines: BTreeMap<String, usize>,
}

#[derive(Debug, Clone)]
struct Variable {
    name: String,
    key: String,
    text: String,
    reading: Reading,
}

/// How the text of a variable is understood.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reading {
    /// As a number, boolean, list or text, by its form.
    Guess,
    /// As text, regardless of its form.
    Text,
    /// As texts separated by commas.
    List,
    /// As if it were not set: there is nothing in it, and its key takes no empty text.
    Unset,
}

#[derive(Debug, Clone)]
struct Flag {
    name: String,
    key: String,
    value: Value,
}

impl Sources {
    /// No layer yet: the defaults alone.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads a TOML file. It must exist. An empty path, such as from an empty variable, is
    /// no file.
    #[must_use]
    pub fn file(mut self, path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        self.path = (!path.as_os_str().is_empty()).then(|| path.to_owned());
        self
    }

    /// Takes `text` as the content of a TOML file called `name`.
    #[must_use]
    pub fn text(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        let text = text.into();
        self.file = Some(File {
            name: name.into(),
            lines: lines_of_keys(&text),
            text,
        });
        self
    }

    /// Takes the variables of this process that begin with `SELVAGE_`.
    #[must_use]
    pub fn environment(self) -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, text)| Some((name.into_string().ok()?, text.into_string().ok()?)));
        self.variables(variables)
    }

    /// Adds those of the given variables that begin with `SELVAGE_`.
    #[must_use]
    pub fn variables<N, V>(mut self, variables: impl IntoIterator<Item = (N, V)>) -> Self
    where
        N: Into<String>,
        V: Into<String>,
    {
        for (name, text) in variables {
            let name = name.into();
            if let Some(rest) = name.strip_prefix(PREFIX).filter(|rest| !rest.is_empty()) {
                let key = rest.to_ascii_lowercase().replace("__", ".");
                let text = text.into();
                self.variables.push(Variable {
                    name,
                    key,
                    text,
                    reading: Reading::Guess,
                });
            }
        }
        // The order of the environment is chance; a shorter key must not hide a longer one.
        self.variables.sort_by(|a, b| a.key.cmp(&b.key));
        self
    }

    /// Ignores a variable that begins with `SELVAGE_` and is not a key, such as the one with the
    /// path of the configuration file.
    #[must_use]
    pub fn ignore_variable(mut self, name: impl Into<String>) -> Self {
        self.ignored.push(name.into());
        self
    }

    /// Sets `key` (a path with dots) to the value of the flag `name`. `None` sets nothing.
    #[must_use]
    pub fn flag(mut self, key: &str, name: impl Into<String>, value: impl Serialize) -> Self {
        match Value::serialize(value) {
            Ok(Value::Empty(..)) | Err(_) => {}
            Ok(value) => self.flags.push(Flag {
                name: name.into(),
                key: key.into(),
                value,
            }),
        }
        self
    }

    /// Replaces the default of a key.
    #[must_use]
    pub fn or_default(mut self, key: &str, value: impl Serialize) -> Self {
        self.defaults
            .extend(Value::serialize(value).map(|value| (key.to_owned(), value)));
        self
    }

    /// Two configurations in one: that with these top-level keys, and that with the others.
    #[must_use]
    pub fn split(mut self, part: &'static [&'static str]) -> (Self, Self) {
        self.part = part;
        (
            Self {
                is_part_read: true,
                ..self.clone()
            },
            self,
        )
    }

    /// A layer with the keys that are read.
    fn layer(&self, name: String, mut dict: Dict) -> Layer {
        dict.retain(|key, _| self.part.contains(&key) == self.is_part_read);
        Layer { name, dict }
    }

    /// The line of the key itself, where `origin` is that of a list around it.
    pub(super) fn refine(&self, origin: Origin, key: &str) -> Origin {
        match origin {
            Origin::File { .. } => self.origin_of("file", key),
            Origin::Default | Origin::Variable(_) | Origin::Flag(_) => origin,
        }
    }

    /// Reads the file, if there is one, and returns its path.
    pub(super) fn read_file(&mut self) -> Result<Option<PathBuf>, Error> {
        let Some(path) = self.path.take() else {
            return Ok(None);
        };
        let text = crate::text::read(&path, limits::CONFIGURATION_FILE).map_err(|source| {
            Error::Unreadable {
                path: crate::pem::nameable(&path),
                source,
            }
        })?;
        let name = path.display().to_string();
        self.file = Some(File {
            name,
            lines: lines_of_keys(&text),
            text,
        });
        Ok(Some(path))
    }

    /// Merges the layers. Each variable and each flag is a layer with its own name, so that every
    /// value knows its source.
    pub(super) fn figment(&self) -> Result<Figment, Error> {
        let mut figment = Figment::new();
        for (key, value) in &self.defaults {
            figment = figment.merge(self.layer("default value".into(), nest(key, value.clone())));
        }
        if let Some(file) = &self.file {
            let data = Toml::string(&file.text)
                .data()
                .map_err(|error| Error::Syntax {
                    name: file.name.clone(),
                    message: without_lines(&error.kind.to_string()) + &of_a_web_page(&file.text),
                })?;
            let dict = data.into_values().next().unwrap_or_default();
            figment = figment.merge(self.layer("file".into(), dict));
        }
        for variable in self
            .variables
            .iter()
            .filter(|v| !self.ignored.contains(&v.name) && v.reading != Reading::Unset)
        {
            let dict = nest(&variable.key, variable.value());
            figment = figment.merge(self.layer(format!("variable {}", variable.name), dict));
        }
        for flag in &self.flags {
            let dict = nest(&flag.key, flag.value.clone());
            figment = figment.merge(self.layer(format!("flag {}", flag.name), dict));
        }
        Ok(figment)
    }

    /// The source with the name of a layer.
    pub(super) fn origin_of(&self, layer: &str, key: &str) -> Origin {
        match layer.split_once(' ') {
            Some(("variable", name)) => Origin::Variable(name.into()),
            Some(("default", _)) => Origin::Default,
            Some(("flag", name)) => Origin::Flag(name.into()),
            _ => self
                .file
                .as_ref()
                .map_or(Origin::Default, |file| Origin::File {
                    name: file.name.clone(),
                    line: file.line_of(key),
                }),
        }
    }

    /// Parses the variable that caused an error in another way. False if there is none left.
    pub(super) fn reread_variable(&mut self, layer: Option<&str>, error: &Kind) -> bool {
        let name = layer.and_then(|layer| layer.strip_prefix("variable "));
        let Some(variable) = self.variables.iter_mut().find(|v| name == Some(&v.name)) else {
            return false;
        };
        variable.reading = match (error, variable.reading) {
            (Kind::InvalidType(_, expected), Reading::Guess)
                if expected.contains("sequence") || expected.contains("list") =>
            {
                Reading::List
            }
            (Kind::UnknownField(..), _) | (_, Reading::Unset) => return false,
            _ if variable.is_empty() => Reading::Unset,
            (Kind::InvalidType(..), Reading::Guess) => Reading::Text,
            _ => return false,
        };
        true
    }

    /// Treats an empty variable as unset. False if the source is another one, or if this was done
    /// before.
    pub(super) fn forget_empty_variable(&mut self, origin: &Origin) -> bool {
        let Origin::Variable(name) = origin else {
            return false;
        };
        let variable = self.variables.iter_mut().find(|v| v.name == *name);
        match variable.filter(|v| v.is_empty() && v.reading != Reading::Unset) {
            Some(variable) => {
                variable.reading = Reading::Unset;
                true
            }
            None => false,
        }
    }
}

impl File {
    /// The line of a key, or of the nearest table around it.
    fn line_of(&self, key: &str) -> usize {
        let mut key = key;
        loop {
            if let Some(line) = self.lines.get(key) {
                return *line;
            }
            let Some((parent, _)) = key.rsplit_once('.') else {
                return 0;
            };
            key = parent;
        }
    }
}

impl Variable {
    fn is_empty(&self) -> bool {
        self.text.trim().is_empty()
    }

    fn value(&self) -> Value {
        match self.reading {
            Reading::Guess => match self.text.parse::<Value>() {
                Ok(value) => value,
                Err(never) => match never {},
            },
            Reading::Text | Reading::Unset => Value::from(self.text.as_str()),
            Reading::List => {
                let items = self
                    .text
                    .split(',')
                    .map(str::trim)
                    .filter(|item| !item.is_empty());
                Value::from(items.map(Value::from).collect::<Vec<_>>())
            }
        }
    }
}

/// One layer of values with a name of its own.
struct Layer {
    name: String,
    dict: Dict,
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.name.clone())
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        Ok(Profile::Default.collect(self.dict.clone()))
    }
}

/// The message of the TOML parser without the lines that it quotes, which may contain a secret.
fn without_lines(message: &str) -> String {
    let quoted = |line: &&str| {
        let rest = line.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit());
        rest.starts_with('|')
    };
    let told: Vec<&str> = message.lines().filter(|line| !quoted(line)).collect();
    let told = told.join(": ");
    // These two causes quote keys, and a key may be a misplaced secret.
    let causes = ["duplicate key `", "dotted key `"];
    let Some((before, keys)) = causes.iter().find_map(|it| told.split_once(it)) else {
        return told;
    };
    match keys
        .split('`')
        .step_by(2)
        .flat_map(|it| it.split('.'))
        .all(is_plain_name)
    {
        true => told,
        false => format!("{before}duplicate key"),
    }
}

/// Names the line with a character that is invisible or looks like another, as text has that was
/// copied from a web page.
fn of_a_web_page(text: &str) -> String {
    const STRANGE: [char; 5] = ['\u{a0}', '\u{201c}', '\u{201d}', '\u{2018}', '\u{2019}'];
    let before_comment = |line: &str| line.split('#').next().is_some_and(|l| l.contains(STRANGE));
    let line = text.lines().position(before_comment);
    line.map_or_else(String::new, |line| {
        let line = line + 1;
        format!("; line {line} has a non-breaking space or curly quotes, replace them")
    })
}

fn nest(key: &str, value: Value) -> Dict {
    let (first, rest) = match key.split_once('.') {
        Some((first, rest)) => (first, Value::from(nest(rest, value))),
        None => (key, value),
    };
    Dict::from([(first.to_owned(), rest)])
}

/// The line of each key, for messages only. It recognizes headers and `key =` at the start of a
/// line; other keys are located by their table. The tables of a list have their index: `allow.2.on`.
fn lines_of_keys(text: &str) -> BTreeMap<String, usize> {
    let mut lines = BTreeMap::new();
    let mut table = String::new();
    // The index of the last table of each list.
    let mut lists = BTreeMap::<String, usize>::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if let Some(header) = line.strip_prefix('[') {
            let Some((header, _)) = header.trim_start_matches('[').split_once(']') else {
                continue;
            };
            table = clean(header);
            lines.entry(table.clone()).or_insert(index + 1);
            if line.starts_with("[[") {
                lists
                    .entry(table.clone())
                    .and_modify(|last| *last += 1)
                    .or_default();
            }
            let within = lists.iter().find_map(|(list, last)| {
                let rest = table.strip_prefix(list.as_str())?;
                (rest.is_empty() || rest.starts_with('.')).then(|| format!("{list}.{last}{rest}"))
            });
            table = within.unwrap_or(table);
            lines.entry(table.clone()).or_insert(index + 1);
        } else if !line.starts_with('#')
            && let Some((key, _)) = line.split_once('=')
        {
            lines
                .entry(super::join(&table, &clean(key)))
                .or_insert(index + 1);
        }
    }
    lines
}

fn clean(key: &str) -> String {
    let parts = key
        .split('.')
        .map(|part| part.trim().trim_matches(['"', '\'']));
    parts.collect::<Vec<_>>().join(".")
}
