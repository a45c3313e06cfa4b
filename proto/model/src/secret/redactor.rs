//! Removes known secrets from the output of other programs.

use super::{REDACTED, Secret};

/// Removes the secrets of one URL from a message of FFmpeg or of another server.
///
/// The other program may have encoded a secret, decoded it, or split it at a space, so each piece is searched in every
/// spelling. Paths and parameters often consist of ordinary words such as `hevc` and `live`, which stay unless they follow
/// `/` or `=`.
#[derive(Debug, Default)]
pub struct Redactor(Vec<Piece>);

#[derive(Debug)]
struct Piece {
    text: Secret,
    is_ordinary: bool,
}

/// A byte of a text without its percent-encoding, and the range that spells it.
#[derive(Clone, Copy)]
struct Decoded {
    byte: u8,
    start: usize,
    end: usize,
}

/// Pieces of up to this many bytes are removed only where they are whole words.
const SHORT: usize = 5;

/// The longest run of letters that counts as an ordinary word.
const WORD_MAX: usize = 10;

/// Bytes of a message that are searched. The rest is dropped.
const TEXT_MAX: usize = 16 * 1024;

impl Redactor {
    /// Adds a password or a key, all of whose pieces are removed.
    pub fn add_credential(&mut self, secret: &str) {
        let is_delimiter = |it: char| it.is_whitespace() || "/?#&=:,;@'\"\\".contains(it);
        self.add_path(secret);
        self.add(secret, false);
        for piece in crate::url::decode_form(secret).split(is_delimiter) {
            self.add(piece, false);
        }
    }

    /// Adds a segment of a path or the value of a parameter, which may be a key or an ordinary word.
    pub fn add_path(&mut self, secret: &str) {
        self.add(secret, is_ordinary(secret));
        let decoded = crate::url::decode_form(secret);
        let pieces = decoded.split(|it: char| !it.is_alphanumeric());
        // A segment with spaces is a passphrase rather than a path.
        let is_phrase = decoded.contains(' ');
        for piece in pieces.filter(|it| is_phrase || !is_ordinary(it)) {
            self.add(piece, false);
        }
    }

    fn add(&mut self, piece: &str, is_ordinary: bool) {
        // A single character is no secret, and may be a word of the message.
        if piece.chars().nth(1).is_some() {
            let text = Secret::new(piece);
            self.0.push(Piece { text, is_ordinary });
        }
    }

    /// The message without the secrets, without control characters, and without everything after the scheme of a URL, since
    /// redirects and playlists bring URLs with other secrets.
    #[must_use]
    pub fn apply(&self, text: &str) -> String {
        let text = match text.len() > TEXT_MAX {
            true => {
                let kept = &text[..text.floor_char_boundary(TEXT_MAX)];
                kept.rsplit_once(' ').unwrap_or_default().0
            }
            false => text,
        };
        let (decoded, mut hidden) = (decode(text), vec![false; text.len()]);
        for piece in &self.0 {
            piece.mark(&decoded, &mut hidden);
        }
        let (mut shown, mut is_url, mut was_hidden) = (String::new(), false, false);
        for (at, next) in text.char_indices() {
            is_url = (is_url || text[..at].ends_with("://")) && (hidden[at] || next != ' ');
            let is_hidden = is_url || hidden[at];
            if !is_hidden {
                shown.push(if next.is_control() { ' ' } else { next });
            } else if !was_hidden {
                shown += REDACTED;
            }
            was_hidden = is_hidden;
        }
        shown
    }
}

impl Piece {
    fn mark(&self, text: &[Decoded], hidden: &mut [bool]) {
        let own = decode(self.text.expose());
        for (at, found) in text.windows(own.len()).enumerate() {
            if !found.iter().zip(&own).all(|(a, b)| a.byte == b.byte) {
                continue;
            }
            let before = at.checked_sub(1).map_or(b' ', |it| text[it].byte);
            let after = text.get(at + own.len()).map_or(b' ', |it| it.byte);
            let is_whole = !before.is_ascii_alphanumeric() && !after.is_ascii_alphanumeric();
            let is_secret = match self.is_ordinary {
                true => is_whole && b"/=".contains(&before),
                false => is_whole || own.len() > SHORT,
            };
            if is_secret {
                hidden[found[0].start..found[own.len() - 1].end].fill(true);
            }
        }
    }
}

/// Whether a text could be a word of any message, such as `stream` or `h264`.
fn is_ordinary(text: &str) -> bool {
    text.len() <= SHORT || text.len() <= WORD_MAX && text.bytes().all(|it| it.is_ascii_alphabetic())
}

/// Undoes percent-encoding, however often it was applied, and reads `+` as a space.
fn decode(text: &str) -> Vec<Decoded> {
    let (bytes, mut all, mut start) = (text.as_bytes(), Vec::new(), 0);
    let digit = |at: usize| u8::try_from(char::from(*bytes.get(at)?).to_digit(16)?).ok();
    while let Some(mut byte) = bytes.get(start).copied() {
        let mut end = start + 1;
        while let (b'%', Some(high), Some(low)) = (byte, digit(end), digit(end + 1)) {
            (byte, end) = (high << 4 | low, end + 2);
        }
        let byte = if byte == b'+' { b' ' } else { byte };
        all.push(Decoded { byte, start, end });
        start = end;
    }
    all
}
