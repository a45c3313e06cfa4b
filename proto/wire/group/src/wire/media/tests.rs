use proptest::prelude::*;

use super::*;

fn bytes(text: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

const KEY: &str = "6a8ecf92068eff84643454fdc376df833c0926c89217776e38fb8c036e54322b";

#[test]
fn the_announcement_of_a_real_member() {
    let wire = bytes(
        &format!("210300677321 01{KEY}01020303be40040492a76002056403079344").replace(' ', ""),
    );
    let Some(Control::Announce(announce)) = Control::parse(&wire) else {
        panic!("an announcement");
    };
    assert_eq!(announce.name, "gs");
    assert_eq!(announce.key[..], bytes(KEY));
    assert_eq!(announce.window, Duration::from_secs(8));
    assert_eq!(announce.update, Duration::from_millis(100));
    assert_eq!(announce.fetch, Duration::from_millis(2500));
    assert_eq!(announce.encode(), wire);
    let own = Announce {
        sends_to_all: true,
        authorization: Some(Bytes::from_static(b"secret")),
        ..announce
    };
    let control = Control::Announce(own.clone());
    assert_eq!(Control::parse(&own.encode()), Some(control));
}

#[test]
fn a_map_has_the_last_fragment_and_those_of_its_bits() {
    let wire = bytes("221380");
    let Some(Control::Map(map)) = Control::parse(&wire) else {
        panic!("a map");
    };
    let has: Vec<u64> = (0..30).filter(|id| map.has(*id)).collect();
    assert_eq!(has, [11, 19]);
    assert_eq!(map.oldest(), 11);
    assert_eq!(Map::of([19, 11]), Some(map.clone()));
    assert_eq!(Control::Map(map).encode(), wire);
    assert_eq!(Map::of([]), None);
    assert_eq!(Map::of([40, 39, 31, 30, 7]).unwrap().oldest(), 7);
    assert_eq!(Map::of([40]).unwrap().oldest(), 40);
    assert_eq!(
        Map::of([5]),
        Some(Map {
            last: 5,
            before: Bytes::new()
        })
    );
}

#[test]
fn requests_and_ends() {
    for (wire, control) in [
        ("2105", Control::End(5)),
        ("2381", Control::Push(0x81)),
        ("2b8100", Control::Pull(128)),
    ] {
        assert_eq!(control.encode(), bytes(wire));
        assert_eq!(Control::parse(&bytes(wire)), Some(control));
    }
    for wrong in ["", "21", "22", "23", "2b", "2b80", "40"] {
        assert_eq!(Control::parse(&bytes(wrong)), None, "{wrong}");
    }
}

#[test]
fn fragments_as_real_members_send_them() {
    let payload = Bytes::from_static(&[0xaf, 1]);
    let fragment = |id, head, left| Fragment {
        id,
        head,
        left,
        payload: payload.clone(),
    };
    for (wire, is) in [
        ("20050800000007af01", fragment(5, Some((8, 7)), 0)),
        ("3005020900000007af01", fragment(5, Some((9, 7)), 2)),
        ("100601af01", fragment(6, None, 1)),
        ("0007af01", fragment(7, None, 0)),
    ] {
        assert_eq!(is.encode(), bytes(wire));
        assert_eq!(Fragment::parse(&bytes(wire)), Some(is));
    }
    // Without the number of fragments that follow.
    let short = Fragment::parse(&bytes("30050900000007af01")).unwrap();
    assert_eq!(short, fragment(5, Some((9, 7)), 1));
    for wrong in ["", "20", "2005", "200508000000", "30", "4005"] {
        assert_eq!(Fragment::parse(&bytes(wrong)), None, "{wrong}");
    }
}

#[test]
fn a_fragment_number_that_no_stream_reaches_is_refused() {
    // 2^63 - 1, and the next number.
    for (id, is_read) in [
        ("ffffffffffffffff7f", true),
        ("81808080808080808000", false),
    ] {
        for kind in ["21", "22", "2b"] {
            let control = Control::parse(&bytes(&format!("{kind}{id}")));
            assert_eq!(control.is_some(), is_read, "{kind}{id}");
        }
        let fragment = Fragment::parse(&bytes(&format!("00{id}07")));
        assert_eq!(fragment.is_some(), is_read, "{id}");
    }
}

proptest! {
    #[test]
    fn a_map_says_what_there_is(fragments in prop::collection::btree_set(1_u64..2000, 1..300)) {
        let map = Map::of(fragments.iter().rev().copied()).unwrap();
        let Some(Control::Map(map)) = Control::parse(&Control::Map(map).encode()) else {
            panic!("a map");
        };
        for id in 0..2100 {
            prop_assert_eq!(map.has(id), fragments.contains(&id));
        }
    }
}
