//! Recognizes a data folder that was put back from a copy, and so may lack later changes.
//!
//! A member with a copied folder that finds a leader gets those changes from that leader. If the member becomes the leader itself, the
//! whole cluster may consist of copies, so its first entry [closes](settings::closure) the data.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tracing::warn;

use crate::{Leadership, RaftHandle};

/// A file that contains its own [`identity`]. In a copy of the file, the two differ.
pub const IDENTITY: &str = "folder-identity";

/// The second line of the file [`IDENTITY`]. Releases up to 0.5.0 do not write it.
const PROMISE: &str =
    "A server that starts with a copy of this folder is closed until `selvage open`.\n";

/// How often a member with a copied folder looks whether it is up to date.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Whether a folder is a copy. Some file systems number their inodes anew at each mount, so a new number alone counts only if
/// `is_strict`. A copy of a folder that release 0.5.0 has written is also recognized only if `is_strict`.
///
/// # Errors
/// The folder cannot be read.
pub fn is_copy(folder: &Path, is_strict: bool) -> io::Result<bool> {
    let path = folder.join(IDENTITY);
    let noted = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        noted => String::from_utf8_lossy(&noted?).into_owned(),
    };
    let Some((then, promise)) = noted.split_once('\n') else {
        return Ok(false);
    };
    let now = identity(&fs::metadata(&path)?);
    let is_reborn = then.split(' ').nth(1) != now.split(' ').nth(1);
    Ok(is_strict && then != now || is_reborn && promise == PROMISE)
}

/// Makes a folder the original from now on. A full disk must not keep a server from starting, so a failure is only logged.
pub fn note_original(folder: &Path) {
    let path = folder.join(IDENTITY);
    let content = |file: &fs::Metadata| format!("{}\n{PROMISE}", identity(file));
    let noted = fs::read_to_string(&path).ok();
    if noted.is_some() && noted == fs::metadata(&path).ok().as_ref().map(content) {
        return;
    }
    let written = node::private::create(&path).and_then(|mut file| {
        file.write_all(content(&file.metadata()?).as_bytes())?;
        file.sync_all()
    });
    if let Err(error) = written {
        warn!(%error, "cannot write {IDENTITY}: a copy of the data folder is not recognized");
        let _ = fs::remove_file(&path);
    }
}

/// Makes a member's copied folder the original, once the member has followed another leader or has closed the data.
pub async fn settle(raft: RaftHandle, lead: watch::Receiver<Leadership>, folder: PathBuf) {
    while raft.is_copy() {
        let is_current = raft.barrier().await.is_ok();
        let Leadership { leader, here, .. } = *lead.borrow();
        let follows = leader.is_some() && !here;
        if is_current && (follows || settings::closure::is_restored(&raft.tables())) {
            raft.set_copy(false);
            let _ = node::task::spawn_blocking(move || note_original(&folder)).await;
            return;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A copy may get the inode of a removed original, but not its time of birth.
fn identity(file: &fs::Metadata) -> String {
    let born = file.created().ok();
    let born = born.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    format!("{} {}", file.ino(), born.unwrap_or_default().as_nanos())
}
