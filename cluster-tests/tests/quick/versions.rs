//! Version numbers agree everywhere.

use std::path::Path;

use selvage_cluster_tests::lab::release::Release;
use selvage_cluster_tests::lab::{Process, SOON};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).unwrap()
}

#[test]
fn the_program_the_chart_and_the_package_have_one_version() {
    let printed = Process::selvage("version", ["--version"]).wait(SOON);
    assert_eq!(printed.stdout, format!("selvage {VERSION}\n"));
    for (file, line) in [
        ("helm/selvage/Chart.yaml", format!("version: {VERSION}\n")),
        (
            "helm/selvage/Chart.yaml",
            format!("appVersion: \"{VERSION}\""),
        ),
        (
            "client/web/package.json",
            format!("\"version\": \"{VERSION}\""),
        ),
        ("compose.yaml", format!("selvage:{VERSION}\n")),
    ] {
        assert!(read(file).contains(&line), "{file} lacks {line}");
    }
}

#[test]
fn the_changelog_has_a_section_for_this_version_and_for_each_release() {
    let changelog = read("CHANGELOG.md");
    let headings = changelog.lines().filter_map(|it| it.strip_prefix("## "));
    let mut sections: Vec<_> = headings.filter_map(|it| it.split(' ').next()).collect();
    sections.reverse();
    let released = Release::all().map(|release| release.version);
    assert_eq!(sections, released.chain([VERSION]).collect::<Vec<_>>());
}
