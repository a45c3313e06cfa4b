use super::*;

const NOW: Duration = Duration::from_secs(1_620_827_100);

const AGAIN: About = About::Again {
    after: Duration::from_millis(30_900),
    media_time: 31_040,
};

fn asked() -> Question {
    Question {
        client: 7,
        epoch: 11,
        port: 50_000,
        path: "live/room/a".to_owned(),
        query: "user=amy&name=other&pass=x&token=t".to_owned(),
        protocol: "rtmp",
        tc_url: "rtmp://host:1935/live/room".to_owned(),
        flash_ver: "FMLE/3.0 (compatible)".to_owned(),
        ..Question::new(Verb::Publish, [192, 0, 2, 1].into())
    }
}

fn said(style: Style, asked: &Question, about: About) -> Value {
    serde_json::from_str(&style.request(asked, about, NOW).text).unwrap()
}

#[test]
fn nginx_rtmp_sends_forms() {
    let form = |about| Style::NginxRtmp.request(&asked(), about, NOW).text;
    let head = "app=live%2Froom&flashver=FMLE%2F3.0%20%28compatible%29&swfurl=&\
                tcurl=rtmp%3A%2F%2Fhost%3A1935%2Flive%2Froom&pageurl=&addr=192.0.2.1&clientid=7&";
    for (about, rest) in [
        (About::Begin, "call=publish&name=a&type=live"),
        (AGAIN, "call=update_publish&time=30&timestamp=31040&name=a"),
        (About::End, "call=publish_done&name=a"),
        (
            About::Recorded,
            "call=record_done&recorder=&name=a&path=%2Frecordings%2Flive%2Froom%2Fa.flv",
        ),
    ] {
        let expected = format!("{head}{rest}&user=amy&pass=x&token=t");
        assert_eq!(form(about), expected);
    }
}

#[test]
fn srs_sends_an_action() {
    let begun = said(Style::Srs, &asked(), About::Begin);
    assert_eq!(begun["action"], "on_publish");
    assert_eq!(begun["param"], "?user=amy&name=other&pass=x&token=t");
    assert_eq!(begun["stream"], "a");
    assert_eq!(said(Style::Srs, &asked(), AGAIN), begun);
    assert_eq!(
        said(Style::Srs, &asked(), About::End)["action"],
        "on_unpublish"
    );
    let recorded = said(Style::Srs, &asked(), About::Recorded);
    assert_eq!(recorded["action"], "on_dvr");
    assert_eq!(recorded["file"], "/recordings/live/room/a.flv");
}

#[test]
fn mediamtx_sends_user_and_password() {
    let begun = said(Style::MediaMtx, &asked(), About::Begin);
    assert_eq!(begun["password"], "x");
    assert_eq!(begun["path"], "live/room/a");
    assert_eq!(begun["action"], "publish");
    assert!(!Style::MediaMtx.has_ends());
}

#[test]
fn ovenmediaengine_sends_addresses() {
    let mut asked = asked();
    asked.query = "token=t".to_owned();
    let expected = serde_json::json!({
        "client": {
            "address": "192.0.2.1",
            "port": 50000,
            "real_ip": "192.0.2.1",
            "user_agent": "FMLE/3.0 (compatible)",
        },
        "request": {
            "direction": "incoming",
            "protocol": "rtmp",
            "status": "opening",
            "url": "rtmp://host:1935/live/room%2Fa?token=t",
            "time": "2021-05-12T13:45:00.000Z",
        },
    });
    assert_eq!(said(Style::OvenMediaEngine, &asked, About::Begin), expected);
    asked.renamed = Some("live/b".to_owned());
    let ended = said(Style::OvenMediaEngine, &asked, About::End);
    assert_eq!(ended["request"]["status"], "closing");
    let new_url = "rtmp://host:1935/live/b?token=t";
    assert_eq!(ended["request"]["new_url"], new_url);
}

#[test]
fn our_own_style_numbers_questions() {
    let mut asked = asked();
    let begun = said(Style::Selvage, &asked, About::Begin);
    assert_eq!(
        (&begun["ask"], &begun["epoch"]),
        (&"publish".into(), &11.into())
    );
    assert!(begun.get("again").is_none());
    assert_eq!(said(Style::Selvage, &asked, AGAIN)["again"], true);
    asked.renamed = Some("live/b".to_owned());
    let ended = said(Style::Selvage, &asked, About::End);
    assert_eq!(
        (&ended["ended"], &ended["epoch"]),
        (&"publish".into(), &11.into())
    );
    assert_eq!(ended["as"], "live/b");
}

#[test]
fn signatures_are_those_that_openssl_makes() {
    // printf '{"a":1}' | openssl dgst -sha1 -hmac 1234 -binary | base64, and -sha256 in hexadecimal digits.
    let body = Body {
        content_type: "application/json",
        text: "{\"a\":1}".to_owned(),
    };
    let sign = |style: Style| style.signature(b"1234", &body);
    let (name, value) = sign(Style::OvenMediaEngine).unwrap();
    assert_eq!(
        (name, value.as_str()),
        ("x-ome-signature", "YPRKehSd4ICfE-hBsR773UOObag")
    );
    let (name, value) = sign(Style::Selvage).unwrap();
    assert_eq!(
        (name, value.as_str()),
        (
            "x-selvage-signature",
            "fe2a24ce8cb8e183b91fd36d221d4e3a3afb19e064605a3841cf6ec661e1d569"
        )
    );
    for style in Style::ALL {
        assert_eq!(sign(style).is_some(), style.has_signature());
    }
}

#[test]
fn answers_are_read_as_each_server_reads_them() {
    let as_name = |path: &str| Answer::Allowed {
        path: Some(path.to_owned()),
        lasts: None,
    };
    let lasts = |seconds| Answer::Allowed {
        path: None,
        lasts: Some(Duration::from_secs(seconds)),
    };
    let no = |why: &str| Answer::Refused {
        why: Some(why.to_owned()),
    };
    let unclear = || Answer::Unclear { expected: "" };
    for (style, code, location, body, expected) in [
        (Style::NginxRtmp, 204, None, "", Answer::YES),
        (Style::NginxRtmp, 302, Some("b"), "", as_name("live/room/b")),
        (Style::NginxRtmp, 302, Some("rtmp://x/y"), "", unclear()),
        (Style::NginxRtmp, 302, None, "", unclear()),
        (Style::NginxRtmp, 403, None, "", Answer::NO),
        (Style::NginxRtmp, 502, None, "", unclear()),
        (Style::Srs, 200, None, "0\n", Answer::YES),
        (Style::Srs, 200, None, "{\"code\": 0}", Answer::YES),
        (Style::Srs, 200, None, "{\"code\": 1}", Answer::NO),
        (Style::Srs, 200, None, "1", Answer::NO),
        (Style::Srs, 200, None, "OK", unclear()),
        (Style::Srs, 200, None, "", unclear()),
        (Style::Srs, 403, None, "0", Answer::NO),
        (Style::Srs, 500, None, "0", unclear()),
        (Style::MediaMtx, 200, None, "", Answer::YES),
        (Style::MediaMtx, 401, None, "", Answer::NO),
        (Style::MediaMtx, 503, None, "", unclear()),
        (
            Style::OvenMediaEngine,
            200,
            None,
            r#"{"allowed":true,"new_url":"rtmp://host:1935/app/sport-3?a=b","lifetime":0}"#,
            as_name("app/sport-3"),
        ),
        (
            Style::OvenMediaEngine,
            200,
            None,
            r#"{"allowed":true,"lifetime":3600000,"reason":"authorized"}"#,
            lasts(3600),
        ),
        (
            Style::OvenMediaEngine,
            200,
            None,
            r#"{"allowed":true,"new_url":"sport-3"}"#,
            unclear(),
        ),
        (
            Style::OvenMediaEngine,
            200,
            None,
            r#"{"allowed":false,"reason":"Not paid."}"#,
            no("Not paid."),
        ),
        (Style::OvenMediaEngine, 200, None, "{}", unclear()),
        (
            Style::OvenMediaEngine,
            201,
            None,
            r#"{"allowed":true}"#,
            unclear(),
        ),
        (
            Style::Selvage,
            200,
            None,
            r#"{"allow":true,"as":"live/amy"}"#,
            as_name("live/amy"),
        ),
        (
            Style::Selvage,
            200,
            None,
            r#"{"allow":true,"for":"1h"}"#,
            lasts(3600),
        ),
        (
            Style::Selvage,
            200,
            None,
            r#"{"allow":true,"for":"long"}"#,
            unclear(),
        ),
        (
            Style::Selvage,
            200,
            None,
            r#"{"allow":false,"why":"Not today."}"#,
            no("Not today."),
        ),
        (Style::Selvage, 403, None, r#"{"allow":true}"#, Answer::NO),
        (Style::Selvage, 404, None, "<html>", Answer::NO),
        (Style::Selvage, 200, None, "<html>", unclear()),
    ] {
        let mut answer = style.answer(&asked(), code, location, body.as_bytes());
        if let Answer::Unclear { expected } = &mut answer {
            *expected = "";
        }
        assert_eq!(answer, expected, "{style:?} {code} {body}");
    }
}

#[test]
fn only_clients_with_the_same_link_are_asked_about_once() {
    let first = asked();
    let mut other = Question {
        client: 8,
        epoch: 12,
        address: [192, 0, 2, 2].into(),
        port: 1,
        flash_ver: "LNX 9,0,124,2".to_owned(),
        ..first.clone()
    };
    assert_eq!(first.link(), other.link());
    other.query.push('u');
    assert_ne!(first.link(), other.link(), "another token");
    // What moves from one part to the next is another link.
    let (path, query) = ("live/ab".to_owned(), "c".to_owned());
    let one = Question {
        path,
        query,
        ..first.clone()
    };
    let (path, query) = ("live/a".to_owned(), "bc".to_owned());
    let two = Question {
        path,
        query,
        ..first
    };
    assert_ne!(one.link(), two.link());
}

#[test]
fn a_link_includes_the_credentials() {
    let changes: [fn(&mut Question); 6] = [
        |it| it.bearer.push('t'),
        |it| it.login = Some(("a".to_owned(), "b".to_owned())),
        |it| it.login = Some(("a".to_owned(), "c".to_owned())),
        |it| it.file.push('f'),
        |it| it.is_hls = true,
        |it| it.publish_type = "record",
    ];
    let mut links = std::collections::BTreeSet::from([asked().link()]);
    for change in changes {
        let mut other = asked();
        change(&mut other);
        assert!(links.insert(other.link()));
    }
}

fn form(query: &str) -> Body {
    let mut asked = asked();
    (asked.query, asked.publish_type) = (query.to_owned(), "record");
    Style::NginxRtmp.request(&asked, About::Begin, NOW)
}

#[test]
fn a_query_replaces_no_field_of_a_form() {
    let own = form("").text;
    assert!(own.ends_with("&type=record"), "{own}");
    for (field, _) in model::url::pairs(&own).chain([("_method", "")]) {
        let (first, rest) = (field.as_bytes()[0], &field[1..]);
        for name in [
            field.to_uppercase(),
            format!("%{first:02x}{rest}"),
            format!("%25{first:02x}{rest}"),
            format!("%u00{first:02x}{rest}"),
            format!("+{field}"),
            format!("%20{field}"),
            format!("{field}%00x"),
            format!("{field}[]"),
            format!("{field}%5Bx%5D"),
            format!("[{field}]"),
            format!("{field}.x"),
        ] {
            assert_eq!(form(&format!("{name}=x&{name}")).text, own, "{name}");
        }
    }
    assert_eq!(form(".method=x&\u{17f}wfurl=x").text, own);
    let kept = "app_id=1&username=a+b%40&sig=a/b==&ids[]=1&time=5&method=x&flag";
    assert_eq!(form(kept).text, format!("{own}&{kept}"));
    assert_eq!(form("a=1;name=x#").text, format!("{own}&a=1%3Bname=x%23"));
}

#[test]
fn a_query_replaces_no_parameter_of_the_webhook_url() {
    let query = form_as_query("api_key=s", &form("api_key=1&api.key=2&api+key[]=3&t=4"));
    assert_eq!(query, format!("api_key=s&{}&t=4", form("").text));
}

#[test]
fn only_the_stream_decides_the_path_of_a_url() {
    let mut asked = asked();
    (asked.path, asked.query) = ("live/free#?/%2e".to_owned(), "a#b".to_owned());
    for (tc_url, server) in [
        ("rtmp://host/live/free?://x", "rtmp://host"),
        ("rtmps://u:p@[::1]:443/other", "rtmps://[::1]:443"),
        ("rtmp://host#/live", "rtmp://host"),
        ("http://host\\live\\free/live", "http://host"),
        ("x/live/free?://host/live", "rtmp://localhost"),
        ("rtmp://host%2Flive%2Ffree/live", "rtmp://localhost"),
        ("", "rtmp://localhost"),
    ] {
        asked.tc_url = tc_url.to_owned();
        let url = &said(Style::OvenMediaEngine, &asked, About::Begin)["request"]["url"];
        assert_eq!(*url, format!("{server}/live/free%23%3F%2F%252e?a%23b"));
        let srs = said(Style::Srs, &asked, About::Begin);
        let url = srs["tcUrl"].as_str().unwrap().split('?').next().unwrap();
        assert_eq!(url, format!("{server}/live/free%23%3F"));
    }
}

fn hls_viewer() -> Question {
    Question {
        path: "live/a".to_owned(),
        protocol: "http",
        tc_url: "http://host:1935/live".to_owned(),
        file: "index.m3u8".to_owned(),
        is_hls: true,
        ..Question::new(Verb::Play, [192, 0, 2, 1].into())
    }
}

#[test]
fn ovenmediaengine_names_the_file_of_an_hls_viewer() {
    let request = &said(Style::OvenMediaEngine, &hls_viewer(), About::Begin)["request"];
    assert_eq!(request["protocol"], "llhls");
    assert_eq!(request["url"], "http://host:1935/live/a/index.m3u8");
    for (new, path) in [
        ("app/b/index.m3u8", "app/b"),
        ("app/b/llhls.m3u8?a=b", "app/b"),
        ("app/b", "app/b"),
        ("app/room%2Fb%20c/index.m3u8", "app/room/b c"),
    ] {
        let body = format!(r#"{{"allowed":true,"new_url":"http://host/{new}"}}"#);
        let answer = Style::OvenMediaEngine.answer(&hls_viewer(), 200, None, body.as_bytes());
        let (path, lasts) = (Some(path.to_owned()), None);
        assert_eq!(answer, Answer::Allowed { path, lasts });
    }
}

/// The decoding and the precedence are those of MediaMTX 1.17.1.
#[test]
fn mediamtx_decodes_credentials_and_sends_a_uuid() {
    let credentials = |style, asked: &Question| {
        let said = said(style, asked, About::Begin);
        ["user", "password", "token"].map(|key| said[key].as_str().unwrap_or("-").to_owned())
    };
    let mut asked = hls_viewer();
    asked.query = "user=a%40b+c&pass=p%26q+r&user=second".to_owned();
    assert_eq!(credentials(Style::MediaMtx, &asked), ["a@b c", "p&q r", ""]);
    assert_eq!(credentials(Style::Selvage, &asked), ["-", "-", "-"]);
    asked.bearer = "u:p".to_owned();
    assert_eq!(credentials(Style::MediaMtx, &asked), ["u", "p", ""]);
    asked.bearer = "tok".to_owned();
    asked.login = Some(("amy".to_owned(), "s%20x".to_owned()));
    for style in [Style::MediaMtx, Style::Selvage] {
        assert_eq!(credentials(style, &asked), ["amy", "s%20x", "tok"]);
    }
    let first = said(Style::MediaMtx, &asked, About::Begin);
    assert_eq!(first["protocol"], "hls");
    let groups: Vec<_> = first["id"].as_str().unwrap().split('-').collect();
    assert!(groups.iter().map(|it| it.len()).eq([8, 4, 4, 4, 12]));
    assert!(groups[2].starts_with('4'));
    assert_eq!(said(Style::MediaMtx, &asked, AGAIN)["id"], first["id"]);
    asked.client += 1;
    assert_ne!(said(Style::MediaMtx, &asked, AGAIN)["id"], first["id"]);
}
