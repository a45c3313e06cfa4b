//! The settings and the tokens of the admin interface. The crate in `node/admin` serves it.

mod keys;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use problems::Code;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use self::keys::new_key;
use crate::config::{Invalid, Secret, Validate};
use crate::limits::TOKEN_FILE;
use crate::problems::{LastError, Problems};

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Characters of a token that cannot be found by trying. A shorter one gets a warning.
const LONG_TOKEN: usize = 16;

/// The tokens of the admin interface.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Allows everything.
    pub admin: Option<Secret>,
    /// Allows only reading.
    pub reader: Option<Secret>,
}

impl Tokens {
    /// A hash that identifies the admin token to other nodes. Empty without a token.
    #[must_use]
    pub fn fingerprint(&self) -> Vec<u8> {
        let hash = |token: &Secret| Sha256::digest(format!("admin token {}", token.expose()));
        let hash = self.admin.as_ref().map(hash);
        hash.map_or_else(Vec::new, |it| it.to_vec())
    }
}

/// Whether a token is too long to be found by trying.
#[must_use]
pub fn is_long(token: &Secret) -> bool {
    token.expose().chars().count() >= LONG_TOKEN
}

/// The table `admin` of a configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The HTTP address of the admin port. Without an address, the node has no admin port. With port 0, the system
    /// chooses a free port.
    pub listen: Option<SocketAddr>,
    /// A file with the admin token, which each request must carry. Required with `admin.public`. Without this key, an edge or an origin
    /// uses `selvage-data/admin.token` or `/etc/selvage/admin.token`, and generates the first file if it can read neither.
    /// `selvage serve` generates `admin.token` in its data folder.
    #[serde(deserialize_with = "crate::config::secret_file")]
    pub token_file: Option<PathBuf>,
    /// A file with a second token, which may only read the [API](docs/api.md). Needs `admin.token_file`. A reader with this token
    /// still sees the IP addresses of clients.
    #[serde(deserialize_with = "crate::config::secret_file")]
    pub read_token_file: Option<PathBuf>,
    /// Whether an edge also serves the console and the API at its ports for RTMP and RTMPS, as `/selvage/admin/`.
    /// Requests there need a token.
    pub public: bool,
    /// Whether `/selvage/admin/` refuses requests that come neither over TLS nor through a trusted proxy that names the
    /// scheme `https`. A request for which the proxy names the scheme `http` is refused, too.
    pub require_tls: bool,
    /// The URL of Jaeger's web pages, for links in the console. Only edges use this key.
    pub trace_url: Option<String>,
    /// Whether programs on this machine need no token. Only `selvage dev` sets it, and no configuration can.
    #[serde(skip)]
    pub is_open: bool,
}

impl Settings {
    /// Whether there is a port, but no file with its token.
    pub(crate) const fn lacks_token(&self) -> bool {
        self.listen.is_some() && self.token_file.is_none()
    }

    /// Reads the tokens.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn tokens(&self) -> Result<Tokens, Error> {
        let read =
            |key, path: &Option<PathBuf>| path.as_deref().map(|it| token_of(key, it)).transpose();
        let tokens = Tokens {
            admin: read("token_file", &self.token_file)?,
            reader: read("read_token_file", &self.read_token_file)?,
        };
        match (&tokens.admin, &tokens.reader, &self.read_token_file) {
            (Some(admin), Some(reader), Some(path)) if admin.is(reader.expose().as_bytes()) => {
                Err(Error::Token {
                    key: "read_token_file",
                    path: path.clone(),
                    source: io::Error::other("it has the same token as admin.token_file"),
                })
            }
            _ => Ok(tokens),
        }
    }
}

impl Settings {
    /// A sentence for each setting that weakens the tokens.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Tokens { admin, reader } = self.tokens().unwrap_or_default();
        let short = [("token_file", admin), ("read_token_file", reader)].into_iter();
        let short = short.filter(|(_, token)| token.as_ref().is_some_and(|it| !is_long(it)));
        let advice = "and can be guessed; make one with `openssl rand -hex 16`";
        let mut all: Vec<_> = short
            .map(|(key, _)| {
                format!("admin.{key}: the token has fewer than {LONG_TOKEN} characters, {advice}")
            })
            .collect();
        if self.require_tls && self.listen.is_some_and(|addr| !addr.ip().is_loopback()) {
            all.push("admin.require_tls does not apply to admin.listen, which has no TLS and is not on the loopback".to_owned());
        }
        all
    }

    /// The [fingerprint](Tokens::fingerprint) of the admin token in the file.
    #[must_use]
    pub fn fingerprint(&self) -> Vec<u8> {
        self.tokens().unwrap_or_default().fingerprint()
    }

    /// Whether a token is short enough to be guessed.
    #[must_use]
    pub fn has_short_token(&self) -> bool {
        let Tokens { admin, reader } = self.tokens().unwrap_or_default();
        [admin, reader].iter().flatten().any(|it| !is_long(it))
    }

    /// Reports token files that no longer have the tokens in use: they are read only at the start. Must be called within a tokio
    /// runtime. The future runs until it is dropped.
    pub fn watch_tokens(&self, problems: &Problems) -> impl Future<Output = ()> + use<> {
        let (settings, error) = (self.clone(), LastError::default());
        let (started, is_used) = (self.tokens().ok(), self.listen.is_some() || self.public);
        problems.watch_error(
            Code::ConfigNotApplied,
            "admin.token_file".to_owned(),
            error.clone(),
        );
        async move {
            while is_used && settings.token_file.is_some() {
                tokio::time::sleep(TOKEN_CHECK).await;
                let reading = settings.clone();
                let now = crate::task::spawn_blocking(move || reading.tokens().ok()).await;
                let cause = "A file with an admin token has changed or is gone. The old token stays valid until a restart.";
                error.set(
                    now.is_ok_and(|now| now != started)
                        .then(|| cause.to_owned()),
                );
            }
        }
    }
}

/// How often the files of the tokens are compared with the tokens in use.
const TOKEN_CHECK: std::time::Duration = std::time::Duration::from_secs(3);

impl Validate for Settings {
    fn validate(&self) -> Result<(), Invalid> {
        if self.token_file.is_none() && self.public {
            return Err(Invalid::new(
                "public",
                true,
                "false, unless admin.token_file is set",
            ));
        }
        if let (None, Some(path)) = (&self.token_file, &self.read_token_file) {
            let expected = "none, unless admin.token_file is set";
            return Err(Invalid::new("read_token_file", path.display(), expected));
        }
        if let Some(url) = &self.trace_url {
            crate::config::check_web_address("trace_url", url)?;
        }
        Ok(())
    }
}

/// Why the admin interface cannot be served.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file of the token cannot be read.
    #[error("admin.{key} {}", .path.display())]
    Token {
        /// The setting.
        key: &'static str,
        /// The file.
        path: PathBuf,
        /// Why it is refused.
        source: io::Error,
    },
    /// The system refuses the address.
    #[error("cannot listen on {addr} for the admin interface")]
    Listen {
        /// The address.
        addr: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
}

/// Reads a token and trims surrounding space, such as the final newline that editors add.
///
/// # Errors
/// The file cannot be read, is too large for a token, empty, or has several lines.
pub fn token(path: &Path) -> Result<Secret, Error> {
    token_of("token_file", path)
}

fn token_of(key: &'static str, path: &Path) -> Result<Secret, Error> {
    let wrong = |what: &str| io::Error::new(io::ErrorKind::InvalidData, what);
    let read = || {
        let text = crate::text::read(path, TOKEN_FILE)?;
        match text.trim() {
            "" => Err(wrong("it is empty")),
            // An HTTP header cannot hold them.
            token if token.contains(|c: char| c.is_control() && c != '\t') => Err(wrong(
                "it has several lines or control characters; a token is one line of text",
            )),
            token => Ok(Secret::new(token)),
        }
    };
    read().map_err(|source| {
        // It may be the token itself, configured instead of its file.
        if !crate::config::is_nameable(path) {
            return Error::Token {
                key,
                path: crate::config::REDACTED.into(),
                source: wrong(
                    "there is no such file; set the path of a file that contains the token",
                ),
            };
        }
        Error::Token {
            key,
            path: path.to_owned(),
            source,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_a_line_of_a_small_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("token");
        std::fs::write(&path, "open\n").unwrap();
        assert_eq!(token(&path).unwrap().expose(), "open");
        std::fs::write(&path, "\n").unwrap();
        assert!(token(&path).is_err());
        std::fs::write(&path, vec![b'x'; 5000]).unwrap();
        assert!(token(&path).is_err());
        let error = token(&folder.path().join("none")).expect_err("there is no file");
        assert!(error.to_string().ends_with("/none"), "{error}");
        for itself in ["s3same", "s3/same=="] {
            let error = token(Path::new(itself)).expect_err("it is no file");
            assert!(!format!("{error} {error:?}").contains("s3"), "{error:?}");
        }
        for untidy in [
            &b"\xef\xbb\xbfopen\r\n"[..],
            b"\n open \n\n",
            b"\xff\xfeo\0p\0e\0n\0\r\0\n\0",
        ] {
            std::fs::write(&path, untidy).unwrap();
            assert_eq!(token(&path).unwrap().expose(), "open");
        }
        std::fs::write(&path, "o\0p\0e\0n\0").unwrap();
        let told = crate::failure::chain(&token(&path).expect_err("it has no byte-order mark"));
        assert!(told.contains("save the file as UTF-8"), "{told}");
        std::fs::write(&path, "open\nsesame\n").unwrap();
        let error = token(&path).expect_err("it has two lines");
        let told = crate::failure::chain(&error);
        assert!(told.contains("one line of text"), "{told}");
        assert!(!told.contains("sesame"), "{told}");
    }
}
