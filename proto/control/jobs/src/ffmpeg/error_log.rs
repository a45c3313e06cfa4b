//! Follows the standard error of FFmpeg, and keeps its end for the message of a failure.

use super::{Overrun, names_wrong_passphrase, overrun};

/// Bytes of the standard error that are kept.
const KEPT_BYTES: usize = 8 * 1024;

/// Lines of the standard error that a failure shows.
const LINES_SHOWN: usize = 3;

/// See the [module](self).
#[derive(Default)]
pub struct ErrorLog {
    said: Vec<u8>,
    /// The beginning of `said` was dropped, so its first line may be incomplete.
    is_within_line: bool,
    /// FFmpeg has named a frame that is too large. That frame explains the overruns after it.
    has_large_frame: bool,
}

/// What one read shows while FFmpeg runs. An SRT listener goes on after a refused handshake, so its end would be too late to tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signs {
    /// An SRT handshake has failed because of the passphrase.
    pub has_wrong_passphrase: bool,
    /// Replaces the overrun of an earlier read.
    pub overrun: Option<Overrun>,
}

impl ErrorLog {
    /// The driver appends to this buffer, and then calls [`Self::handle_read`].
    pub const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.said
    }

    /// Looks at the lines that the last `read` bytes of the buffer belong to.
    pub fn handle_read(&mut self, read: usize) -> Signs {
        let old = &self.said[..self.said.len() - read];
        let line = old
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |end| end + 1);
        let new = String::from_utf8_lossy(&self.said[line..]);
        let signs = Signs {
            has_wrong_passphrase: names_wrong_passphrase(&new),
            overrun: overrun(&new).filter(|_| !self.has_large_frame),
        };
        self.has_large_frame |= matches!(signs.overrun, Some(Overrun::Frame(_)));
        if self.said.len() > 2 * KEPT_BYTES {
            self.said.drain(..self.said.len() - KEPT_BYTES);
            self.is_within_line = true;
        }
        signs
    }

    /// The last whole lines. A part of a line may have a part of a secret, which no redaction would find.
    #[must_use]
    pub fn whole_lines(&self) -> String {
        String::from_utf8_lossy(&self.said)
            .split_inclusive('\n')
            .skip(self.is_within_line.into())
            .filter(|line| line.ends_with('\n'))
            .collect()
    }
}

/// The last different lines, without the addresses in FFmpeg's prefixes, which differ in each run.
#[must_use]
pub fn last_lines(said: &str) -> String {
    if said.contains("Protocol not found") {
        return "this build of FFmpeg lacks the protocol of the URL".to_owned();
    }
    let mut lines = Vec::new();
    for line in said.lines().rev() {
        let line = line
            .rsplit_once("] ")
            .filter(|_| line.starts_with('['))
            .map_or(line, |(_, rest)| rest)
            .trim()
            .trim_start_matches("pipe:0: ");
        // From release 7 on, it repeats the reason in these lines.
        let is_empty = line.is_empty() || line.starts_with("Error opening input file");
        if !is_empty && !lines.contains(&line) && lines.len() < LINES_SHOWN {
            lines.insert(0, line);
        }
    }
    if lines.is_empty() {
        "it gave no reason".to_owned()
    } else {
        lines.join("; ").replace(char::is_control, " ")
    }
}
