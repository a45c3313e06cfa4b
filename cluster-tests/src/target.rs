//! Cargo's target folder, where tests store fixtures, foreign programs and histories.

use std::path::PathBuf;

/// The target folder, found from the path of the running test.
///
/// # Panics
/// The test is in another folder.
pub fn target_dir() -> PathBuf {
    profile_dir()
        .parent()
        .expect("a profile's folder lies in the target folder")
        .to_owned()
}

/// The folder of the profile that the running test was built with, such as `target/debug`.
///
/// # Panics
/// Cargo has not built the test.
pub fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().expect("a test knows its path");
    let profile = test
        .ancestors()
        .find(|folder| folder.join(".cargo-lock").exists());
    profile
        .expect("tests lie below a profile's folder")
        .to_owned()
}
