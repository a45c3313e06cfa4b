//! The names under which browsers save downloads.

use std::time::Duration;

/// Bytes of a title in a name. File systems take 255 bytes, and the date, the ending and a browser's counter need some.
const STEM_BYTES_MAX: usize = 200;

/// A name such as `Easter service 2027-03-28 09-30-00`, in UTC and without an ending. Every common file system takes it.
#[must_use]
pub fn file_name(title: &str, began_ms: u64) -> String {
    let plain = title.chars().filter_map(|c| match c {
        '/' | '\\' | ':' | '*' | '?' | '"' | '<' | '>' | '|' => Some('-'),
        // Changes of the writing direction could disguise the ending.
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            None
        }
        c => (!c.is_control()).then_some(c),
    });
    let plain: String = plain.collect();
    let mut stem = plain.trim_start_matches(['.', '-', '~', ' ']).to_owned();
    while stem.len() > STEM_BYTES_MAX {
        stem.pop();
    }
    let (date, time) = model::date::date_and_time(Duration::from_millis(began_ms));
    format!("{} {date} {time}", stem.trim_end())
        .trim_start()
        .to_owned()
}

/// The value of `Content-Disposition` (RFC 6266) for a file with this name.
#[must_use]
pub fn content_disposition(name: &str, is_attachment: bool) -> String {
    let kind = if is_attachment {
        "attachment"
    } else {
        "inline"
    };
    // Some clients decode `%` in `filename`, or end the value at `;`.
    let is_plain = |c: char| (' '..='~').contains(&c) && !"\"\\%;".contains(c);
    let ascii = name.replace(|c| !is_plain(c), "_");
    let encoded = model::url::encode(name);
    format!("{kind}; filename=\"{ascii}\"; filename*=UTF-8''{encoded}")
}
