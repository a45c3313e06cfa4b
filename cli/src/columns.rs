//! Tables for terminals.

use std::fmt::Display;

/// Rows in aligned columns, one line each.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let count = rows.first().map_or(0, Vec::len);
    let width = |at: usize| {
        rows.iter()
            .filter_map(|row| Some(row.get(at)?.chars().count()))
            .max()
    };
    let widths: Vec<_> = (0..count).map(|at| width(at).unwrap_or_default()).collect();
    let line = |row: &Vec<String>| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// A text in a cell. Control characters in users' text do not reach the terminal.
pub(crate) fn text(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

/// Like [`text`], with a dash for a value that is absent.
pub(crate) fn optional(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |it| text(&it.to_string()))
}
