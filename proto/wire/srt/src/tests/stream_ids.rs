//! The forms of stream IDs.

use proptest::prelude::*;

use super::seeded;
use crate::{BadStreamId, StreamId};

#[test]
fn each_form_names_action_stream_and_credentials() {
    for (text, expected) in [
        ("live/a?key=K", "Publish live/a key=K - -"),
        (" /live/K\n", "Publish live/K  - -"),
        ("live/a?token=a:b,c", "Publish live/a token=a:b,c - -"),
        ("srt://h:9999/live/a?key=K", "Publish live/a key=K - -"),
        ("srt%3A%2F%2Fh%2Flive%2Fa", "Publish live/a  - -"),
        ("#!::r=live/a,m=publish,s=K=", "Publish live/a  - K="),
        ("#!::u=me,s=K,r=live/a?x=1", "Play live/a x=1 me K"),
        ("%23!::r=live%2Fa,m=request", "Play live/a  - -"),
        (
            "#!::bmd_uuid=1,bmd_name=A,B,r=a/b,m=publish",
            "Publish a/b  - -",
        ),
        ("#!::bmd_uuid=1,bmd_name=A,u=live/a", "Publish live/a  - -"),
        ("#!::u=a/b?key=K,bmd_name=A, B", "Publish a/b key=K - -"),
        ("#!::bmd_uuid=1,u=me,s=K,r=a/b", "Play a/b  me K"),
        ("publish:live/a", "Publish live/a  - -"),
        ("read:live/a:key=K", "Play live/a key=K - -"),
        ("publish:live/a::K", "Publish live/a  - K"),
        (
            "publish:live/a?x=1:me:K:y=2:3",
            "Publish live/a x=1&y=2:3 me K",
        ),
    ] {
        let id = StreamId::parse(text).unwrap();
        let (path, query) = (id.path.expose(), id.query.expose());
        let user = id.user.as_deref().unwrap_or("-");
        let secret = id.secret.as_ref().map_or("-", |it| it.expose());
        let parts = format!("{:?} {path} {query} {user} {secret}", id.action);
        assert_eq!(parts, expected);
    }
}

#[test]
fn a_refused_id_has_a_reason_and_a_form() {
    for (text, error, form) in [
        ("", BadStreamId::Empty, ""),
        ("?key=K", BadStreamId::NoStream, "?key=*"),
        ("streamid=live/a", BadStreamId::NoStream, "*=*/*"),
        ("read:live/a&key=K", BadStreamId::NoStream, "read:*/*&key=*"),
        ("publish:", BadStreamId::NoStream, "publish:"),
        (
            "#!::h=a/b,m=publish",
            BadStreamId::NoStream,
            "#!::h=*/*,m=publish",
        ),
        ("#!::u=live/a", BadStreamId::NoStream, "#!::u=*/*"),
        ("#!::bmd_uuid=1,u=", BadStreamId::NoStream, "#!::*=*,u="),
        ("#!:{r=a}", BadStreamId::NoStream, "#!:*=*"),
        (
            "#!::r=a,m=push,s=read",
            BadStreamId::Mode,
            "#!::r=*,m=*,s=*",
        ),
        ("a\nb", BadStreamId::NotText, "*"),
        ("%23!::r=a%0Ab", BadStreamId::NotText, "#!::r=*"),
        (&"x".repeat(513), BadStreamId::NotText, "*"),
    ] {
        assert_eq!(StreamId::parse(text), Err(error), "{text}");
        assert_eq!(StreamId::form(text), form);
    }
}

proptest! {
    #![proptest_config(seeded(1000))]

    #[test]
    fn nothing_that_can_be_logged_shows_a_secret(
        text in r"(#!::|%23!::|publish:|read:|srt://)?(r=|m=|s=|u=|bmd_name=|key=|publish|SECRET|é|%|[:,/?&=\n]){0,12}",
    ) {
        crate::fuzzing::stream_id(text.as_bytes());
        let parsed = StreamId::parse(&text).map(|id| StreamId { user: None, ..id });
        let shown = format!("{} {parsed:?}", StreamId::form(&text));
        prop_assert!(!shown.contains("SECRET"));
    }
}
