//! Reads text files as editors save them: in UTF-8 or, with a byte-order mark, in UTF-16, and with any line ends.
//!
//! Errors name the line and never quote it: these files contain secrets.

use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use encoding_rs::UTF_8;

/// Reads a text file of at most `most` bytes.
///
/// # Errors
/// The file cannot be read, is larger, or is no text.
pub fn read(path: &Path, most: u64) -> io::Result<String> {
    read_from(std::fs::File::open(path)?, most)
}

/// Reads text of at most `most` bytes, such as from standard input.
///
/// # Errors
/// As [`read`].
pub fn read_from(source: impl io::Read, most: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.take(most + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        let what = format!("it is larger than {most} bytes");
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    decode(&bytes).map_err(|what| io::Error::new(io::ErrorKind::InvalidData, what))
}

/// The text of a file without its byte-order mark and with the line ends that parsers expect, also
/// those of old Macs.
///
/// # Errors
/// The line that is not UTF-8.
fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let text = if text.contains('\n') {
        text.into_owned()
    } else {
        text.replace('\r', "\n")
    };
    // Malformed bytes have been replaced. UTF-16 without a mark is well-formed UTF-8, but has NULs.
    let is_damaged = |line: &str| {
        line.contains('\0') || is_malformed && line.contains(char::REPLACEMENT_CHARACTER)
    };
    match text.lines().position(is_damaged) {
        Some(index) => Err(format!(
            "line {} is not UTF-8; save the file as UTF-8",
            index + 1
        )),
        None => Ok(text),
    }
}

/// How often configuration and key files are read again. A key that was removed is refused within a second or two.
pub const READ_EVERY: Duration = Duration::from_secs(1);

/// A file that does not change for this long is complete.
const WRITTEN_AFTER: Duration = Duration::from_millis(100);

/// Reads what may have changed. An editor may just be writing it, so a change counts when it is read twice.
///
/// # Errors
/// Those of `read`.
pub async fn read_settled<T, E>(
    before: &T,
    read: impl Fn() -> Result<T, E> + Clone + Send + 'static,
) -> Result<T, E>
where
    T: PartialEq + Send + 'static,
    E: Send + 'static,
{
    // The disk may be slow.
    let read = || async {
        let reading = crate::task::spawn_blocking(read.clone());
        reading.await.unwrap_or_else(|_| read())
    };
    let mut now = read().await?;
    while now != *before {
        tokio::time::sleep(WRITTEN_AFTER).await;
        let again = read().await?;
        if again == now {
            break;
        }
        now = again;
    }
    Ok(now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_recognized_encodings_give_the_same_text() {
        let text = "id = 'k\u{e4}se' # \u{1f9c0}\n";
        let wide = |mark: &[u8], unit: fn(u16) -> [u8; 2]| {
            let units = text.encode_utf16().flat_map(unit);
            mark.iter().copied().chain(units).collect::<Vec<u8>>()
        };
        for bytes in [
            text.into(),
            ["\u{feff}", text].concat().into_bytes(),
            wide(&[0xff, 0xfe], u16::to_le_bytes),
            wide(&[0xfe, 0xff], u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode(b"a\rb\r").as_deref(), Ok("a\nb\n"));
    }

    #[test]
    fn what_is_no_text_is_named_by_its_line_alone() {
        let latin = b"a = 1\nsecret = 'k\xe4se'\n";
        let why = "line 2 is not UTF-8; save the file as UTF-8";
        assert_eq!(decode(latin), Err(why.into()));
        let unmarked_utf16 = b"k\0e\0y\0";
        assert_eq!(decode(unmarked_utf16), Err(why.replace('2', "1")));
    }
}
