//! The files of an application, and which of them is its main script.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::limits::SOURCE_MAX;
use crate::{
    Failure, Finding, MayConnect, SETTINGS_FILE, Settings, archive, check, dialect, source,
};

/// The script files of an application, by their paths. Clones are the same.
#[derive(Clone, Debug)]
pub struct Scripts(Arc<BTreeMap<String, Vec<u8>>>);

/// What scripts load from the server's own library, and what that does. Most of its parts are always there.
const BUILT_IN: [(&str, &str); 5] = [
    ("components.asc", "__components();"),
    ("framework.asc", "__components();"),
    ("netservices.asc", ""),
    ("recordset.asc", ""),
    ("webservices/webservices.asc", ""),
];

/// Whether a file can be part of an application's scripts: source text, an archive (`.far`), bytecode (`.ase`), or its
/// settings.
#[must_use]
pub fn is_script(path: &str) -> bool {
    let mut extensions = SOURCES.iter().chain(&["far", "ase"]);
    path.eq_ignore_ascii_case(SETTINGS_FILE) || extensions.any(|it| has_extension(path, it))
}

/// Where the settings of an archive are kept if the folder has settings, too.
const PACKED_SETTINGS: &str = "far:Application.xml";

const SOURCES: [&str; 3] = ["asc", "js", "as"];

fn has_extension(path: &str, extension: &str) -> bool {
    let found = path.rsplit_once('.');
    found.is_some_and(|(_, found)| found.eq_ignore_ascii_case(extension))
}

/// The path among `paths` that is the main script of the application `app`, or the archive that contains it.
///
/// Letter case is ignored, because many applications were written for Windows. Bytecode cannot be run, but it is found, so
/// that its application refuses clients instead of running without a script.
pub fn main_script<'a>(app: &str, paths: impl Iterator<Item = &'a str> + Clone) -> Option<&'a str> {
    let names = [
        ("main", "asc"),
        ("main", "js"),
        ("main", "as"),
        (app, "asc"),
        (app, "js"),
        ("main", "far"),
        (app, "far"),
        ("main", "ase"),
        (app, "ase"),
    ];
    ["", "scripts/"].into_iter().find_map(|folder| {
        let mut wanted = names.iter();
        wanted.find_map(|(stem, extension)| find(&format!("{folder}{stem}.{extension}"), &paths))
    })
}

/// The path that equals `wanted`, or else one that differs only in letter case.
fn find<'a>(wanted: &str, paths: &(impl Iterator<Item = &'a str> + Clone)) -> Option<&'a str> {
    let exact = paths.clone().find(|path| *path == wanted);
    exact.or_else(|| paths.clone().find(|path| path.eq_ignore_ascii_case(wanted)))
}

impl Scripts {
    /// The scripts of the application `app`. If its main script is in an archive, the files of the archive replace those
    /// with the same paths, except for `Application.xml`: the restrictions of both apply.
    ///
    /// # Errors
    /// The archive is damaged or too large, or has no main script.
    pub fn of(app: &str, mut files: BTreeMap<String, Vec<u8>>) -> Result<Self, Failure> {
        let main = main_script(app, files.keys().map(String::as_str));
        let far = main.filter(|main| has_extension(main, "far"));
        let mut unpacked = BTreeMap::new();
        if let Some((far, bytes)) = far.and_then(|far| files.get_key_value(far)) {
            let failure = |why| Failure::new(format!("{far}: {why}"));
            let is_wanted = |path: &str| is_script(path) && !has_extension(path, "far");
            unpacked = archive::unpack(bytes, is_wanted).map_err(failure)?;
            if main_script(app, unpacked.keys().map(String::as_str)).is_none() {
                return Err(failure("the archive contains no main.asc".to_owned()));
            }
        }
        files.retain(|path, _| !has_extension(path, "far"));
        let packed = main_script(app, unpacked.keys().map(String::as_str)).map(str::to_owned);
        let settings_in = |files: &BTreeMap<String, Vec<u8>>| {
            find(SETTINGS_FILE, &files.keys().map(String::as_str)).map(str::to_owned)
        };
        if let Some(path) = settings_in(&files).and(settings_in(&unpacked)) {
            files.extend(
                unpacked
                    .remove(&path)
                    .map(|it| (PACKED_SETTINGS.to_owned(), it)),
            );
        }
        files.append(&mut unpacked);
        if let Some(packed) = packed {
            // An unpacked main script, which ranked after the archive, must not outrank the content of the archive.
            while let Some(main) = main_script(app, files.keys().map(String::as_str))
                && main != packed
            {
                let main = main.to_owned();
                files.remove(&main);
            }
        }
        Ok(Self::files(files))
    }

    /// Files with their paths. Archives are not unpacked.
    pub fn files(files: impl IntoIterator<Item = (String, Vec<u8>)>) -> Self {
        Self(Arc::new(files.into_iter().collect()))
    }

    /// A `main.asc` and nothing else.
    #[must_use]
    pub fn single(source: &str) -> Self {
        Self::files([("main.asc".to_owned(), source.as_bytes().to_vec())])
    }

    fn paths(&self) -> impl Iterator<Item = &str> + Clone {
        self.0.keys().map(String::as_str)
    }

    /// The path of the main script of the application `app`, if there is one.
    pub(crate) fn main(&self, app: &str) -> Option<String> {
        main_script(app, self.paths()).map(str::to_owned)
    }

    /// The path of `secure.asc`, which is evaluated before the main script.
    pub(crate) fn secure(&self) -> Option<&str> {
        let mut paths = ["secure.asc", "scripts/secure.asc"].into_iter();
        paths.find_map(|path| find(path, &self.paths()))
    }

    /// The content of `Application.xml`.
    pub(crate) fn settings_file(&self) -> Option<&[u8]> {
        Some(self.0.get(find(SETTINGS_FILE, &self.paths())?)?)
    }

    /// What `Application.xml` says.
    ///
    /// # Errors
    /// See [`Settings::read`].
    pub fn settings(&self) -> Result<Settings, Failure> {
        let mut settings = Settings::read(self.settings_file().unwrap_or_default())?;
        if let Some(packed) = self.0.get(PACKED_SETTINGS) {
            settings.restrict(Settings::read(packed)?);
        }
        Ok(settings)
    }

    /// What the files use and Selvage lacks, or does not allow.
    #[must_use]
    pub fn findings(&self, may_connect: &MayConnect<'_>) -> Vec<Finding> {
        let sources = self.sources();
        let found = sources
            .iter()
            .flat_map(|(path, text)| check::script(path, text));
        let ignored = self.settings().map(|settings| settings.findings);
        let found = found.chain(check::hosts(&sources, may_connect));
        found.chain(ignored.unwrap_or_default()).collect()
    }

    /// The variables that handlers change, and that a restart of the origin loses.
    #[must_use]
    pub fn plain_state(&self) -> Vec<Finding> {
        let sources = self.sources().into_iter();
        sources
            .flat_map(|(path, text)| check::state(path, &text))
            .collect()
    }

    fn sources(&self) -> Vec<(&str, String)> {
        let sources = self.0.iter().filter(|(path, bytes)| {
            bytes.len() <= SOURCE_MAX && SOURCES.iter().any(|it| has_extension(path, it))
        });
        sources
            .map(|(path, bytes)| (path.as_str(), source::decode(bytes)))
            .collect()
    }

    /// Reads a file, in the language of the engine.
    pub(crate) fn read(&self, name: &str) -> Result<String, Failure> {
        let failure = |why: &str| Failure::new(format!("{name}: {why}"));
        let path = name.replace('\\', "/");
        let parts: Vec<&str> = path
            .split('/')
            .filter(|part| !matches!(*part, "" | "."))
            .collect();
        if parts.contains(&"..") {
            return Err(failure(
                "only files in the folder of the application can be loaded",
            ));
        }
        let path = parts.join("/");
        if has_extension(&path, "ase") {
            return Err(failure(
                "compiled scripts cannot be run; use their source files (.asc)",
            ));
        }
        let places = [path.clone(), format!("scripts/{path}")];
        let exact = places.iter().find_map(|place| self.0.get(place));
        let built_in = BUILT_IN
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(&path));
        if let (None, Some((_, text))) = (exact, built_in) {
            return Ok((*text).to_owned());
        }
        let similar = |place: &String| self.0.get(find(place, &self.paths())?);
        let bytes = exact.or_else(|| places.iter().find_map(similar));
        let bytes = bytes.ok_or_else(|| failure("there is no such file"))?;
        if bytes.len() > SOURCE_MAX {
            return Err(failure(&format!("it is larger than {SOURCE_MAX} bytes")));
        }
        let text = source::decode(bytes);
        if text.contains('\0') {
            return Err(failure(source::HAS_NUL));
        }
        Ok(dialect::modernize(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::tests::pack;

    fn files(files: &[(&str, &[u8])]) -> BTreeMap<String, Vec<u8>> {
        let files = files.iter();
        files
            .map(|(path, bytes)| ((*path).to_owned(), bytes.to_vec()))
            .collect()
    }

    #[test]
    fn the_main_script_is_searched_in_order_and_in_any_letter_case() {
        let order = [
            "main.asc",
            "MAIN.ASC",
            "Main.js",
            "room.asc",
            "Room.JS",
            "main.far",
            "room.FAR",
            "main.ase",
            "Scripts/main.asc",
            "scripts/room.js",
            "scripts/main.far",
        ];
        let others = ["other.asc", "lib/main.asc", "main.txt"];
        for first in 0..=order.len() {
            let paths = others.iter().chain(order[first..].iter().rev()).copied();
            assert_eq!(main_script("room", paths), order.get(first).copied());
        }
    }

    #[test]
    fn files_are_loaded_from_the_application_and_nowhere_else() {
        let scripts = Scripts::files(files(&[("room.asc", b"2"), ("scripts/Lib.asc", b"3")]));
        assert_eq!(scripts.read("lib.asc").as_deref(), Ok("3"));
        assert_eq!(scripts.read("./room.asc").as_deref(), Ok("2"));
        assert_eq!(scripts.read("NetServices.asc").as_deref(), Ok(""));
        for outside in [
            "../secret.asc",
            "scripts/../../secret.asc",
            "..\\secret.asc",
            "none.asc",
        ] {
            let why = scripts.read(outside).unwrap_err().to_string();
            assert!(why.contains(outside), "{why}");
        }
    }

    #[test]
    fn the_files_of_an_archive_come_before_the_others() {
        let far = pack(&[("scripts/room.asc", b"1"), ("lib\\a.asc", b"2")]);
        let all = files(&[
            ("main.far", &far),
            ("lib/a.asc", b"old"),
            ("b.asc", b"3"),
            ("scripts/main.asc", b"old"),
        ]);
        let scripts = Scripts::of("room", all).unwrap();
        let main = scripts.main("room").unwrap();
        let texts = [&main, "lib/a.asc", "b.asc"].map(|path| scripts.read(path).unwrap());
        assert_eq!(texts, ["1", "2", "3"]);
    }

    #[test]
    fn the_restrictions_of_an_archive_and_of_its_folder_both_apply() {
        let settings = |packed: &str, own: &str| {
            let far = pack(&[("main.asc", b""), ("Application.xml", packed.as_bytes())]);
            let all = files(&[("main.far", &far), ("Application.xml", own.as_bytes())]);
            Scripts::of("room", all).unwrap().settings()
        };
        let both_ways = |one: &str, other: &str| [settings(one, other), settings(other, one)];
        let closed = "<SharedObjManager><ClientAccess>false</ClientAccess></SharedObjManager>";
        let allow =
            |names| format!("<RPC enable='true'><Client><Allow>{names}</Allow></Client></RPC>");
        for found in both_ways(closed, "<SWFVerification enabled='true'/>") {
            assert!(found.is_err());
        }
        for found in both_ways(closed, &allow("a")) {
            assert!(found.is_ok_and(|it| it.forbids_objects && it.methods.is_some()));
        }
        for found in both_ways(&allow("a,b"), &allow("b,c")) {
            assert_eq!(
                found.unwrap().methods.unwrap()["client"],
                ["b".to_owned()].into()
            );
        }
    }

    #[test]
    fn an_archive_that_cannot_be_run_is_named() {
        let why = |far: &[u8]| {
            let scripts = Scripts::of("room", files(&[("main.far", far)]));
            let text = scripts.and_then(|it| it.read(&it.main("room").unwrap()));
            text.unwrap_err().to_string()
        };
        assert!(why(b"no zip").starts_with("main.far: "));
        assert!(why(&pack(&[("a.asc", b"")])).contains("no main.asc"));
        assert!(why(&pack(&[("main.ase", b"")])).contains("compiled"));
    }
}
