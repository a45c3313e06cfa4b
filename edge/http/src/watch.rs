//! The viewers' page: `/live/a` in a browser. Its scripts are in `edge/web/watch`.
//!
//! The HTML is the same for all streams, except for hints to the scripts and the link preview of a public channel. It does not depend
//! on the query, so a cache may ignore the query.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use model::{StreamKey, VhostName, url};

use super::channels::{Card, for_a_moment};
use super::refusal::refuse;
use super::sender::Sender;
use super::{Web, page};
use edge_config::Http;

const PAGE: &str = include_str!("../../web/player.html");

/// The element of [`PAGE`] that an edge without the player libraries leaves out.
const LIBRARY_SCRIPT: &str = r#"<script src="/selvage/mpegts.js" defer></script>"#;

/// The built-in words. `http.words` may set those that this file names.
const TRANSLATIONS: &str = include_str!("../../web/watch/translations.js");

/// Bytes of the file of `http.words`. Every page contains it.
const WORDS_MAX: u64 = 64 * 1024;

/// The first segments of paths that never show a player, although a stream could have such a name.
const RESERVED: [&str; 3] = ["selvage", "recordings", ".well-known"];

const NO_SUCH_PATH: &str = "no such path; a stream is at /APP/NAME/index.m3u8 and /APP/NAME.flv, \
    and its page at /APP/NAME for requests with Accept: text/html";

const NO_CONSOLE: &str =
    "the console is at the admin port; admin.public = true also serves it here";

/// The file of `http.words` is unusable.
#[derive(Debug, thiserror::Error)]
#[error("http.words: {}: {why}", path.display())]
pub struct BadWords {
    path: PathBuf,
    why: String,
}

/// What the configuration says about the page. Clones share the content.
#[derive(Clone, Debug, Default)]
pub struct PageSettings {
    /// The operator's words, as the value of an attribute.
    words: Option<Arc<str>>,
    public_url: Option<Arc<str>>,
    /// `http.cdn`.
    pub(super) is_cdn: bool,
}

impl PageSettings {
    pub fn load(config: &Http) -> Result<Self, BadWords> {
        let read = |path: &Path| {
            let text = node::text::read(path, WORDS_MAX).map_err(|why| why.to_string());
            let words = text.and_then(|text| check_words(&text));
            words.map(|it| escape(&it).into()).map_err(|why| BadWords {
                path: path.to_owned(),
                why,
            })
        };
        let public_url = config.public_url.as_deref();
        Ok(Self {
            words: config.words.as_deref().map(read).transpose()?,
            is_cdn: config.cdn,
            public_url: public_url.map(|it| it.trim_end_matches('/').into()),
        })
    }
}

/// Returns the operator's words as compact JSON, with language tags in lower case.
fn check_words(text: &str) -> Result<String, String> {
    let given: BTreeMap<String, BTreeMap<String, String>> = serde_json::from_str(text)
        .map_err(|why| format!(r#"expected {{"LANGUAGE": {{"WORD": "TEXT"}}}}: {why}"#))?;
    let english = TRANSLATIONS.lines().take_while(|line| *line != "};");
    let known: Vec<_> = english
        .filter_map(|line| Some(line.strip_prefix("  ")?.split_once(':')?.0))
        .collect();
    let mut checked = serde_json::Map::new();
    for (tag, words) in given {
        let is_part = |part: &str| {
            (2..=8).contains(&part.len()) && part.bytes().all(|it| it.is_ascii_alphanumeric())
        };
        if !tag.split('-').all(is_part) {
            return Err(format!("{tag:?} is not a language tag such as sv or pt-BR"));
        }
        if let Some(word) = words.keys().find(|it| !known.contains(&it.as_str())) {
            let known = known.join(", ");
            return Err(format!("the page has no word {word:?}; it has {known}"));
        }
        checked.insert(tag.to_ascii_lowercase(), words.into_iter().collect());
    }
    Ok(serde_json::Value::Object(checked).to_string())
}

/// Text for the content of an element, or for an attribute in double quotes.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            // `page::html` would take such an attribute for a link, and change it.
            '/' if escaped.is_empty() => escaped.push_str("&#47;"),
            other if other.is_control() => escaped.push(' '),
            other => escaped.push(other),
        }
    }
    escaped
}

/// The page with these attributes of its body. Its links still begin at the root.
fn template(web: &Web, attributes: &str) -> String {
    let mut body = format!("<body{attributes}");
    if let Some(words) = &web.page.words {
        let _ = write!(body, " data-words=\"{words}\"");
    }
    let text = match web.player_libraries.are_present() {
        true => PAGE.to_owned(),
        false => PAGE.replace(LIBRARY_SCRIPT, ""),
    };
    text.replacen("<body", &body, 1)
}

/// The page of a stream, with the hints that its scripts need before the status.
fn of_stream(web: &Web, stream: &StreamKey, attributes: &str) -> String {
    let catalog = web.segments.jobs().catalog();
    let hints = [
        (
            " data-adaptive",
            catalog.renditions(&stream.path()).is_some(),
        ),
        (" data-webrtc", web.webrtc.is_some()),
        (" data-cdn", web.page.is_cdn),
        (" data-asks", web.gate.asks_about_viewers(stream)),
    ];
    let hints = hints.into_iter().filter(|(_, holds)| *holds);
    template(
        web,
        &hints
            .map(|(hint, _)| hint)
            .chain([attributes])
            .collect::<String>(),
    )
}

/// The page at `/recordings/live/a`, which plays only the recording.
pub(super) fn recording(web: &Web, sender: &Sender, stream: &StreamKey) -> Response {
    let text = of_stream(web, stream, " data-recording");
    cached(page::html(&text, sender.path()), true)
}

fn cached(mut response: Response, is_shared: bool) -> Response {
    let cached = HeaderValue::from_static(for_a_moment(is_shared));
    response.headers_mut().insert(header::CACHE_CONTROL, cached);
    response
}

/// The page at the root, which lists the public channels.
pub(super) fn form(web: &Web) -> String {
    template(web, "")
}

/// The title and the Open Graph tags of a public channel. `site` is the URL of the edge's root, without the final slash.
fn preview(card: &Card, site: &str, stream: &StreamKey) -> String {
    let path = stream.path();
    let path = url::encode_path(&path);
    let title = match card.settings.title.as_str() {
        "" => card.name.as_str(),
        title => title,
    };
    let mut head = format!("<title>{}</title>", escape(title));
    let mut add = |name: &str, content: &str| {
        if !content.is_empty() {
            let content = escape(content);
            let _ = write!(
                head,
                "\n    <meta property=\"{name}\" content=\"{content}\">"
            );
        }
    };
    add("og:type", "website");
    add("og:title", title);
    add("og:description", &card.settings.description);
    add("og:url", &format!("{site}/{path}"));
    if let Some(poster) = &card.poster {
        add(
            "og:image",
            &format!("{site}/selvage/poster/{path}?v={}", poster.id),
        );
        add("og:image:width", &poster.width.to_string());
        add("og:image:height", &poster.height.to_string());
        add("twitter:card", "summary_large_image");
    }
    head
}

/// How viewers reach this edge. `is_plain` says that the request has come without TLS.
fn site(web: &Web, sender: &Sender, is_plain: bool) -> String {
    if let Some(configured) = &web.page.public_url {
        return configured.to_string();
    }
    let is_secure = !is_plain || super::admin::names_scheme(&sender.headers, "https");
    let scheme = if is_secure { "https" } else { "http" };
    format!("{scheme}://{}", sender.host())
}

/// Answers a request for a path that no other route has.
pub(super) fn serve(web: &Web, sender: &Sender, path: &str, is_plain: bool) -> Response {
    let key = StreamKey::at_path(VhostName::default_vhost(), path).ok();
    let Some(key) = key.filter(|it| !RESERVED.contains(&it.at.app.as_str())) else {
        let is_console = path == "selvage/admin" || path.starts_with("selvage/admin/");
        let why = if is_console { NO_CONSOLE } else { NO_SUCH_PATH };
        return refuse(StatusCode::NOT_FOUND, why);
    };
    let key = access::spelling::canonical(key);
    let (mut cards, is_shared) = web.channels.public(sender, std::slice::from_ref(&key));
    let mut text = of_stream(web, &key, "");
    let Some(card) = cards.pop() else {
        return match page::is_wanted(&sender.headers) {
            true => cached(page::html(&text, sender.path()), true),
            false => refuse(StatusCode::NOT_FOUND, NO_SUCH_PATH),
        };
    };
    // The programs that make link previews do not ask for HTML.
    let head = preview(&card, &site(web, sender, is_plain), &key);
    text = text.replacen("<title>Selvage</title>", &head, 1);
    let mut response = cached(page::html(&text, sender.path()), is_shared);
    if web.page.public_url.is_none() {
        // The preview has URLs that are made of these headers.
        let varied = HeaderValue::from_static("Host, X-Forwarded-Proto, Forwarded");
        response.headers_mut().insert(header::VARY, varied);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_words_name_a_language_and_words_of_the_page() {
        let checked = check_words("{\"pt-BR\": {\"live\": \"<\\\"a\", \"watch\": \"b\"}}");
        assert_eq!(checked.unwrap(), r#"{"pt-br":{"live":"<\"a","watch":"b"}}"#);
        for (text, why) in [
            (r#"{"live": "Direkt"}"#, "expected {\"LANGUAGE\""),
            (r#"{"pt_BR": {}}"#, "not a language tag"),
            (r#"{"sv": {"lve": "a"}}"#, "it has live, notLive, "),
        ] {
            let refusal = check_words(text).unwrap_err();
            assert!(refusal.contains(why), "{refusal}");
        }
    }

    #[test]
    fn a_file_of_words_may_have_a_byte_order_mark_and_has_a_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let load = |word: &str| {
            let text = format!("\u{feff}{{\"sv\": {{\"live\": \"{word}\"}}}}");
            std::fs::write(&file, text).unwrap();
            let config = Http {
                words: Some(file.path().into()),
                ..Http::default()
            };
            PageSettings::load(&config).err().map(|bad| bad.why)
        };
        assert_eq!(load("Direkt"), None);
        let refusal = load(&"a".repeat(1 << 16)).unwrap();
        assert!(refusal.contains("larger than 65536 bytes"), "{refusal}");
    }

    #[test]
    fn escaped_text_ends_no_attribute_and_begins_no_element() {
        assert_eq!(escape("\"'><&\n\0é"), "&quot;&#39;&gt;&lt;&amp;  é");
        assert_eq!(escape("/a/b"), "&#47;a/b");
    }
}
