//! Which applications there are, and their files.
//!
//! Files are read into memory, so that an instance always gets a version that works: one with an error in it is refused
//! when it is read, and the version before stays.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::AppName;
use script::{Failure, Idle, Isolate, Scripts, Setup};
use tokio::sync::watch;
use tracing::{info, warn};

use super::deployments::Deployed;
use crate::limits::{APP_DEPTH, APP_FILES, APP_SIZE};

/// How often the folder is looked at.
const EVERY: Duration = Duration::from_secs(2);

/// The applications. Clones are the same.
#[derive(Clone)]
pub(crate) struct Library(Arc<Inner>);

struct Inner {
    folder: Option<PathBuf>,
    /// For files that deployed applications write, if they have no folder.
    data: PathBuf,
    deployed: Mutex<BTreeMap<String, Deployed>>,
    names: watch::Sender<BTreeSet<String>>,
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
    /// Follows a folder. Must be called in a tokio runtime.
    pub(crate) fn start(folder: Option<PathBuf>, data: PathBuf) -> Self {
        let library = Self(Arc::new(Inner {
            folder,
            data,
            deployed: Mutex::default(),
            names: watch::Sender::default(),
            versions: Mutex::default(),
        }));
        if library.0.folder.is_some() {
            // Edges must know from the beginning.
            library.look();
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
    pub(crate) fn names(&self) -> watch::Receiver<BTreeSet<String>> {
        self.0.names.subscribe()
    }

    fn deployed(&self) -> MutexGuard<'_, BTreeMap<String, Deployed>> {
        let deployed = self.0.deployed.lock();
        deployed.unwrap_or_else(PoisonError::into_inner)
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

    fn look(&self) {
        let mut found = match self.0.folder.as_ref().map(|folder| (folder, find(folder))) {
            None => BTreeSet::new(),
            Some((_, Ok(found))) => found,
            Some((folder, Err(error))) => {
                warn!(folder = %folder.display(), %error, "cannot read the folder of applications");
                return;
            }
        };
        found.extend(self.deployed().keys().cloned());
        self.0.names.send_if_modified(|names| {
            let is_new = *names != found;
            if is_new {
                info!(applications = ?found, "applications with scripts");
                *names = found;
            }
            is_new
        });
    }

    /// Why the newest version of an application does not work, as far as it was read.
    pub(crate) fn failure(&self, app: &str) -> Option<String> {
        let versions = self.0.versions.lock();
        let versions = versions.unwrap_or_else(PoisonError::into_inner);
        let failure = versions.get(app)?.failure.as_ref()?;
        Some(failure.to_string())
    }

    /// The folder of an application.
    pub(crate) fn folder(&self, app: &AppName) -> Option<PathBuf> {
        let folder = self.0.folder.as_ref().map(|it| it.join(app.as_str()));
        if !self.deployed().contains_key(app.as_str()) {
            return folder;
        }
        let own = self.0.data.join(app.as_str());
        let folder = folder.filter(|it| it.is_dir()).unwrap_or(own);
        if let Err(error) = fs::create_dir_all(&folder) {
            warn!(%app, folder = %folder.display(), %error, "the application has no folder for files");
        }
        Some(folder)
    }

    /// The newest version of an application that works.
    ///
    /// # Errors
    /// There never was one.
    pub(crate) fn scripts(&self, app: &AppName) -> Result<Scripts, Failure> {
        let missing = || Failure {
            message: "there is no such application".into(),
            ..Failure::default()
        };
        let mut files = Files::default();
        let deployed = self.deployed().get(app.as_str()).cloned();
        let read = match deployed {
            Some(deployed) => {
                files.all = deployed.files;
                Ok(())
            }
            None => files.read(&self.folder(app).ok_or_else(missing)?, "", 0),
        };
        let mut versions = self
            .0
            .versions
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let known = versions.entry(app.to_string()).or_insert(Version {
            stamp: 0,
            scripts: None,
            failure: None,
        });
        if let Err(error) = read {
            known.failure = Some(Failure {
                message: error.to_string(),
                ..Failure::default()
            });
        } else if known.stamp != files.stamp() {
            known.stamp = files.stamp();
            let scripts = Scripts::files(files.all);
            known.failure = check(app, &scripts).err();
            match &known.failure {
                None => known.scripts = Some(scripts),
                Some(failure) if known.scripts.is_some() => {
                    warn!(%app, error = %failure, "the new version does not work: the one before goes on");
                }
                Some(_) => {}
            }
        }
        let failure = || known.failure.clone().unwrap_or_else(missing);
        known.scripts.clone().ok_or_else(failure)
    }
}

/// Evaluates a version once, without effect.
pub(super) fn check(app: &AppName, scripts: &Scripts) -> Result<(), Failure> {
    let setup = Setup {
        folder: None,
        ..Setup::new(&format!("{app}/_check_"), scripts.clone())
    };
    Isolate::start(setup, Box::new(Idle)).map(|_| ())
}

/// The folders with a script.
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
        if Scripts::folder(entry.path()).main(&name).is_some() {
            found.insert(name);
        }
    }
    Ok(found)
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
            let about = fs::metadata(&path)?;
            if about.is_dir() {
                if depth < APP_DEPTH {
                    self.read(&path, &format!("{prefix}{name}/"), depth + 1)?;
                }
                continue;
            }
            let kind = path.extension().unwrap_or_default().to_ascii_lowercase();
            if kind != "asc" && kind != "js" && kind != "as" {
                continue;
            }
            self.size += about.len();
            if self.size > APP_SIZE || self.all.len() >= APP_FILES {
                let why = format!("it has more than {APP_FILES} scripts or {APP_SIZE} bytes");
                return Err(io::Error::other(why));
            }
            self.all.insert(format!("{prefix}{name}"), fs::read(&path)?);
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
        let library = Library(Arc::new(Inner {
            folder: Some(folder.path().to_owned()),
            data: folder.path().join("data"),
            deployed: Mutex::default(),
            names: watch::Sender::default(),
            versions: Mutex::default(),
        }));
        let chat = AppName::new("chat").unwrap();
        let first = library.scripts(&chat).unwrap();
        write("chat/lib/a.asc", "a = ;");
        let second = library.scripts(&chat).unwrap();
        assert_eq!(format!("{first:?}"), format!("{second:?}"));
        let known = library.0.versions.lock().unwrap();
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
