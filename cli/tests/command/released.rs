//! The changelog names each command, flag and configuration key of the previous release that is gone.
//!
//! `proto/control/api/src/routes/released.rs` checks the same for routes.

use std::collections::BTreeSet;

use cluster_tests::lab::release::Release;

/// The names in a generated reference, each with its heading: the commands, and the flags or keys in the first column of a table.
fn names(reference: &str) -> BTreeSet<(&str, &str)> {
    let (mut names, mut heading) = (BTreeSet::new(), "");
    for line in reference.lines() {
        if line.starts_with("##") {
            heading = line.trim_start_matches(['#', ' ']);
            let command = heading.strip_prefix("selvage ");
            names.extend(command.map(|command| (heading, command)));
        } else if let Some(row) = line.strip_prefix("| `") {
            let (cell, _) = row.split_once(" |").expect("a row has several cells");
            let words = cell.split(['`', ',', ' ']);
            let named =
                words.filter(|word| word.starts_with(|c: char| c == '-' || c.is_lowercase()));
            names.extend(named.map(|name| (heading, name)));
        }
    }
    names
}

#[test]
fn the_changelog_names_what_is_gone() {
    let changelog = include_str!("../../../CHANGELOG.md");
    let newest = changelog.split("\n## ").nth(1).unwrap();
    for (page, today) in [
        (
            "commands.md",
            include_str!("../../../docs/reference/commands.md"),
        ),
        (
            "configuration.md",
            include_str!("../../../docs/reference/configuration.md"),
        ),
    ] {
        let previous = Release::previous().file(&format!("docs/reference/{page}"));
        let (previous, today) = (names(&previous), names(today));
        assert!(previous.len() > 100, "{page} has another layout");
        // The flags of a removed command need no mention of their own.
        let went_with_command = |heading: &str, name: &str| {
            let command = heading.strip_prefix("selvage ");
            command.is_some_and(|command| name != command && !today.contains(&(heading, command)))
        };
        let unnamed: Vec<_> = previous
            .difference(&today)
            .filter(|(heading, name)| !went_with_command(heading, name) && !newest.contains(name))
            .collect();
        assert!(unnamed.is_empty(), "CHANGELOG.md lacks {unnamed:#?}");
    }
}
