//! The file names that the name of a VOD file in a URL may stand for.
//!
//! Cameras write endings in capitals, and macOS decomposes accented letters (NFD) that browsers send composed (NFC). The
//! spellings are few enough to try each, so no folder is searched.

use unicode_normalization::UnicodeNormalization as _;

/// Endings that clients may leave out, in the order of preference.
const ENDINGS: [&str; 5] = ["flv", "mp4", "f4v", "m4v", "mov"];

/// The spellings of a folder's name: as given, composed, and decomposed.
#[must_use]
pub fn of_folder(name: &str) -> Vec<String> {
    let mut all = vec![name.to_owned()];
    for form in [name.nfc().collect(), name.nfd().collect()] {
        if !all.contains(&form) {
            all.push(form);
        }
    }
    all
}

/// The spellings of a file's name, the nearest first: as given, with an ending added, and with its own ending in another
/// letter case.
#[must_use]
pub fn of_file(name: &str) -> Vec<String> {
    let mut all = Vec::new();
    for name in of_folder(name) {
        all.push(name.clone());
        all.extend(ENDINGS.map(|ending| format!("{name}.{ending}")));
        let own = name.rsplit_once('.');
        for ending in ENDINGS {
            let stem = own.filter(|(_, own)| own.eq_ignore_ascii_case(ending));
            for case in cases(ending) {
                all.extend(stem.map(|(stem, _)| format!("{stem}.{case}")));
                if case != ending {
                    all.push(format!("{name}.{case}"));
                }
            }
        }
    }
    all
}

/// An ending in each letter case.
fn cases(ending: &str) -> Vec<String> {
    ending.chars().fold(vec![String::new()], |begun, letter| {
        let mut letters = vec![letter.to_ascii_uppercase(), letter];
        letters.dedup();
        let longer = |begun| letters.iter().map(move |letter| format!("{begun}{letter}"));
        begun.iter().flat_map(longer).collect()
    })
}
