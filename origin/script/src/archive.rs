//! Script archives (`main.far`), which are zip files.

use std::collections::BTreeMap;

use rawzip::{CompressionMethod, ZipArchive};
use zlib_rs::{InflateConfig, ReturnCode};

use crate::limits::{SCRIPT_BYTES_MAX, SCRIPT_FILES_MAX};

/// Deflate without a zlib header, as zip files have it.
const RAW_DEFLATE: i32 = -15;

/// Unpacks the wanted files into memory. A file never gets more room than the size that the archive declares for it, and
/// these sizes are limited.
pub(crate) fn unpack(
    bytes: &[u8],
    is_wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let damaged = |error: rawzip::Error| format!("it is not a valid zip archive: {error}");
    let too_large =
        || format!("it has more than {SCRIPT_FILES_MAX} scripts or {SCRIPT_BYTES_MAX} bytes");
    let archive = ZipArchive::from_slice(bytes).map_err(damaged)?;
    let mut entries = archive.entries();
    let mut files = BTreeMap::new();
    let (mut count, mut room) = (0, SCRIPT_BYTES_MAX);
    while let Some(entry) = entries.next_entry().map_err(damaged)? {
        let path = String::from_utf8_lossy(entry.file_path().as_bytes()).replace('\\', "/");
        let path = path.trim_start_matches("./").trim_start_matches('/');
        if !is_wanted(path) {
            continue;
        }
        count += 1;
        let size = usize::try_from(entry.uncompressed_size_hint()).unwrap_or(usize::MAX);
        if count > SCRIPT_FILES_MAX || size > room {
            return Err(too_large());
        }
        room -= size;
        let packed = archive.get_entry(entry.wayfinder()).map_err(damaged)?;
        let content = match entry.compression_method() {
            CompressionMethod::STORE => Some(packed.data().to_vec()),
            CompressionMethod::DEFLATE => inflate(packed.data(), size),
            _ => return Err(format!("{path} has an unknown compression method")),
        };
        let content = content.filter(|it| it.len() == size && rawzip::crc32(it) == entry.crc32());
        let content = content.ok_or_else(|| format!("{path} is damaged or encrypted"))?;
        files.insert(path.to_owned(), content);
    }
    Ok(files)
}

fn inflate(packed: &[u8], size: usize) -> Option<Vec<u8>> {
    let mut content = vec![0; size];
    let config = InflateConfig {
        window_bits: RAW_DEFLATE,
    };
    let (written, code) = zlib_rs::decompress_slice(&mut content, packed, config);
    let is_complete = code == ReturnCode::Ok && written.len() == size;
    is_complete.then_some(content)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::io::Write as _;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use zlib_rs::DeflateConfig;

    use super::*;

    /// A zip file with deflated entries.
    pub(crate) fn pack(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut archive = rawzip::ZipArchiveWriter::new(&mut bytes);
        for (path, content) in files {
            let file = archive.new_file(rawzip::path::EntryPath::verbatim(path.as_bytes()));
            let file = file.compression_method(CompressionMethod::DEFLATE);
            let (mut entry, config) = file.start().unwrap();
            let mut checksum = config.wrap(std::io::sink());
            checksum.write_all(content).unwrap();
            let (_, descriptor) = checksum.finish().unwrap();
            let mut room = vec![0; zlib_rs::compress_bound(content.len())];
            let config = DeflateConfig {
                level: 1,
                window_bits: RAW_DEFLATE,
                ..DeflateConfig::default()
            };
            let (packed, _) = zlib_rs::compress_slice(&mut room, content, config);
            entry.write_all(packed).unwrap();
            entry.finish(descriptor).unwrap();
        }
        archive.finish().unwrap();
        bytes
    }

    #[test]
    fn the_unpacked_size_is_limited_whatever_the_archive_declares() {
        let far = pack(&[("main.asc", &[b' '; 100_000])]);
        let directory = far.windows(4).position(|four| four == b"PK\x01\x02");
        let size = directory.unwrap() + 24;
        for (declared, why) in [(u32::MAX - 1, "more than"), (10, "damaged")] {
            let mut far = far.clone();
            far[size..size + 4].copy_from_slice(&declared.to_le_bytes());
            assert!(unpack(&far, |_| true).unwrap_err().contains(why));
        }
        let many = pack(&vec![("a.asc", &b""[..]); SCRIPT_FILES_MAX + 1]);
        assert!(unpack(&many, |_| true).unwrap_err().contains("more than"));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(30),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_changed_archive_is_refused_or_has_the_same_content(
            content: Vec<u8>,
            changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
        ) {
            let mut far = pack(&[("main.asc", &content)]);
            prop_assert_eq!(&unpack(&far, |_| true).unwrap()["main.asc"], &content);
            for (at, byte) in changes {
                *at.get_mut(&mut far) = byte;
            }
            for found in unpack(&far, |_| true).unwrap_or_default().values() {
                prop_assert_eq!(found, &content);
            }
        }
    }
}
