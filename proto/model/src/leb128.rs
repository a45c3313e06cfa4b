//! Numbers as LEB128: seven bits in each byte, the lowest first. The highest bit of a byte says that another byte follows.

/// Bytes of a number, at most. The last of them has room for one bit.
pub const BYTES_MAX: usize = 10;

/// Appends a number in its shortest form.
#[inline]
pub fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Takes a number. Padding is accepted, and bits beyond the 64th are ignored.
///
/// `None` if the number does not end within `bytes`, or within [`BYTES_MAX`]. The bytes that were read are taken then, too.
#[inline]
pub fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for index in 0..BYTES_MAX {
        let byte = bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// Appends a number in zigzag encoding, in which small numbers of either sign are short.
#[inline]
pub fn put_signed(out: &mut Vec<u8>, number: i64) {
    put(out, (number << 1 ^ number >> 63).cast_unsigned());
}

/// Takes a number that [`put_signed`] has written.
#[inline]
pub fn take_signed(bytes: &mut &[u8]) -> Option<i64> {
    let zigzag = take(bytes)?;
    Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_they_were_written() {
        for number in [0, 1, -1, 63, 64, -65, i64::MAX, i64::MIN] {
            let mut out = Vec::new();
            put(&mut out, number.cast_unsigned());
            put_signed(&mut out, number);
            let mut bytes = &out[..];
            assert_eq!(take(&mut bytes), Some(number.cast_unsigned()));
            assert_eq!(take_signed(&mut bytes), Some(number));
            assert!(bytes.is_empty());
        }
    }

    #[test]
    fn padding_is_accepted_but_a_number_must_end() {
        let read = |mut bytes: &[u8]| (take(&mut bytes), bytes.len());
        assert_eq!(read(b"\xac\x02x"), (Some(300), 1));
        assert_eq!(read(b"\x81\x00"), (Some(1), 0));
        assert_eq!(read(b"\x81"), (None, 0));
        assert_eq!(read(&[0x80; BYTES_MAX + 1]), (None, 1));
    }
}
