//! The reference of the configuration. Keys, types and descriptions come from the source, and defaults from the program.

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::definitions::{Definition, Definitions, Member};
use super::markdown::{codes, described, table};

const INTRODUCTION: &str = "\
# Configuration reference

[Configuration](../configuration.md) explains files, variables, units and reloading. An edge takes the keys under [Edge](#edge) and
[Both](#both), an origin those under [Origin](#origin) and Both, and `selvage serve` takes [some of each](#one-server).

A key with the default \"none\" is not set. Where a duration may be `off`, that value also means that the key is not set.

";

/// A table of the configuration, or an entry of a list of tables.
#[derive(PartialEq)]
struct Table {
    /// The key of the table, such as `access.ask`. Empty at the top of the file.
    key: String,
    about: String,
    settings: Vec<Setting>,
}

#[derive(PartialEq)]
struct Setting {
    key: String,
    kind: String,
    default: String,
    meaning: String,
}

pub(super) fn page() -> String {
    let definitions = Definitions::read();
    let edge = tables::<edge::Config>(&definitions, "edge/config/src/lib.rs");
    let origin = tables::<origin::Config>(&definitions, "origin/config/src/lib.rs");
    let (both, only_edge): (Vec<_>, Vec<_>) = edge.iter().partition(|it| origin.contains(it));
    let only_origin = origin.iter().filter(|it| !edge.contains(it)).collect();
    let (served_edge, served_origin) = crate::serve::defaults();

    let (mut roles, mut in_serve) = (String::new(), Vec::new());
    for (role, tables, served) in [
        ("Edge", only_edge, &served_edge),
        ("Origin", only_origin, &served_origin),
        ("Both", both, &served_edge),
    ] {
        roles += &format!("## {role}\n\n");
        for it in tables {
            if !it.key.is_empty() {
                roles += &format!("### {role}: {}\n\n{}\n\n", it.key, it.about);
            }
            let rows = it.settings.iter().map(|setting| {
                let mut default = setting.default.clone();
                let value = served.pointer(&format!("/{}", setting.key.replace('.', "/")));
                if let Some(other) = value.map(shown).filter(|it| *it != default) {
                    in_serve.push([codes([&setting.key]), default.clone(), other]);
                    default += "; [differs in `serve`](#one-server)";
                }
                let keys = codes([&setting.key]);
                [keys, setting.kind.clone(), default, setting.meaning.clone()]
            });
            roles += &table(["key", "type", "default", "meaning"], rows);
        }
    }

    let names = |config: &Value| BTreeSet::from_iter(config.as_object().unwrap().keys().cloned());
    let refused = &names(&json!(edge::Config::default())) - &names(&served_edge);
    format!(
        "{INTRODUCTION}{roles}## One server\n\n`selvage serve` takes the keys of an edge, except {}. \
         It also takes these keys of an origin: {}. Some defaults differ:\n\n{}",
        codes(refused),
        codes(names(&served_origin)),
        table(["key", "edge or origin", "`selvage serve`"], in_serve),
    )
}

/// The tables of the struct `Config` in `file`, which is `T`.
fn tables<T>(definitions: &Definitions, file: &str) -> Vec<Table>
where
    T: Default + Serialize + DeserializeOwned,
{
    let mut walk = Walk {
        definitions,
        complete: |written| json!(serde_json::from_value::<T>(written).unwrap()),
        tables: Vec::new(),
    };
    let config = definitions.find(file, "Config").unwrap();
    walk.table(config, "", "", &json!(T::default()));

    // The reader of the source knows only a part of serde, so serde confirms that no key is missing.
    let settings = walk.tables.iter().flat_map(|it| &it.settings);
    let listed = settings.map(|setting| &setting.key);
    let listed: BTreeSet<_> = listed.collect();
    for (path, _) in node::config::settings::<T>() {
        assert!(listed.contains(&key_of(&path)), "{path} is not listed");
    }
    walk.tables
}

struct Walk<'a> {
    definitions: &'a Definitions,
    /// Adds the defaults to a configuration.
    complete: fn(Value) -> Value,
    tables: Vec<Table>,
}

impl<'a> Walk<'a> {
    /// Adds the table at `path`, such as `record.rules.0.files`, and the tables in it.
    fn table(&mut self, definition: &Definition, path: &str, about: &str, defaults: &Value) {
        let index = self.tables.len();
        self.tables.push(Table {
            key: key_of(path),
            about: about.to_owned(),
            settings: Vec::new(),
        });
        for field in &definition.members {
            let below = |name: &str| format!("{path}.{name}").trim_matches('.').to_owned();
            let (own, default) = (below(&field.name), &defaults[&field.name]);
            let mut meaning = described(&own, &field.comment).to_owned();
            let (kind, inner) = self.kind(&definition.file, field);
            match inner {
                Some(inner) if inner.is_enum => meaning += &values(inner, &field.comment),
                Some(inner) if kind == "table" => {
                    self.table(inner, &own, &meaning, default);
                    continue;
                }
                Some(inner) => self.entry(inner, &format!("{own}.0")),
                None => {}
            }
            self.tables[index].settings.push(Setting {
                key: key_of(&own),
                default: match required(path).get(&field.name) {
                    Some(_) => "required".to_owned(),
                    None => shown(default),
                },
                kind,
                meaning,
            });
        }
    }

    /// Adds the table of an entry of a list.
    fn entry(&mut self, definition: &Definition, path: &str) {
        let written = path
            .rsplit('.')
            .fold(required(path), |inner, step| match step {
                "0" => json!([inner]),
                key => json!({ key: inner }),
            });
        let config = (self.complete)(written);
        let defaults = config.pointer(&format!("/{}", path.replace('.', "/")));
        let about = format!("Each entry of the list `{}` has these keys.", key_of(path));
        self.table(definition, path, &about, defaults.unwrap());
    }

    /// The type of a member in the manual's words, and the struct or enum that has its keys or values.
    fn kind(&self, file: &str, member: &Member) -> (String, Option<&'a Definition>) {
        let name = member.with.as_ref().or(member.types.last()).unwrap();
        let (kind, inner) = match (simple_kind(name), self.definitions.find(file, name)) {
            (Some(kind), _) => (kind, None),
            (None, Some(it)) if !it.is_enum => ("table", Some(it)),
            (None, Some(it)) if it.members[0].types.is_empty() => ("string", Some(it)),
            (None, Some(untagged)) => {
                let variants = untagged.members.iter();
                let (kinds, inner): (Vec<_>, Vec<_>) =
                    variants.map(|it| self.kind(&untagged.file, it)).unzip();
                return (kinds.join(" or "), inner.into_iter().flatten().next());
            }
            (None, None) => panic!("add the type {name} to `simple_kind`"),
        };
        match member.types[0].as_str() {
            "Vec" => (format!("list of {kind}s"), inner),
            _ => (kind.to_owned(), inner),
        }
    }
}

/// The manual's name of a type, or of a module for `#[serde(with = "…")]`.
fn simple_kind(name: &str) -> Option<&'static str> {
    Some(match name {
        "bool" => "boolean",
        "u16" | "u32" | "u64" | "usize" | "NonZeroU64" => "integer",
        "f64" => "number",
        "String" => "string",
        "Secret" => "secret string",
        "PathBuf" | "SecretFile" => "path",
        "SocketAddr" => "IP address and port",
        "duration" | "retention" | "Time" | "Retention" => "duration",
        "duration_option" => "duration or `off`",
        "Coalesce" => "duration or `picture`",
        "bytes" => "size",
        "Bitrate" => "bit rate",
        _ => return None,
    })
}

/// The smallest entry of a list that serde accepts: the keys without a default, each with any valid value.
fn required(path: &str) -> Value {
    match path {
        "groups.0" => json!({ "direction": "into-group", "stream": "live/a" }),
        "renditions.0.transcode.0" => json!({ "height": 720, "bitrate": "3M" }),
        _ => json!({}),
    }
}

/// A line for each value of an enum, unless the comment of the setting names the values itself.
fn values(definition: &Definition, comment: &str) -> String {
    let values = &definition.members;
    if (values.iter()).any(|it| comment.contains(&codes([&it.name]))) {
        return String::new();
    }
    let lines = values.iter().map(|it| {
        let names = codes([&it.name]);
        format!("<br>{names}: {}", described(&it.name, &it.comment))
    });
    lines.collect()
}

/// A path without the indexes of lists.
fn key_of(path: &str) -> String {
    path.replace(".0", "")
}

fn shown(default: &Value) -> String {
    match default.as_str() {
        Some("" | "off") => "none".to_owned(),
        Some(text) => format!("`{text}`"),
        None if default.is_null() => "none".to_owned(),
        None => format!("`{}`", default.to_string().replace("\",\"", "\", \"")),
    }
}
