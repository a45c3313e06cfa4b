//! Paths as people write them.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::de::{Error, Visitor};
use serde::{Deserialize as _, Deserializer};

/// What a [`secret_file`] expects. Such settings are recognized by it.
pub(super) const SECRET_FILE: &str = "the path of a file, in quotes";

/// `#[serde(deserialize_with = "node::config::path")]` for an `Option<PathBuf>`: `~/x` is in the
/// home folder, as in a shell.
///
/// # Errors
/// An empty path, the home folder of another user, a variable, or the content of a file: they would
/// make a file or folder of a strange name.
pub fn path<'de, D: Deserializer<'de>>(from: D) -> Result<Option<PathBuf>, D::Error> {
    let text = Option::<String>::deserialize(from)?;
    text.map(|text| parse_path(&text).map_err(D::Error::custom))
        .transpose()
}

/// Like [`path`], for a file with secrets. Messages show the value only if it [`is_nameable`].
///
/// # Errors
/// As [`path`].
pub fn secret_file<'de, D: Deserializer<'de>>(from: D) -> Result<Option<PathBuf>, D::Error> {
    struct File;
    impl Visitor<'_> for File {
        type Value = PathBuf;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(SECRET_FILE)
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<PathBuf, E> {
            parse_path(text).map_err(E::custom)
        }
    }
    from.deserialize_string(File).map(Some)
}

/// Whether the path of a file with secrets may be shown. It may be the secret itself, written in place of its file, unless
/// the file or a folder on its path exists, or it has a usual extension.
#[must_use]
pub fn is_nameable(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let mut folders = path.ancestors().skip(1).filter(|it| it.parent().is_some());
    let has_extension = ["pem", "crt", "key", "token", "url", "txt", "json", "toml"]
        .iter()
        .any(|it| path.extension().is_some_and(|own| own == *it));
    let is_content =
        text.contains(['\n', '?', '@']) || text.contains("://") || crate::pem::is_in(&text);
    path.exists() || !is_content && (has_extension || folders.any(Path::is_dir))
}

/// The path of a file with secrets, for a message. See [`is_nameable`].
#[must_use]
pub fn nameable(path: &Path) -> PathBuf {
    match is_nameable(path) {
        true => path.to_owned(),
        false => "*** (the value looks like a URL or a key, not like a path)".into(),
    }
}

/// Parses a path. `~/x` is in the home folder.
///
/// # Errors
/// What is expected, as a phrase that follows "expected". It does not repeat the text, which may be
/// the secret that belongs in the file.
pub fn parse_path(text: &str) -> Result<PathBuf, &'static str> {
    at_home(text, std::env::home_dir())
}

fn at_home(text: &str, home: Option<PathBuf>) -> Result<PathBuf, &'static str> {
    // A file or variable that was read with its line end.
    let text = text.trim_end_matches(['\r', '\n']);
    let home = || home.filter(|home| !home.as_os_str().is_empty());
    if text.trim().is_empty() {
        Err("the path of a file or folder")
    } else if crate::pem::is_in(text) {
        Err("the path of a file that holds this")
    } else if text.contains('\n') {
        Err("a path in one line; is a closing quote missing?")
    } else if text.starts_with('$') {
        Err("a path without variables, which are not replaced here")
    } else if text == "~" || text.starts_with("~/") {
        let home = home().ok_or("a path without ~, because HOME is not set")?;
        let below = text.trim_start_matches('~').trim_start_matches('/');
        Ok(if below.is_empty() {
            home
        } else {
            home.join(below)
        })
    } else if text.starts_with('~') {
        Err("a full path: only ~/ is replaced, by the own home folder")
    } else {
        Ok(text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_shell_would_replace_is_replaced_or_refused() {
        let read = |text| at_home(text, Some("/home/ann".into()));
        assert_eq!(read("~/tls/key.pem"), Ok("/home/ann/tls/key.pem".into()));
        assert_eq!(read("~"), Ok("/home/ann".into()));
        assert_eq!(read("data/~x\r\n"), Ok("data/~x".into()));
        for text in [
            "",
            " ",
            "~bob/data",
            "$HOME/data",
            "-----BEGIN PRIVATE KEY-----",
            "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
        assert!(at_home("~/x", None).is_err());
        assert!(at_home("~/x", Some("".into())).is_err());
    }
}
