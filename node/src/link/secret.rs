//! The file with the shared secrets of links.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::config::{REDACTED, Secret};
use crate::limits::{LINK_SECRET_MIN, LINK_SECRETS, TOKEN_FILE};

/// The file is read at most once in this time, however many peers connect.
const CACHED_FOR: Duration = Duration::from_secs(1);

/// A file with one secret in each line. Two nodes accept each other if their files have a line in
/// common. New connections use the current content. Clones share what was read.
#[derive(Clone, derive_more::Debug)]
#[debug("SecretFile")]
pub struct SecretFile {
    path: PathBuf,
    cache: Arc<Mutex<Option<Cached>>>,
}

struct Cached {
    secrets: Secrets,
    read_at: Instant,
    /// Whether the log already says that the file is unusable.
    is_reported: bool,
}

/// At least one secret, and at most [`LINK_SECRETS`].
pub(super) type Secrets = Arc<[Secret]>;

/// Why the file is unusable. It never contains text of the file.
#[derive(Debug, thiserror::Error)]
#[error("link.secret_file {}", .path.display())]
pub struct SecretError {
    path: PathBuf,
    source: io::Error,
}

impl SecretFile {
    /// The file at `path`. It is not read yet.
    pub fn new(path: PathBuf) -> Self {
        let cache = Arc::default();
        Self { path, cache }
    }

    /// Reads the file, so that a process does not start with an unusable one.
    ///
    /// # Errors
    /// The file cannot be read, or has no valid secrets.
    pub fn check(&self) -> Result<(), SecretError> {
        let secrets = read(&self.path)?;
        if let Ok(mut cache) = self.cache.try_lock() {
            *cache = Some(Cached {
                secrets,
                read_at: Instant::now(),
                is_reported: false,
            });
        }
        Ok(())
    }

    /// The secrets for a new connection. If the file has become unusable, the last valid ones stay
    /// in use.
    pub(super) async fn current(&self) -> io::Result<Secrets> {
        let mut cache = self.cache.lock().await;
        if let Some(cached) = &*cache
            && cached.read_at.elapsed() < CACHED_FOR
        {
            return Ok(Arc::clone(&cached.secrets));
        }
        let (path, read_at) = (self.path.clone(), Instant::now());
        let loaded = crate::task::spawn_blocking(move || read(&path)).await?;
        let is_reported = loaded.is_err();
        let secrets = match (loaded, &*cache) {
            (Ok(secrets), _) => secrets,
            (Err(error), None) => return Err(io::Error::other(error)),
            (Err(error), Some(cached)) => {
                if !cached.is_reported {
                    let error = crate::failure::chain(&error);
                    tracing::warn!(error, "the previous link secrets stay in use");
                }
                Arc::clone(&cached.secrets)
            }
        };
        *cache = Some(Cached {
            secrets: Arc::clone(&secrets),
            read_at,
            is_reported,
        });
        Ok(secrets)
    }
}

fn read(path: &Path) -> Result<Secrets, SecretError> {
    let text = crate::text::read(path, TOKEN_FILE);
    let parsed = text.and_then(|text| parse(&text).map_err(io::Error::other));
    parsed.map_err(|source| {
        // The value may be the secret itself, configured instead of its file.
        let is_path = crate::config::is_nameable(path);
        let path = if is_path { path } else { Path::new(REDACTED) };
        let path = path.to_owned();
        SecretError { path, source }
    })
}

fn parse(text: &str) -> Result<Secrets, String> {
    const ADVICE: &str = "create one with `openssl rand -hex 32`";
    let mut secrets = Vec::new();
    for (line, number) in text.lines().map(str::trim).zip(1..) {
        // A comment that counted as a secret would be easy to guess.
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if line.len() < LINK_SECRET_MIN {
            return Err(format!(
                "the secret in line {number} is shorter than {LINK_SECRET_MIN} characters; {ADVICE}"
            ));
        }
        secrets.push(Secret::new(line));
    }
    match secrets.len() {
        0 => Err(format!("it contains no secret; {ADVICE}")),
        1..=LINK_SECRETS => Ok(secrets.into()),
        _ => Err(format!("it contains more than {LINK_SECRETS} secrets")),
    }
}

impl PartialEq for SecretFile {
    fn eq(&self, other: &Self) -> bool {
        self.path == other.path
    }
}

impl Eq for SecretFile {}

impl Serialize for SecretFile {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.path.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SecretFile {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let path = crate::config::secret_file(from)?;
        Ok(Self::new(path.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::chain;

    #[test]
    fn each_line_is_a_secret_and_weak_files_are_refused() {
        let secrets = parse("# since March\r\n 0123456789abcdef \r\n\r\nfedcba9876543210").unwrap();
        let lines: Vec<_> = secrets.iter().map(Secret::expose).collect();
        assert_eq!(lines, ["0123456789abcdef", "fedcba9876543210"]);
        for (text, why) in [
            ("\n# a comment that is long enough\n", "no secret"),
            ("0123456789abcdef\nhunter2", "line 2 is shorter"),
            (&"0123456789abcdef\n".repeat(5), "more than 4"),
        ] {
            let refused = parse(text).unwrap_err();
            assert!(refused.contains(why), "{refused}");
            assert!(!refused.contains("hunter2"), "{refused}");
        }
    }

    #[test]
    fn a_secret_that_is_given_instead_of_its_file_is_not_shown() {
        let refused = SecretFile::new("0123456789abcdef".into()).check();
        assert!(!chain(&refused.unwrap_err()).contains("0123"));
    }

    #[tokio::test(start_paused = true)]
    async fn changes_are_loaded_unless_they_are_invalid() {
        let temporary = tempfile::NamedTempFile::new().unwrap();
        let file = SecretFile::new(temporary.path().into());
        assert!(file.current().await.is_err());
        for (written, used) in [
            ("0123456789abcdef", "0123456789abcdef"),
            ("", "0123456789abcdef"),
            ("fedcba9876543210", "fedcba9876543210"),
        ] {
            std::fs::write(temporary.path(), written).unwrap();
            tokio::time::advance(CACHED_FOR).await;
            assert_eq!(file.current().await.unwrap()[0].expose(), used);
        }
    }
}
