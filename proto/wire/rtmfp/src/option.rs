//! Options and lists of options (RFC 7016 §2.1.3, §2.1.4).
//!
//! An option is a length, a type and a value; the length includes the type. A list ends with an
//! empty option, the marker. Flows, certificates, session keying components and endpoint
//! discriminators consist of options; the last three end with their bytes instead of a marker.

use crate::vlu;
use crate::wire::{NoRoom, Reader, Writer};

/// One option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opt<'a> {
    /// Its type.
    pub kind: u64,
    /// Its value.
    pub value: &'a [u8],
}

impl Opt<'_> {
    /// The length of the encoding in bytes.
    #[must_use]
    pub const fn wire_len(&self) -> usize {
        let payload = vlu::len(self.kind) + self.value.len();
        vlu::len(payload as u64) + payload
    }

    /// Encodes it.
    ///
    /// # Errors
    /// The buffer is too short; nothing is written.
    pub fn write(&self, out: &mut Writer<'_>) -> Result<(), NoRoom> {
        if out.room() < self.wire_len() {
            return Err(NoRoom);
        }
        out.vlu((vlu::len(self.kind) + self.value.len()) as u64)?;
        out.vlu(self.kind)?;
        out.bytes(self.value)
    }
}

/// The next element of a list.
enum Next<'a> {
    Option(Opt<'a>),
    Marker,
}

fn next<'a>(reader: &mut Reader<'a>) -> Option<Next<'a>> {
    let payload = reader.counted()?;
    if payload.is_empty() {
        return Some(Next::Marker);
    }
    let mut payload = Reader::new(payload);
    let kind = payload.vlu()?;
    Some(Next::Option(Opt {
        kind,
        value: payload.rest(),
    }))
}

/// A valid list of options. Iterate over a copy of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OptionList<'a> {
    /// The options without a marker.
    bytes: &'a [u8],
}

impl<'a> OptionList<'a> {
    /// Reads a list with its marker from the front of `reader`. `None` if the list is malformed
    /// or has no marker; `reader` is then in an undefined position.
    #[must_use]
    pub fn take_list(reader: &mut Reader<'a>) -> Option<Self> {
        let all = reader.rest();
        loop {
            let len = all.len() - reader.rest().len();
            match next(reader)? {
                Next::Option(_) => {}
                Next::Marker => {
                    return Some(Self { bytes: &all[..len] });
                }
            }
        }
    }

    /// Parses all of `bytes` as options, and ignores markers. `None` if the last option is
    /// incomplete.
    #[must_use]
    pub fn parse_all(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        while !reader.is_empty() {
            next(&mut reader)?;
        }
        Some(Self { bytes })
    }

    /// The bytes of the options, without a marker.
    #[must_use]
    pub const fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }
}

impl<'a> Iterator for OptionList<'a> {
    type Item = Opt<'a>;

    fn next(&mut self) -> Option<Opt<'a>> {
        let mut reader = Reader::new(self.bytes);
        while !reader.is_empty() {
            let found = next(&mut reader)?;
            self.bytes = reader.rest();
            match found {
                Next::Option(option) => return Some(option),
                Next::Marker => {}
            }
        }
        None
    }
}

/// The type of a flow's metadata option (§2.3.11.1.1).
pub const METADATA: u64 = 0x00;
/// The type of a flow's return association option (§2.3.11.1.2).
pub const RETURN_FLOW: u64 = 0x0a;
/// If a flow has an unknown option, the flow must be rejected for types below this, and the
/// option must be ignored for others (§2.3.11.1).
pub const IGNORABLE_FROM: u64 = 0x2000;

/// An option of a flow (§2.3.11.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlowOption<'a> {
    /// The application's description of the flow.
    Metadata(&'a [u8]),
    /// The flow of the other direction that this one responds to.
    ReturnFlow(u64),
    /// An unknown option, or a return association without a number. The flow must be rejected.
    NotUnderstood {
        /// Its type.
        kind: u64,
    },
    /// An unknown option that may be ignored.
    Ignorable {
        /// Its type.
        kind: u64,
    },
}

impl<'a> From<Opt<'a>> for FlowOption<'a> {
    fn from(option: Opt<'a>) -> Self {
        let Opt { kind, value } = option;
        match kind {
            METADATA => Self::Metadata(value),
            RETURN_FLOW => vlu::parse(value).map_or(Self::NotUnderstood { kind }, |(flow, _)| {
                Self::ReturnFlow(flow)
            }),
            _ if kind < IGNORABLE_FROM => Self::NotUnderstood { kind },
            _ => Self::Ignorable { kind },
        }
    }
}

/// Writes the options of a new flow in the order that known peers require: metadata, then the
/// return association. [`crate::chunk::UserData`] adds the marker.
///
/// # Errors
/// The buffer is too short.
pub fn write_flow_options(
    out: &mut Writer<'_>,
    metadata: &[u8],
    return_flow: Option<u64>,
) -> Result<(), NoRoom> {
    Opt {
        kind: METADATA,
        value: metadata,
    }
    .write(out)?;
    let Some(flow) = return_flow else {
        return Ok(());
    };
    let mut value = [0; vlu::LEN_MAX];
    let len = vlu::write(flow, &mut value).ok_or(NoRoom)?;
    Opt {
        kind: RETURN_FLOW,
        value: &value[..len],
    }
    .write(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_ends_at_its_marker() {
        let wire = [0x02, 0x1e, 0x07, 0x01, 0x0a, 0x00, 0xaa];
        let mut reader = Reader::new(&wire);
        let list: Vec<_> = OptionList::take_list(&mut reader).unwrap().collect();
        assert_eq!(reader.rest(), [0xaa]);
        assert_eq!(
            list,
            [
                Opt {
                    kind: 0x1e,
                    value: &[7]
                },
                Opt {
                    kind: 0x0a,
                    value: &[]
                },
            ]
        );
    }

    #[test]
    fn a_truncated_list_is_refused() {
        let wire = [0x02, 0x1e, 0x07, 0x03, 0xc0, 0x00, 0x01, 0x00];
        assert!(OptionList::take_list(&mut Reader::new(&wire)).is_some());
        for len in 0..wire.len() {
            assert_eq!(OptionList::take_list(&mut Reader::new(&wire[..len])), None);
        }
    }

    #[test]
    fn a_length_that_ends_inside_the_type_is_refused() {
        assert_eq!(OptionList::parse_all(&[0x01, 0x80, 0x01]), None);
    }

    #[test]
    fn a_flow_rejects_what_is_not_understood_below_8192_only() {
        let of = |kind| FlowOption::from(Opt { kind, value: &[] });
        assert_eq!(of(0x1fff), FlowOption::NotUnderstood { kind: 0x1fff });
        assert_eq!(of(0x2000), FlowOption::Ignorable { kind: 0x2000 });
        assert_eq!(of(0), FlowOption::Metadata(&[]));
        assert_eq!(of(0x0a), FlowOption::NotUnderstood { kind: 0x0a });
    }

    #[test]
    fn the_return_association_follows_the_metadata() {
        let mut buffer = [0; 32];
        let mut out = Writer::new(&mut buffer);
        write_flow_options(&mut out, b"TC\x04\0", Some(2)).unwrap();
        assert_eq!(
            out.written(),
            [0x05, 0x00, b'T', b'C', 0x04, 0x00, 0x02, 0x0a, 0x02]
        );
    }
}
