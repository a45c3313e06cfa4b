//! The scripts in a folder, as they are sent to a cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use crate::exit::Failure;

/// Folders within each other, and bytes of all scripts: what origins take.
const DEPTH_MAX: usize = 8;
const BYTES_MAX: u64 = 4 << 20;

/// The name of the application in a folder, and its scripts as JSON: each character of a text stands for one byte.
pub(super) fn read(folder: &Path, name: Option<&str>) -> Result<(String, String), Failure> {
    let wrong = |why: String| Failure::Usage(format!("{}: {why}", folder.display()));
    let whole = fs::canonicalize(folder).map_err(|error| wrong(error.to_string()))?;
    let own = whole.file_name().and_then(|name| name.to_str());
    let name = name
        .or(own)
        .ok_or_else(|| wrong("the application needs a name: --name chat".to_owned()))?;
    let mut scripts = Scripts::default();
    scripts
        .read(&whole, "", 0)
        .map_err(|error| wrong(error.to_string()))?;
    if origin::main_script(name, scripts.all.keys().map(String::as_str)).is_none() {
        return Err(wrong(
            "there is no script such as main.asc, scripts/main.asc or main.far in this folder"
                .to_owned(),
        ));
    }
    let text = serde_json::to_string(&scripts.all);
    Ok((
        name.to_owned(),
        text.map_err(|error| wrong(error.to_string()))?,
    ))
}

#[derive(Default)]
struct Scripts {
    all: BTreeMap<String, String>,
    bytes: u64,
}

impl Scripts {
    fn read(&mut self, folder: &Path, prefix: &str, depth: usize) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else {
                continue;
            };
            if name.starts_with('.') {
                continue;
            }
            let name = format!("{prefix}{name}");
            if path.is_dir() {
                if depth < DEPTH_MAX {
                    self.read(&path, &format!("{name}/"), depth + 1)?;
                }
                continue;
            }
            if !origin::is_script(&name) {
                continue;
            }
            let script = fs::read(&path)?;
            self.bytes += script.len() as u64;
            if self.bytes > BYTES_MAX {
                let why = format!("its scripts have more than {BYTES_MAX} bytes");
                return Err(io::Error::other(why));
            }
            self.all
                .insert(name, script.into_iter().map(char::from).collect());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_read_with_their_paths_and_bytes() {
        let folder = tempfile::tempdir().unwrap();
        let app = folder.path().join("chat");
        fs::create_dir_all(app.join("lib")).unwrap();
        assert!(matches!(read(&app, None), Err(Failure::Usage(_))));
        fs::write(app.join("main.asc"), b"// \xe9\r\n").unwrap();
        fs::write(app.join("lib/A.JS"), "a").unwrap();
        fs::write(app.join("notes.txt"), "b").unwrap();
        let (name, text) = read(&app, None).unwrap();
        assert_eq!(name, "chat");
        assert_eq!(
            text,
            "{\"lib/A.JS\":\"a\",\"main.asc\":\"// \u{e9}\\r\\n\"}"
        );
        assert_eq!(read(&app, Some("talk")).unwrap().0, "talk");
    }
}
