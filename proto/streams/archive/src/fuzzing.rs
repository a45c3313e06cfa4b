//! The entry point of the fuzz target.

use std::path::{Component, Path};

use crate::{Extent, Id, read};

/// Gives the input to each parser, with the checksum that it needs.
///
/// # Panics
/// A parser returns a range outside the input, or a name that leads out of its folder.
pub fn run(input: &[u8]) {
    let length = input.len() as u64;
    let _ = (read::check_head(input), read::tail(input, length));
    let extent = Extent {
        archive: Id(0),
        offset: 0,
        bytes: length,
        crc: crc32c::crc32c(input),
    };
    let content = read::content(&extent, input).map_or(input, |range| &input[range]);
    let bases = read::manifest(content, Id(0))
        .into_iter()
        .flat_map(|it| it.bases);
    let items = read::items(content).into_iter().flatten();
    let names = items.map(|it| it.name.to_string());
    for name in names.chain(bases.map(|it| it.name)) {
        let mut parts = Path::new(&name).components();
        assert!(parts.all(|it| matches!(it, Component::Normal(_))), "{name}");
    }
}
