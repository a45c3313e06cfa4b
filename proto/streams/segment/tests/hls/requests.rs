//! Blocking reloads that cannot be served.

use selvage_segment::{Cutter, Packager, Refusal, Request, Response};

use crate::packing::{publish, reader};

#[test]
fn a_blocking_reload_is_late_while_the_publisher_is_awaited_and_answered_at_the_end() {
    let mut packager = reader(&publish(&mut Cutter::default(), 1, 130, 50), 0);
    let request = packager.request("low.m3u8", "_HLS_msn=1766000003").unwrap();
    assert_eq!(packager.respond(request, &Vec::new), None);
    assert_eq!(packager.refuse_late(request), Refusal::Late);
    packager.end();
    let Some(Ok(Response::Playlist(list))) = packager.respond(request, &Vec::new) else {
        panic!("the request still waits");
    };
    assert!(list.ends_with(b".m4s\0\n#EXT-X-ENDLIST\n"), "{list:?}");
    let absent = Packager::default().refuse_late(Request::Playlist);
    assert_eq!(absent, Refusal::NotPublished);
}
