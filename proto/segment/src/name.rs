//! The file names of segments and parts.

use std::fmt;

use model::Epoch;

/// `EPOCH-NUMBER[.PART][-LAST][r].m4s`. A name determines the frames in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) epoch: Epoch,
    /// The media sequence number.
    pub(crate) number: u64,
    pub(crate) part: Option<usize>,
    /// The number of the last frame, if the file ends there because the edge received no more.
    pub(crate) last: Option<u64>,
    /// Release e8653ef3 makes other bytes of these frames.
    pub(crate) is_revised: bool,
}

impl Name {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (epoch, rest) = text.strip_suffix(".m4s")?.split_once('-')?;
        let (rest, is_revised) = rest
            .strip_suffix('r')
            .map_or((rest, false), |it| (it, true));
        let (rest, last) = match rest.split_once('-') {
            Some((rest, last)) => (rest, Some(last.parse().ok()?)),
            None => (rest, None),
        };
        let (number, part) = match rest.split_once('.') {
            Some((number, part)) => (number, Some(part.parse().ok()?)),
            None => (rest, None),
        };
        Some(Self {
            epoch: Epoch(epoch.parse().ok()?),
            number: number.parse().ok()?,
            part,
            last,
            is_revised,
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch.0, self.number)?;
        if let Some(part) = self.part {
            write!(f, ".{part}")?;
        }
        if let Some(last) = self.last {
            write!(f, "-{last}")?;
        }
        f.write_str(if self.is_revised { "r.m4s" } else { ".m4s" })
    }
}
