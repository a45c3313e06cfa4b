use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

use super::*;
use crate::input::{FileQuery, OriginQuery, StateQuery, StoredSegmentsQuery};
use crate::{ApiCall, Route as _, routes};
use settings::channel::Changes;

fn parse(request: &str) -> Result<Request, Error> {
    let mut words = request.splitn(3, ' ');
    let mut word = || words.next().unwrap_or_default();
    Request::parse(&ApiCall::new(word(), word(), word().to_owned()))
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
        ("POST /channels/a/poster", 405, "takes: GET, PUT, DELETE"),
        ("GET /broadcasts/9/stop-recording", 405, "takes: POST"),
        ("GET /streams/", 404, "no route"),
        ("GET /nodes/a", 404, "no route"),
        ("GET /nodes?a", 400, "\"a\" is unknown"),
        (
            "GET /overview?names=1",
            400,
            "names: expected true or false",
        ),
        ("POST /keys []", 400, "a JSON object"),
        (
            r#"POST /channels {"name":"a","private":1}"#,
            400,
            "private: expected true or false",
        ),
        (
            r#"POST /channels {"name":"a","privat":true}"#,
            400,
            "\"privat\" is unknown",
        ),
        (
            r#"POST /channels/a {"keep_seconds":4294967296}"#,
            400,
            "keep_seconds: expected a whole number from 0 to 4294967295",
        ),
        (
            r#"POST /channels/a/qualities {"transcode":[{"height":720}]}"#,
            400,
            "transcode: bitrate is missing",
        ),
        (
            r#"POST /channels/a/qualities {"transcode":[{"height":7,"bitrate":1}]}"#,
            400,
            "height: expected a whole number from 16",
        ),
        (
            r#"POST /channels/a/qualities {"transcode":[{"height":720,"bitrate":1,"fps":1}]}"#,
            400,
            "\"fps\" is unknown",
        ),
        (
            r#"POST /jobs {"streams":"live/a"}"#,
            400,
            "kind is missing: expected push, pull, renditions or fallback",
        ),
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
        (
            "POST /recordings/live/a",
            400,
            "record is missing: expected true",
        ),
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
        ("GET /broadcasts/9?stream=live/a&began=1", 400, "is unknown"),
        ("DELETE /broadcasts/9", 400, "stream is missing"),
        (
            "DELETE /broadcasts/all?stream=live/a",
            400,
            "latest, or an ID",
        ),
        ("DELETE /broadcasts/?stream=live/a", 404, "no route"),
        (
            "POST /broadcasts/9?stream=live/a {}",
            400,
            "title, visibility",
        ),
        (
            r#"POST /broadcasts/9?stream=live/a {"title":"a\nb"}"#,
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
        (
            r#"POST /apps/chat/import {"slots":{}}"#,
            400,
            "object is missing",
        ),
        (
            r#"POST /apps/chat/import {"object":"a","slots":{"b":"x"}}"#,
            400,
            "AMF0",
        ),
        ("POST /apps/chat/deploy", 400, "files is missing: expected"),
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
fn a_body_may_be_empty_or_have_a_byte_order_mark() {
    for body in ["", " \n", "\u{feff}", "\u{feff}{}"] {
        let wanted = ChannelRequest::Change(Changes::default());
        let parsed = parse(&format!("POST /channels/a {body}"));
        assert_eq!(parsed, Ok(Request::Channel("a".parse().unwrap(), wanted)));
    }
}

#[test]
fn null_resets_a_setting_and_is_written_back() {
    let changes = Changes {
        title: Some(String::new()),
        keep_seconds: Some(None),
        ..Changes::default()
    };
    let name: ChannelName = "a".parse().unwrap();
    let wanted = Ok(Request::Channel(
        name.clone(),
        ChannelRequest::Change(changes.clone()),
    ));
    assert_eq!(
        parse(r#"POST /channels/a {"title":null,"keep_seconds":null}"#),
        wanted
    );
    assert_eq!(
        Request::parse(
            &routes::ChangeChannel {
                name,
                body: changes
            }
            .call()
        ),
        wanted
    );
}

/// Each field of each JSON body in the document: its route, its name and its schema.
fn documented_fields() -> Vec<(String, String, Value)> {
    let document: Value = serde_json::from_str(crate::OPENAPI).unwrap();
    let mut all = Vec::new();
    // `node/admin` reads the bodies below `/node`.
    let paths = document["paths"].as_object().unwrap().iter();
    for (path, methods) in paths.filter(|(path, _)| !path.starts_with("/node/")) {
        let query = if path.contains("{id}") {
            "?stream=live/a"
        } else {
            ""
        };
        let path = path.replace("{id}", "9").replace("{stream}", "live/a") + query;
        let schema = &methods["post"]["requestBody"]["content"]["application/json"]["schema"];
        for form in schema["oneOf"]
            .as_array()
            .into_iter()
            .flatten()
            .chain([schema])
        {
            for (name, field) in form["properties"].as_object().into_iter().flatten() {
                all.push((path.replace("{name}", "a"), name.clone(), field.clone()));
            }
        }
    }
    assert!(all.len() > 80);
    all
}

/// The message for a body with one field, and with a valid value for each field that its route requires.
fn refusal(path: &str, name: &str, value: &Value) -> Option<String> {
    let mut body = match path {
        "/jobs" => json!({"kind": "push", "streams": "live/a"}),
        "/channels" => json!({"name": "a"}),
        _ => json!({}),
    };
    body[name] = value.clone();
    Some(parse(&format!("POST {path} {body}")).err()?.into_parts().2)
}

#[test]
fn null_is_accepted_exactly_where_the_document_allows_it() {
    for (path, name, schema) in documented_fields() {
        let is_nullable = schema["type"]
            .as_array()
            .is_some_and(|it| it.contains(&"null".into()));
        match refusal(&path, &name, &Value::Null) {
            None => assert!(is_nullable, "{path} {name}"),
            Some(why) => assert!(
                !is_nullable && why.starts_with(&format!("{name}: expected")),
                "{path} {name}: {why}"
            ),
        }
    }
}

#[test]
fn a_missing_field_is_named_with_what_it_expects() {
    for (request, name) in [
        ("POST /keys", "name"),
        ("POST /channels", "name"),
        (r#"POST /jobs {"kind":"push"}"#, "streams"),
        (r#"POST /apps/a/import {"object":"a"}"#, "slots"),
        ("GET /backup/file?origin=a&path=b", "part"),
        ("GET /backup/files", "origin"),
    ] {
        let (_, _, why) = parse(request).unwrap_err().into_parts();
        assert!(
            why.starts_with(&format!("{name} is missing: expected a")),
            "{why}"
        );
    }
}

#[test]
fn no_refusal_quotes_a_value_of_the_wrong_type() {
    const SECRET: &str = "live_1234_a8Fk2";
    let nested = json!([{"height": SECRET, "bitrate": SECRET}]);
    let values = [
        json!([[SECRET]]),
        json!({SECRET: [SECRET]}),
        json!([{SECRET: 1}]),
        nested,
    ];
    for (path, name, schema) in documented_fields() {
        let is_text = schema.to_string().contains("\"string\"") || schema.get("$ref").is_some();
        let text = (!is_text).then(|| json!(SECRET));
        for value in values.iter().chain(&text) {
            let why = refusal(&path, &name, value).unwrap();
            assert!(
                why.starts_with(&name) && !why.contains(SECRET),
                "{path} {name}: {why}"
            );
        }
        assert!(!refusal(&path, SECRET, &json!(1)).unwrap().contains(SECRET));
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(35), ..Config::default() })]

    #[test]
    fn get_and_head_change_nothing(
        path in "/(keys|kicks|bans|apps|recordings|segments|broadcasts|tickets|streams|clients)(/(log|stop-recording|9|rotate|reload|deploy|rollback|a|%2F|%FF|)){0,3}(\\?(stream=live/a|\\PC{0,12}))?",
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
    fn a_request_of_a_backup_is_read_back_and_needs_the_admin_token(text in "\\PC{1,12}", part: u32) {
        let (given, origin) = (|| Text(text.clone()), || text.clone());
        let query = || PageQuery::longest(Some(text.clone()));
        let page = || Page { after: text.clone(), limit: 20_000 };
        let path = "live/a+b &c";
        for (call, request) in [
            (routes::TakeSnapshot {}.call(), Backup::Begin),
            (
                routes::GetState { query: StateQuery { origin: given(), id: given(), part } }.call(),
                Backup::State { origin: origin(), id: text.clone(), part: part.into() },
            ),
            (routes::ListStoredStreams { query: query() }.call(), Backup::Streams(page())),
            (
                routes::ListStoredSegments { query: (path.into(), StoredSegmentsQuery { open: true, compare: true }, query()) }.call(),
                Backup::Segments { stream: stream(path).unwrap(), open: true, compare: true, page: page() },
            ),
            (
                routes::ListApplicationFiles { query: (OriginQuery { origin: given() }, query()) }.call(),
                Backup::Files { origin: origin(), page: page() },
            ),
            (
                routes::GetApplicationFile { query: FileQuery { origin: given(), path: given(), part } }.call(),
                Backup::File { origin: origin(), path: text.clone(), part: part.into() },
            ),
        ] {
            let parsed = Request::parse(&call).unwrap();
            prop_assert!(parsed.check_export(false).is_err());
            prop_assert_eq!(parsed, Request::Backup(request));
        }
    }

    #[test]
    fn a_name_in_a_path_is_read_back(name in "\\PC{1,12}") {
        let call = routes::RestartRule { name: name.clone() }.call();
        prop_assert_eq!(Request::parse(&call), Ok(Request::RestartRule(name)));
    }

    #[test]
    fn the_id_of_a_client_is_read_back(edge in "\\PC{1,12}", number: u64) {
        let id = ClientId { edge, number };
        prop_assert_eq!(ClientId::parse(&id.to_string()), Ok(id));
    }
}
