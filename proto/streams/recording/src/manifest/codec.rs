//! A manifest in the binary form of an [index](crate::index).

use model::leb128::{put, put_signed, take, take_signed};

use super::{Entry, Manifest};
use crate::packed::{put_list, take_list};

impl Manifest {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_list(out, &Vec::from_iter(self.entries.keys().copied()));
        let mut before = 0_u64;
        for entry in self.entries.values() {
            let checksum = entry.verified.map_or(0, |it| u64::from(it.0) + 1);
            put(out, checksum << 1 | u64::from(entry.damaged.is_some()));
            for stamp in entry
                .verified
                .map(|it| it.1)
                .into_iter()
                .chain(entry.damaged)
            {
                put_signed(out, stamp.wrapping_sub(before).cast_signed());
                before = stamp;
            }
        }
    }

    pub(crate) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let mut before = 0_u64;
        let entries = take_list(bytes)?.into_iter().map(|segment| {
            let (number, mut entry) = (take(bytes)?, Entry::default());
            let mut stamp = || {
                before = before.wrapping_add_signed(take_signed(bytes)?);
                Some(before)
            };
            if let Some(checksum) = (number >> 1).checked_sub(1) {
                entry.verified = Some((checksum.try_into().ok()?, stamp()?));
            }
            if number & 1 != 0 {
                entry.damaged = Some(stamp()?);
            }
            Some((segment, entry))
        });
        Some(Self {
            entries: entries.collect::<Option<_>>()?,
            lines: 0,
        })
    }
}
