//! Files that a script reads and writes: those in the folder of its application.

mod streams;

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) use self::streams::StreamFile;
use crate::SETTINGS_FILE;
use crate::limits::{FILES_MAX, READ_MAX};
use crate::quota::Quota;
use crate::source::decode;

/// The files of an instance.
#[derive(Debug, Default)]
pub(crate) struct Files {
    /// Without it there are none.
    root: Option<PathBuf>,
    last: u32,
    open: HashMap<u32, Open>,
    quota: Quota,
    /// Why a limit has refused the last operation.
    refusal: Option<String>,
}

#[derive(Debug)]
struct Open {
    file: BufReader<Arc<File>>,
    mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Read,
    Update,
    Replace,
    Append,
}

/// What is known of a file.
pub(crate) struct About {
    pub(crate) is_file: bool,
    pub(crate) length: u64,
    pub(crate) created_ms: f64,
    pub(crate) modified_ms: f64,
}

impl Files {
    pub(crate) fn new(root: Option<PathBuf>, quota: Quota) -> Self {
        let root = root.and_then(|root| root.canonicalize().ok());
        Self {
            root,
            quota,
            ..Self::default()
        }
    }

    pub(crate) fn take_refusal(&mut self) -> Option<String> {
        self.refusal.take()
    }

    /// Whether the quota has room for more bytes and files.
    fn reserve(&mut self, bytes: u64, files: u64) -> bool {
        let Some(root) = &self.root else {
            return false;
        };
        self.refusal = self.quota.reserve(root, bytes, files).err();
        self.refusal.is_none()
    }

    /// The path of a file. `/` is the folder of the application; nothing outside of it can be reached, also not by a link.
    fn resolve(&self, name: &str) -> Option<PathBuf> {
        let root = self.root.as_ref()?;
        let name = name.replace('\\', "/");
        let mut path = root.clone();
        for part in name.split('/') {
            match part {
                "" | "." => {}
                ".." => return None,
                _ if part.contains('\0') => return None,
                _ => path.push(part),
            }
        }
        // A link to nothing is refused: writing to it would create its target, wherever that is.
        let known = path.ancestors().find(|it| it.symlink_metadata().is_ok())?;
        known.canonicalize().ok()?.starts_with(root).then_some(path)
    }

    /// The path of a file that is changed. The settings grant access to other folders, so only operators write them.
    fn resolve_writable(&mut self, name: &str) -> Option<PathBuf> {
        if let Some(why) = self.quota.refusal {
            self.refusal = Some(why.to_owned());
            return None;
        }
        let path = self.resolve(name)?;
        let is_settings = path.parent() == self.root.as_deref()
            && path.file_name()?.eq_ignore_ascii_case(SETTINGS_FILE);
        (!is_settings).then_some(path)
    }

    /// Opens a file; 0 if that fails.
    pub(crate) fn open(&mut self, name: &str, mode: &str) -> u32 {
        let mut options = OpenOptions::new();
        let (mode, _) = match mode.to_lowercase().as_str() {
            "read" => (Mode::Read, options.read(true)),
            "readwrite" => (Mode::Update, options.read(true).write(true)),
            "create" => (Mode::Replace, options.read(true).write(true).truncate(true)),
            "write" => (Mode::Replace, options.write(true).truncate(true)),
            "append" => (Mode::Append, options.read(true).append(true)),
            _ => return 0,
        };
        let path = match mode {
            Mode::Read => self.resolve(name),
            Mode::Update | Mode::Replace | Mode::Append => self.resolve_writable(name),
        };
        let Some(path) = path.filter(|path| !path.is_dir()) else {
            return 0;
        };
        if self.open.len() >= FILES_MAX {
            self.refusal = Some(format!("an instance has at most {FILES_MAX} open files"));
            return 0;
        }
        let creates = mode != Mode::Read && !path.exists();
        if creates && !self.reserve(0, 1) {
            return 0;
        }
        let Ok(file) = options.create(creates).open(path).map(Arc::new) else {
            return 0;
        };
        if mode == Mode::Replace && !creates {
            self.quota.shrunk();
        }
        self.quota.opened(&file);
        self.last += 1;
        let file = BufReader::new(file);
        self.open.insert(self.last, Open { file, mode });
        self.last
    }

    pub(crate) fn close(&mut self, file: u32) {
        self.open.remove(&file);
    }

    fn with<T>(
        &mut self,
        file: u32,
        act: impl FnOnce(&mut BufReader<Arc<File>>) -> io::Result<T>,
    ) -> Option<T> {
        act(&mut self.open.get_mut(&file)?.file).ok()
    }

    /// Whether nothing is left to read.
    pub(crate) fn is_at_end(&mut self, file: u32) -> bool {
        let is_at_end = self.with(file, |file| Ok(file.fill_buf()?.is_empty()));
        is_at_end.unwrap_or(true)
    }

    /// Reads up to `count` bytes.
    pub(crate) fn read(&mut self, file: u32, count: usize) -> Option<Vec<u8>> {
        self.with(file, |file| {
            let mut bytes = Vec::new();
            file.take(count.min(READ_MAX) as u64)
                .read_to_end(&mut bytes)?;
            Ok(bytes)
        })
    }

    /// Reads a line, without its end.
    pub(crate) fn read_line(&mut self, file: u32) -> Option<String> {
        self.with(file, |file| {
            let mut bytes = Vec::new();
            file.take(READ_MAX as u64).read_until(b'\n', &mut bytes)?;
            while let Some(b'\n' | b'\r') = bytes.last() {
                bytes.pop();
            }
            Ok(decode(&bytes))
        })
    }

    pub(crate) fn write(&mut self, file: u32, bytes: &[u8]) -> bool {
        let mode = self.open.get(&file).map(|open| open.mode);
        if matches!(mode, None | Some(Mode::Read)) {
            return false;
        }
        let growth = self.with(file, |file| {
            // What was read ahead does not count.
            let at = file.stream_position()?;
            file.seek(SeekFrom::Start(at))?;
            let length = file.get_ref().metadata()?.len();
            let at = if mode == Some(Mode::Append) {
                length
            } else {
                at
            };
            // A gap before the position counts, too.
            Ok(at.saturating_add(bytes.len() as u64).saturating_sub(length))
        });
        growth.is_some_and(|growth| self.reserve(growth, 0))
            && self
                .with(file, |file| file.get_mut().write_all(bytes))
                .is_some()
    }

    pub(crate) fn flush(&mut self, file: u32) -> bool {
        self.with(file, |file| file.get_mut().sync_data()).is_some()
    }

    /// Goes to a place, if there is one, and returns where the file is then.
    pub(crate) fn seek(&mut self, file: u32, to: Option<u64>) -> Option<u64> {
        self.with(file, |file| match to {
            Some(to) => file.seek(SeekFrom::Start(to)),
            None => file.stream_position(),
        })
    }

    pub(crate) fn about(&self, name: &str) -> Option<About> {
        let about = fs::metadata(self.resolve(name)?).ok()?;
        let millis = |time: io::Result<SystemTime>| {
            let since = time.ok()?.duration_since(UNIX_EPOCH).ok()?;
            Some(since.as_secs_f64() * 1000.0)
        };
        let modified_ms = millis(about.modified()).unwrap_or_default();
        Some(About {
            is_file: about.is_file(),
            length: about.len(),
            created_ms: millis(about.created()).unwrap_or(modified_ms),
            modified_ms,
        })
    }

    pub(crate) fn copy(&mut self, from: &str, to: &str) -> bool {
        let paths = self.resolve(from).zip(self.resolve_writable(to));
        let Some((from, to)) = paths.filter(|(from, to)| from != to) else {
            return false;
        };
        let [new, old] = [&from, &to].map(|path| fs::metadata(path).ok().map(|about| about.len()));
        let growth = new.map(|new| new.saturating_sub(old.unwrap_or_default()));
        growth.is_some_and(|growth| self.reserve(growth, old.is_none().into()))
            && fs::copy(from, to).is_ok()
    }

    pub(crate) fn rename(&mut self, from: &str, to: &str) -> bool {
        let paths = self.resolve_writable(from).zip(self.resolve_writable(to));
        paths.is_some_and(|(from, to)| !to.exists() && fs::rename(from, to).is_ok())
    }

    pub(crate) fn remove(&mut self, name: &str, with_content: bool) -> bool {
        let path = self
            .resolve_writable(name)
            .filter(|path| Some(path) != self.root.as_ref());
        path.is_some_and(|path| {
            let removed = match path.is_dir() {
                true if with_content => fs::remove_dir_all(path),
                true => fs::remove_dir(path),
                false => fs::remove_file(path),
            };
            self.quota.shrunk();
            removed.is_ok()
        })
    }

    pub(crate) fn make_folder(&mut self, name: &str) -> bool {
        self.resolve(name).is_some_and(|path| {
            let new = path.ancestors().take_while(|it| !it.exists()).count();
            self.reserve(0, new as u64) && fs::create_dir_all(path).is_ok()
        })
    }

    /// The names in a folder, in order.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let names = |path: &Path| -> io::Result<Vec<String>> {
            fs::read_dir(path)?
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                .collect()
        };
        let found = self.resolve(name).and_then(|path| names(&path).ok());
        let mut names = found.unwrap_or_default();
        names.sort();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_outside_the_folder_can_be_reached() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("app");
        fs::create_dir(&root).unwrap();
        fs::write(folder.path().join("secret"), "1").unwrap();
        std::os::unix::fs::symlink(folder.path(), root.join("link")).unwrap();
        std::os::unix::fs::symlink("../absent", root.join("dangling")).unwrap();
        let mut files = Files::new(Some(root.clone()), Quota::default());
        for name in [
            "dangling",
            "../secret",
            "/../secret",
            "a/../../secret",
            "..\\secret",
            "link/secret",
            "link/new",
        ] {
            assert_eq!(files.open(name, "write"), 0, "{name}");
            assert!(files.about(name).is_none(), "{name}");
            assert!(
                !files.remove(name, true) && !files.copy(name, "x"),
                "{name}"
            );
        }
        assert_eq!(files.open("/./APPLICATION.xml", "write"), 0);
        assert!(!files.remove("/", true), "the folder itself stays");
        assert_eq!(fs::read(folder.path().join("secret")).unwrap(), b"1");
        let inside = files.open("/new", "write");
        assert!(inside > 0 && files.write(inside, b"x"));
        assert_eq!(fs::read(root.join("new")).unwrap(), b"x");
    }

    #[test]
    fn instances_share_a_quota_that_every_way_to_grow_respects() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("before"), [0; 40]).unwrap();
        let quota = Quota::new(100, 4);
        let [mut one, mut other] =
            [(); 2].map(|()| Files::new(Some(folder.path().to_owned()), quota.clone()));
        let file = one.open("a", "create");
        assert!(one.write(file, &[0; 60]) && !one.write(file, &[0]));
        assert!(one.take_refusal().unwrap().contains("apps.disk"));
        one.seek(file, Some(0));
        assert!(one.write(file, &[1; 60]), "overwriting takes no room");
        let appended = other.open("a", "append");
        assert!(!other.write(appended, &[0]) && !other.copy("before", "b"));
        other.close(appended);

        assert!(other.remove("a", false));
        assert!(!other.copy("before", "b"), "the removed file is still open");
        one.close(file);
        assert!(other.remove("before", false));
        let sparse = one.open("c", "write");
        one.seek(sparse, Some(100));
        assert!(!one.write(sparse, &[0]));
        one.seek(sparse, Some(99));
        assert!(one.write(sparse, &[0]));

        assert!(!one.make_folder("1/2/3/4") && one.make_folder("1/2/3"));
        assert_eq!(one.open("d", "write"), 0);
        assert!(one.take_refusal().unwrap().contains("apps.files"));
        assert!(one.open("c", "read") > 0);
    }

    #[test]
    fn reading_and_writing_share_one_position() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("log"), "one\r\ntwo\nthree").unwrap();
        let mut files = Files::new(Some(folder.path().to_owned()), Quota::default());
        let file = files.open("log", "readWrite");
        assert_eq!(files.read_line(file).as_deref(), Some("one"));
        assert!(files.write(file, b"TWO"));
        assert_eq!(files.read_line(file).as_deref(), Some(""));
        assert_eq!(files.read_line(file).as_deref(), Some("three"));
        assert!(files.is_at_end(file));
        assert_eq!(files.seek(file, Some(5)), Some(5));
        assert_eq!(files.read(file, 3).as_deref(), Some(&b"TWO"[..]));
        files.close(file);
        assert_eq!(files.read(file, 3), None);
    }
}
