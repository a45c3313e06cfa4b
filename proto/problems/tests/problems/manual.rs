//! The manual has an entry for each code.

use std::collections::BTreeSet;

use selvage_problems::Code;

#[test]
fn troubleshooting_lists_exactly_the_codes_with_their_severities() {
    let page = include_str!("../../../../docs/troubleshooting.md");
    let section = page
        .split("\n## ")
        .find(|it| it.starts_with("Problems\n"))
        .unwrap();
    let rows = section.lines().filter(|it| it.starts_with("| `"));
    let listed: BTreeSet<_> = rows
        .map(|row| {
            let cells: Vec<_> = row
                .split('|')
                .map(|it| it.trim_matches([' ', '`']))
                .collect();
            assert!(cells[3].len() > 10 && cells[4].len() > 10, "{row}");
            (cells[1], cells[2])
        })
        .collect();
    let codes = Code::ALL.iter().map(|it| (it.name(), it.severity().name()));
    assert_eq!(listed, codes.collect());
}
