//! Tables for terminals.

use std::fmt::Display;

use unicode_width::UnicodeWidthStr as _;

/// Rows in aligned columns, one line each.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let count = rows.first().map_or(0, Vec::len);
    let width = |at: usize| {
        rows.iter()
            .filter_map(|row| Some(row.get(at)?.width()))
            .max()
    };
    let widths: Vec<_> = (0..count).map(|at| width(at).unwrap_or_default()).collect();
    let line = |row: &Vec<String>| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.width()));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_after_wide_and_combining_characters() {
        let rows = [["東京", "1"], ["e\u{301}", "2"], ["abc", "3"]];
        let rows = rows.map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&rows), "東京  1\ne\u{301}     2\nabc   3\n");
    }
}
