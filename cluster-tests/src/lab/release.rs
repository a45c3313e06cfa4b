//! The released versions, from `tools/releases.txt`.

use super::{Process, SOON};

/// One released version.
#[derive(Clone, Copy, Debug)]
pub struct Release {
    /// For example `0.3.0`.
    pub version: &'static str,
    /// Its full hash.
    pub commit: &'static str,
}

impl Release {
    /// All releases, oldest first.
    pub fn all() -> impl Iterator<Item = Self> {
        let lines = include_str!("../../../tools/releases.txt").lines();
        let entries = lines.filter(|line| !line.starts_with('#'));
        let pairs = entries.filter_map(|line| line.split_once(' '));
        pairs.map(|(version, commit)| Self { version, commit })
    }

    /// The release that rolling updates begin with.
    ///
    /// # Panics
    /// The list is empty.
    #[must_use]
    pub fn previous() -> Self {
        Self::all().last().expect("there is a release")
    }

    /// The text of a file of this release.
    ///
    /// # Panics
    /// The git history lacks it.
    #[must_use]
    #[track_caller]
    pub fn file(self, path: &str) -> String {
        let mut git = std::process::Command::new("git");
        git.args(["-C", env!("CARGO_MANIFEST_DIR"), "show"]);
        git.arg(format!("{}:{path}", self.commit));
        Process::spawn("git", &git).wait(SOON).well("git").stdout
    }
}
