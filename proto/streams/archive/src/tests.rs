use model::{StreamKey, VhostName};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;

const ID: Id = Id(7);

fn segment(stream: &str, number: u64) -> Name {
    let key = StreamKey::at_path(VhostName::default_vhost(), stream).unwrap();
    let name = format!("1766538000123-57-{number}-{}-0-6006-2-9r.flv", number + 1);
    Name::Segment(key, name.parse().unwrap())
}

fn contents() -> Vec<(Name, Vec<u8>)> {
    let path = "chat/a\nb/протокол.txt".to_owned();
    vec![
        (
            segment(&format!("live/{}", "кино".repeat(25)), 0),
            vec![1; 700],
        ),
        (Name::State(0), vec![2; 512]),
        (Name::File { part: 0, path }, Vec::new()),
        (Name::Token, b"token".to_vec()),
    ]
}

fn write(contents: &[(Name, Vec<u8>)]) -> Vec<u8> {
    let (mut writer, mut file) = (Writer::new(ID, 1_766_538_000).unwrap(), Vec::new());
    for (name, content) in contents.iter().cloned() {
        let extent = writer.append(&name, &content).unwrap();
        writer.list(&Item { name, extent }).unwrap();
        file.extend(writer.take());
    }
    writer.finish(&mut Manifest::default()).unwrap();
    [file, writer.take()].concat()
}

fn read_all(file: &[u8]) -> Result<Vec<(Name, Vec<u8>)>, Error> {
    let (length, at) = (file.len() as u64, |at| usize::try_from(at).unwrap());
    let content = |extent: &Extent| {
        let range = read::range(extent, length)?;
        let bytes = &file[at(range.start)..at(range.end)];
        Ok::<_, Error>(&bytes[read::content(extent, bytes)?])
    };
    read::check_head(&file[..at(read::HEAD_BYTES.min(length))])?;
    let last = read::tail(&file[at(length.saturating_sub(read::TAIL_BYTES))..], length)?;
    let mut all = Vec::new();
    for part in read::manifest(content(&last)?, last.archive)?.index {
        for Item { name, extent } in read::items(content(&part)?)? {
            all.push((name, content(&extent)?.to_vec()));
        }
    }
    Ok(all)
}

#[test]
fn an_archive_is_read_back_and_is_a_tar_file() {
    let file = write(&contents());
    assert_eq!(read_all(&file), Ok(contents()));
    let mut tar = tar::Archive::new(file.as_slice());
    let path = |it: std::io::Result<tar::Entry<'_, _>>| it.unwrap().path_bytes().into_owned();
    let paths: Vec<_> = tar.entries().unwrap().map(path).collect();
    assert_eq!(paths[1], contents()[0].0.to_string().as_bytes());
    assert_eq!(
        paths[5..],
        ["index/0", "manifest.json", "end"].map(str::as_bytes)
    );
}

#[test]
fn an_archive_of_format_1_is_read() {
    let file = include_bytes!("../../../fuzz/corpus/archive/format-1");
    assert_eq!(read_all(file), Ok(contents()));
}

#[test]
fn a_long_index_has_several_parts_and_only_used_bases_are_kept() {
    let mut writer = Writer::new(ID, 0).unwrap();
    let extent = Extent {
        archive: Id(1),
        ..writer.append(&Name::Token, b"").unwrap()
    };
    for number in 0..9_000 {
        let name = segment("live/a", number);
        writer.list(&Item { name, extent }).unwrap();
    }
    let base = |id| Base {
        id: Id(id),
        name: "a.tar".to_owned(),
    };
    let mut manifest = Manifest {
        bases: vec![base(1), base(2)],
        ..Manifest::default()
    };
    writer.finish(&mut manifest).unwrap();
    assert_eq!((manifest.index.len(), manifest.bases), (2, vec![base(1)]));
}

#[test]
fn a_later_format_is_told_from_a_foreign_file() {
    let later = write::head(FORMAT + 1).unwrap();
    assert_eq!(read::check_head(&later), Err(Error::Newer(FORMAT + 1)));
    let other = write::entry("main.asc", 0, b"format 2\n").unwrap();
    assert_eq!(read::check_head(&other), Err(Error::Foreign));
}

#[test]
fn paths_that_leave_the_folder_are_refused() {
    let segment = "1766538000123-57-0-412-0-6006-2-9r.flv";
    for name in [
        "/etc/passwd",
        "../admin.token",
        "stamp",
        "state/00",
        "files/0/../a",
        "files/0//a",
        "files/0/a/./b",
        "files/0/a\0",
        &format!("recordings/../../a/{segment}"),
        &format!("recordings/live/_definst_/../{segment}"),
        &format!("recordings//live/_definst_/a/{segment}"),
    ] {
        assert!(Name::try_from(name.to_owned()).is_err(), "{name}");
    }
    let base = Base {
        id: ID,
        name: "../a.tar".to_owned(),
    };
    let manifest = Manifest {
        bases: vec![base],
        ..Manifest::default()
    };
    assert!(read::manifest(&serde_json::to_vec(&manifest).unwrap(), manifest.id).is_err());
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(50), cases: 1_000, ..Config::default() })]

    #[test]
    fn a_flipped_bit_is_noticed(at: prop::sample::Index, bit in 0..8_u8) {
        let mut file = write(&contents());
        let at = at.index(file.len());
        file[at] ^= 1 << bit;
        prop_assert!(read_all(&file).is_err(), "byte {at}");
        fuzzing::run(&file[at / 512 * 512..]);
    }

    #[test]
    fn a_truncated_archive_is_refused(length: prop::sample::Index, is_at_block: bool) {
        let file = write(&contents());
        let length = length.index(file.len());
        let length = if is_at_block { length / 512 * 512 } else { length };
        let expected = if length < 1024 { Error::Foreign } else { Error::Truncated };
        prop_assert_eq!(read_all(&file[..length]), Err(expected));
    }

    #[test]
    fn no_name_leaves_its_folder(name in r"(files/0|recordings|state|)(/(\.\.|\.||a|_definst_|0)){0,4}(/1766538000123-57-0-1-0-1-2-9r\.flv)?") {
        let extent = r#"{"archive":1,"offset":0,"bytes":1,"crc":0}"#;
        fuzzing::run(format!(r#"{{"name":"{name}","extent":{extent}}}"#).as_bytes());
    }
}
