//! Which applications there are, and their files.
//!
//! Files are read into memory, so that an instance always gets a version that works: one with an error in it is refused
//! when it is read, and the version before stays.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::AppName;
use parking_lot::{Mutex, MutexGuard};
use script::limits::{SCRIPT_BYTES_MAX, SCRIPT_FILES_MAX};
use script::{Failure, Idle, Isolate, Quota, Scripts, Setup};
use tokio::sync::watch;
use tracing::{info, warn};

use super::deployments::Deployed;
use super::outside::Allowed;
use origin_config as config;
use origin_config::limits::APP_DEPTH;

/// How often the folder is looked at.
const EVERY: Duration = Duration::from_secs(2);

/// `selvage app check` lists all.
const FINDINGS_LOGGED: usize = 20;

/// The applications. Clones are the same.
#[derive(Clone)]
pub struct Library(Arc<Inner>);

struct Inner {
    folder: Option<PathBuf>,
    /// For files that deployed applications write, if they have no folder.
    data: PathBuf,
    deployed: Mutex<BTreeMap<String, Deployed>>,
    /// The applications in the folder when it was last read; `None` as long as it cannot be read.
    listed: watch::Sender<Option<BTreeSet<String>>>,
    names: watch::Sender<BTreeSet<String>>,
    /// The applications that have lost their script since this origin started.
    withdrawn: Mutex<BTreeSet<String>>,
    /// Bytes and files of each application's folder.
    quota: (u64, u64),
    quotas: Mutex<BTreeMap<PathBuf, Quota>>,
    allowed: Allowed,
    versions: Mutex<BTreeMap<String, Version>>,
}

/// The files of an application.
struct Version {
    /// Stands for their names, sizes and times.
    stamp: u64,
    /// The last version that works; none if there never was one.
    scripts: Option<Scripts>,
    /// Why the newest does not.
    failure: Option<Failure>,
}

impl Library {
    fn new(settings: &config::Apps, data: PathBuf) -> Self {
        Self(Arc::new(Inner {
            folder: settings.folder.clone(),
            data,
            deployed: Mutex::default(),
            listed: watch::Sender::default(),
            names: watch::Sender::default(),
            withdrawn: Mutex::default(),
            quota: (settings.disk, settings.files),
            quotas: Mutex::default(),
            allowed: Allowed::new(&settings.connect),
            versions: Mutex::default(),
        }))
    }

    /// Follows a folder. Must be called in a tokio runtime.
    pub fn start(settings: &config::Apps, data: PathBuf) -> Self {
        let library = Self::new(settings, data);
        library.look();
        if library.0.folder.is_some() {
            let follower = Arc::downgrade(&library.0);
            node::task::spawn(async move {
                loop {
                    tokio::time::sleep(EVERY).await;
                    let Some(inner) = follower.upgrade() else {
                        return;
                    };
                    let looking = node::task::spawn_blocking(move || Self(inner).look());
                    let _ = looking.await;
                }
            });
        }
        library
    }

    /// The names of the applications.
    pub fn names(&self) -> watch::Receiver<BTreeSet<String>> {
        self.0.names.subscribe()
    }

    /// Whether an application has lost its script. Its instances may still run that script.
    pub fn is_withdrawn(&self, app: &str) -> bool {
        self.0.withdrawn.lock().contains(app)
    }

    /// Resolves when the folder has been read. Until then, any application may have a script.
    pub(super) async fn until_listed(&self) {
        let _ = self.0.listed.subscribe().wait_for(Option::is_some).await;
    }

    /// The disk quota of an application's [folder](Self::folder).
    pub(super) fn quota(&self, folder: &Path) -> Quota {
        let (bytes, files) = self.0.quota;
        let mut quotas = self.0.quotas.lock();
        let quota = quotas.entry(folder.to_owned());
        quota.or_insert_with(|| Quota::new(bytes, files)).clone()
    }

    fn deployed(&self) -> MutexGuard<'_, BTreeMap<String, Deployed>> {
        self.0.deployed.lock()
    }

    /// Changes the deployed applications. They come before those of the folder.
    pub(super) fn deploy(
        &self,
        change: impl FnOnce(&BTreeMap<String, Deployed>) -> BTreeMap<String, Deployed>,
    ) {
        let mut deployed = self.deployed();
        let new = change(&deployed);
        let is_new = *deployed != new;
        *deployed = new;
        drop(deployed);
        if is_new {
            self.look();
        }
    }

    /// The deployed version of an application; empty if it has none.
    pub(super) fn version(&self, app: &str) -> String {
        let deployed = self.deployed();
        let version = deployed.get(app).map(|it| it.version.clone());
        version.unwrap_or_default()
    }

    /// Reads the folder now. Blocks.
    pub fn look(&self) {
        let listed = match self.0.folder.as_ref().map(|folder| (folder, find(folder))) {
            None => Some(BTreeSet::new()),
            Some((_, Ok(found))) => Some(found),
            Some((folder, Err(error))) => {
                warn!(folder = %folder.display(), %error, "cannot read the folder of applications");
                // Applications that were there keep their scripts, and refuse clients.
                let before = self.0.listed.borrow().clone();
                before.or_else(|| (error.kind() == ErrorKind::NotFound).then(BTreeSet::new))
            }
        };
        // The lock keeps another thread from publishing an older list afterwards.
        let deployed = self.deployed();
        let mut found = listed.clone().unwrap_or_default();
        found.extend(deployed.keys().cloned());
        self.0.names.send_if_modified(|names| {
            let is_new = *names != found;
            if is_new {
                info!(
                    applications = found
                        .iter()
                        .map(ToString::to_string)
                        .collect::<Vec<_>>()
                        .join(", "),
                    "applications with scripts"
                );
                let mut withdrawn = self.0.withdrawn.lock();
                withdrawn.append(names);
                withdrawn.retain(|it| !found.contains(it));
                *names = found;
            }
            is_new
        });
        self.0.listed.send_replace(listed);
    }

    /// Why the newest version of an application does not work, as far as it was read.
    pub fn failure(&self, app: &str) -> Option<String> {
        let versions = self.0.versions.lock();
        let failure = versions.get(app)?.failure.as_ref()?;
        Some(failure.to_string())
    }

    /// The folder of an application.
    pub fn folder(&self, app: &AppName) -> Option<PathBuf> {
        let folder = self.0.folder.as_ref().map(|it| it.join(app.as_str()));
        if !self.deployed().contains_key(app.as_str()) {
            return folder;
        }
        let own = self.0.data.join(app.as_str());
        let folder = folder.filter(|it| it.is_dir()).unwrap_or(own);
        if let Err(error) = node::private::create_folders(&folder) {
            warn!(%app, folder = %folder.display(), %error, "the application has no folder for files");
        }
        Some(folder)
    }

    /// The applications that work and have `LoadOnStartup`.
    pub(super) fn always_running(&self) -> Vec<AppName> {
        let names = self.0.names.borrow().clone();
        let says_so = |app: &AppName| {
            let deployed = self.deployed().get(app.as_str()).map(|it| {
                let own = it
                    .files
                    .iter()
                    .filter(|(path, _)| path.eq_ignore_ascii_case(script::SETTINGS_FILE));
                Scripts::files(own.map(|(path, bytes)| (path.clone(), bytes.clone())))
            });
            let settings = match deployed {
                Some(scripts) => scripts.settings().ok(),
                None => self.folder(app).map(|it| script::Settings::in_folder(&it)),
            };
            settings.is_some_and(|it| it.loads_on_startup)
        };
        let works = |app: &AppName| {
            self.scripts(app)
                .and_then(|it| it.settings())
                .is_ok_and(|it| it.loads_on_startup)
        };
        let apps = names.iter().filter_map(|name| AppName::new(name).ok());
        apps.filter(says_so).filter(works).collect()
    }

    /// The newest version of an application that works.
    ///
    /// # Errors
    /// There never was one.
    pub fn scripts(&self, app: &AppName) -> Result<Scripts, Failure> {
        let missing = || Failure {
            message: "there is no such application".into(),
            ..Failure::default()
        };
        // Instances that start together read one after the other, so only one copy of the files is in memory.
        let mut versions = self.0.versions.lock();
        let mut files = Files::default();
        let deployed = self.deployed().get(app.as_str()).cloned();
        let read = match deployed {
            Some(deployed) => {
                files.all = deployed.files;
                Ok(())
            }
            None => files.read(&self.folder(app).ok_or_else(missing)?, "", 0),
        };
        let known = versions.entry(app.to_string()).or_insert(Version {
            stamp: 0,
            scripts: None,
            failure: None,
        });
        if let Err(error) = read {
            known.stamp = 0;
            known.failure = Some(Failure {
                message: format!("its scripts cannot be read: {error}"),
                ..Failure::default()
            });
        } else if known.stamp != files.stamp() {
            known.stamp = files.stamp();
            known.failure = None;
            match load(app, files.all) {
                Ok(scripts) => {
                    let findings = scripts.findings(&|to| self.0.allowed.check_source(to));
                    for finding in findings.iter().take(FINDINGS_LOGGED) {
                        warn!(%app, %finding, "the script may not work as in Flash Media Server");
                    }
                    known.scripts = Some(scripts);
                }
                Err(failure) => {
                    if known.scripts.is_some() {
                        warn!(%app, error = %failure, "the new version does not work: the one before goes on");
                    }
                    known.failure = Some(failure);
                }
            }
        }
        let failure = || known.failure.clone().unwrap_or_else(missing);
        known.scripts.clone().ok_or_else(failure)
    }
}

/// Unpacks a version, and evaluates it once without effect.
pub(super) fn load(app: &AppName, files: BTreeMap<String, Vec<u8>>) -> Result<Scripts, Failure> {
    let scripts = Scripts::of(app.as_str(), files)?;
    let setup = Setup::new(&format!("{app}/_check_"), scripts.clone());
    Isolate::start(setup, Box::new(Idle))?;
    Ok(scripts)
}

/// The script files in the folder of an application, by their paths.
pub(super) fn script_files(folder: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = Files::default();
    files.read(folder, "", 0)?;
    Ok(files.all)
}

/// The folders with a script. One that cannot be read counts, so that its application refuses clients.
fn find(folder: &Path) -> io::Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else {
            continue;
        };
        // A folder of Kubernetes, or one that no client can name.
        if name.starts_with('.') || AppName::new(&name).is_err() {
            continue;
        }
        if has_script(&entry.path(), &name).unwrap_or(true) {
            found.insert(name);
        }
    }
    Ok(found)
}

fn has_script(folder: &Path, app: &str) -> io::Result<bool> {
    // Most have this one, and their other files need not be listed.
    if folder.join("main.asc").exists() {
        return Ok(true);
    }
    let mut paths = list(folder)?;
    for inner in paths.clone() {
        if inner.eq_ignore_ascii_case("scripts") {
            let names = list(&folder.join(&inner))?.into_iter();
            paths.extend(names.map(|name| format!("{inner}/{name}")));
        }
    }
    // A script under a wrong name was meant to decide about clients, too.
    let is_server_script = |path: &String| {
        let ending = path.rsplit_once('.').map(|(_, ending)| ending);
        ending.is_some_and(|ending| ["asc", "far"].contains(&&*ending.to_ascii_lowercase()))
    };
    Ok(paths.iter().any(is_server_script)
        || script::main_script(app, paths.iter().map(String::as_str)).is_some())
}

/// Whether a link leads to itself, perhaps through others.
fn is_loop(path: &Path) -> bool {
    const LINKS_MAX: usize = 40;
    let follow = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    let mut links = std::iter::successors(Some(path.to_owned()), follow);
    links.nth(LINKS_MAX).is_some()
}

/// The names in a folder; none if it is a file.
fn list(folder: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotADirectory => Ok(Vec::new()),
        entries => entries?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect(),
    }
}

/// The script files of an application.
#[derive(Default)]
struct Files {
    all: BTreeMap<String, Vec<u8>>,
    size: u64,
}

impl Files {
    /// Reads the scripts of a folder and those below it.
    fn read(&mut self, folder: &Path, prefix: &str, depth: usize) -> io::Result<()> {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let path = entry.path();
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            if name.starts_with('.') {
                continue;
            }
            let named = |error| io::Error::other(format!("{prefix}{name}: {error}"));
            let about = match fs::metadata(&path) {
                // A link that leads nowhere, or a file that was just removed.
                Err(error)
                    if !script::is_script(&name)
                        && (error.kind() == ErrorKind::NotFound || is_loop(&path)) =>
                {
                    continue;
                }
                about => about.map_err(named)?,
            };
            if about.is_dir() {
                if depth < APP_DEPTH {
                    self.read(&path, &format!("{prefix}{name}/"), depth + 1)?;
                }
                continue;
            }
            if !about.is_file() || !script::is_script(&name) {
                continue;
            }
            self.size += about.len();
            if self.size > SCRIPT_BYTES_MAX as u64 || self.all.len() >= SCRIPT_FILES_MAX {
                let why =
                    format!("there are more than {SCRIPT_FILES_MAX} or {SCRIPT_BYTES_MAX} bytes");
                return Err(io::Error::other(why));
            }
            let bytes = fs::read(&path).map_err(named)?;
            self.all.insert(format!("{prefix}{name}"), bytes);
        }
        Ok(())
    }

    fn stamp(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.all.hash(&mut hasher);
        hasher.finish().max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn library(folder: &Path) -> Library {
        let settings = config::Apps {
            folder: Some(folder.to_owned()),
            ..config::Apps::default()
        };
        Library::new(&settings, folder.join("data"))
    }

    #[test]
    fn there_is_no_list_as_long_as_the_folder_cannot_be_read() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("apps");
        let library = library(&folder);
        let listed = || {
            library.look();
            library.0.listed.borrow().as_ref().map(BTreeSet::len)
        };
        fs::write(&folder, "").unwrap();
        assert_eq!(listed(), None);
        fs::remove_file(&folder).unwrap();
        assert_eq!(listed(), Some(0));
        fs::create_dir_all(folder.join("chat/Scripts")).unwrap();
        fs::write(folder.join("chat/Scripts/Chat.js"), "").unwrap();
        fs::write(folder.join("README"), "").unwrap();
        assert_eq!(listed(), Some(1));
        fs::create_dir(folder.join("shop")).unwrap();
        assert_eq!(listed(), Some(1));
        fs::write(folder.join("shop/mian.asc"), "").unwrap();
        assert_eq!(listed(), Some(2));
        assert!(library.scripts(&AppName::new("shop").unwrap()).is_err());
        fs::remove_dir_all(&folder).unwrap();
        assert_eq!(listed(), Some(2));
    }

    #[test]
    fn a_version_that_does_not_work_does_not_replace_one_that_does() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("chat/main.asc", "load('lib/a.asc'); trace(a);");
        write("chat/lib/a.asc", "a = 1;");
        write("films/film.mp4", "");
        write(".git/main.asc", "");
        assert_eq!(
            find(folder.path()).unwrap(),
            BTreeSet::from(["chat".into()])
        );
        let library = library(folder.path());
        let chat = AppName::new("chat").unwrap();
        let first = library.scripts(&chat).unwrap();
        write("chat/lib/a.asc", "a = ;");
        let second = library.scripts(&chat).unwrap();
        assert_eq!(format!("{first:?}"), format!("{second:?}"));
        let known = library.0.versions.lock();
        let failure = known["chat"].failure.clone().unwrap();
        assert_eq!((failure.file.as_str(), failure.line), ("lib/a.asc", 1));
        drop(known);
        write("chat/lib/a.asc", "a = 2;");
        let third = library.scripts(&chat).unwrap();
        assert_ne!(format!("{first:?}"), format!("{third:?}"));
        let other = AppName::new("other").unwrap();
        assert!(library.scripts(&other).is_err());
        // A deployed version comes before that of the folder, and leaves it as it is.
        let files = BTreeMap::from([("main.asc".to_owned(), b"b = 1;".to_vec())]);
        let deployed = Deployed {
            version: "7".into(),
            files,
        };
        let all = BTreeMap::from([
            ("chat".into(), deployed.clone()),
            ("other".into(), deployed),
        ]);
        library.deploy(|_| all);
        assert_eq!(library.names().borrow().len(), 2);
        assert_eq!(library.version("chat"), "7");
        assert!(format!("{:?}", library.scripts(&chat).unwrap()) != format!("{third:?}"));
        assert!(library.scripts(&other).is_ok());
        assert!(library.folder(&other).unwrap().is_dir());
        library.deploy(|_| BTreeMap::new());
        assert_eq!(
            format!("{:?}", library.scripts(&chat).unwrap()),
            format!("{third:?}")
        );
    }
}
