//! Who may use the administration API.
//!
//! A file has a line for each user: `NAME:HASH:RIGHTS`. The hash is what `openssl passwd -6` prints. The rights are `server`,
//! or the names of applications.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use node::config::Secret;
use sha_crypt::{PasswordVerifier as _, ShaCrypt};
use tokio::sync::Semaphore;
use tracing::warn;

/// Bytes of the file: some ten thousand users.
const FILE_MAX: u64 = 1 << 20;

/// Passwords that are checked at a time. Each takes a thread for some milliseconds.
const CHECKS: usize = 2;

/// How long a wrong password is not answered.
const REFUSED_AFTER: Duration = Duration::from_secs(1);

/// Is compared with the password of an unknown user, so that the time does not tell which users there are.
const NOBODY: &str = "$6$selvage$MFMrcRcGa/TAkePZenDjv32aVDKODaCfWls3SIRuTIyU5C9unYF/zFRvAvbgPI8pSIbsakpl5qPPL8grLMQ3P/";

/// The users. Clones are the same.
#[derive(Clone)]
pub(crate) struct Users(Arc<Inner>);

struct Inner {
    path: PathBuf,
    /// As they were in the file when it was valid last.
    known: Mutex<BTreeMap<String, User>>,
    checks: Semaphore,
}

#[derive(Clone)]
struct User {
    hash: Arc<str>,
    rights: Rights,
}

/// What a user may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rights {
    /// Everything.
    Server,
    /// Only what is about these applications.
    Apps(BTreeSet<String>),
}

impl Rights {
    /// Whether the user may ask about an application, and change it.
    pub(crate) fn has(&self, app: &str) -> bool {
        match self {
            Self::Server => true,
            Self::Apps(apps) => apps.contains(app),
        }
    }
}

impl Users {
    /// Reads the users of a file.
    ///
    /// # Errors
    /// The file cannot be read, or a line is invalid. The error has no text of the file.
    pub(crate) fn load(path: &Path) -> io::Result<Self> {
        let known = parse(&node::text::read(path, FILE_MAX)?)?;
        Ok(Self(Arc::new(Inner {
            path: path.to_owned(),
            known: Mutex::new(known),
            checks: Semaphore::new(CHECKS),
        })))
    }

    /// The rights of the user with this name and password. If they are wrong, the answer is `None` after a second.
    pub(crate) async fn log_in(&self, name: String, password: Secret) -> Option<Rights> {
        let check = async {
            // It is never closed.
            let _turn = self.0.checks.acquire().await.ok()?;
            let users = self.clone();
            let checking = node::task::spawn_blocking(move || users.check(&name, &password));
            checking.await.ok()?
        };
        let rights = check.await;
        if rights.is_none() {
            tokio::time::sleep(REFUSED_AFTER).await;
        }
        rights
    }

    fn check(&self, name: &str, password: &Secret) -> Option<Rights> {
        let user = self.users().remove(name);
        let hash = user.as_ref().map_or(NOBODY, |user| &user.hash);
        let checked = ShaCrypt::default().verify_password(password.expose().as_bytes(), hash);
        user.filter(|_| checked.is_ok()).map(|user| user.rights)
    }

    /// The users as they are in the file now.
    fn users(&self) -> BTreeMap<String, User> {
        let path = &self.0.path;
        let mut known = self.0.known.lock().unwrap_or_else(PoisonError::into_inner);
        match node::text::read(path, FILE_MAX).and_then(|text| parse(&text)) {
            Ok(users) => *known = users,
            Err(error) => {
                let path = path.display();
                warn!(%path, %error, "cannot read the users of the administration API: those before remain");
            }
        }
        known.clone()
    }
}

fn parse(text: &str) -> io::Result<BTreeMap<String, User>> {
    let mut users = BTreeMap::new();
    for (line, number) in text.lines().map(str::trim).zip(1_u32..) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let wrong = |why: &str| {
            let why = format!("line {number}: {why}");
            io::Error::new(io::ErrorKind::InvalidData, why)
        };
        let mut fields = line.splitn(3, ':').map(str::trim);
        let (Some(name), Some(hash), Some(rights)) = (fields.next(), fields.next(), fields.next())
        else {
            return Err(wrong(
                "expected NAME:HASH:RIGHTS, with the rights \"server\" or the names of applications",
            ));
        };
        if !(hash.starts_with("$6$") || hash.starts_with("$5$")) {
            return Err(wrong("the password must be hashed: openssl passwd -6"));
        }
        let apps = rights.split([',', ' ']).map(|app| app.trim_matches('/'));
        let apps: BTreeSet<String> = apps
            .filter(|app| !app.is_empty())
            .map(str::to_owned)
            .collect();
        let rights = match rights.to_ascii_lowercase().as_str() {
            "server" => Rights::Server,
            _ if apps.is_empty() => {
                return Err(wrong(
                    "the user has no rights: \"server\", or the names of applications",
                ));
            }
            _ => Rights::Apps(apps),
        };
        let hash = hash.into();
        if users
            .insert(name.to_owned(), User { hash, rights })
            .is_some()
        {
            return Err(wrong("the user has another line"));
        }
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of `s3cret`, as `openssl passwd -6` and `-5` print it.
    const HASHES: [&str; 2] = [
        "$6$jhd9fqz0JEAp4DYy$qeFJRFAam9Rf9.YiBeS0uOZJe0KPk5dOBA6hUZrUcdqHwqOlIvI92jW.WK8.egJpEx0ruMszcDDLjyxr1DzF91",
        "$5$q5wCxscp2FJDdu2S$C.V.S9Es0UbVGKaIz3ktQgYuBwHLApTpbCGGAqdPRPB",
    ];

    fn users(text: &str) -> (tempfile::NamedTempFile, io::Result<Users>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let users = Users::load(file.path());
        (file, users)
    }

    #[test]
    fn users_have_the_rights_of_their_line() {
        let [six, five] = HASHES;
        let text = format!(
            "\u{feff}# administrators\r\nann:{six}:Server\r\n\r\n bob : {five} : live/, chat\r\n"
        );
        let (file, users) = users(&text);
        let users = users.unwrap();
        let check = |name: &str, password: &str| users.check(name, &Secret::new(password));
        assert_eq!(check("ann", "s3cret"), Some(Rights::Server));
        let bob = check("bob", "s3cret").unwrap();
        assert!(bob.has("live") && bob.has("chat") && !bob.has("vod"));
        for (name, password) in [
            ("ann", "s3cre"),
            ("ann", ""),
            ("Ann", "s3cret"),
            ("eve", ""),
        ] {
            assert_eq!(check(name, password), None, "{name} {password}");
        }
        // A user who is removed cannot log in, and an invalid file changes nothing.
        std::fs::write(file.path(), format!("bob:{six}:server")).unwrap();
        assert_eq!(check("ann", "s3cret"), None);
        std::fs::write(file.path(), "ann").unwrap();
        assert_eq!(check("bob", "s3cret"), Some(Rights::Server));
    }

    #[test]
    fn an_invalid_line_is_named_and_not_shown() {
        let [six, _] = HASHES;
        for (text, why) in [
            ("ann:s3cret:server".to_owned(), "openssl passwd -6"),
            (format!("#\nann:{six}"), "line 2: expected NAME"),
            (format!("ann:{six}: ,"), "no rights"),
            (
                format!("ann:{six}:server\nann:{six}:live"),
                "line 2: the user has",
            ),
        ] {
            let (_file, users) = users(&text);
            let error = users.err().unwrap().to_string();
            assert!(error.contains(why) && !error.contains("s3cret"), "{error}");
        }
    }
}
