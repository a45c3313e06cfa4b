//! The chat and the polls of a broadcast, over HTTP. `product::channel_page` has them in a browser.

mod load;
mod saved;

use std::net::SocketAddr;

use selvage_cluster_tests::lab::access::python;
use selvage_cluster_tests::lab::api::READ_TOKEN;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::Encoder;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Api, Cluster, PLAYER, Process, SOON, until, until_costly};
use serde_json::{Value, json};

use super::{query_of, view};

const PATH: &str = "/selvage/chat/live/main";

const SIGNING_SECRET: &str = "the-secret-of-the-members-site-0123456789";

/// The channel `main` with a chat, on air at two edges.
struct Show {
    site: Cluster,
    key: String,
    encoder: Encoder,
    /// The query of a moderator's link.
    moderator: String,
    _tokens: tempfile::NamedTempFile,
}

impl Show {
    fn start(origins: usize, settings: &Value) -> Self {
        let tokens = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&tokens, SIGNING_SECRET).unwrap();
        let mut plan = Cluster::plan(origins, 2);
        plan = plan.edge_keys("http.cdn = true\nlimits.connections_per_second = 0\n");
        if settings["admit_tokens"] == true {
            let file = tokens.path();
            plan.tables = format!("[access.tokens]\nkey_file = {file:?}\nabout = ['play']\n");
        }
        let site = plan.start();
        let api = &site.api(0);
        let created = api.must(r#"POST /channels {"name":"main","chat":true,"record":true}"#);
        api.must(&format!("POST /channels/main {settings}"));
        let key = created["key"].as_str().unwrap().to_owned();
        let show = Self {
            moderator: query_of(&api.must(r#"POST /channels/main/links {"moderator":true}"#)),
            encoder: Encoder::start(site.public(0), &key, "live", 1),
            key,
            site,
            _tokens: tokens,
        };
        show.until_open(&show.preview());
        show
    }

    fn api(&self) -> Api {
        self.site.api(0)
    }

    fn preview(&self) -> String {
        query_of(&self.api().must("POST /channels/main/preview"))
    }

    fn read(&self, edge: usize, query: &str) -> Value {
        let response = view(self.site.public(edge), &format!("{PATH}?{query}"));
        serde_json::from_slice(&response.body).unwrap_or_else(|_| json!(response.status))
    }

    fn until_open(&self, query: &str) {
        until("the chat is open", PLAYER, || {
            (0..2).all(|edge| self.read(edge, query)["is_open"] == true)
        });
    }

    /// Waits until both edges show exactly these texts, and returns the lines.
    #[track_caller]
    fn until_texts(&self, query: &str, texts: &[&str]) -> Value {
        until_costly(&format!("the chat has {texts:?}"), SOON, || {
            let [one, other] = [0, 1].map(|edge| self.read(edge, query)["lines"].take());
            let shown = one
                .as_array()?
                .iter()
                .map(|it| it["text"].as_str().unwrap());
            (shown.eq(texts.iter().copied()) && one == other).then_some(one)
        })
    }

    /// Returns the code of a refusal, or `ok`.
    fn say(&self, edge: usize, query: &str, name: &str, text: &str) -> String {
        let command = json!({"do": "say", "name": name, "text": text});
        let (status, answer) = post(self.site.public(edge), query, name, command);
        let code = answer["code"].as_str().map(str::to_owned);
        code.unwrap_or_else(|| {
            if status == 200 {
                "ok".to_owned()
            } else {
                status.to_string()
            }
        })
    }

    #[track_caller]
    fn moderate(&self, command: Value) -> Value {
        let (status, answer) = post(self.site.public(1), &self.moderator, "moderator", command);
        assert_eq!(status, 200, "{answer}");
        answer
    }

    /// Returns the poll's ID once both edges show the poll.
    fn start_poll(&self) -> Value {
        let command = json!({"do": "start_poll", "question": "More?", "options": ["Yes", "No"]});
        let id = self.moderate(command)["document"]["poll"]["id"].take();
        until("the other edge has the poll", SOON, || {
            self.read(0, &self.moderator)["poll"]["id"] == id
        });
        id
    }

    fn export(&self, id: &str) -> Value {
        (self.api()).must(&format!("GET /broadcasts/{id}/chat?stream=live/main"))
    }

    /// The bytes of all shared objects at the first origin.
    fn stored_bytes(&self) -> u64 {
        let origin = self.site.origins[0].http;
        selvage_cluster_tests::lab::http::metric(origin, "selvage_ledger_object_bytes").unwrap()
    }
}

/// Sends a command from the browser with this name.
fn post(edge: SocketAddr, query: &str, browser: &str, mut command: Value) -> (u16, Value) {
    command["browser"] = json!(format!("{browser:_<16}"));
    let request = Request::new("POST", &format!("{PATH}?{query}"));
    let response = request
        .body(command.to_string().as_bytes())
        .send(edge)
        .unwrap();
    (
        response.status,
        serde_json::from_slice(&response.body).unwrap_or_default(),
    )
}

/// The queries of the members `m0`, `m1` and so on, whose names are `Member 0` and so on. Each call signs other tokens.
fn members(count: usize) -> Vec<String> {
    let script = "import base64, hashlib, hmac, json, sys, uuid
pack = lambda data: base64.urlsafe_b64encode(data).rstrip(b'=')
for n in range(int(sys.argv[1])):
    claims = {'on': 'live/main', 'sub': f'm{n}', 'name': f'Member {n}', 'jti': str(uuid.uuid4())}
    text = pack(b'{\"alg\":\"HS256\"}') + b'.' + pack(json.dumps(claims).encode())
    print('token=' + (text + b'.' + pack(hmac.new(sys.argv[2].encode(), text, hashlib.sha256).digest())).decode())";
    let queries = python(script, &[&count.to_string(), SIGNING_SECRET]);
    queries.lines().map(str::to_owned).collect()
}

#[test]
fn viewers_write_at_any_edge_and_only_moderators_remove_mute_and_ban() {
    let show = Show::start(1, &json!({}));
    assert_eq!(show.say(0, "", "Amy", "<b>Hello</b>\n\u{7}all"), "ok");
    show.until_texts("", &["<b>Hello</b> all"]);
    assert_eq!(show.say(1, "", "Bob", "Buy now"), "ok");
    let lines = show.until_texts("", &["<b>Hello</b> all", "Buy now"]);
    assert_eq!(
        lines[1].as_object().unwrap().len(),
        4,
        "readers get no address: {lines}"
    );
    let link = query_of(&show.api().must("POST /channels/main/links {}"));
    for query in ["", &link] {
        let remove = json!({"do": "remove", "line": lines[0]["id"]});
        let (status, answer) = post(show.site.public(0), query, "Bob", remove);
        assert_eq!(
            (status, &answer["code"]),
            (403, &json!("Chat.NotModerator"))
        );
    }

    show.moderate(json!({"do": "mute", "line": lines[1]["id"]}));
    show.until_texts("", &["<b>Hello</b> all"]);
    assert_eq!(show.say(0, "", "Bob", "Buy now"), "Chat.Muted");
    show.moderate(json!({"do": "slow", "seconds": 600}));
    assert_eq!(show.say(1, "", "Amy", "Again"), "Chat.TooFast");
    let profile = show.moderate(json!({"do": "ban", "line": lines[0]["id"]}))["profile"].take();
    assert_eq!(profile["blocked"].as_array().unwrap().len(), 2);
    show.until_texts("", &[]);
    assert_eq!(show.say(0, "", "Amy's new name", "Again"), "Chat.Banned");
    show.moderate(json!({"do": "unblock", "writer": lines[0]["writer"]}));
    assert_eq!(show.say(1, "", "Cy", "Thanks"), "ok");

    (show.api()).must(r#"POST /channels/main {"chat_invited_only":true}"#);
    assert_eq!(show.say(1, "", "Di", "May I?"), "Chat.NotInvited");
    assert_eq!(show.say(1, &link, "Di", "I may"), "ok");
    show.api().must(r#"POST /channels/main {"chat":false}"#);
    assert_eq!(
        (show.read(0, ""), show.say(1, &link, "Ed", "Hi")),
        (json!(404), "404".to_owned())
    );
}

#[test]
fn a_cache_serves_readers_and_another_site_writes_only_with_a_link() {
    let show = Show::start(1, &json!({}));
    let edge = show.site.public(1);
    let first = view(edge, PATH);
    assert_eq!(first.header("cache-control"), Some("max-age=1"));
    let known = [format!(
        "If-None-Match: W/{}",
        first.header("etag").unwrap()
    )];
    let again = || {
        Request::new("GET", PATH)
            .headers(&known)
            .send(show.site.public(0))
            .unwrap()
            .status
    };
    assert_eq!(again(), 304);
    let from_other_site = |query: &str| {
        let body = br#"{"do":"say","browser":"0123456789abcdef","name":"Amy","text":"Hi"}"#;
        let request = Request::new("POST", &format!("{PATH}?{query}"));
        let request = request.headers(&["Origin: https://other.example"]);
        request.body(body).send(edge).unwrap().status
    };
    assert_eq!(
        [from_other_site(""), from_other_site(&show.moderator)],
        [403, 200]
    );
    show.until_texts("", &["Hi"]);
    assert_eq!(again(), 200);

    (show.api()).must(r#"POST /channels/main {"private":true,"allow_cdn":true}"#);
    show.until_open(&show.moderator);
    let path = format!("{PATH}?{}", show.moderator);
    assert_eq!(
        view(edge, &path).header("cache-control"),
        Some("private, no-cache")
    );
    let status = view(
        edge,
        &format!("/selvage/status/live/main?{}", show.moderator),
    );
    let status: Value = serde_json::from_slice(&status.body).unwrap();
    let path = format!(
        "/{}{}",
        status["pass"]["path"].as_str().unwrap(),
        &PATH[1..]
    );
    let shared = view(edge, &path);
    assert_eq!(shared.header("cache-control"), Some("max-age=1"));
    let script = format!(
        r#"import {{ Chat }} from "{}/../client/web/src/chat.js";
        const send = fetch;
        globalThis.fetch = (url, init) => (console.log(new URL(url).pathname.split("/")[2]), send(url, init));
        const end = new Chat("http://{edge}/live/main?{}").subscribe((it) => it.is_open && end());"#,
        env!("CARGO_MANIFEST_DIR"),
        show.moderator
    );
    let mut node = program("node", "nodejs");
    node.args(["--input-type=module", "--eval", &script]);
    let said = Process::spawn("the class Chat", &node)
        .wait(PLAYER)
        .well("the class Chat");
    assert_eq!(said.stdout, "status\npass\n");
    assert!(shared.text().contains(r#""is_open":true"#));
    assert_eq!(
        Request::new("POST", &path)
            .body(b"{}")
            .send(edge)
            .unwrap()
            .status,
        405
    );
}

#[test]
fn a_chat_is_as_private_as_its_broadcast_and_is_exported_and_deleted_with_it() {
    let show = Show::start(1, &json!({"rehearsal": true, "private": true}));
    let (api, preview, link) = (show.api(), show.preview(), &show.moderator);
    assert_eq!(show.say(0, &preview, "Operator", "Sound check"), "ok");
    show.until_texts(&preview, &["Sound check"]);
    assert_eq!(
        (show.read(1, ""), &show.read(1, link)["lines"]),
        (json!(403), &json!([]))
    );
    assert_eq!(show.say(1, link, "Early", "Hello?"), "Chat.Closed");

    api.must(r#"POST /channels/main {"rehearsal":false}"#);
    show.until_open(link);
    assert_eq!(show.say(1, link, "Amy", "Among us"), "ok");
    show.until_texts(link, &["Among us"]);
    let vote = json!({"do": "vote", "poll": show.start_poll(), "option": 1});
    assert_eq!(post(show.site.public(0), link, "Amy", vote).0, 200);
    api.must(r#"POST /channels/main {"private":false}"#);
    show.until_open("");
    assert_eq!(show.say(0, "", "Bob", "In public"), "ok");
    show.until_texts("", &["In public"]);
    assert_eq!(show.read(1, "")["poll"], Value::Null);

    show.encoder.finish();
    api.must("POST /broadcasts/latest/end?stream=live/main");
    until("the chat closes", SOON, || {
        show.read(1, "")["is_open"] == false
    });
    assert_eq!(show.say(1, "", "Bob", "Too late"), "Chat.Closed");
    let all = api.must("GET /broadcasts?stream=live/main")["broadcasts"].take();
    let ids = [0, 1, 2].map(|it| all[it]["id"].to_string());
    let texts = ids
        .each_ref()
        .map(|it| show.export(it)["lines"][0]["text"].take());
    assert_eq!(texts, ["In public", "Among us", "Sound check"]);
    let poll = json!([{"question": "More?", "options": ["Yes", "No"], "votes": [0, 1]}]);
    assert_eq!(show.export(&ids[1])["polls"], poll);
    let reader = Api::new(api.addr, READ_TOKEN);
    assert_eq!(
        reader.ask("GET /broadcasts/latest/chat?stream=live/main").0,
        403
    );

    let before = show.stored_bytes();
    api.must(&format!("DELETE /broadcasts/{}?stream=live/main", ids[1]));
    until("the chat leaves the log", SOON, || {
        show.stored_bytes() < before
    });
    assert_eq!(show.export(&ids[0])["lines"][0]["text"], "In public");
    api.must("DELETE /channels/main");
    until("the other chats leave the log", SOON, || {
        show.stored_bytes() == 0
    });
}

#[test]
fn a_new_channel_with_the_name_of_a_deleted_one_has_an_empty_chat() {
    let mut show = Show::start(1, &json!({}));
    assert_eq!(show.say(0, "", "Amy", "Old"), "ok");
    show.encoder.finish();
    show.api().must("DELETE /channels/main");
    let created = show
        .api()
        .must(r#"POST /channels {"name":"main","chat":true}"#);
    show.encoder = Encoder::start(
        show.site.public(0),
        created["key"].as_str().unwrap(),
        "live",
        2,
    );
    show.until_open("");
    show.until_texts("", &[]);
}

#[test]
fn a_chat_survives_a_reconnect_of_the_encoder_and_a_crash_of_the_origin() {
    let mut show = Show::start(1, &json!({"admit_tokens": true, "private": true}));
    let (first, second) = (members(1).remove(0), members(1).remove(0));
    assert_eq!(show.say(0, &first, "An impostor", "Before"), "ok");
    let poll = show.start_poll();
    let vote = |option: u32| json!({"do": "vote", "poll": poll, "option": option});
    assert_eq!(
        post(show.site.public(0), &first, "phone", vote(0)).1["is_counted"],
        true
    );
    show.encoder.finish();
    show.site.origins[0].restart();
    until("the origin is back", PLAYER, || {
        post(show.site.public(1), &second, "laptop", vote(1)).1["is_counted"] == false
    });
    show.encoder = Encoder::start(show.site.public(1), &show.key, "live", 2);
    (show.api()).until("/broadcasts/latest?stream=live/main", |it| {
        it["state"] == "on_air"
    });
    // The repeated votes count against the member's rate.
    until("the member writes", SOON, || {
        show.say(1, &second, "", "After") != "Chat.TooFast"
    });
    let lines = show.until_texts(&first, &["Before", "After"]);
    assert!(lines[0]["name"] == "Member 0" && lines[0]["is_verified"] == true);
    assert!(!lines.to_string().contains("m0"), "{lines}");
    assert_eq!(show.export("latest")["lines"][0]["member"], "m0");
    assert_eq!(lines[0]["writer"], lines[1]["writer"]);
    show.moderate(json!({"do": "end_poll"}));
    let late = post(show.site.public(1), &members(2)[1], "", vote(1)).1;
    assert_eq!(late["code"], "Chat.PollClosed");
    assert_eq!(show.read(0, &first)["poll"]["votes"], json!([1, 0]));
}
