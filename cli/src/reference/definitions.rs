//! Reads the structs and enums of the configuration from their source files, because a program cannot see its doc comments.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use syn::{Attribute, Expr, ExprLit, GenericArgument, Item, Lit, LitStr, PathArguments, Type};

use super::markdown::from_comment;
use super::root;

/// The folders that define settings.
const FOLDERS: [&str; 3] = ["edge/config/src", "origin/config/src", "node/src"];

/// All structs and enums with a `serde` attribute.
pub(super) struct Definitions(Vec<Definition>);

pub(super) struct Definition {
    /// The path of the source file in the workspace.
    pub(super) file: String,
    name: String,
    pub(super) is_enum: bool,
    pub(super) members: Vec<Member>,
}

/// A field or a variant.
pub(super) struct Member {
    /// The name in a configuration file.
    pub(super) name: String,
    pub(super) comment: String,
    /// The module of `#[serde(with = "…")]`, without its path.
    pub(super) with: Option<String>,
    /// The type from outside to inside, without `Option`: `["Vec", "node::link::Settings"]`. Empty for a unit variant.
    pub(super) types: Vec<String>,
}

impl Definitions {
    pub(super) fn read() -> Self {
        let (mut all, mut paths) = (Vec::new(), Vec::from(FOLDERS.map(PathBuf::from)));
        while let Some(path) = paths.pop() {
            if let Ok(entries) = root().join(&path).read_dir() {
                paths.extend(entries.map(|entry| path.join(entry.unwrap().file_name())));
            } else if path.extension().is_some_and(|it| it == "rs") {
                let text = std::fs::read_to_string(root().join(&path)).unwrap();
                if text.contains("#[serde(") {
                    let items = syn::parse_file(&text).unwrap().items;
                    all.extend(items.iter().filter_map(|item| definition(&path, item)));
                }
            }
        }
        Self(all)
    }

    /// The definition that `path` names in `file`. Of several with that name, the one in the nearest file is meant.
    pub(super) fn find(&self, file: &str, path: &str) -> Option<&Definition> {
        let (near, name) = match path.rsplit_once("::") {
            Some((module, name)) => (module.replacen("::", "/src/", 1).replace("::", "/"), name),
            None => (file.to_owned(), path),
        };
        let nearness = |it: &&Definition| {
            let pairs = it.file.bytes().zip(near.bytes());
            pairs.take_while(|(a, b)| a == b).count()
        };
        let named = self.0.iter().filter(|it| it.name == name);
        named.max_by_key(nearness)
    }
}

fn definition(file: &Path, item: &Item) -> Option<Definition> {
    let (name, attributes, members): (_, _, Vec<_>) = if let Item::Struct(it) = item {
        let fields = it.fields.iter();
        let fields = fields.filter_map(|it| Some((it.ident.as_ref()?, &it.attrs, Some(&it.ty))));
        (&it.ident, &it.attrs, fields.collect())
    } else if let Item::Enum(it) = item {
        let variants = it.variants.iter().map(|it| {
            let content = it.fields.iter().next().map(|field| &field.ty);
            (&it.ident, &it.attrs, content)
        });
        (&it.ident, &it.attrs, variants.collect())
    } else {
        return None;
    };
    let options = serde_options(attributes);
    let case = options.get("rename_all").map(|it| it[0].as_str());
    let members = members.into_iter().filter_map(|(name, attributes, ty)| {
        let mut options = serde_options(attributes);
        let mut take = |option| options.remove(option).map(|mut it| it.remove(0));
        take("skip").is_none().then_some(())?;
        Some(Member {
            name: take("rename").unwrap_or_else(|| renamed(&name.to_string(), case)),
            with: take("with").and_then(|it| it.rsplit("::").next().map(str::to_owned)),
            comment: comment(attributes),
            types: ty.map(types).unwrap_or_default(),
        })
    });
    (!options.is_empty()).then(|| Definition {
        file: file.display().to_string(),
        name: name.to_string(),
        is_enum: matches!(item, Item::Enum(_)),
        members: members.collect(),
    })
}

/// The values of each option in `#[serde(…)]`. An option without a value has an empty one.
fn serde_options(attributes: &[Attribute]) -> BTreeMap<String, Vec<String>> {
    let mut options = BTreeMap::<_, Vec<_>>::new();
    for attribute in attributes.iter().filter(|it| it.path().is_ident("serde")) {
        let parsed = attribute.parse_nested_meta(|option| {
            let value = match option.value() {
                Ok(value) => value.parse::<LitStr>()?.value(),
                Err(_) => String::new(),
            };
            let name = option.path.require_ident()?.to_string();
            options.entry(name).or_default().push(value);
            Ok(())
        });
        parsed.unwrap();
    }
    options
}

/// A name as `#[serde(rename_all = "…")]` changes it.
fn renamed(name: &str, case: Option<&str>) -> String {
    let separator = match case {
        None => return name.to_owned(),
        Some("lowercase") => "",
        Some("snake_case") => "_",
        Some("kebab-case") => "-",
        Some(other) => panic!("add the case {other} here"),
    };
    let mut words = String::new();
    for c in name.chars() {
        if c.is_uppercase() && !words.is_empty() {
            words += separator;
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

pub(super) fn comment(attributes: &[Attribute]) -> String {
    let mut lines = String::new();
    for attribute in attributes.iter().filter(|it| it.path().is_ident("doc")) {
        if let Ok(doc) = attribute.meta.require_name_value()
            && let Expr::Lit(ExprLit { lit, .. }) = &doc.value
            && let Lit::Str(line) = lit
        {
            lines += &line.value();
        }
    }
    from_comment(&lines)
}

fn types(ty: &Type) -> Vec<String> {
    let Type::Path(ty) = ty else {
        return Vec::new();
    };
    let names = ty.path.segments.iter().map(|it| it.ident.to_string());
    let mut all = vec![names.collect::<Vec<_>>().join("::")];
    if let PathArguments::AngleBracketed(inner) = &ty.path.segments.last().unwrap().arguments
        && let Some(GenericArgument::Type(inner)) = inner.args.first()
    {
        all.extend(types(inner));
    }
    all.retain(|it| it != "Option");
    all
}
