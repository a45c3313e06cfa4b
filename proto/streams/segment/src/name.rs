//! The file names of segments and parts.

use std::fmt;

use model::Epoch;

/// `EPOCH-NUMBER[.PART][-LAST]` between the prefix and the ending of its [`Form`]. A name determines the bytes of its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) epoch: Epoch,
    /// The media sequence number.
    pub(crate) number: u64,
    pub(crate) part: Option<usize>,
    /// The number of the last frame, if the file ends there because the edge received no more.
    pub(crate) last: Option<u64>,
    pub(crate) form: Form,
}

/// How frames are packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// As MP4.
    Plain,
    /// As a transport stream whose tables name only audio, or video, too.
    Transport,
    TransportWithVideo,
}

impl Form {
    const fn affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Plain => ("", ".m4s"),
            Self::Transport => ("a", ".ts"),
            Self::TransportWithVideo => ("v", ".ts"),
        }
    }
}

impl Name {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let forms = [Form::Plain, Form::Transport, Form::TransportWithVideo];
        let (form, stem) = forms.into_iter().find_map(|form| {
            let (prefix, ending) = form.affixes();
            Some((form, text.strip_circumfix(prefix, ending)?))
        })?;
        let (epoch, rest) = stem.split_once('-')?;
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
            form,
        })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, ending) = self.form.affixes();
        write!(f, "{prefix}{}-{}", self.epoch.0, self.number)?;
        if let Some(part) = self.part {
            write!(f, ".{part}")?;
        }
        if let Some(last) = self.last {
            write!(f, "-{last}")?;
        }
        f.write_str(ending)
    }
}
