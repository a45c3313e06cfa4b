//! The scripts in a folder or in a tar archive of it, as they are sent to a cluster.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::{fs, io};

use super::tar::{self, Entry};
use crate::remote::warn;
use cli_exit::Failure;

/// Folders within each other, and bytes of all scripts: what origins take.
const DEPTH_MAX: usize = 8;
const BYTES_MAX: u64 = 4 << 20;

/// The name of the application in a folder, and its scripts as JSON: each character of a text stands for one byte.
pub(super) fn read(folder: &Path, name: Option<&str>) -> Result<(String, String), Failure> {
    let wrong = |why: String| Failure::Usage(format!("{}: {why}", folder.display()));
    let whole = fs::canonicalize(folder).map_err(|error| wrong(error.to_string()))?;
    let own = whole.file_name().and_then(|name| name.to_str());
    let mut scripts = Scripts::default();
    scripts
        .read(&whole, "", 0)
        .map_err(|error| wrong(error.to_string()))?;
    scripts.finish(name.or(own)).map_err(wrong)
}

/// As [`read`], for an archive of the folder or of its content.
pub(super) fn read_archive(
    input: impl Read,
    name: Option<&str>,
) -> Result<(String, String), Failure> {
    let wrong = |why: String| Failure::Usage(format!("standard input: {why}"));
    let mut scripts = Scripts::default();
    let visit = |path: &str, entry: Entry<'_>| {
        let parts: Vec<_> = path
            .split('/')
            .filter(|part| !matches!(*part, "" | "."))
            .collect();
        let path = parts.join("/");
        // This also leaves out `..`, and the `._` files of macOS.
        if parts.iter().any(|part| part.starts_with('.')) {
            return Ok(());
        }
        if !origin::is_script(&path) {
            if matches!(entry, Entry::Symlink) {
                warn(&format!(
                    "the link {path:?} is left out; if it leads to scripts, use tar --dereference"
                ));
            }
            return Ok(());
        }
        match entry {
            Entry::File(content) => scripts.add(path, content),
            Entry::Symlink | Entry::Other => Err(io::Error::other(format!(
                "{path:?} is no regular file; tar --dereference --hard-dereference follows links"
            ))),
        }
    };
    tar::read(input, visit).map_err(|error| wrong(error.to_string()))?;
    let own = scripts.leave_common_folder();
    let is_deep = |path: &String, _: &mut String| path.matches('/').count() > DEPTH_MAX;
    for (path, _) in scripts.all.extract_if(.., is_deep) {
        warn_of_depth(&path);
    }
    scripts.finish(name.or(own.as_deref())).map_err(wrong)
}

fn warn_of_depth(path: &str) {
    warn(&format!(
        "{path:?} is left out: scripts may be at most {DEPTH_MAX} folders deep"
    ));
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
                } else {
                    warn_of_depth(&name);
                }
                continue;
            }
            if !origin::is_script(&name) {
                continue;
            }
            let named = |error| io::Error::other(format!("{name}: {error}"));
            let mut file = fs::File::open(&path).map_err(named)?;
            self.add(name, &mut file)?;
        }
        Ok(())
    }

    fn add(&mut self, path: String, content: &mut dyn Read) -> io::Result<()> {
        let mut script = Vec::new();
        content.take(BYTES_MAX + 1).read_to_end(&mut script)?;
        self.bytes += script.len() as u64;
        if self.bytes > BYTES_MAX {
            let why = format!("its scripts have more than {BYTES_MAX} bytes");
            return Err(io::Error::other(why));
        }
        self.all
            .insert(path, script.into_iter().map(char::from).collect());
        Ok(())
    }

    /// Makes the paths relative to the innermost folder that contains all scripts, and returns its name. `scripts` is
    /// a folder inside an application.
    fn leave_common_folder(&mut self) -> Option<String> {
        let mut innermost = None;
        while let Some((folder, _)) = self.all.keys().next().and_then(|path| path.split_once('/')) {
            let (folder, prefix) = (folder.to_owned(), format!("{folder}/"));
            let is_common = self.all.keys().all(|path| path.starts_with(&prefix));
            if !is_common || folder.eq_ignore_ascii_case("scripts") {
                break;
            }
            let all = std::mem::take(&mut self.all).into_iter();
            self.all = all
                .map(|(mut path, script)| (path.split_off(prefix.len()), script))
                .collect();
            innermost = Some(folder);
        }
        innermost
    }

    fn finish(self, name: Option<&str>) -> Result<(String, String), String> {
        let name = name.ok_or("the application needs a name: --name chat")?;
        if origin::main_script(name, self.all.keys().map(String::as_str)).is_none() {
            let why =
                "there is no script such as main.asc, scripts/main.asc or main.far in this folder";
            return Err(why.to_owned());
        }
        let text = serde_json::to_string(&self.all).map_err(|error| error.to_string())?;
        Ok((name.to_owned(), text))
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

    fn archive(folder: &Path, args: &[&str]) -> Vec<u8> {
        let mut tar = std::process::Command::new("tar");
        let made = tar
            .current_dir(folder)
            .args(["-cf", "-"])
            .args(args)
            .output()
            .unwrap();
        assert!(made.status.success(), "{made:?}");
        made.stdout
    }

    #[test]
    fn an_archive_gives_the_same_as_its_folder() {
        let folder = tempfile::tempdir().unwrap();
        let (root, app) = (folder.path(), folder.path().join("apps/chat"));
        let deep = app.join("d".repeat(90));
        fs::create_dir_all(&deep).unwrap();
        fs::write(app.join("main.asc"), [0xe9; 512]).unwrap();
        fs::write(app.join("._main.asc"), "metadata").unwrap();
        fs::write(app.join("notes.txt"), [b'n'; 700]).unwrap();
        fs::write(deep.join("a library with a long path.js"), "a").unwrap();
        let expected = read(&app, None).unwrap();
        for format in ["--format=gnu", "--format=pax", "--format=ustar"] {
            let whole = archive(root, &[format, "apps/chat"]);
            assert_eq!(read_archive(&whole[..], None).unwrap(), expected);
            let content = archive(&app, &[format, "."]);
            assert_eq!(read_archive(&content[..], Some("chat")).unwrap(), expected);
            assert!(read_archive(&content[..], None).is_err());
        }
    }

    #[test]
    fn incomplete_and_unusable_archives_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (root, main) = (folder.path(), folder.path().join("main.asc"));
        let refusal = |bytes: &[u8]| read_archive(bytes, Some("a")).unwrap_err().to_string();
        fs::write(&main, [b'x'; 600]).unwrap();
        let whole = archive(root, &["main.asc"]);
        for length in [0, 100, 512, 1000, 1536] {
            assert!(refusal(&whole[..length]).contains("incomplete"), "{length}");
        }
        assert!(refusal(&[b"x", &whole[1..]].concat()).contains("damaged"));
        let lost_header = [&whole[..1536], &[0; 512], &whole[512..]].concat();
        assert!(refusal(&lost_header).contains("damaged"));
        assert!(refusal(&archive(root, &["-z", "main.asc"])).contains("compressed"));
        std::os::unix::fs::symlink("main.asc", root.join("link.asc")).unwrap();
        assert!(refusal(&archive(root, &["."])).contains("no regular file"));
        std::os::unix::fs::symlink("nowhere", root.join("lost.asc")).unwrap();
        assert!(
            read(root, Some("a"))
                .unwrap_err()
                .to_string()
                .contains("lost.asc")
        );
        fs::write(&main, vec![b'x'; (4 << 20) + 1]).unwrap();
        assert!(refusal(&archive(root, &["main.asc"])).contains("more than"));
    }
}
