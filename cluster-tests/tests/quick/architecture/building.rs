//! What keeps the edit loop short.

use std::collections::BTreeSet;
use std::process::Command;

use super::root;

/// The crates that these arguments of `cargo tree` select, each with its features.
fn crates(selection: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(root()).args(["tree", "--locked"]);
    cargo.args(["--prefix", "none", "--format", "{p} {f}"]);
    let output = cargo.args(selection.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let lines = String::from_utf8(output.stdout).unwrap();
    let lines = lines.lines().map(|it| it.trim_end_matches("(*)").trim());
    lines.map(str::to_owned).collect()
}

#[test]
fn the_crate_features_turns_on_the_features_of_all_tests() {
    let selected = crates("--package selvage-features --package selvage-cli --edges normal,build");
    let all = crates("--workspace --edges normal,build,dev");
    let missing = all.difference(&selected).filter(|it| !it.is_empty());
    let missing: Vec<_> = missing.collect();
    assert!(
        missing.is_empty(),
        "add to cluster-tests/features/Cargo.toml: {missing:#?}"
    );
}

#[test]
fn the_cluster_tests_link_only_the_configurations_of_edge_and_origin() {
    let linked = crates("--package selvage-cluster-tests --edges normal,dev");
    let names = linked.iter().filter_map(|it| it.split(' ').next());
    let of_servers: BTreeSet<_> = names
        .filter(|it| it.starts_with("selvage-edge") || it.starts_with("selvage-origin"))
        .collect();
    let configurations = ["selvage-edge-config", "selvage-origin-config"];
    assert_eq!(of_servers, configurations.into());
}
