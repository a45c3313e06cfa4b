//! The configuration file of a node.

use tempfile::NamedTempFile;

/// A configuration file, which is removed with this value.
#[derive(Debug)]
pub struct Settings(NamedTempFile);

impl Settings {
    /// The arguments of an edge that never drops late frames for RTMFP players. Tests that demand every frame need them.
    pub const LOSSLESS: [&str; 2] = [
        "--config",
        concat!(env!("CARGO_MANIFEST_DIR"), "/src/lab/lossless.toml"),
    ];

    /// Writes this TOML text.
    ///
    /// # Panics
    /// The temporary folder is full.
    #[must_use]
    #[track_caller]
    pub fn new(text: &str) -> Self {
        let file = NamedTempFile::with_suffix(".toml").expect("a temporary file");
        std::fs::write(&file, text).expect("the temporary folder takes files");
        Self(file)
    }

    /// The arguments that make a node read the file.
    ///
    /// # Panics
    /// The path of the temporary folder is not UTF-8.
    #[must_use]
    pub fn args(&self) -> [&str; 2] {
        ["--config", self.0.path().to_str().expect("a path in UTF-8")]
    }
}
