//! The configurations of an edge and an origin with a canary in every secret setting.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use node::config::{Holds, settings};
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::ports;
use serde_json::Value;
use tempfile::TempDir;

/// Every word of a canary contains the first. A groupspec has it in hexadecimal.
const MARKS: [&str; 2] = ["cnry", "636e7279"];

/// Settings and API fields whose names sound like secrets, but that hold none.
const PUBLIC: [&str; 12] = [
    "admin.trace_url",
    "http.public_url",
    "publish.urls.0",
    "link.secret_optional",
    // Switches.
    "apps.local_files",
    "access.allow.0.token",
    "/channels admit_tokens",
    "/channels/{name} admit_tokens",
    // The name of a VOD file.
    "fallback.0.file",
    "/jobs file",
    "/channels/{name}/fallback file",
    // The name of a key.
    "/kicks key",
];

/// The API fields that `running` gives a canary.
pub(super) const FIELDS: [&str; 9] = [
    "/channels/{name}/camera key",
    "/channels/{name}/camera url",
    "/channels/{name}/destinations key",
    "/channels/{name}/destinations url",
    "/jobs key",
    "/jobs url",
    "/keys key",
    "/keys/{name}/rotate key",
    "/revocations secrets",
];

pub(super) struct Canaries {
    pub folder: TempDir,
    /// The server that all URLs name.
    server: SocketAddr,
    /// A line of the private key.
    key_line: String,
    /// The settings that have a canary.
    planted: RefCell<BTreeSet<String>>,
}

/// The canary of a setting. It has spaces and punctuation, but nothing that ends a part of a URL.
pub(super) fn canary(setting: &str) -> String {
    let name = setting.replace(['.', '_'], "-");
    format!("cnry1-{name} it's!cnry2 (cnry3),*$~%40cnry")
}

pub(super) fn openapi() -> Value {
    serde_json::from_str(include_str!("../../../../proto/control/api/openapi.json")).unwrap()
}

/// The settings of both roles.
pub(super) fn all_settings() -> Vec<(String, Holds)> {
    [
        settings::<edge_config::Config>(),
        settings::<origin_config::Config>(),
    ]
    .concat()
}

impl Canaries {
    pub(super) fn new(server: SocketAddr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let files = node::certificate::kept(folder.path()).unwrap();
        let key = fs::read_to_string(files.key).unwrap();
        Self {
            folder,
            server,
            key_line: key.lines().nth(2).unwrap().to_owned(),
            planted: RefCell::default(),
        }
    }

    /// Whether a text has any part of a canary.
    pub(super) fn are_in(&self, text: &str) -> bool {
        MARKS.iter().any(|it| text.contains(it)) || text.contains(&self.key_line)
    }

    #[track_caller]
    pub(super) fn are_not_in(&self, what: &str, text: &str) {
        let leaks: Vec<_> = text.lines().filter(|it| self.are_in(it)).collect();
        assert!(leaks.is_empty(), "{what} shows a secret: {leaks:#?}");
    }

    /// Writes a private file, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        node::certificate::write_private(&path, text).unwrap();
        path.display().to_string()
    }

    /// Fills a template. In `key = <setting> form`, the form may contain `CANARY` and `SERVER`; the value goes into a file if
    /// the setting names one.
    fn fill(&self, template: &str) -> String {
        let line = |line: &str| {
            let Some((key, rest)) = line.split_once(" = <") else {
                return line.to_owned();
            };
            let (setting, form) = rest.split_once("> ").unwrap();
            self.planted.borrow_mut().insert(setting.to_owned());
            let value = form.replace("SERVER", &self.server.to_string());
            let value = value.replace("CANARY", &canary(setting));
            match key {
                "fallback" => format!("{key} = [{value:?}]"),
                _ if key.ends_with("_file") => format!("{key} = {:?}", self.write(setting, &value)),
                _ => format!("{key} = {value:?}"),
            }
        };
        let lines = template.lines().map(|it| line(it.trim()) + "\n");
        let folder = self.folder.path().display().to_string();
        lines.collect::<String>().replace("FOLDER", &folder)
    }

    fn shared(&self) -> String {
        self.fill(&format!(
            "[log]
            filter = 'debug,h2=info,hyper=info,tower=info,opentelemetry=info,rustls=info'
            [admin]
            listen = '{}'
            token_file = <admin.token_file> CANARY
            read_token_file = <admin.read_token_file> CANARY
            [link]
            secret_file = <link.secret_file> CANARY
            [link.tls]
            name = 'localhost'
            ca = 'FOLDER/cert.pem'
            cert = 'FOLDER/cert.pem'
            key = <link.tls.key> FOLDER/key.pem",
            ports::any()
        ))
    }

    /// The keys for tokens come either from a URL or from a file.
    pub(super) fn edge(&self, has_key_url: bool) -> String {
        let web = "http://amy:CANARY@SERVER/CANARY?key=CANARY";
        let tokens = match has_key_url {
            true => format!("audience = 'tv'\nkey_url = <access.tokens.key_url> {web}"),
            false => "key_file = <access.tokens.key_file> CANARY".to_owned(),
        };
        let group = "G:027f020100010101020103010c050e636e727900";
        let own = self.fill(&format!(
            "[tls]
            cert = 'FOLDER/cert.pem'
            key = <tls.key> FOLDER/key.pem
            [rtmfp]
            developer_key = <rtmfp.developer_key> CANARY
            [srt]
            passphrase_file = <srt.passphrase_file> CANARY
            [[push]]
            streams = 'live/a'
            url = <push.0.url> rtmp://SERVER/live?token=CANARY
            key = <push.0.key> CANARY
            [[push]]
            streams = 'live/a'
            url_file = <push.0.url_file> rtmp://SERVER/CANARY
            key_file = <push.0.key_file> CANARY
            [[pull]]
            name = 'camera'
            streams = 'live/camera'
            url = <pull.0.url> rtsp://amy:CANARY@SERVER/CANARY?token=CANARY
            [[pull]]
            streams = 'live/site'
            url_file = <pull.0.url_file> srt://SERVER?connect_timeout=100&passphrase=CANARY
            fallback = <pull.0.fallback.0> {web}
            [[groups]]
            direction = 'into-group'
            stream = 'live/a'
            groupspec = <groups.0.groupspec> {group}
            [[groups]]
            direction = 'into-group'
            stream = 'live/b'
            groupspec_file = <groups.0.groupspec_file> {group}
            [[access.allow]]
            may = ['publish']
            key = <access.allow.0.key> CANARY
            key_file = <access.allow.0.key_file> CANARY
            [[access.allow]]
            may = ['publish']
            user = 'amy'
            password = <access.allow.0.password> CANARY
            password_file = <access.allow.0.password_file> CANARY
            [access.tokens]
            about = ['play']
            {tokens}
            [access.ask]
            about = ['play']
            secret = <access.ask.secret> CANARY
            url = <access.ask.url> {web}
            play_url = <access.ask.play_url> {web}
            again_url = <access.ask.again_url> {web}
            done_url = <access.ask.done_url> {web}
            play_done_url = <access.ask.play_done_url> {web}
            record_done_url = <access.ask.record_done_url> {web}"
        ));
        format!("{own}{}{}hosts = ['*']\n", self.shared(), with_ffmpeg())
    }

    pub(super) fn origin(&self) -> String {
        let hash = "jG9BPSNwFWYDNZsynTX.wBwb8WGraC0.bU2EtfOvfqX4R1JktpH5aqkKE8ZEPYAJAN2s4wAYOOU0AXbVdXncL/";
        let own = self.fill(&format!(
            "data = 'FOLDER/data'
            [record]
            streams = ['live/a']
            notify_url = <record.notify_url> http://amy:CANARY@SERVER/CANARY?key=CANARY
            [events]
            url = <events.url> http://amy:CANARY@SERVER/events/CANARY?key=CANARY
            secret_file = <events.secret_file> CANARY
            [fms_admin]
            listen = '{}'
            users_file = <fms_admin.users_file> ann:$6$cnrycnrycnrycnry${hash}:server",
            ports::any()
        ));
        own + &self.shared()
    }
}

/// Calls `visit` for a folder and everything in it.
pub(super) fn walk(path: &Path, visit: &mut dyn FnMut(&Path, &fs::Metadata)) {
    visit(path, &path.symlink_metadata().unwrap());
    for entry in fs::read_dir(path).into_iter().flatten() {
        walk(&entry.unwrap().path(), visit);
    }
}

fn sounds_secret(name: &str) -> bool {
    let words = [
        "key",
        "secret",
        "pass",
        "token",
        "url",
        "file",
        "credential",
    ];
    name.split('_')
        .any(|it| words.iter().any(|word| it.starts_with(word)))
        && name != "files"
}

#[test]
fn every_secret_setting_and_api_field_has_a_canary() {
    let canaries = Canaries::new(ports::free(1)[0]);
    let _ = (canaries.edge(true), canaries.edge(false), canaries.origin());
    let (secret, public): (Vec<_>, Vec<_>) = all_settings()
        .into_iter()
        .partition(|(_, holds)| *holds != Holds::Public);
    let secret: BTreeSet<_> = secret.into_iter().map(|(key, _)| key).collect();
    assert_eq!(secret, *canaries.planted.borrow());
    for (key, _) in public {
        let name = key.trim_end_matches(".0").rsplit('.').next().unwrap();
        assert!(
            !sounds_secret(name) || PUBLIC.contains(&key.as_str()),
            "{key} must be a Secret, be read by secret_file, or be listed in PUBLIC"
        );
    }

    let (document, mut fields) = (openapi(), BTreeSet::new());
    for (path, methods) in document["paths"].as_object().unwrap() {
        for operation in methods.as_object().unwrap().values() {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            let forms = schema["oneOf"].as_array().into_iter().flatten();
            let properties = forms
                .chain([schema])
                .filter_map(|it| it["properties"].as_object());
            let names = properties.flatten().filter(|(name, _)| sounds_secret(name));
            fields.extend(names.map(|(name, _)| format!("{path} {name}")));
        }
    }
    fields.retain(|it| !PUBLIC.contains(&it.as_str()));
    assert_eq!(Vec::from_iter(fields), FIELDS);
}
