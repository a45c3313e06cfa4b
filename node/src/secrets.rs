//! The link secret and the admin token of a node whose configuration names no file for them.
//!
//! Nodes and commands look in the same places, so those that run in one folder work together without any setting. A secret that is
//! in no such place is generated. So no node ever runs without a secret that it needs.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::check::{self, Findings};
use crate::failure::Failure;
use crate::link::{self, SecretFile};
use crate::{admin, private};

/// The folder for generated secrets, in the working folder. It is also the default data folder.
pub const FOLDER: &str = "selvage-data";

/// The folder of the Debian package's secrets.
const PACKAGE_FOLDER: &str = "/etc/selvage";

/// A secret with a default file.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The name of the file.
    pub name: &'static str,
    /// The setting that names another file.
    key: &'static str,
}

/// The secret that all nodes of a cluster share.
pub const LINK_SECRET: Kind = Kind {
    name: "link.secret",
    key: "link.secret_file",
};

/// The token of the admin port.
pub const ADMIN_TOKEN: Kind = Kind {
    name: "admin.token",
    key: "admin.token_file",
};

impl Kind {
    /// The default files that this process can read, the preferred one first.
    pub fn files(self) -> impl Iterator<Item = PathBuf> {
        let paths = [FOLDER, PACKAGE_FOLDER].map(|folder| Path::new(folder).join(self.name));
        paths
            .into_iter()
            .filter(|path| fs::File::open(path).is_ok())
    }

    fn find_or_generate(self) -> Result<PathBuf, Failure> {
        if let Some(path) = self.files().next() {
            return Ok(path);
        }
        let (key, path) = (self.key, Path::new(FOLDER).join(self.name));
        let file = path.display();
        generate(&path).map_err(|why| {
            format!("cannot generate {file}: {why}; set {key} to a file with a random secret")
        })?;
        tracing::info!(%file, "generated a secret, because {key} is not set");
        Ok(path)
    }
}

/// Gives the settings a file for each secret that the node needs.
///
/// # Errors
/// A secret cannot be generated.
pub fn provide(link: &mut link::Settings, admin: &mut admin::Settings) -> Result<(), Failure> {
    if link.lacks_secret() {
        link.secret_file = Some(SecretFile::new(LINK_SECRET.find_or_generate()?));
    }
    if admin.lacks_token() {
        admin.token_file = Some(ADMIN_TOKEN.find_or_generate()?);
    }
    Ok(())
}

/// Checks that [`provide`] would succeed, and generates nothing.
pub fn check(link: &link::Settings, admin: &admin::Settings, findings: &mut Findings) {
    let kinds = [
        (LINK_SECRET, link.lacks_secret()),
        (ADMIN_TOKEN, admin.lacks_token()),
    ];
    for (kind, is_needed) in kinds {
        if is_needed && kind.files().next().is_none() {
            let folder = Path::new(FOLDER);
            findings.folder(kind.key, &folder.join(kind.name), check::writable(folder));
        }
    }
}

/// Writes a new secret into a private file, unless the file exists. Processes that do so at the same time end up with one secret.
///
/// # Errors
/// Those of the system.
pub fn generate(path: &Path) -> io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    private::create_folders(folder)?;
    // The lock ends when the folder is closed.
    let lock = fs::File::open(folder)?;
    lock.lock()?;
    if path.try_exists()? {
        return Ok(());
    }
    let draft = path.with_added_extension("new");
    let mut file = private::create(&draft)?;
    writeln!(file, "{}", admin::new_key().map_err(io::Error::other)?)?;
    file.sync_all()?;
    fs::rename(draft, path)?;
    lock.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn nodes_that_start_at_once_get_one_private_secret() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FOLDER).join(LINK_SECRET.name);
        let start = || {
            generate(&path).unwrap();
            fs::read_to_string(&path).unwrap()
        };
        let read = std::thread::scope(|scope| {
            let nodes = [(); 8].map(|()| scope.spawn(start));
            nodes.map(|node| node.join().unwrap())
        });
        assert!(read.iter().all(|secret| *secret == start()));
        SecretFile::new(path.clone()).check().unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, private::FILE);
    }
}
