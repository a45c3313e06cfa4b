//! Who may use the administration API.
//!
//! A file has a line for each user: `NAME:HASH:RIGHTS`. The hash is what `openssl passwd -6` prints. The rights are `server`,
//! or the names of applications.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use node::config::Secret;
use parking_lot::Mutex;
use sha_crypt::{PasswordVerifier as _, ShaCrypt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// Bytes of the file: some ten thousand users.
const FILE_MAX: u64 = 1 << 20;

/// Passwords that are checked at a time. Each takes a thread for some milliseconds.
const CHECKS: usize = 2;

/// Connections of one address. The other half of the listener's slots stays available, whatever that address does.
const CONNECTIONS_PER_ADDRESS: usize = node::limits::HTTP_CONNECTIONS / 2;

/// Bytes of a password, as in `openssl passwd`. The time of SHA-crypt grows with the square of the length.
const PASSWORD_MAX: usize = 256;

/// How long a wrong password is not answered. No other password from its address is checked meanwhile.
const REFUSED_AFTER: Duration = Duration::from_secs(1);

/// Is compared with the password of an unknown user, so that the time does not tell which users there are.
const NOBODY: &str = "$6$selvage$MFMrcRcGa/TAkePZenDjv32aVDKODaCfWls3SIRuTIyU5C9unYF/zFRvAvbgPI8pSIbsakpl5qPPL8grLMQ3P/";

/// The users. Clones are the same.
#[derive(Clone)]
pub(super) struct Users(Arc<Inner>);

struct Inner {
    path: PathBuf,
    /// As they were in the file when it was valid last.
    known: Mutex<BTreeMap<String, User>>,
    checks: Arc<Semaphore>,
    addresses: Mutex<HashMap<IpAddr, Weak<Address>>>,
}

/// The limits of one client address.
struct Address {
    connections: Arc<Semaphore>,
    /// It has one login at a time, and so at most one place in the queue for `checks`.
    turn: Arc<Semaphore>,
}

/// Checks the logins of one connection. Clones are the same.
#[derive(Clone)]
pub(super) struct Logins {
    users: Users,
    address: Arc<Address>,
    _connection: Arc<OwnedSemaphorePermit>,
}

impl Logins {
    /// The rights of the user with this name and password. If they are wrong, the answer is `None`, after a second unless the
    /// password is too long to be checked.
    pub(crate) async fn log_in(&self, name: String, password: Secret) -> Option<Rights> {
        if password.expose().len() > PASSWORD_MAX {
            return None;
        }
        // Neither is ever closed.
        let turn = self.address.turn.clone().acquire_owned().await.ok()?;
        let check = self.users.0.checks.clone().acquire_owned().await.ok()?;
        let (users, address) = (self.users.clone(), self.address.clone());
        // The task keeps both permits if the client disconnects.
        let login = node::task::spawn(async move {
            let checking = node::task::spawn_blocking(move || users.check(&name, &password));
            let rights = checking.await.ok().flatten();
            drop(check);
            if rights.is_none() {
                tokio::time::sleep(REFUSED_AFTER).await;
            }
            drop((turn, address));
            rights
        });
        login.await.ok()?
    }
}

#[derive(Clone)]
struct User {
    hash: Arc<str>,
    rights: Rights,
}

/// What a user may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rights {
    /// Everything.
    Server,
    /// Only what is about these applications.
    Apps(BTreeSet<String>),
}

impl Rights {
    /// Whether the user may ask about an application, and change it.
    pub(super) fn has(&self, app: &str) -> bool {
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
    pub(super) fn load(path: &Path) -> io::Result<Self> {
        let known = parse(&node::text::read(path, FILE_MAX)?)?;
        Ok(Self(Arc::new(Inner {
            path: path.to_owned(),
            known: Mutex::new(known),
            checks: Arc::new(Semaphore::new(CHECKS)),
            addresses: Mutex::default(),
        })))
    }

    /// Admits a connection, unless its address has too many. An IPv6 client counts with its whole /64.
    pub(super) fn admit(&self, peer: IpAddr) -> Option<Logins> {
        let key = node::http::subscriber(peer);
        let mut all = self.0.addresses.lock();
        all.retain(|_, address| address.strong_count() > 0);
        let address = all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            Arc::new(Address {
                connections: Arc::new(Semaphore::new(CONNECTIONS_PER_ADDRESS)),
                turn: Arc::new(Semaphore::new(1)),
            })
        });
        all.insert(key, Arc::downgrade(&address));
        let connection = address.connections.clone().try_acquire_owned().ok()?;
        Some(Logins {
            users: self.clone(),
            address,
            _connection: Arc::new(connection),
        })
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
        let mut known = self.0.known.lock();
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

    #[tokio::test(start_paused = true)]
    async fn an_address_has_its_own_connections_and_its_own_pace() {
        let (_file, users) = users(&format!("ann:{}:server", HASHES[0]));
        let users = users.unwrap();
        let admit = |peer: &str| users.admit(peer.parse().unwrap());
        let open = (0..100).map_while(|last| admit(&format!("2001:db8::{last}")));
        let open: Vec<Logins> = open.collect();
        assert_eq!(open.len(), CONNECTIONS_PER_ADDRESS);
        let other = admit("2001:db8:0:1::1").unwrap();

        let began = tokio::time::Instant::now();
        let log_in = async |from: &Logins, password: &str| {
            let rights = from.log_in("ann".into(), Secret::new(password)).await;
            (rights.is_some(), began.elapsed().as_secs())
        };
        let long = "x".repeat(200_000);
        let answers = tokio::join!(
            biased;
            log_in(&open[0], "wrong"),
            log_in(&open[1], "wrong"),
            log_in(&open[2], &long),
            log_in(&other, "s3cret"),
        );
        assert_eq!(answers, ((false, 1), (false, 2), (false, 0), (true, 0)));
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
