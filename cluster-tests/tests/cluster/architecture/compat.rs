//! Code for mixed clusters is in modules named `compat`, and is deleted when its release is no longer supported.
//! A single branch or field may stay in its module, with the same comment that names its last release.

use std::path::Path;

use node::link::{Release, Version};

use super::{lines_of, name_of, root, tree};

/// The last line of `tools/releases.txt`.
fn previous_release() -> Version {
    let lines = lines_of(&root().join("tools/releases.txt"));
    let last = lines.iter().rfind(|line| !line.is_empty()).unwrap();
    last.split(' ').next().unwrap().parse().unwrap()
}

/// Why a file with these lines must not stay as it is.
fn fault(lines: &[impl AsRef<str>], is_compat: bool, previous: Version) -> Option<String> {
    let named = lines.iter().filter_map(|line| {
        let (_, rest) = line.as_ref().split_once("Last needed for release ")?;
        rest.strip_suffix('.')?.parse::<Version>().ok()
    });
    match named.min() {
        None => is_compat.then(|| "lacks the line `//! Last needed for release X.Y.Z.`".to_owned()),
        Some(last) if last < previous => Some(format!(
            "has expired: it is for {last}, and the previous release is {previous}"
        )),
        Some(_) => None,
    }
}

#[test]
fn compat_modules_name_a_release_that_is_still_supported() {
    let is_source =
        |path: &Path| path.extension().is_some_and(|it| it == "rs" || it == "js") && path.is_file();
    let (previous, mut wrong) = (previous_release(), Vec::new());
    for path in tree(&root(), is_source) {
        // This test is in a module named `compat`, too.
        if path.ends_with(file!()) {
            continue;
        }
        let lines = lines_of(&path);
        let is_compat = name_of(&path).starts_with("compat.") || path.ends_with("compat/mod.rs");
        if let Some(fault) = fault(&lines, is_compat, previous) {
            wrong.push(format!("{} {fault}", path.display()));
        }
        if lines.iter().any(|line| line.contains("mod compat {")) {
            wrong.push(format!("{}: give `compat` its own file", path.display()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_compat_module_expires_with_the_next_release() {
    let lines = ["//! Old names.", "//! Last needed for release 0.9.0."];
    assert_eq!(fault(&lines, true, Version::new(0, 9, 0)), None);
    let expired = fault(&lines, true, Version::new(0, 10, 0)).unwrap();
    assert!(expired.starts_with("has expired"), "{expired}");
    let unnamed = fault(&lines[..1], true, Version::new(0, 9, 0)).unwrap();
    assert!(unnamed.starts_with("lacks"), "{unnamed}");
    let branch = ["    // Last needed for release 0.9.0."];
    assert!(fault(&branch, false, Version::new(0, 10, 0)).is_some());
}

#[test]
fn nodes_work_with_the_previous_release_and_no_older_one() {
    assert_eq!(
        Release::THIS.oldest,
        previous_release(),
        "change OLDEST in node/src/link/release.rs"
    );
}
