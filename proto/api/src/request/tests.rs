use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::Value;

use super::*;

fn parse(request: &str) -> Result<Request, Error> {
    let mut words = request.splitn(3, ' ');
    let mut word = || words.next().unwrap_or_default();
    Request::parse(word(), word(), word().as_bytes())
}

#[test]
fn a_stream_is_named_with_or_without_encoded_slashes() {
    let wanted = Ok(Request::Stream(stream("live/к b").unwrap()));
    assert_eq!(parse("GET /streams/live/%D0%BA%20b"), wanted);
    assert_eq!(parse("GET /streams/live%2F_definst_%2F%D0%BA%20b"), wanted);
}

#[test]
fn a_refusal_names_its_cause() {
    for (request, status, cause) in [
        ("GET /stream", 404, "openapi.json"),
        ("PUT /keys", 405, "GET, POST"),
        ("GET /streams?limit=0", 400, "from 1 to 1000"),
        ("GET /streams?limt=5", 400, "\"limt\" is unknown"),
        ("GET /streams?limit=1&limit=2", 400, "only one"),
        ("GET /streams/a%2", 400, "hexadecimal"),
        ("POST /kicks {}", 400, "exactly one"),
        (
            r#"POST /kicks {"key":"a","stream":"live/a"}"#,
            400,
            "exactly one",
        ),
        (r#"POST /kicks {"key":"live/a"}"#, 400, "name of a key"),
        (r#"POST /kicks {"address":"live/a"}"#, 400, "192.0.2.7"),
        (
            r#"POST /keys {"name":"a","may":["watch"]}"#,
            400,
            "publish, play",
        ),
        (
            r#"POST /keys {"name":"a","for":3}"#,
            400,
            "\"for\" is unknown",
        ),
        ("POST /keys name=a", 400, "JSON"),
        (r#"POST /keys {"name":"a:private"}"#, 400, "colon"),
        ("DELETE /keys/a%3Aprivate", 409, "belongs to a channel"),
        (r#"POST /channels {"name":"live/a"}"#, 400, "such as main"),
        ("GET /channels/a%2Fb", 404, "no channel"),
        ("DELETE /channels/a/links/", 404, "no route"),
        (r#"POST /channels/a {"title":"a\nb"}"#, 400, "one line"),
        (
            r#"POST /channels/a {"description":"\u001b"}"#,
            400,
            "control",
        ),
        (
            r#"POST /channels/a/destinations {"preset":"twitch"}"#,
            400,
            "a key",
        ),
        (
            r#"POST /channels/a/destinations {"preset":"x","key":"k"}"#,
            400,
            "youtube, twitch",
        ),
        (
            r#"POST /channels/a/camera {"url":"rtsp://c/a","streams":"live/b"}"#,
            400,
            "unknown",
        ),
        ("POST /recordings/live/a", 400, "record: expected true"),
        (
            r#"POST /keys {"name":"a","key":"two words"}"#,
            400,
            "no spaces",
        ),
        ("GET /recordings?limit=100001", 400, "from 1 to 100000"),
        ("GET /audience/latest", 400, "stream is missing"),
        ("GET /audience/first?stream=live/a", 400, "latest, or an ID"),
        ("GET /audience?format=xls", 400, "json or csv"),
        ("GET /audience?format=csv&limit=5", 400, "is unknown"),
        ("GET /history?seconds=0", 400, "from 1 to 2592000"),
        ("GET /segments", 400, "stream is missing"),
        ("DELETE /sessions/9", 400, "stream is missing"),
        ("DELETE /sessions/all?stream=live/a", 400, "ID of a session"),
        ("DELETE /sessions/?stream=live/a", 404, "no route"),
        ("POST /sessions/9?stream=live/a {}", 400, "title, hidden"),
        (
            r#"POST /sessions/9?stream=live/a {"title":"a\nb"}"#,
            400,
            "one line",
        ),
        (
            "PUT /segments/a.flv?stream=live/a",
            400,
            "name of a segment",
        ),
        (
            r#"POST /apps/chat/rollback {"version":1}"#,
            400,
            "\"version\" is unknown",
        ),
        (
            r#"POST /jobs {"kind":"push","streams":"rtmp://u:p@h/live/a"}"#,
            400,
            "not a URL",
        ),
        (r#"POST /apps/chat/import {"slots":{}}"#, 400, "object:"),
        (
            r#"POST /apps/chat/import {"object":"a","slots":{"b":"x"}}"#,
            400,
            "AMF0",
        ),
        ("POST /apps/chat/deploy", 400, "files: expected"),
        (r#"POST /apps/chat/deploy {"files":{"a":1}}"#, 400, "texts"),
        (
            r#"POST /apps/chat/deploy {"files":{},"encoding":"x"}"#,
            400,
            "latin1",
        ),
    ] {
        let (found, _, message) = parse(request).unwrap_err().into_parts();
        assert!(
            found == status && message.contains(cause),
            "{request}: {found} {message}"
        );
    }
}

#[test]
fn the_files_of_a_deployment_become_bytes() {
    for (body, stored) in [
        (r#"{"files":{"a":"é"}}"#, r#"{"a":"Ã©"}"#),
        (r#"{"files":{"a":"é"},"encoding":"latin1"}"#, r#"{"a":"é"}"#),
    ] {
        let (app, files) = ("chat".to_owned(), Some(stored.to_owned()));
        let parsed = parse(&format!("POST /apps/chat/deploy {body}"));
        assert_eq!(parsed, Ok(Request::Deploy { app, files }));
    }
}

#[test]
fn the_document_has_the_methods_of_each_path() {
    let document: Value = serde_json::from_str(crate::OPENAPI).unwrap();
    let paths = document["paths"].as_object().unwrap();
    // Each node answers these by itself.
    for (path, item) in paths.iter().filter(|(path, _)| {
        !["/events", "/role", "/node", "/node/drain", "/node/traces"].contains(&path.as_str())
    }) {
        let Err(Error::Method(allowed)) = parse(&format!("TRACE {}", path.replace(['{', '}'], "")))
        else {
            panic!("{path} is no route");
        };
        let listed = ["GET", "POST", "PUT", "DELETE"].into_iter();
        let listed: Vec<_> = listed
            .filter(|it| item.get(it.to_lowercase()).is_some())
            .collect();
        assert_eq!(listed.join(", "), allowed, "{path}");
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(35), ..Config::default() })]

    #[test]
    fn get_and_head_change_nothing(
        path in "/(keys|kicks|bans|apps|recordings|segments|sessions|tickets|streams|clients)(/(log|stop|9|rotate|reload|deploy|rollback|a|%2F|%FF|)){0,3}(\\?(stream=live/a|\\PC{0,12}))?",
        body in r#"\PC{0,8}|\{"(name|key|record|grace|title|hidden)":(true|1|"a")\}"#,
    ) {
        crate::fuzzing::request(format!("{path}\n{body}").as_bytes());
    }

    #[test]
    fn get_and_head_change_no_channel(
        path in "/channels(/(a|%FF|))?(/(card|poster|key|links|preview|destinations|camera|qualities|fallback|a|)){0,2}",
        body in r#"|\{"(name|title|private|keep_seconds|url)":(true|null|1|"a")\}"#,
    ) {
        crate::fuzzing::request(format!("{path}\n{body}").as_bytes());
    }

    #[test]
    fn the_id_of_a_client_is_read_back(edge in "\\PC{1,12}", number: u64) {
        let id = ClientId { edge, number };
        prop_assert_eq!(ClientId::parse(&id.to_string()), Ok(id));
    }
}
