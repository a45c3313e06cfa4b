//! Answers as sessions remember them: small, and without what can be found again.

use model::{ObjectKey, ObjectKind, Version};

use super::Answer;
use crate::codec::layout::Tagged;
use crate::codec::{Coded, Error, Reader, put_bytes};
use crate::limits::BATCH_OPS_MAX;

/// A remembered answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kept {
    /// The state of this object, which is answered as it is then.
    Opened(Box<ObjectKey>),
    OtherKind(ObjectKind),
    Written(Version, Refused),
    NotOpen,
    Locked(u64),
    NotLocked,
}

impl Kept {
    /// `None` if the answer says nothing without the object that was opened.
    pub(crate) fn of(answer: &Answer, opened: Option<&ObjectKey>) -> Option<Self> {
        Some(match answer {
            Answer::Opened(_) => Self::Opened(Box::new(opened?.clone())),
            Answer::OtherKind { kind } => Self::OtherKind(*kind),
            Answer::Written { version, refused } => Self::Written(*version, Refused::of(refused)),
            Answer::NotOpen => Self::NotOpen,
            Answer::Locked { token } => Self::Locked(*token),
            Answer::NotLocked => Self::NotLocked,
        })
    }

    /// The answer again; `None` if it depends on the object's state.
    pub(crate) fn answer(&self) -> Option<Answer> {
        Some(match self {
            Self::Opened(_) => return None,
            Self::OtherKind(kind) => Answer::OtherKind { kind: *kind },
            Self::Written(version, refused) => Answer::Written {
                version: *version,
                refused: refused.places(),
            },
            Self::NotOpen => Answer::NotOpen,
            Self::Locked(token) => Answer::Locked { token: *token },
            Self::NotLocked => Answer::NotLocked,
        })
    }

    /// Bytes that it has on the heap and that are limited.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Written(_, refused) => refused.0.len(),
            Self::Opened(_)
            | Self::OtherKind(_)
            | Self::NotOpen
            | Self::Locked(_)
            | Self::NotLocked => 0,
        }
    }
}

/// 1 and 2 are shorter forms; after 3 comes the answer itself, which the sessions read.
impl Tagged for Kept {
    const TAGS: &'static [u8] = &[1, 2];
    fn put_tagged(&self, to: &mut Vec<u8>) {
        match self {
            Self::Opened(key) => {
                to.push(1);
                key.put(to);
            }
            Self::Written(version, refused) => {
                to.push(2);
                version.put(to);
                put_bytes(to, &refused.0);
            }
            Self::OtherKind(_) | Self::NotOpen | Self::Locked(_) | Self::NotLocked => {
                to.push(3);
                if let Some(answer) = self.answer() {
                    answer.put(to);
                }
            }
        }
    }
    fn take_tagged(tag: u8, from: &mut Reader<'_>) -> Result<Self, Error> {
        Ok(match tag {
            1 => Self::Opened(Box::new(Coded::take(from)?)),
            2 => Self::Written(
                Coded::take(from)?,
                Refused::from_bits(&from.bytes("refused", BATCH_OPS_MAX / 8)?).ok_or(
                    Error::Contradiction("refusals with empty bytes behind them"),
                )?,
            ),
            tag => return Err(Error::Tag { of: "Kept", tag }),
        })
    }
}

/// The places of a batch that were refused: a bit for each, up to the last that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Refused(Box<[u8]>);

impl Refused {
    /// From places in ascending order.
    pub(crate) fn of(places: &[u16]) -> Self {
        let Some(last) = places.last() else {
            return Self::default();
        };
        let mut bits = vec![0; usize::from(*last) / 8 + 1];
        for place in places {
            if let Some(byte) = bits.get_mut(usize::from(*place) / 8) {
                *byte |= 1 << (place % 8);
            }
        }
        Self(bits.into())
    }

    /// `None` if the bits are not the canonical form.
    fn from_bits(bits: &[u8]) -> Option<Self> {
        (bits.last() != Some(&0)).then(|| Self(bits.into()))
    }

    fn places(&self) -> Vec<u16> {
        let places = (0..).zip(self.0.iter()).flat_map(|(at, byte): (u16, _)| {
            (0..8)
                .filter(move |bit| byte & (1 << bit) != 0)
                .map(move |bit| at * 8 + bit)
        });
        places.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_take_a_bit_each_and_are_decoded_as_they_were_encoded() {
        for places in [&[][..], &[0], &[7, 8], &[3, 100, 1023]] {
            let refused = Refused::of(places);
            assert_eq!(refused.places(), places);
            assert_eq!(Refused::from_bits(&refused.0), Some(refused.clone()));
            assert!(refused.0.len() <= 128);
        }
        assert_eq!(Refused::from_bits(&[1, 0]), None, "a longer form of one");
    }
}
