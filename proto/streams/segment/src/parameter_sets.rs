//! Copies the parameter sets of an H.264 configuration into a key frame.

use bytes::{BufMut as _, Bytes, BytesMut};

/// Bytes of the header: codec 7 of a key frame, the packet type, and the composition time.
const HEADER: usize = 5;
const CONFIG: &[u8] = &[0x17, 0];
const PICTURE: &[u8] = &[0x17, 1];

/// The key frame with the parameter sets of the configuration before its first slice; `None` if
/// either is damaged or not H.264 in the classic FLV format.
#[must_use]
pub fn with_parameter_sets(config: &[u8], key: &[u8]) -> Option<Bytes> {
    if !config.starts_with(CONFIG) || !key.starts_with(PICTURE) {
        return None;
    }
    // ISO/IEC 14496-15, 5.3.3.1: version 1, profile, compatibility, level, size of lengths.
    let record = config.get(HEADER..)?;
    let (&[1, _, _, _, lengths], mut rest) = record.split_first_chunk::<5>()? else {
        return None;
    };
    let mut whole = BytesMut::with_capacity(key.len() + config.len() + 64);
    whole.put_slice(key.get(..HEADER)?);
    // Sequence parameter sets have five bits for their number, picture parameter sets eight.
    for mask in [0x1f, 0xff] {
        let (count, sets) = rest.split_first()?;
        rest = sets;
        for _ in 0..count & mask {
            let (len, behind) = rest.split_first_chunk::<2>()?;
            let (set, behind) = behind.split_at_checked(usize::from(u16::from_be_bytes(*len)))?;
            whole.put_uint(set.len() as u64, usize::from(lengths & 3) + 1);
            whole.put_slice(set);
            rest = behind;
        }
    }
    whole.put_slice(key.get(HEADER..)?);
    Some(whole.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_that_cannot_be_parsed_stay_as_they_are() {
        let key = [0x17, 1, 0, 0, 0, 0, 0, 0, 1, 0x65];
        let whole = b"\x17\0\0\0\0\x01\x42\xc0\x14\xff\xe1\0\x03\x67\x42\x14\x01\0\x02\x68\xce";
        assert!(with_parameter_sets(whole, &key).is_some());
        for cut in 0..whole.len() {
            assert_eq!(with_parameter_sets(&whole[..cut], &key), None, "{cut}");
        }
        let enhanced = [0x90, b'h', b'v', b'c', b'1', 0, 0, 0, 1];
        assert_eq!(with_parameter_sets(whole, &enhanced), None);
    }
}
